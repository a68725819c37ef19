/** The console behind a plain HTTP proxy, for a user with few permissions, and across a login. */

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { serve } from '../mock/server.js';
import { stop, visit } from './browser.js';

/** @type {Awaited<ReturnType<typeof serve>>} */
let mock;
before(async () => {
  mock = await serve(0);
});
after(async () => {
  await stop();
  await mock.close();
});

/** @param {string[]} problems @param {RegExp} expected */
function drop(problems, expected) {
  problems.splice(0, problems.length, ...problems.filter(text => !expected.test(text)));
}

test('the pages and the live values work outside a secure context', async () => {
  const url = mock.url.replace('127.0.0.1', 'console.test');
  for (const name of ['', 'groups', 'topics', 'messages?open=broker-a/71234567000', 'dead', 'access']) {
    await visit(`${url}/normal/#/${name}`, {}, async page => {
      assert.equal(await page.evaluate(() => isSecureContext), false);
      await page.locator('.pulse.live time', { hasText: /\d/ }).waitFor();
    });
  }
});

test('a missing permission does not look like an outage', async () => {
  await visit(`${mock.url}/restricted/#/`, {}, async (page, problems) => {
    await page.locator('main [role=alert]', { hasText: 'no permission' }).waitFor();
    await page.locator('.pulse.live').waitFor();
    await page.keyboard.press('t');
    await page.locator('tbody tr').first().waitFor();
    assert.doesNotMatch(await page.locator('body').innerText(), /does not answer|No answer/);
    drop(problems, /403/);
  });
});

test('a logout takes the live values away, and every request says that a page asks', async () => {
  await visit(`${mock.url}/login/#/groups`, {}, async (page, problems) => {
    /** @type {string[]} */
    const unmarked = [];
    page.on('request', request => {
      if (request.url().includes('/api/') && !request.headers()['x-requested-with']) unmarked.push(request.url());
    });
    await page.getByLabel('User').fill('alice');
    await page.getByLabel('Password').fill('secret');
    await page.keyboard.press('Enter');
    await page.locator('.brand small', { hasText: 'RaftMQCluster' }).waitFor();
    await page.locator('.user button').click();
    await page.locator('.brand small', { hasText: 'RaftMQCluster' }).waitFor({ state: 'detached' });
    assert.deepEqual(unmarked, []);
    drop(problems, /401/);
  });
});
