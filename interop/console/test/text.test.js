/** Text from clients stays text: it cannot reverse or reorder what stands beside it. */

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

test('a message in a list shows its ID, and its tag and keys from left to right', async () => {
  await visit(`${mock.url}/normal/`, { width: 1600 }, async page => {
    await page.route(/\/api\/v1\/messages\?/, async route => {
      const found = await (await route.fetch()).json();
      const message = { ...found.items[0], id: 'ID-4711', tag: 'a\u2069\u202eb', keys: ['אב', 'גד', 'last'] };
      await route.fulfill({ json: { ...found, items: [message], next: null } });
    });
    await page.goto(`${mock.url}/normal/#/messages?by=time&topic=orders_created&go=yes`);
    const row = page.locator('tr', { hasText: 'last' });
    await row.getByText('ID-4711').waitFor();
    const line = row.locator('small');
    assert.equal(await line.textContent(), 'a\\u2069\\u202eb · אב · גד · last');
    const starts = await line.locator('bdi').evaluateAll(all => all.map(one => one.getBoundingClientRect().left));
    assert.equal(starts.length, 4);
    assert.ok(
      starts.every((start, i) => i === 0 || start > starts[i - 1]),
      String(starts),
    );
  });
});
