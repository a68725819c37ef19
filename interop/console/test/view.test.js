/** The module that turns descriptions into the DOM: what it draws is what was described, and what stays is not made anew. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { CONSOLE } from './api.js';
import { stop, visit } from './browser.js';

after(stop);

/**
 * Runs a function in a page, with the module.
 * @param {(view: typeof import('../../../broker/console/web/core/view.js')) => unknown} check
 */
async function inBrowser(check) {
  /** @type {any} */
  let result;
  await visit(`${CONSOLE}/`, {}, async page => {
    result = await page.evaluate(`import('./core/view.js').then(${check})`);
  });
  return result;
}

test('rows that come, go and move keep their elements', async () => {
  const wrong = await inBrowser(({ draw, h }) => {
    let seed = 7;
    const random = () => (seed = (seed * 48271) % 2147483647) / 2147483647;
    const root = document.createElement('ul');
    document.body.append(root);
    /** @type {Map<string, Element>} */
    let before = new Map();
    for (let round = 0; round < 500; round += 1) {
      const keys = [...'abcdefghij'].filter(() => random() < 0.7).sort(() => random() - 0.5);
      draw(root, [
        round % 3 === 0 && h('li', 'first'),
        keys.map(key => h('li', { key, class: `round-${round}` }, key, round)),
      ]);
      const rows = [...root.querySelectorAll(`.round-${round}`)];
      const text = rows.map(row => row.textContent).join();
      if (text !== keys.map(key => key + round).join()) return `round ${round}: ${text} instead of ${keys}`;
      if (root.children.length !== keys.length + (round % 3 === 0 ? 1 : 0)) return `round ${round}: too many rows`;
      const now = new Map(keys.map((key, i) => [key, rows[i]]));
      for (const [key, row] of now) {
        if (before.has(key) && before.get(key) !== row) return `round ${round}: ${key} was made anew`;
      }
      before = now;
    }
    return '';
  });
  assert.equal(wrong, '');
});

test('what the user has typed, opened and focused stays', async () => {
  const kept = await inBrowser(({ draw, h }) => {
    const root = document.createElement('div');
    document.body.append(root);
    /** @param {string[]} order @param {number} n */
    const describe = (order, n) =>
      order.map(key => h('p', { key }, h('input', { value: '' }), h('details', h('summary', key), String(n))));
    draw(root, describe(['a', 'b', 'c'], 1));
    const input = /** @type {HTMLInputElement} */ (root.querySelectorAll('input')[2]);
    const details = /** @type {HTMLDetailsElement} */ (root.querySelectorAll('details')[2]);
    input.value = 'typed';
    input.focus();
    details.open = true;
    draw(root, describe(['c', 'a', 'b'], 2));
    return [input.value, details.open, document.activeElement === input, root.querySelector('input') === input];
  });
  assert.deepEqual(kept, ['typed', true, true, true]);
});

test('a hook begins with its element and ends with it', async () => {
  const calls = await inBrowser(({ draw, h }) => {
    const root = document.createElement('div');
    /** @type {string[]} */
    const calls = [];
    const hook = () => {
      calls.push('begins');
      return () => calls.push('ends');
    };
    draw(root, h('p', h('b', { hook })));
    draw(root, h('p', h('b', { hook }, 'more')));
    draw(root, h('p'));
    return calls;
  });
  assert.deepEqual(calls, ['begins', 'ends']);
});
