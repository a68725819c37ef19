/**
 * A search through messages. The broker looks at a bounded number for each request, so the search goes on by itself
 * until it has found a page full, or has seen everything, or the user stops it.
 */

import { address, fetchOnce } from './api.js';
import { want } from './ask.js';
import { redraw } from './redraw.js';

/** As many results make a page. */
const WANTED = 50;

/**
 * @template T
 * @typedef {object} Search
 * @property {T[]} items
 * @property {'running' | 'more' | 'end' | 'stopped'} state  `more`: a page is full, and there may be others
 * @property {import('./api.js').Refusal} [error]
 * @property {{begin: number | null, end: number | null, messages: bigint}} searched
 * @property {Api.MissingSet[]} missing
 * @property {boolean} partial  the search has ended without looking at everything
 * @property {() => void} go     looks for another page of results
 * @property {() => void} stop
 */

/** @type {Map<string, Search<any> & {leave: () => void}>} */
const searches = new Map();

/**
 * @param {string} path
 * @param {import('./api.js').Params} params
 * @returns {Search<any>}
 */
export function search(path, params) {
  const url = address(path, { limit: WANTED, ...params });
  let known = searches.get(url);
  if (!known) {
    known = begin(url);
    searches.set(url, known);
    known.go();
  }
  want(known);
  return known;
}

/** @param {string} url */
function begin(url) {
  /** @type {string | null} */
  let token = '';
  let running = new AbortController();
  /** @type {Search<any> & {leave: () => void}} */
  const state = {
    items: [],
    state: 'running',
    searched: { begin: null, end: null, messages: 0n },
    missing: [],
    partial: false,
    go() {
      running = new AbortController();
      state.state = 'running';
      state.error = undefined;
      void look(state.items.length + WANTED, running.signal);
      redraw();
    },
    stop() {
      running.abort();
      if (state.state === 'running') state.state = 'stopped';
      redraw();
    },
    leave() {
      running.abort();
      searches.delete(url);
    },
  };

  /**
   * @param {number} wanted
   * @param {AbortSignal} signal
   */
  async function look(wanted, signal) {
    try {
      while (token !== null && state.items.length < wanted) {
        const next = new URL(url);
        if (token) next.searchParams.set('after', token);
        const found = /** @type {Api.Found} */ (await fetchOnce(next.href, signal));
        token = found.next;
        state.items = [...state.items, ...found.items];
        state.missing = found.missing;
        state.partial = token === null && found.searched?.complete === false;
        note(found.searched);
        redraw();
      }
      state.state = token === null ? 'end' : 'more';
    } catch (error) {
      if (signal.aborted) return;
      state.error = /** @type {any} */ (error);
      state.state = 'stopped';
    }
    redraw();
  }

  /** @param {Api.Found['searched'] | undefined} part */
  function note(part) {
    if (!part) return;
    const { searched } = state;
    searched.messages += BigInt(part.messages);
    if (typeof part.begin === 'string') searched.begin = Math.min(searched.begin ?? Infinity, Number(part.begin));
    if (typeof part.end === 'string') searched.end = Math.max(searched.end ?? 0, Number(part.end));
  }
  return state;
}
