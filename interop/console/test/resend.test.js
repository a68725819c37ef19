/** Resending dead letters, the consumer of a queue, and charts with a part missing. */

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

test('the dialog names the topic, and the job is still there in a new tab', async () => {
  const url = `${mock.url}/normal/#/dead/ledger`;
  await visit(url, {}, async page => {
    await page.locator('.picked input').check();
    await page.locator('.picked button').click();
    const dialog = page.getByRole('dialog');
    await dialog.getByText('128 messages will be resent to %RETRY%ledger').waitFor();
    const topic = dialog.locator('input[type=text]');
    await topic.fill('orders');
    await dialog.getByText('Every consumer group of this topic').waitFor();
    await topic.fill('');
    await dialog.getByText('%RETRY%ledger').waitFor();
    await dialog.locator('button.main').click();
    await page.locator('.resend progress').waitFor();
  });
  await visit(url, {}, async page => {
    await page.getByText('1 of 128 resent to %RETRY%ledger').waitFor();
    await page.locator('tbody tr').nth(1).getByText('Resent').waitFor();
    assert.equal(await page.locator('tbody').getByText('Resent').count(), 1);
    await page.getByRole('button', { name: 'Cancel job' }).click();
    await page.getByText('Resend cancelled.').waitFor();
  });
});

test('each queue of a group names its consumer', async () => {
  await visit(`${mock.url}/normal/#/groups/shipping`, {}, async page => {
    await page.locator('tr', { hasText: 'broker-a / 1' }).getByText('@7013').first().waitFor();
  });
});

test('a chart has a time axis, and marks the time that is incomplete', async () => {
  await visit(`${mock.url}/trouble/`, {}, async page => {
    await page.locator('.chart rect.incomplete').waitFor();
    await page.locator('.chart').getByText('Incomplete').waitFor();
    assert.equal(await page.locator('.chart .axis span').count(), 3);
  });
});
