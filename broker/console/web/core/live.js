/**
 * The values that change each second: the cluster's summary and its sets. They come on one stream, which ends while
 * nobody looks.
 *
 * A browser opens six connections to a server at most, for all its tabs. So one tab holds the stream, and passes each frame on
 * to the others. When it is closed or hidden, the next one takes its place. Without Web Locks, which a browser offers only over
 * HTTPS and on localhost, each visible tab holds its own stream.
 */

import { address, FROM_PAGE } from './api.js';
import { isRunning, onPace } from './pace.js';
import { redraw } from './redraw.js';
import { ended } from './session.js';

/** Without a frame for so long, the values are called old. */
const OLD_MS = 4000;
const AGAIN_MS = 2000;

/** @typedef {{overview: Api.Overview, sets: Api.List<Api.SetView>}} Frame */

export const live = {
  /** @type {Api.Overview | undefined} */
  overview: undefined,
  /** @type {Api.List<Api.SetView> | undefined} */
  sets: undefined,
  /** Nothing has come for some seconds. */
  silent: false,
  /** The user may not see the cluster, so nothing will come. */
  forbidden: false,
};

const NAME = `live ${new URL('.', document.baseURI)}`;
/** What the tabs say to each other: a frame, or nothing, which asks for the last one. */
const tabs = new BroadcastChannel(NAME);
/** The last frame of the stream in this tab. @type {Frame | undefined} */
let last;
/** Ends the stream of this tab, or its wait for it. */
let turn = new AbortController();
/** @type {ReturnType<typeof setTimeout> | undefined} */
let alarm;

/** Takes part in the stream, or leaves it when nobody looks. */
export function listen() {
  turn.abort();
  clearTimeout(alarm);
  if (!isRunning() || ended.aborted) return;
  expect();
  turn = new AbortController();
  const { signal } = turn;
  tabs.postMessage(null);
  // A wait that is given up is no error.
  if (navigator.locks) navigator.locks.request(NAME, { signal }, () => hold(signal)).catch(() => {});
  else void hold(signal);
}

// The tabs of the next user must get no frame of this one.
ended.addEventListener('abort', () => {
  turn.abort();
  last = undefined;
});

tabs.addEventListener('message', ({ data }) => {
  if (data === null) last && tabs.postMessage(last);
  else if (isRunning()) take(data);
});

/** Holds the stream until this tab leaves it, or the user may not see it. @param {AbortSignal} signal */
async function hold(signal) {
  while (!signal.aborted) {
    try {
      // EventSource would tell no status, and send no header.
      const response = await fetch(address('events'), { headers: FROM_PAGE, signal });
      if (response.status === 403) return forbid();
      if (response.ok && response.body) await read(response.body);
    } catch {
      // The connection is lost. The alarm shows it if the next one fails, too.
    }
    last = undefined;
    if (!signal.aborted) await new Promise(resolve => setTimeout(resolve, AGAIN_MS));
  }
}

/** Takes the frames of server-sent events. Each has one line of data. @param {ReadableStream<BufferSource>} body */
async function read(body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  let unfinished = '';
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    const lines = (unfinished + part.value).split('\n');
    unfinished = lines.pop() ?? '';
    for (const line of lines.filter(text => text.startsWith('data: '))) {
      take((last = JSON.parse(line.slice('data: '.length))));
      tabs.postMessage(last);
    }
  }
}

function forbid() {
  clearTimeout(alarm);
  Object.assign(live, { overview: undefined, sets: undefined, silent: false, forbidden: true });
  redraw();
}

/** @param {Frame} frame */
function take({ overview, sets }) {
  live.overview = overview;
  live.sets = sets;
  live.forbidden = false;
  expect();
  redraw();
}

function expect() {
  live.silent = false;
  clearTimeout(alarm);
  alarm = setTimeout(() => {
    live.silent = true;
    redraw();
  }, OLD_MS);
}

onPace(listen);
