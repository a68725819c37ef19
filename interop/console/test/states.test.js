/** What stands on a page when there is nothing, nothing known, an error, or a world of 10 000 topics. */

import assert from 'node:assert/strict';
import { after, test } from 'node:test';
import { api, CONSOLE, placeOf } from './api.js';
import { drop, stop, visit } from './browser.js';
import { edit, login, refuse, rows } from './scenes.js';

after(stop);

const lists = ['groups', 'topics', 'dead', 'pending'];

/** @typedef {import('./browser.js').Page} Page */

/** Every value that can be unknown according to openapi.json is unknown. @param {Page} page */
async function nothingKnown(page) {
  const { paths, components } = await api('GET', 'openapi.json');
  /** @param {any} value @param {any} schema @returns {unknown} */
  function forget(value, schema) {
    if (schema.$ref) return forget(value, components.schemas[schema.$ref.split('/').pop()]);
    if (schema.anyOf?.at(-1).$ref?.endsWith('/Unknown')) return { unknown: 'broker-b has no leader' };
    if (schema.items) return value.map((/** @type {unknown} */ item) => forget(item, schema.items));
    for (const name in schema.properties) value[name] = forget(value[name], schema.properties[name]);
    // The number of a topic's groups is always known, and its 0 would be right.
    return value?.groups === 0 ? { ...value, groups: 1 } : value;
  }
  const edits = ['overview', 'sets', 'groups', 'topics', 'dead'].map(path => {
    const { schema } = paths[`/${path}`].get.responses[200].content['application/json'];
    return [path, (/** @type {unknown} */ real) => forget(real, schema)];
  });
  await edit(page, Object.fromEntries(edits));
}

test('what is not known is never shown as 0, and says why', async () => {
  for (const name of ['', ...lists.slice(0, 3)]) {
    await visit(`${CONSOLE}/#/${name}`, { scene: nothingKnown }, async page => {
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
  const scene = (/** @type {Page} */ page) => edit(page, { 'groups|topics|dead|pending/timers': rows(() => []) });
  for (const name of lists) {
    await visit(`${CONSOLE}/#/${name}`, { scene }, async page => {
      assert.ok(await page.locator('main .nothing').isVisible(), name);
    });
  }
});

test('an error says what happened and what to do', async () => {
  const error = { code: 'noLeader', message: 'No leader could be reached.', next: 'Run: mqadmin check' };
  const scene = (/** @type {Page} */ page) => refuse(page, '(?!me$).*', 503, error);
  for (const name of lists) {
    await visit(`${CONSOLE}/#/${name}`, { scene }, async (page, problems) => {
      await page.locator('main [role=alert]').first().waitFor();
      assert.match(await page.locator('main').innerText(), /No leader could be reached[^]*mqadmin check/);
      drop(problems, /503/);
    });
  }
});

test('a set that copies a RocketMQ broker says which one, and how far behind it is', async () => {
  /** @type {Api.FollowedBroker} */
  const follows = {
    address: '10.0.1.7:10911',
    state: 'copying',
    why: null,
    behindBytes: '8100000000',
    behindMs: '18000000',
  };
  const scene = (/** @type {Page} */ page) =>
    edit(page, { sets: real => ({ ...real, items: [{ ...real.items[0], follows }] }) });
  await visit(`${CONSOLE}/#/`, { scene }, async page => {
    const head = page.locator('.head', { hasText: 'broker-a' }).first();
    await head.waitFor();
    assert.match(await head.innerText(), /Copying[^]*Importing from 10\.0\.1\.7:10911[^]*Lag [78]\.\d G.*, 5/);
  });
});

test('a page of 10 000 topics is sorted, filtered and leafed by its address', async () => {
  const names = Array.from({ length: 10_000 }, (_, i) => `topic_${i}${i % 120 ? '' : '_billing_paid'}`);
  const [row] = (await api('GET', 'topics')).items;
  const orders = new Set();
  const scene = (/** @type {Page} */ page) =>
    edit(page, {
      topics(real, query) {
        orders.add(`${query.get('sort')} ${query.has('desc') ? 'descending' : 'ascending'}`);
        const found = names.filter(name => name.includes(query.get('q') ?? ''));
        const shown = found.slice(Number(query.get('offset'))).slice(0, Number(query.get('limit')));
        return { ...real, items: shown.map(name => ({ ...row, name })), total: found.length };
      },
    });
  await visit(`${CONSOLE}/#/topics?sort=name&desc=no`, { scene }, async page => {
    const first = page.locator('tbody tr').first();
    assert.match(await page.locator('.leaves').innerText(), /1–50 of 10,000/);
    await page.keyboard.press(']');
    await page.waitForURL(/from=50/);
    await first.getByText('topic_50', { exact: true }).waitFor();
    await page.keyboard.press('/');
    await page.keyboard.type('billing_paid');
    await page.waitForURL(/q=billing_paid/);
    await page.getByText(/of 84|84 in total/).waitFor();
    assert.doesNotMatch(page.url(), /from=/);
  });
  assert.deepEqual([...orders], ['name ascending']);
});

test('text of users stays text', async () => {
  await visit(
    `${CONSOLE}/#/messages?topic=orders_created&by=time&go=yes&as=text&open=${await placeOf('markup')}`,
    {},
    async page => {
      await page.locator('pre.body', { hasText: '<img src=x' }).waitFor();
      assert.equal(await page.locator('main img').count(), 0);
      assert.doesNotMatch(await page.title(), /taken/);
    },
  );
});

test('JSON keeps numbers that a browser cannot hold', async () => {
  await visit(`${CONSOLE}/#/messages?open=${await placeOf('order-471100')}`, {}, async page => {
    await page.locator('pre.body', { hasText: '9007199254740993' }).waitFor();
  });
});

test('who has to log in sees a form first, then the page that was asked for', async () => {
  await visit(`${CONSOLE}/#/groups`, { scene: login }, async (page, problems) => {
    await page.getByLabel('User').fill('admin');
    await page.getByLabel('Password').fill('wrong');
    await page.keyboard.press('Enter');
    await page.getByText('the name or the password is wrong').waitFor();
    await page.getByLabel('Password').fill('top-secret');
    await page.keyboard.press('Enter');
    await page.locator('h1', { hasText: 'Consumer groups' }).waitFor();
    drop(problems, /40[13]|503/);
  });
});
