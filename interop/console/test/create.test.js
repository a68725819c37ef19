/** The Create dialog changes nothing that exists. */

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

test('a new topic is refused for a name that exists', async () => {
  await visit(`${mock.url}/normal/#/topics`, {}, async (page, problems) => {
    await page.getByRole('button', { name: 'New topic' }).click();
    const dialog = page.getByRole('dialog');
    const create = dialog.getByRole('button', { name: 'Create' });
    await dialog.getByLabel('Name').fill('orders_created');
    await dialog.getByText('orders_created already exists.').waitFor();
    assert.ok(await create.isDisabled());
    await dialog.getByLabel('Name').fill('unused_name');
    await create.click();
    await dialog.waitFor({ state: 'hidden' });
    problems.splice(0, problems.length, ...problems.filter(text => !text.includes('412')));
  });
});
