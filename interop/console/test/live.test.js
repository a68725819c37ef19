/** Changes through the pages, and a leader that is killed. That test needs PIDS, as `./quickstart --serve` prints it. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { api, CONSOLE, eventually, RUN } from './api.js';
import { start, stop, visit } from './browser.js';

const TOPIC = `console-${RUN}`;
const GROUP = `console-readers-${RUN}`;
after(stop);

/**
 * Whether an answer holds the numbers of the page with this address.
 * @param {import('playwright-core').Response} response
 * @param {string} path
 */
function shows(response, path) {
  return new URL(response.url()).pathname === `/api/v1/${path || 'elections'}`;
}

/**
 * Presses the button of a dialog until the change is made: a set that elects a leader refuses it.
 * @param {import('./browser.js').Page} page
 * @param {string} button
 * @param {string} done  the note afterwards
 */
async function press(page, button, done) {
  const note = page.locator('.toast', { hasText: done });
  const refusal = page.locator('dialog .notice.bad');
  await eventually(async () => {
    if (await note.isVisible()) return true;
    await page.getByRole('button', { name: button, exact: true }).click();
    await note.or(refusal).first().waitFor();
    return note.isVisible();
  });
}

test('a topic is made, and a message sent, found and followed', async () => {
  await visit(`${CONSOLE}/#/topics`, {}, async (page, problems) => {
    await page.getByRole('button', { name: 'New topic…' }).first().click();
    await page.getByLabel('Name').fill(TOPIC);
    await page.getByRole('dialog').getByRole('table').waitFor();
    await press(page, 'Create', `Topic ${TOPIC} created.`);

    await page.goto(`${CONSOLE}/#/topics/${TOPIC}`);
    await page.getByRole('button', { name: 'Send…' }).click();
    await page.getByRole('textbox', { name: 'Body' }).fill('{"n": 9007199254740993}');
    await page.getByLabel('Keys').fill('first');
    await press(page, 'Send', 'Stored at');

    await page.goto(`${CONSOLE}/#/messages?topic=${TOPIC}&by=key`);
    await page.locator('input[name=key]').fill('first');
    await page.getByRole('button', { name: 'Find', exact: true }).click();
    await page.locator('tbody a').first().click();
    await page.locator('pre.body', { hasText: '9007199254740993' }).waitFor();
    await page.locator('.life li').first().waitFor();
    // The broker can answer from a copy that is a second old, and has no such topic.
    problems.splice(0, problems.length, ...problems.filter(text => !(text.includes('404') && text.includes(TOPIC))));
  });
});

test('a group is moved to the start, and back', async () => {
  await api('PUT', `groups/${GROUP}`, {});
  await api('POST', `groups/${GROUP}/reset`, { topic: TOPIC, to: 'end' });
  await visit(`${CONSOLE}/#/groups/${GROUP}`, {}, async page => {
    const behind = page.locator('dl.figures dd').first();
    await page.getByRole('button', { name: 'Reset offsets…' }).click();
    await page.getByLabel('Reset to').selectOption('start');
    await page
      .getByRole('dialog')
      .locator('dd', { hasText: /^[1-9]/ })
      .waitFor();
    await press(page, 'Reset', `Offsets of ${GROUP} reset.`);
    await behind.filter({ hasText: /^[1-9]/ }).waitFor();
    await page.getByRole('button', { name: 'Undo' }).click();
    await page.getByRole('dialog').waitFor();
    await press(page, 'Undo', 'Undone.');
    await behind.filter({ hasText: /^0/ }).waitFor();
  });
});

test('a setting is changed for all sets, and back', async () => {
  await visit(`${CONSOLE}/#/settings?q=fileReservedTime`, {}, async page => {
    const value = page.locator('tr', { hasText: 'fileReservedTime' }).locator('td').nth(1);
    const before = await value.innerText();
    await page.getByRole('button', { name: 'Change fileReservedTime' }).click();
    await page.getByLabel('Value').fill('49');
    await page.getByRole('dialog').locator('td', { hasText: '49' }).waitFor();
    await press(page, 'Save', 'fileReservedTime updated.');
    await value.filter({ hasText: '49' }).waitFor();
    await page.getByRole('button', { name: 'Undo' }).click();
    await page.getByRole('dialog').waitFor();
    await press(page, 'Undo', 'Undone.');
    await eventually(async () => (await value.innerText()) === before);
  });
});

test(
  'numbers go on when the leader is killed, and nothing shows 0',
  { skip: process.env.PIDS ? false : 'PIDS is not set' },
  async t => {
    // The console that is looked at must not be the one that dies.
    const { answeredBy } = await api('GET', 'overview');
    const here = answeredBy.split('/')[1];
    const leader = async () => (await api('GET', 'sets')).items[0].leader;
    const set = (await api('GET', 'sets')).items[0];
    if (set.leader === here) {
      await api('POST', `sets/${set.name}/transfer`, {
        to: set.replicas.find((/** @type {Api.ReplicaView} */ one) => one.name !== here).name,
      });
      await eventually(async () => ![here, null].includes(await leader()) && typeof (await leader()) === 'string');
    }
    const victim = await leader();
    const pid = Number(new RegExp(`-${victim}=(\\d+)`).exec(process.env.PIDS ?? '')?.[1]);
    assert.ok(pid, `no process of ${victim} in ${process.env.PIDS}`);

    await api('POST', `groups/${GROUP}/reset`, { topic: TOPIC, to: 'start' });
    const sender = setInterval(() => api('POST', 'messages', { topic: TOPIC, body: 'x' }).catch(() => {}), 200);
    t.after(() => clearInterval(sender));

    const browser = await start();
    const pages = await Promise.all(
      ['', 'groups', `groups/${GROUP}`, 'topics', `topics/${TOPIC}`].map(async path => {
        // Each in a context of its own: a browser has six connections for all tabs of one, and each visible tab keeps one.
        const page = await browser.newPage();
        await page.goto(`${CONSOLE}/#/${path}`);
        await page.locator('main .answer .number, main .answer dd, main .figures').first().waitFor();
        return { path, page };
      }),
    );
    // How long a page got no new numbers.
    const notes = pages.map(({ path, page }) => {
      const note = { path, page, gap: 0, at: Date.now() };
      page.on('response', response => {
        if (!response.ok() || !shows(response, path)) return;
        note.gap = Math.max(note.gap, Date.now() - note.at);
        note.at = Date.now();
      });
      return note;
    });
    for (const { page } of pages) {
      await page.evaluate(() => {
        // These only grow during the test, so a 0 is none that was learned.
        const growing = ['Consumer lag', 'Lag', 'Messages'];
        const fell = /** @type {string[]} */ ([]);
        // The time beside "Live" is that of the newest frame of the stream.
        const stream = { time: '', at: performance.now(), gap: 0 };
        Object.assign(globalThis, { fell, stream });
        setInterval(() => {
          const time = document.querySelector('.pulse time')?.textContent ?? '';
          if (time !== stream.time) {
            const now = performance.now();
            Object.assign(stream, { time, at: now, gap: Math.max(stream.gap, now - stream.at) });
          }
          for (const title of document.querySelectorAll('main .figures dt')) {
            const name = title.textContent ?? '';
            if (growing.includes(name) && title.nextElementSibling?.firstChild?.textContent === '0') fell.push(name);
          }
        }, 50);
      });
    }
    process.kill(pid, 'SIGKILL');
    await eventually(
      async () => (await api('GET', 'overview')).replicasUp === 2 && ![victim, null].includes(await leader()),
    );
    await pages[0].page.locator('h1', { hasText: victim }).waitFor();
    // Each page has asked once more, with the new leader.
    await Promise.all(
      pages.map(({ path, page }) => page.waitForResponse(response => response.ok() && shows(response, path))),
    );
    for (const { path, page, gap } of notes) {
      const { fell, stream } = await page.evaluate(() => {
        const { fell, stream } = /** @type {any} */ (globalThis);
        return { fell, stream };
      });
      const longest = Math.round(path ? gap : stream.gap);
      t.diagnostic(`/${path}: no new numbers for ${longest} ms at most`);
      assert.deepEqual(fell, [], `/${path} showed 0`);
      assert.ok(longest < 15_000, `/${path}: no new numbers for ${longest} ms`);
    }
  },
);
