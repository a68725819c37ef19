/** A value, none, or "not known, and why": the three are never confused, and nothing unknown is shown as 0. */

import { h } from './view.js';
import { t } from './words.js';

/** @typedef {import('./view.js').Child} Child */

/**
 * @template T
 * @param {T | null | undefined | Api.Unknown} value
 * @returns {value is T}
 */
export function isKnown(value) {
  return value !== null && value !== undefined && !(typeof value === 'object' && 'unknown' in value);
}

/**
 * @template T
 * @param {Api.Maybe<T> | undefined} value
 * @param {(value: T) => Child} format
 * @returns {Child}
 */
export function shown(value, format) {
  if (isKnown(value)) return format(/** @type {T} */ (value));
  if (value === null || value === undefined) {
    return h('span.none', h('span', { 'aria-hidden': 'true' }, '–'), h('span.unseen', t('value.none')));
  }
  return unknown(/** @type {Api.Unknown} */ (value).unknown);
}

/**
 * A count that is seldom interesting when it is 0.
 * @param {Api.Maybe<string | number> | undefined} value
 * @param {(value: any) => Child} format
 */
export function quiet(value, format) {
  return shown(value, known => (Number(known) === 0 ? h('span.soft', '0') : format(known)));
}

/** @param {string} why */
export function unknown(why) {
  return h(
    'span.unknown',
    { tabindex: 0, 'data-tip': t('value.unknown', { why }) },
    h('span', { 'aria-hidden': 'true' }, '?'),
    h('span.unseen', t('value.unknown', { why })),
  );
}

/**
 * A known value as a number; `otherwise` if there is none or it is not known.
 * @template O
 * @param {Api.Maybe<string | number> | undefined} value
 * @param {O} otherwise
 */
export function numberOr(value, otherwise) {
  return isKnown(value) ? Number(value) : otherwise;
}
