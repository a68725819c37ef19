/** Fields of forms: each has a name that is always visible. */

import { h } from './view.js';

/** @typedef {import('./view.js').Child} Child */

/**
 * @param {string} name
 * @param {Child} control
 * @param {Child} [hint]
 */
export function field(name, control, hint) {
  return h('label.field', h('span', name), control, hint && h('small', hint));
}

/**
 * @param {string} name
 * @param {string} value
 * @param {(value: string) => void} change
 * @param {import('./view.js').Props} [more]  further attributes; `hint` stands below
 */
export function textField(name, value, change, { hint, ...more } = {}) {
  return field(
    name,
    h('input', {
      type: 'text',
      autocomplete: 'off',
      spellcheck: 'false',
      value,
      oninput: (/** @type {Event} */ event) => change(/** @type {HTMLInputElement} */ (event.target).value),
      ...more,
    }),
    hint,
  );
}

/**
 * @param {string} name
 * @param {string} value
 * @param {[value: string, name: string][]} options
 * @param {(value: string) => void} change
 * @param {Child} [hint]
 */
export function choiceField(name, value, options, change, hint) {
  return field(
    name,
    h(
      'select',
      {
        onchange: (/** @type {Event} */ event) => change(/** @type {HTMLSelectElement} */ (event.target).value),
      },
      options.map(([key, text]) => h('option', { key, value: key, selected: key === value }, text)),
    ),
    hint,
  );
}

/**
 * @param {string} name
 * @param {boolean} value
 * @param {(value: boolean) => void} change
 */
export function checkField(name, value, change) {
  return h(
    'label.check',
    h('input', {
      type: 'checkbox',
      checked: value,
      onchange: (/** @type {Event} */ event) => change(/** @type {HTMLInputElement} */ (event.target).checked),
    }),
    h('span', name),
  );
}

/**
 * One of a few, as links: the choice is part of the address.
 * @param {string} name
 * @param {{name: string, href: string, chosen: boolean}[]} options
 */
export function segments(name, options) {
  return h(
    'nav.segments',
    { 'aria-label': name },
    options.map(option =>
      h('a', { href: option.href, 'aria-current': option.chosen ? 'true' : undefined }, option.name),
    ),
  );
}

/** How a field for date and time wants it. @param {number} ms */
export function localTime(ms) {
  const date = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000);
  return date.toISOString().slice(0, 19);
}
