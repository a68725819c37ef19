/** The console behind a plain HTTP proxy, for a user with few permissions, and across a login. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { CONSOLE, placeOf } from './api.js';
import { drop, stop, visit } from './browser.js';
import { login, refuse } from './scenes.js';

after(stop);

test('the pages and the live values work outside a secure context', async () => {
  const url = CONSOLE.replace('127.0.0.1', 'console.test');
  for (const name of ['', 'groups', 'topics', `messages?open=${await placeOf('order-471100')}`, 'dead', 'access']) {
    await visit(`${url}/#/${name}`, {}, async page => {
      assert.equal(await page.evaluate(() => isSecureContext), false);
      await page.locator('.pulse.live time', { hasText: /\d/ }).waitFor();
    });
  }
});

test('a missing permission does not look like an outage', async () => {
  const error = {
    code: 'forbidden',
    message: 'User:shop has no permission to access Cluster:RaftMQCluster.',
    next: '',
  };
  const scene = (/** @type {import('./browser.js').Page} */ page) =>
    refuse(page, 'overview|sets|history|elections|events', 403, error);
  await visit(`${CONSOLE}/#/`, { scene }, async (page, problems) => {
    await page.locator('main [role=alert]', { hasText: 'no permission' }).waitFor();
    await page.locator('.pulse.live').waitFor();
    await page.keyboard.press('t');
    await page.locator('tbody tr').first().waitFor();
    assert.doesNotMatch(await page.locator('body').innerText(), /does not answer|No answer/);
    drop(problems, /403/);
  });
});

test('a logout takes the live values away, and every request says that a page asks', async () => {
  await visit(`${CONSOLE}/#/groups`, { scene: login }, async (page, problems) => {
    /** @type {string[]} */
    const unmarked = [];
    page.on('request', request => {
      if (request.url().includes('/api/') && !request.headers()['x-requested-with']) unmarked.push(request.url());
    });
    await page.getByLabel('User').fill('admin');
    await page.getByLabel('Password').fill('top-secret');
    await page.keyboard.press('Enter');
    await page.locator('.brand small', { hasText: 'RaftMQCluster' }).waitFor();
    await page.locator('.user button').click();
    await page.locator('.brand small', { hasText: 'RaftMQCluster' }).waitFor({ state: 'detached' });
    assert.deepEqual(unmarked, []);
    drop(problems, /401/);
  });
});
