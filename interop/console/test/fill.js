/** Fills the cluster with the topics, groups, messages and users that the tests of the pages look at. */

import { api, deadLetters, eventually } from './api.js';

const topic = 'orders_created';
const topics = {
  [topic]: {},
  orders_paid: { type: 'FIFO' },
  mail_requests: { type: 'DELAY' },
  orders_export: { perm: 'R' },
};
for (const [name, settings] of Object.entries(topics)) await api('PUT', `topics/${name}`, settings);

/** @param {string} key @param {string} body @param {object} [more] */
const send = (key, body, more) =>
  api('POST', 'messages', { topic, keys: [key], body, properties: { region: '<b>eu</b>' }, ...more });
await send('markup', `<img src=x onerror="document.title='taken'"> order 471099`);
await send('binary', Buffer.from([0, 255, 254, 128]).toString('base64'), { encoding: 'base64' });
await send('later', 'Your order is on its way.', { topic: 'mail_requests', delayMs: 3_600_000 });
for (let order = 471_100; order < 471_140; order++) {
  const items = '[{"sku":"A-17","count":2},{"sku":"B-4","count":1}]';
  const body = `{"order":${order},"currency":"EUR","ledger":9007199254740993,"items":${items},"note":"尽快发货"}`;
  await send(`order-${order}`, body, { tag: order % 4 ? 'paid' : undefined });
}

await deadLetters('ledger', 3);
const groups = ['billing', 'fraud-check', 'invoices', 'ledger', 'reports', 'search-index', 'shipping'];
for (const group of groups) {
  await api('PUT', `groups/${group}`, {});
  await api('POST', `groups/${group}/reset`, { topic, to: group === 'billing' ? 'end' : 'start' });
}

await api('PUT', 'settings', { set: '*', values: { maxMessageSize: '8388608' } });
await api('PUT', 'users/admin', { password: 'top-secret', type: 'Super' });
await api('PUT', 'users/alice', { password: 'alice-secret' });
await api('PUT', 'users/reporting', { password: 'reporting-secret', enabled: false });
await api('PUT', 'policies/alice', { resource: 'Topic:orders*', actions: ['Pub', 'Sub'], decision: 'Allow' });
await api('PUT', 'policies/alice', { resource: 'Topic:orders_export', actions: ['Sub'], decision: 'Deny' });

// Lists come from a copy that can be a second old.
await eventually(async () => (await api('GET', `groups?topic=${topic}`)).total >= groups.length);
