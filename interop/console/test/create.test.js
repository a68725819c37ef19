/** The Create dialog changes nothing that exists. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { CONSOLE, RUN } from './api.js';
import { drop, stop, visit } from './browser.js';

after(stop);

test('a new topic is refused for a name that exists', async () => {
  await visit(`${CONSOLE}/#/topics`, {}, async (page, problems) => {
    await page.getByRole('button', { name: 'New topic' }).click();
    const dialog = page.getByRole('dialog');
    const create = dialog.getByRole('button', { name: 'Create' });
    await dialog.getByLabel('Name').fill('orders_created');
    await dialog.getByText('orders_created already exists.').waitFor();
    assert.ok(await create.isDisabled());
    await dialog.getByLabel('Name').fill(`unused_${RUN}`);
    await create.click();
    await dialog.waitFor({ state: 'hidden' });
    drop(problems, /412/);
  });
});
