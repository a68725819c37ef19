/** The messages of a topic as they come, asked for each second while somebody looks. */

import { address, fetchOnce } from './api.js';
import { want } from './ask.js';
import { isRunning, onPace } from './pace.js';
import { redraw } from './redraw.js';

const KEPT_MESSAGES = 200;
const PAUSE_MS = 1000;

/** @typedef {{items: Api.MessageRow[], skipped: bigint, error?: import('./api.js').Refusal, leave: () => void}} Tail */

/** @type {Tail & {url: string, go: () => void} | undefined} */
let current;

/**
 * @param {import('./api.js').Params} params
 * @returns {Tail}
 */
export function tail(params) {
  const url = address('messages/tail', params);
  if (current?.url !== url) {
    current?.leave();
    current = begin(url);
    current.go();
  }
  want(current);
  return current;
}

/** @param {string} url */
function begin(url) {
  /** @type {string | null} */
  let token = null;
  let running = new AbortController();
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer;

  /** @type {Tail & {url: string, go: () => void}} */
  const state = {
    url,
    items: [],
    skipped: 0n,
    async go() {
      clearTimeout(timer);
      running.abort();
      const { signal } = (running = new AbortController());
      const next = new URL(url);
      if (token) next.searchParams.set('after', token);
      try {
        const found = /** @type {Api.Found} */ (await fetchOnce(next.href, signal));
        token = found.next;
        state.items = [...found.items.toReversed(), ...state.items].slice(0, KEPT_MESSAGES);
        state.skipped += BigInt(found.skipped);
        state.error = undefined;
      } catch (error) {
        if (signal.aborted) return;
        state.error = /** @type {any} */ (error);
      }
      if (isRunning()) timer = setTimeout(state.go, PAUSE_MS);
      redraw();
    },
    leave() {
      clearTimeout(timer);
      running.abort();
      if (current === state) current = undefined;
    },
  };
  return state;
}

onPace(() => {
  if (isRunning()) current?.go();
});
