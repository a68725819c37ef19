/**
 * The state of a page is its address: `#/groups/billing?sort=lag`. Who gets the link sees the same.
 * It stands behind the `#`, so the console also works under a path of a proxy.
 */

import { redraw } from './redraw.js';

/** @typedef {{path: string[], query: Record<string, string>}} Route */

/** @returns {Route} */
function read() {
  const [path, query] = location.hash.slice(1).split('?');
  return {
    path: path
      .split('/')
      .filter(Boolean)
      .map(part => {
        try {
          return decodeURIComponent(part);
        } catch {
          return part; // a link that somebody has cut
        }
      }),
    query: Object.fromEntries(new URLSearchParams(query)),
  };
}

export let route = read();

/** @type {Array<() => void>} */
const listeners = [];

/** @param {() => void} listener  called when another page is shown, not when its query changes */
export function onPage(listener) {
  listeners.push(listener);
}

addEventListener('hashchange', follow);

function follow() {
  const before = route.path.join('/');
  route = read();
  if (route.path.join('/') !== before) for (const listener of listeners) listener();
  redraw();
}

/**
 * The address of a page, for `href`.
 * @param {string[]} path
 * @param {Record<string, string | undefined>} [query]  what is undefined or empty is left out
 */
export function to(path, query = {}) {
  const wanted = Object.entries(query).filter(([, value]) => value);
  const search = new URLSearchParams(/** @type {[string, string][]} */ (wanted));
  return `#/${path.map(encodeURIComponent).join('/')}${wanted.length ? `?${search}` : ''}`;
}

/** @param {string} address  one that `to` has made */
export function go(address) {
  location.hash = address;
}

/**
 * The address of this page with some of its query changed.
 * @param {Record<string, string | undefined>} changes
 */
export function here(changes) {
  return to(route.path, { ...route.query, ...changes });
}

/**
 * Changes the query without a new step in the browser's history: for what is typed.
 * @param {Record<string, string | undefined>} changes
 */
export function amend(changes) {
  history.replaceState(null, '', here(changes));
  follow();
}
