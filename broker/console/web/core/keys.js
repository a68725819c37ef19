/** The keyboard: one key for each page, and keys that walk through what the page shows. */

import { openDialog } from './dialog.js';
import { togglePause } from './pace.js';
import { redraw } from './redraw.js';
import { go, to } from './router.js';
import { h } from './view.js';
import { t } from './words.js';

/** @typedef {import('./words.js').Key} Key */

/** @type {{key: string, shown?: string, text: Key, act: () => void}[]} */
const keys = [
  { key: '/', text: 'keys.search', act: () => focus('[type=search]') },
  { key: 'j', shown: 'j ↓', text: 'keys.down', act: () => walk(1) },
  { key: 'k', shown: 'k ↑', text: 'keys.up', act: () => walk(-1) },
  { key: '[', text: 'keys.back', act: () => press('[data-leaf=back]') },
  { key: ']', text: 'keys.next', act: () => press('[data-leaf=next]') },
  { key: 'f', text: 'keys.pause', act: () => (togglePause(), redraw()) },
  { key: '?', text: 'keys.help', act: help },
];

/** @param {string} selector */
function focus(selector) {
  const field = document.querySelector(`main ${selector}`);
  if (field instanceof HTMLInputElement) {
    field.focus();
    field.select();
  }
}

/** @param {string} selector */
function press(selector) {
  const link = document.querySelector(`main ${selector}`);
  if (link instanceof HTMLElement) link.click();
}

/** Moves the focus along the first links of the rows. @param {1 | -1} step */
function walk(step) {
  const links = /** @type {HTMLElement[]} */ (
    [...document.querySelectorAll('main tbody tr')].map(row => row.querySelector('a[href]')).filter(Boolean)
  );
  const row = document.activeElement?.closest('tr');
  const at = links.findIndex(link => link.closest('tr') === row);
  const next = links[at < 0 ? (step > 0 ? 0 : links.length - 1) : Math.min(Math.max(at + step, 0), links.length - 1)];
  next?.focus();
  next?.scrollIntoView({ block: 'nearest' });
}

/** @type {{key: string, text: string}[]} */
let pageKeys = [];

/** @param {{key: string, name: string, text: string}[]} pages */
export function startKeys(pages) {
  pageKeys = pages;
  addEventListener('keydown', event => {
    const target = /** @type {Element} */ (event.target);
    if (event.ctrlKey || event.metaKey || event.altKey || event.defaultPrevented) return;
    if (target.matches('input, select, textarea, [contenteditable]')) {
      if (event.key === 'Escape' && target.matches('main *')) /** @type {HTMLElement} */ (target).blur();
      return;
    }
    if (document.querySelector('dialog[open]')) return;
    const page = pages.find(one => one.key === event.key);
    const pressed = event.key === 'ArrowDown' ? 'j' : event.key === 'ArrowUp' ? 'k' : event.key;
    // Arrow keys scroll the page until a row has the focus.
    const inRow = Boolean(target.closest('tbody'));
    const own = keys.find(one => one.key === pressed && (pressed === event.key || inRow));
    if (!page && !own) return;
    event.preventDefault();
    if (page) go(to([page.name]));
    else own?.act();
  });
}

export function help() {
  /** @param {string} key @param {string} text */
  const line = (key, text) => [
    h(
      'dt',
      key.split(' ').map(one => h('kbd', one)),
    ),
    h('dd', text),
  ];
  openDialog({
    title: t('keys.title'),
    view: () =>
      h(
        'div.keys',
        h(
          'dl',
          pageKeys.map(one => line(one.key, one.text)),
        ),
        h(
          'dl',
          keys.map(one => line(one.shown ?? one.key, t(one.text))),
        ),
      ),
  });
}
