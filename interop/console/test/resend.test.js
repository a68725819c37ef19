/** Resending dead letters, the consumer of a queue, and charts with a part missing. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { CONSOLE, deadLetters, RUN } from './api.js';
import { stop, visit } from './browser.js';
import { busy, edit, traffic } from './scenes.js';

after(stop);

test('the dialog names the topic, and the job is still there in a new tab', async () => {
  const group = `resend-${RUN}`;
  await deadLetters(group, 128);
  const url = `${CONSOLE}/#/dead/${group}`;
  await visit(url, {}, async page => {
    await page.locator('.picked input').check();
    await page.locator('.picked button').click();
    const dialog = page.getByRole('dialog');
    await dialog.getByText(`128 messages will be resent to %RETRY%${group}`).waitFor();
    const topic = dialog.locator('input[type=text]');
    await topic.fill('orders_created');
    await dialog.getByText('Every consumer group of this topic').waitFor();
    await topic.fill('');
    await dialog.getByText(`%RETRY%${group}`).waitFor();
    // At this rate the job runs for two minutes.
    await dialog.getByLabel('Messages per second').fill('1');
    await dialog.locator('button.main').click();
    await page.locator('.resend progress').waitFor();
  });
  // The real job goes on. The page sees it stand still, with only the letter in the second row resent.
  const scene = (/** @type {import('./browser.js').Page} */ page) =>
    edit(page, {
      [`dead/${group}/resend`]: status => ({
        ...status,
        job: { ...status.job, sent: '1' },
        resent: [{ set: 'broker-a', from: '126', to: '127' }],
      }),
    });
  await visit(url, { scene }, async page => {
    await page.getByText(`1 of 128 resent to %RETRY%${group}`).waitFor();
    await page.locator('tbody tr').nth(1).getByText('Resent').waitFor();
    assert.equal(await page.locator('tbody').getByText('Resent').count(), 1);
    await page.getByRole('button', { name: 'Cancel job' }).click();
    await page.getByText('Resend cancelled.').waitFor();
  });
});

test('each queue of a group names its consumer', async () => {
  await visit(`${CONSOLE}/#/groups/shipping`, { scene: busy }, async page => {
    await page.locator('tr', { hasText: 'broker-a / 1' }).getByText('@7013').first().waitFor();
  });
});

test('a chart has a time axis, and marks the time that is incomplete', async () => {
  await visit(`${CONSOLE}/`, { scene: page => edit(page, { history: traffic }) }, async page => {
    await page.locator('.chart rect.incomplete').waitFor();
    await page.locator('.chart').getByText('Incomplete').waitFor();
    assert.equal(await page.locator('.chart .axis span').count(), 3);
  });
});

test('the line of a cluster that is a minute old fills the chart', async () => {
  /** @param {Api.History} real */
  const history = real => ({
    ...real,
    points: real.points.map(({ at }, i) => {
      const rate = i < real.points.length - 6 ? null : 100;
      return { at, inPerSecond: rate, outPerSecond: rate, complete: rate !== null };
    }),
  });
  await visit(`${CONSOLE}/`, { scene: page => edit(page, { history }) }, async page => {
    await page.locator('.chart .time').getByText('Since').waitFor();
    assert.match((await page.locator('.chart path.line-0').getAttribute('d')) ?? '', /^M0\.0 .*L1000\.0 /);
  });
});
