/** No form and no undo changes what its preview has not named. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { api, CONSOLE, eventually, RUN } from './api.js';
import { drop, stop, visit } from './browser.js';

/** @typedef {import('./browser.js').Page} Page */

after(stop);

/** Opens the first dialog in the menu of a topic's or group's page. @param {Page} page */
async function openSettings(page) {
  await page.locator('main [popovertarget]').first().click();
  await page.locator('main [popover] button').first().click();
  return page.getByRole('dialog');
}

/** @param {string} path */
const settingsOf = async path => (await api('GET', path)).settings[0];

test('a new user is refused for a name that exists', async () => {
  await visit(`${CONSOLE}/#/access`, {}, async (page, problems) => {
    await page.getByRole('button', { name: 'New user…' }).click();
    const dialog = page.getByRole('dialog');
    await dialog.getByLabel('User', { exact: true }).fill('alice');
    await dialog.getByLabel('Password').fill('another-secret');
    await dialog.getByText('alice already exists.').waitFor();
    assert.ok(await dialog.getByRole('button', { name: 'Create' }).isDisabled());
    drop(problems, /412/);
  });
});

test('the undo of a new topic names the messages that it deletes', async () => {
  const topic = `undone_${RUN}`;
  await visit(`${CONSOLE}/#/topics`, {}, async page => {
    await page.getByRole('button', { name: 'New topic' }).click();
    const dialog = page.getByRole('dialog');
    await dialog.getByLabel('Name').fill(topic);
    await dialog.getByRole('button', { name: 'Create' }).click();
    await dialog.waitFor({ state: 'hidden' });
    await api('POST', 'messages', { topic, body: 'sent meanwhile' });
    await page.getByRole('button', { name: 'Undo' }).click();
    await dialog.getByText('1 message is lost.').waitFor();
    assert.equal((await settingsOf(`topics/${topic}`)).writeQueues, 8);
    await dialog.getByRole('button', { name: 'Undo' }).click();
    await page.getByText('Undone.').waitFor();
  });
});

test('the form of a topic changes only the fields that were edited', async () => {
  const path = `topics/uneven_${RUN}`;
  await api('PUT', path, { readQueues: 8, writeQueues: 4 });
  await visit(`${CONSOLE}/#/${path}`, {}, async page => {
    const dialog = await openSettings(page);
    await dialog.getByText('This changes nothing.').waitFor();
    await dialog.getByLabel('Write queues').fill('6');
    await dialog.getByRole('cell', { name: 'writeQueues' }).waitFor();
    assert.equal(await dialog.locator('tbody tr').count(), 1);
    await dialog.getByRole('button', { name: 'Save' }).click();
    await dialog.waitFor({ state: 'hidden' });
    const { readQueues, writeQueues } = await settingsOf(path);
    assert.deepEqual([readQueues, writeQueues], [8, 6]);
  });
  await api('DELETE', path);
});

test('the form of a group keeps a value that it does not show', async () => {
  const path = `groups/edited_${RUN}`;
  await api('PUT', path, {});
  await visit(`${CONSOLE}/#/${path}`, {}, async page => {
    const dialog = await openSettings(page);
    // So does the value of another set differ from that in the form.
    await api('PUT', path, { maxRetries: 3 });
    await dialog.getByLabel('Allow consuming').uncheck();
    await dialog.getByRole('cell', { name: 'enabled' }).waitFor();
    await dialog.getByRole('button', { name: 'Save' }).click();
    await dialog.waitFor({ state: 'hidden' });
    const { enabled, maxRetries } = await settingsOf(path);
    assert.deepEqual([enabled, maxRetries], [false, 3]);
  });
  await api('DELETE', path);
});

test('a change waits for a second click when its preview is out of date', async () => {
  const path = `groups/raced_${RUN}`;
  await api('PUT', path, {});
  await visit(`${CONSOLE}/#/${path}`, {}, async page => {
    const dialog = await openSettings(page);
    await dialog.getByLabel('Maximum retries').fill('5');
    await dialog.getByRole('cell', { name: 'maxRetries' }).waitFor();
    await api('PUT', path, { maxRetries: 99 });
    await dialog.getByRole('button', { name: 'Save' }).click();
    await dialog.getByRole('cell', { name: '99' }).waitFor();
    assert.equal((await settingsOf(path)).maxRetries, 99);
    await dialog.getByRole('button', { name: 'Save' }).click();
    await eventually(async () => (await settingsOf(path)).maxRetries === 5);
  });
  await api('DELETE', path);
});

test('a warning that only the result has is shown', async () => {
  const path = `groups/warned_${RUN}`;
  await api('PUT', path, {});
  const warnings = [{ code: 'nameServerFailed', args: {}, text: 'A name server keeps the old route.' }];
  await visit(`${CONSOLE}/#/${path}`, {}, async page => {
    const dialog = await openSettings(page);
    await page.route(`**/api/v1/${path}`, intercepted =>
      intercepted.request().method() === 'PUT'
        ? intercepted.fulfill({ json: { done: true, undo: null, warnings } })
        : intercepted.fallback(),
    );
    await dialog.getByRole('button', { name: 'Save' }).click();
    await page.locator('.toast', { hasText: warnings[0].text }).waitFor();
  });
  await api('DELETE', path);
});
