/** Text from clients stays text: it cannot reverse or reorder what stands beside it. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { CONSOLE } from './api.js';
import { stop, visit } from './browser.js';
import { edit } from './scenes.js';

after(stop);

test('a message in a list shows its ID, and its tag and keys from left to right', async () => {
  await visit(`${CONSOLE}/`, { width: 1600 }, async page => {
    const hostile = { id: 'ID-4711', tag: 'a\u2069\u202eb', keys: ['אב', 'גד', 'last'] };
    await edit(page, { messages: found => ({ ...found, items: [{ ...found.items[0], ...hostile }], next: null }) });
    await page.goto(`${CONSOLE}/#/messages?by=time&topic=orders_created&go=yes`);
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
