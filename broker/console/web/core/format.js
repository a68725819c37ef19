/** Numbers, sizes, times and durations as people of the chosen language write them. 64-bit numbers come as strings. */

import { language, t } from './words.js';

/** @typedef {string | number} Numeric */

const whole = new Intl.NumberFormat(language, { maximumFractionDigits: 0 });
const tenth = new Intl.NumberFormat(language, { maximumFractionDigits: 1 });
const day = new Intl.DateTimeFormat(language, { dateStyle: 'medium' });
const short = new Intl.DateTimeFormat(language, {
  month: 'short',
  day: 'numeric',
  hour: '2-digit',
  minute: '2-digit',
  hourCycle: 'h23',
});
const time = new Intl.DateTimeFormat(language, { timeStyle: 'medium', hourCycle: 'h23' });

/** @param {Numeric} value */
export function count(value) {
  return whole.format(typeof value === 'string' ? BigInt(value) : value);
}

/** @param {Numeric} value  a rate: exact where it is small */
export function rate(value) {
  const number = Number(value);
  return Math.abs(number) < 10 ? tenth.format(number) : whole.format(number);
}

/** @param {Numeric} value */
export function bytes(value) {
  let number = Number(value);
  for (const unit of ['B', 'KiB', 'MiB', 'GiB', 'TiB']) {
    if (Math.abs(number) < 1000 || unit === 'TiB') return `${rate(number)} ${unit}`;
    number /= 1024;
  }
  return '';
}

/** @type {[Intl.NumberFormat, number][]} */
const units = [
  ['day', 86400],
  ['hour', 3600],
  ['minute', 60],
  ['second', 1],
].map(([unit, seconds]) => [
  new Intl.NumberFormat(language, {
    style: 'unit',
    unit: String(unit),
    unitDisplay: 'narrow',
    maximumFractionDigits: 0,
  }),
  Number(seconds),
]);

/** @param {Numeric} ms  a duration, in its two largest units */
export function span(ms) {
  const seconds = Math.abs(Number(ms)) / 1000;
  const largest = units.findIndex(([, size]) => seconds >= size);
  if (largest < 0) return units[3][0].format(seconds > 0 ? 1 : 0).replace(/^1/, '<1');
  const [unit, size] = units[largest];
  const text = unit.format(Math.floor(seconds / size));
  const next = units[largest + 1];
  const rest = next && Math.floor((seconds % size) / next[1]);
  return rest && seconds / size < 10 ? text + (language === 'zh' ? '' : ' ') + next[0].format(rest) : text;
}

/** How long ago something was. @param {Numeric} at  ms since 1970 */
export function age(at) {
  return span(Date.now() - Number(at));
}

/** The same as an answer to "when?". @param {Numeric} at */
export function ago(at) {
  return t('time.ago', { time: age(at) });
}

/** @param {Numeric} ms  a time of today as time, others with the day */
export function when(ms) {
  const date = new Date(Number(ms));
  return date.toDateString() === new Date().toDateString() ? time.format(date) : short.format(date);
}

/** @param {Numeric} ms  the same, to the millisecond */
export function moment(ms) {
  const date = new Date(Number(ms));
  const text = when(ms);
  return text === time.format(date) ? `${text}.${milliseconds(date)}` : text;
}

/** @param {Date} date */
const milliseconds = date => String(date.getMilliseconds()).padStart(3, '0');

/** @param {Numeric} ms  day and time to the millisecond */
export function exactly(ms) {
  const date = new Date(Number(ms));
  return `${day.format(date)} ${time.format(date)}.${milliseconds(date)}`;
}

/** The program of a client; versions come as `V5_3_3`. @param {{language: string, version: string}} client */
export function client({ language, version }) {
  return `${language} ${version.replace(/^V(?=\d)/, '').replaceAll('_', '.')}`;
}

/** @param {number} ratio  0 to 1 */
export function percent(ratio) {
  return new Intl.NumberFormat(language, { style: 'percent', maximumFractionDigits: 0 }).format(ratio);
}
