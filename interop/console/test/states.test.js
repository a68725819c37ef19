/** What stands on a page when there is nothing, nothing known, an error, or a world of 10 000 topics. */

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

const lists = ['groups', 'topics', 'dead', 'pending'];

test('what is not known is never shown as 0, and says why', async () => {
  for (const name of ['', ...lists.slice(0, 3)]) {
    await visit(`${mock.url}/unknown/#/${name}`, {}, async page => {
      await page.locator('.unknown').first().waitFor();
      const values = await page.locator('main td.number, main dd').allInnerTexts();
      assert.deepEqual(
        values.filter(value => /^0\b/.test(value.trim())),
        [],
        name,
      );
      await page.locator('.unknown').first().focus();
      assert.match(await page.locator('.tip').innerText(), /broker-b has no leader/);
    });
  }
});

test('an empty list says so, and how to go on', async () => {
  for (const name of lists) {
    await visit(`${mock.url}/empty/#/${name}`, {}, async page => {
      assert.ok(await page.locator('main .nothing').isVisible(), name);
    });
  }
});

test('an error says what happened and what to do', async () => {
  for (const name of lists) {
    await visit(`${mock.url}/broken/#/${name}`, {}, async (page, problems) => {
      await page.locator('main [role=alert]').first().waitFor();
      assert.match(await page.locator('main').innerText(), /No leader could be reached[^]*mqadmin check/);
      problems.splice(0, problems.length, ...problems.filter(text => !text.includes('503')));
    });
  }
});

test('a set that copies a RocketMQ broker says which one, and how far behind it is', async () => {
  await visit(`${mock.url}/trouble/#/`, {}, async page => {
    const head = page.locator('.head', { hasText: 'broker-c' }).first();
    await head.waitFor();
    assert.match(await head.innerText(), /Copying[^]*Importing from 10\.0\.1\.7:10911[^]*Lag [78]\.\d G.*, 5/);
  });
});

test('a page of 10 000 topics is sorted, filtered and leafed by its address', async () => {
  await visit(`${mock.url}/big/#/topics?sort=name&desc=no`, {}, async page => {
    const first = page.locator('tbody tr').first();
    assert.match(await page.locator('.leaves').innerText(), /1–50 of 10,000/);
    const before = await first.innerText();
    await page.keyboard.press(']');
    await page.waitForURL(/from=50/);
    await page.waitForFunction(text => document.querySelector('tbody tr')?.textContent !== text, before);
    await page.keyboard.press('/');
    await page.keyboard.type('billing_paid');
    await page.waitForURL(/q=billing_paid/);
    await page.getByText(/of 84|84 in total/).waitFor();
    assert.doesNotMatch(page.url(), /from=/);
  });
});

test('text of users stays text', async () => {
  await visit(
    `${mock.url}/normal/#/messages?topic=orders_created&by=time&go=yes&as=text&open=broker-b/${71_234_567_000 - 4 * 1289}`,
    {},
    async page => {
      await page.locator('pre.body', { hasText: '<img src=x' }).waitFor();
      assert.equal(await page.locator('main img').count(), 0);
      assert.doesNotMatch(await page.title(), /taken/);
    },
  );
});

test('JSON keeps numbers that a browser cannot hold', async () => {
  await visit(`${mock.url}/normal/#/messages?open=broker-a/71234567000`, {}, async page => {
    await page.locator('pre.body', { hasText: '9007199254740993' }).waitFor();
  });
});

test('who has to log in sees a form first, then the page that was asked for', async () => {
  await visit(`${mock.url}/login/#/groups`, {}, async (page, problems) => {
    await page.getByLabel('User').fill('alice');
    await page.getByLabel('Password').fill('wrong');
    await page.keyboard.press('Enter');
    await page.getByText('The user or the password is wrong.').waitFor();
    await page.getByLabel('Password').fill('secret');
    await page.keyboard.press('Enter');
    await page.locator('h1', { hasText: 'Consumer groups' }).waitFor();
    problems.splice(0, problems.length, ...problems.filter(text => !/40[13]|503/.test(text)));
  });
});
