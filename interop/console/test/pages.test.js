/** Every page loads, fits its window, and breaks no rule of accessibility. */

import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { after, describe, test } from 'node:test';
import { CONSOLE, placeOf } from './api.js';
import { stop, visit } from './browser.js';
import { busy } from './scenes.js';

const axe = await readFile(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

/** Addresses of all pages; those with something open come after their list. MESSAGE stands for the place of one. */
const pages = [
  '',
  'groups',
  'groups/shipping',
  'messages',
  'messages?topic=orders_created&by=key&key=order-471102',
  'messages?topic=orders_created&by=time&go=yes&open=MESSAGE',
  'topics',
  'topics/orders_created',
  'dead',
  'dead/ledger',
  'pending',
  'pending?kind=half',
  'pending?kind=inflight',
  'producers',
  'settings',
  'access',
  'access?part=policies',
  'access?part=may&user=alice&action=Pub&resource=Topic:orders',
  'access?part=audit',
];

const message = await placeOf('order-471100');
after(stop);

/** @param {import('./browser.js').Page} page */
async function accessible(page, rules = /** @type {string[] | undefined} */ (undefined)) {
  const found = await page.evaluate(
    runOnly => /** @type {any} */ (globalThis).axe.run(document, { resultTypes: ['violations'], runOnly }),
    rules,
  );
  const told = found.violations.map(
    (/** @type {any} */ rule) =>
      `${rule.id}: ${rule.nodes.map((/** @type {any} */ node) => `${node.html} ${node.failureSummary}`).join('\n')}`,
  );
  assert.deepEqual(told, []);
}

/** @param {import('./browser.js').Page} page */
async function fits(page) {
  const [content, window] = await page.evaluate(() => [document.documentElement.scrollWidth, innerWidth]);
  assert.ok(content <= window, `the page is ${content} pixels wide in a window of ${window}`);
}

// Most of the time is waiting: for the browser, or for an answer.
describe('every page is accessible in both themes and fits a small window', { concurrency: 3 }, () => {
  for (const path of pages) {
    test(`/${path}`, async () => {
      await visit(`${CONSOLE}/#/${path.replace('MESSAGE', message)}`, { theme: 'light', scene: busy }, async page => {
        await page.evaluate(axe);
        await accessible(page);
        await fits(page);
        await page.emulateMedia({ colorScheme: 'dark' });
        await accessible(page, ['color-contrast', 'link-in-text-block']); // the theme changes nothing else
        await page.setViewportSize({ width: 360, height: 740 });
        await fits(page);
      });
    });
  }
});

test('the header fits a small window while the broker is silent', async () => {
  // The request for the events gets no response.
  const scene = async (/** @type {import('./browser.js').Page} */ page) => {
    await page.route(/\/events/, () => {});
  };
  await visit(`${CONSOLE}/#/settings`, { width: 360, scene }, async page => {
    await page.locator('.pulse.silent').waitFor();
    await fits(page);
  });
});
