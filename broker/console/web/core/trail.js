/** Values that a page has seen, so it can draw how they went. They are kept while the browser shows the console. */

import { ask } from './ask.js';
import { t } from './words.js';

const KEPT_POINTS = 300;
const KEPT_TRAILS = 20;

/** @type {Map<string, {at: number[], values: (number | null)[]}>} */
const trails = new Map();

/**
 * @param {string} name
 * @param {string} asOf  when the broker found the value; one that is already there is not taken again
 * @param {number | null} value
 */
export function trail(name, asOf, value) {
  const known = trails.get(name) ?? { at: [], values: [] };
  if (known.at.at(-1) !== Number(asOf)) {
    known.at = [...known.at.slice(1 - KEPT_POINTS), Number(asOf)];
    known.values = [...known.values.slice(1 - KEPT_POINTS), value];
  }
  trails.delete(name);
  trails.set(name, known);
  if (trails.size > KEPT_TRAILS) trails.delete([...trails.keys()][0]);
  return known;
}

/**
 * How a lag went: what the broker knows of the last hours, and then what this page has seen.
 * @param {string} question  the address of the broker's part
 * @param {{at: number[], values: (number | null)[]}} seen
 */
export function course(question, { at, values }) {
  /** @type {import('./ask.js').Answer<Api.LagHistory>} */
  const past = ask(question, {}, { every: 60_000 });
  const points = (past.value?.points ?? []).filter(point => Number(point.at) < at[0]);
  return {
    at: [...points.map(point => Number(point.at)), ...at],
    values: [...points.map(point => (point.lag === null ? null : Number(point.lag))), ...values],
    incomplete: points.map(point => point.lag !== null && !point.complete),
    title: t(points.length ? 'chart.lastHours' : 'chart.sinceOpen'),
  };
}
