/** Small pieces that many pages are made of. */

import { h } from './view.js';
import { icon } from './icons.js';

/** @typedef {import('./view.js').Child} Child */

/**
 * The head of a page: its name, which part of it is shown, and what one can do.
 * @param {Child} title
 * @param {Child} part
 * @param {...Child} actions
 */
export function head(title, part, ...actions) {
  return h('div.head', h('h1', title), part, h('div.actions', actions));
}

/**
 * The head of the page of one thing: a link to the list, and the name.
 * @param {{list: string, href: string, name: string}} place
 * @param {Child} part
 * @param {...Child} actions
 */
export function headWithin({ list, href, name }, part, ...actions) {
  return h('div.head', h('div.within', h('a', { href }, list), h('h1', name)), part, h('div.actions', actions));
}

/**
 * @param {string} title
 * @param {Child} content
 * @param {{aside?: Child, name?: string}} [more]  `name` is the section's class
 */
export function section(title, content, { aside, name } = {}) {
  return h('section', { class: name }, h('div.head', h('h2', title), aside && h('div.actions', aside)), content);
}

/**
 * A row of figures, each with its name above.
 * @param {(false | [name: string, value: Child, below?: Child])[]} figures
 */
export function figures(figures) {
  return h(
    'dl.figures',
    figures.map(
      figure => figure && h('div', h('dt', figure[0]), h('dd', figure[1], figure[2] && h('small', figure[2]))),
    ),
  );
}

/**
 * A state in words, with a sign: it is never told by colour alone.
 * @param {'good' | 'warning' | 'bad' | 'wait' | 'info'} level
 * @param {Child} text
 */
export function state(level, text) {
  return h('span.state', { class: level }, icon(level), h('span', text));
}

/**
 * The search field of a list: what is typed becomes part of the address.
 * @param {string} name
 * @param {string | undefined} value
 * @param {(value: string) => void} change
 */
export function searchField(name, value, change) {
  return h(
    'label.search',
    icon('search'),
    h('span.unseen', name),
    h('input', {
      type: 'search',
      placeholder: name,
      value: value ?? '',
      autocomplete: 'off',
      spellcheck: 'false',
      oninput: (/** @type {Event} */ event) => change(/** @type {HTMLInputElement} */ (event.target).value),
    }),
    h('kbd', { 'aria-hidden': 'true' }, '/'),
  );
}
