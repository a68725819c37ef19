/** What all long lists have in common: which part is shown, what is missing, the rows, the other pages, a word when it is empty. */

import { answered } from './answered.js';
import { segments } from './form.js';
import { searchField } from './parts.js';
import { amend, here, route } from './router.js';
import { absent, leaves, table } from './table.js';

/** @typedef {import('./view.js').Child} Child */

/**
 * @template R
 * @param {import('./ask.js').Answer<any>} answer  a list of rows
 * @param {Omit<import('./table.js').Table<R>, 'rows'>} how
 * @param {() => Child} none  what stands there without rows
 */
export function list(answer, how, none) {
  return answered(answer, (/** @type {Api.List<R>} */ found) => [
    absent(found.missing),
    found.items.length ? [table({ ...how, rows: found.items }), leaves(found)] : none(),
  ]);
}

/** The search field of the list. @param {string} name */
export function searchList(name) {
  return searchField(name, route.query.q, q => amend({ q, from: undefined }));
}

/**
 * Which part of the list is shown. The first one needs no word in the address.
 * @template {string} N
 * @param {string} title
 * @param {readonly N[]} names
 * @param {(name: N) => string} text
 * @param {string} [key]  its name in the address
 */
export function partOfList(title, names, text, key = 'kind') {
  const { [key]: chosen = names[0] } = route.query;
  return segments(
    title,
    names.map((name, i) => ({
      name: text(name),
      chosen: chosen === name,
      href: here({ [key]: i ? name : undefined, from: undefined }),
    })),
  );
}
