/** Shows an answer of the broker, or what stands in its place: that it is on its way, or why there is none. */

import { isPaused } from './pace.js';
import { refresh } from './ask.js';
import { h } from './view.js';
import { said, t } from './words.js';
import { icon } from './icons.js';

/** @typedef {import('./view.js').Child} Child */

/**
 * @template T
 * @param {import('./ask.js').Answer<T>} answer
 * @param {(value: T) => Child} view
 * @returns {Child}
 */
export function answered({ value, error, old }, view) {
  if (value === undefined) return error ? refused(error) : waiting();
  return [
    error && refused(error, true),
    h('div.answer', { class: old && 'old', 'aria-busy': old ? 'true' : undefined }, view(value)),
  ];
}

/** Grey lines where text will be. They appear only when the answer takes a while. */
export function waiting() {
  return h(
    'div.waiting',
    { role: 'status' },
    h('span.unseen', t('answer.waiting')),
    ['a', 'b', 'c', 'd', 'e', 'f'].map(length => h(`i.${length}`)),
  );
}

/** @param {import('./api.js').Refusal} error */
export function why(error) {
  return error.message
    ? said({ code: `error.${error.code}`, args: { why: error.message }, text: error.message })
    : t('answer.none');
}

/**
 * @param {import('./api.js').Refusal} error
 * @param {boolean} [aside]  older values are still on the page
 */
export function refused(error, aside = false) {
  return h(
    aside ? 'div.notice.bad' : 'div.nothing',
    { role: 'alert' },
    icon('bad'),
    h(
      'div',
      h('p', why(error), aside && ` ${t('answer.old')}`),
      error.next && h('p.soft', error.next),
      !error.message && !isPaused() && h('p.soft', t('answer.again')),
      !aside && h('button', { onclick: refresh }, t('answer.retry')),
    ),
  );
}

/**
 * What a list without rows says, and how to go on.
 * @param {string} text
 * @param {...Child} next
 */
export function nothing(text, ...next) {
  return h('div.nothing', h('div', h('p', text), next));
}
