/** When a session ends, every tab forgets what its user has seen. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { api, CONSOLE, placeOf, RUN } from './api.js';
import { drop, stop, visit } from './browser.js';
import { login } from './scenes.js';

/** @typedef {import('./browser.js').Page} Page */

/** Parts of the message, of its page and of a pin. */
const PRIVATE = /9007199254740993|order-471100|orders_created/;

after(stop);

/** @param {Page} page @param {string} user @param {string} password */
async function logIn(page, user, password) {
  await page.getByLabel('User').fill(user);
  await page.getByLabel('Password').fill(password);
  await page.keyboard.press('Enter');
  await page.locator('.user', { hasText: user }).waitFor();
}

/** @param {Page} page */
async function assertForgotten(page) {
  assert.doesNotMatch(`${page.url()} ${await page.content()}`, PRIVATE);
}

/** @param {Page} page */
const stored = page => page.evaluate(() => JSON.stringify(localStorage));

/**
 * Runs `check` when a user has pinned a topic in one tab, and looks at a message in another, whose updates are paused.
 * @param {string} user
 * @param {string} password
 * @param {(first: Page, paused: Page) => Promise<void>} check
 */
async function withTwoTabs(user, password, check) {
  await visit(`${CONSOLE}/#/topics/orders_created`, { scene: login }, async (first, problems) => {
    await logIn(first, user, password);
    await first.locator('main button[aria-pressed=false]').click();
    await first.locator('.pins a').waitFor();
    const paused = await first.context().newPage();
    await login(paused);
    await paused.goto(`${CONSOLE}/#/messages?topic=orders_created&open=${await placeOf('order-471100')}`);
    await paused.locator('pre.body', { hasText: PRIVATE }).waitFor();
    await paused.locator('.pulse button').click();
    await check(first, paused);
    drop(problems, /40[13]/);
  });
}

test('a log-out clears every tab, and the next user sees nothing of the last', async () => {
  await withTwoTabs('admin', 'top-secret', async (first, paused) => {
    const message = paused.url();
    await first.locator('.user button').click();
    for (const page of [first, paused]) {
      await page.getByLabel('Password').waitFor();
      await assertForgotten(page);
    }
    assert.doesNotMatch(await stored(first), PRIVATE);

    // The refusal for the next user has not arrived yet.
    await paused.route(/\/api\/v1\/messages/, () => {});
    await logIn(paused, 'alice', 'alice-secret');
    await paused.goto(message);
    await paused.locator('main .waiting').first().waitFor();
    assert.doesNotMatch(await paused.content(), /9007199254740993/);
  });
});

test('the login of another user clears every tab', async () => {
  await withTwoTabs('admin', 'top-secret', async (first, paused) => {
    await first.goto(`${CONSOLE}/#/login`);
    await logIn(first, 'alice', 'alice-secret');
    await paused.locator('.user', { hasText: 'alice' }).waitFor();
    for (const page of [first, paused]) await assertForgotten(page);
    assert.doesNotMatch(await stored(first), PRIVATE);
  });
});

test('a session that the broker ends clears a paused tab, and the pins return only for their user', async () => {
  const user = `leaver_${RUN}`;
  await api('PUT', `users/${user}`, { password: 'first-secret' });
  await withTwoTabs(user, 'first-secret', async (first, paused) => {
    await first.unrouteAll({ behavior: 'ignoreErrors' });
    await first.close();
    await api('PUT', `users/${user}`, { password: 'second-secret' });
    await paused.getByLabel('Password').waitFor();
    await assertForgotten(paused);
    await logIn(paused, user, 'second-secret');
    await paused.locator('.pins a', { hasText: 'orders_created' }).waitFor();
  });
  await api('DELETE', `users/${user}`);
});
