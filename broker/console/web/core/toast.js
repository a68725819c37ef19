/** Short notes of what was done, with a button that takes it back. They go by themselves, but not while one reads them. */

import { redraw } from './redraw.js';
import { h } from './view.js';
import { t } from './words.js';
import { icon } from './icons.js';

const SHOWN_MS = 8_000;
const SHOWN_WITH_UNDO_MS = 30_000;

/** @typedef {{id: number, text: string, undo: (() => void) | null, bad: boolean, until: number}} Toast */

/** @type {Toast[]} */
let shown = [];
let ids = 0;

/**
 * @param {string} text
 * @param {{undo?: (() => void) | null, bad?: boolean}} [how]
 */
export function toast(text, { undo = null, bad = false } = {}) {
  const now = { id: ++ids, text, undo, bad, until: Date.now() + (undo ? SHOWN_WITH_UNDO_MS : SHOWN_MS) };
  shown = [...shown.slice(-3), now];
  redraw();
  setTimeout(expire, now.until - Date.now(), now);
}

/** @param {Toast} old */
function expire(old) {
  if (document.querySelector(`[data-toast="${old.id}"]:is(:hover, :focus-within)`)) setTimeout(expire, 1000, old);
  else drop(old);
}

/** @param {Toast} old */
function drop(old) {
  shown = shown.filter(one => one !== old);
  redraw();
}

export function toasts() {
  return h(
    'div.toasts',
    { role: 'status' },
    shown.map(one =>
      h(
        'div.toast',
        { key: one.id, class: one.bad && 'bad', 'data-toast': one.id },
        icon(one.bad ? 'bad' : 'good'),
        h('span', one.text),
        one.undo && h('button', { onclick: () => (drop(one), one.undo?.()) }, t('toast.undo')),
        h('button.bare', { 'aria-label': t('dialog.close'), onclick: () => drop(one) }, icon('close')),
      ),
    ),
  );
}
