/** A browser opens six connections to a server: many tabs must not use them up. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { CONSOLE } from './api.js';
import { start, stop } from './browser.js';

after(stop);

test('eight tabs share one stream, and it goes on when its tab is closed', async () => {
  const context = await (await start()).newContext({ locale: 'en' });
  /** @type {Set<import('playwright-core').Page>} */
  const streams = new Set();
  const tabs = [];
  for (let i = 0; i < 8; i++) {
    const page = await context.newPage();
    page.on('request', request => request.url().endsWith('/events') && streams.add(page));
    await page.goto(`${CONSOLE}/#/groups`);
    tabs.push(page);
  }
  for (const page of tabs) {
    await page.locator('tbody tr').first().waitFor();
    await page.locator('.pulse.live').waitFor();
  }
  assert.equal(streams.size, 1);

  const [holder] = streams;
  await holder.close();
  const [other] = tabs.filter(tab => tab !== holder);
  const time = other.locator('.pulse time');
  for (let seen = 0, last = await time.innerText(); seen < 3;) {
    await other.waitForFunction(text => document.querySelector('.pulse time')?.textContent !== text, last);
    last = await time.innerText();
    seen++;
  }
  assert.equal(streams.size, 2);
  await context.close();
});
