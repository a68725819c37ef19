/** Dialogs: the browser's own, so Escape closes them, and the focus stays inside and comes back afterwards. */

import { redraw } from './redraw.js';
import { h } from './view.js';
import { t } from './words.js';
import { icon } from './icons.js';

/** @typedef {import('./view.js').Child} Child */
/** @typedef {{id: number, title: string, view: () => Child, wide?: boolean, closed?: () => void}} Dialog */

/** @type {Dialog[]} */
let open = [];
let ids = 0;

/**
 * @param {Omit<Dialog, 'id'>} dialog
 * @returns {() => void}  closes it
 */
export function openDialog(dialog) {
  const id = ++ids;
  open = [...open, { ...dialog, id }];
  redraw();
  return () => close(id);
}

/** @param {number} id */
function close(id) {
  const closed = open.find(dialog => dialog.id === id);
  open = open.filter(dialog => dialog.id !== id);
  closed?.closed?.();
  redraw();
}

export function closeDialogs() {
  for (const dialog of open) close(dialog.id);
}

export function dialogs() {
  return open.map(dialog =>
    h(
      'dialog',
      {
        key: dialog.id,
        class: dialog.wide && 'wide',
        'aria-labelledby': `dialog-${dialog.id}`,
        onclose: () => close(dialog.id),
        hook: (/** @type {HTMLDialogElement} */ element) => {
          element.showModal();
          /** @type {HTMLElement | null} */ (element.querySelector('input, select, textarea'))?.focus();
          return () => element.close();
        },
      },
      h(
        'header',
        h('h2', { id: `dialog-${dialog.id}` }, dialog.title),
        h('button.bare', { 'aria-label': t('dialog.close'), onclick: () => close(dialog.id) }, icon('close')),
      ),
      dialog.view(),
    ),
  );
}
