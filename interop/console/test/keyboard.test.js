/** Everything can be done without a mouse, and drawing a page again takes nothing from the user. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { api, CONSOLE } from './api.js';
import { stop, visit } from './browser.js';

after(stop);

test('each page has a key', async () => {
  await visit(`${CONSOLE}/`, {}, async page => {
    for (const [key, title] of Object.entries({
      g: 'Consumer groups',
      m: 'Messages',
      t: 'Topics',
      d: 'Dead letters',
      p: 'Pending',
      r: 'Producers',
      s: 'Settings',
      a: 'Access',
    })) {
      await page.keyboard.press(key);
      await page.locator('main h1', { hasText: title }).waitFor();
    }
    await page.keyboard.press('?');
    await page.getByRole('dialog', { name: 'Keyboard' }).waitFor();
    await page.keyboard.press('Escape');
    await page.getByRole('dialog').waitFor({ state: 'detached' });
  });
});

test('a group is found, opened and moved by keys, and the change is taken back', async () => {
  await visit(`${CONSOLE}/#/groups`, {}, async page => {
    await page.locator('tbody tr').first().waitFor();
    await page.keyboard.press('/');
    await page.keyboard.type('shipping');
    await page.waitForFunction(() => document.querySelectorAll('main tbody tr').length < 5);
    await page.keyboard.press('Escape');
    await page.keyboard.press('j');
    await page.keyboard.press('Enter');
    await page.locator('main h1', { hasText: 'shipping' }).waitFor();
    await page.getByRole('button', { name: 'Reset offsets…' }).focus();
    await page.keyboard.press('Enter');
    await page.getByRole('dialog').getByText('Skipped').waitFor();
    await page.getByRole('button', { name: 'Reset', exact: true }).focus();
    await page.keyboard.press('Enter');
    await page.getByRole('button', { name: 'Undo' }).focus();
    await page.keyboard.press('Enter');
    await page.getByRole('dialog').getByText('Skipped').waitFor();
    await page.getByRole('dialog').getByRole('button', { name: 'Undo' }).focus();
    await page.keyboard.press('Enter');
    await page.getByText('Undone.').waitFor();
  });
});

test('focus, selection and an open menu outlive new numbers', async () => {
  await visit(`${CONSOLE}/#/groups/shipping`, {}, async page => {
    const numbers = () => page.locator('main dl.figures').innerText();
    await page.getByRole('button', { name: 'More about this group' }).click();
    await page.evaluate(() =>
      getSelection()?.selectAllChildren(/** @type {Element} */ (document.querySelector('main h1'))),
    );
    const before = await numbers();
    await api('POST', 'messages', { topic: 'orders_created', body: 'one more to consume' });
    await page.waitForFunction(
      text => /** @type {HTMLElement} */ (document.querySelector('main dl.figures')).innerText !== text,
      before,
    );
    assert.ok(await page.getByRole('button', { name: 'Settings…' }).isVisible());
    assert.match(await page.evaluate(() => String(getSelection())), /shipping/);
    assert.equal(await page.evaluate(() => document.activeElement?.textContent), 'Settings…');
  });
});
