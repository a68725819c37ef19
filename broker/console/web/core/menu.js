/** A button with a menu of further actions. */

import { h } from './view.js';
import { icon } from './icons.js';

/** @typedef {{name: string, act: () => void, danger?: boolean}} Item */

let ids = 0;

/**
 * @param {string} name  of the button, for readers of the screen
 * @param {Item[]} items
 */
export function menu(name, items) {
  return h(
    'span.menu',
    h('button.bare', { 'aria-label': name, 'data-tip': name, 'aria-haspopup': 'true', hook: tie }, icon('more')),
    h(
      'div',
      { popover: 'auto', ontoggle: place },
      items.map(item =>
        h(
          'button',
          {
            class: item.danger && 'danger',
            onclick: (/** @type {Event} */ event) => {
              /** @type {HTMLElement} */ (/** @type {Element} */ (event.target).closest('[popover]')).hidePopover();
              item.act();
            },
          },
          item.name,
        ),
      ),
    ),
  );
}

/** @param {HTMLButtonElement} button */
function tie(button) {
  const list = /** @type {HTMLElement} */ (button.nextElementSibling);
  list.id = `menu-${++ids}`;
  button.setAttribute('popovertarget', list.id);
}

/** Opens below the button, towards the middle of the window. @param {ToggleEvent} event */
function place(event) {
  if (event.newState !== 'open') return;
  const list = /** @type {HTMLElement} */ (event.target);
  const at = /** @type {Element} */ (list.previousElementSibling).getBoundingClientRect();
  list.style.left = `${Math.max(8, Math.min(at.right - list.offsetWidth, innerWidth - list.offsetWidth - 8))}px`;
  const below = at.bottom + list.offsetHeight + 8 < innerHeight;
  list.style.top = `${below ? at.bottom + 4 : at.top - list.offsetHeight - 4}px`;
  list.querySelector('button')?.focus();
}
