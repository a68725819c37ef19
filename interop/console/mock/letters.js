/** Messages of the cluster that does not exist, among them texts that a console must not take for markup. */

import { chance, SETS } from './world.js';

const ago = (/** @type {number} */ ms) => String(Math.max(0, Math.round(Date.now() - ms)));

/** @param {number} i */
function text(i) {
  const order = 471_100 + i;
  switch (i % 6) {
    case 4:
      return `<img src=x onerror="document.title='taken'"> order ${order}`;
    case 5:
      return '';
    default:
      return JSON.stringify({
        order,
        customer: `C-${Math.floor(chance(i) * 90_000)}`,
        total: Math.round(chance(i + 1) * 90_000) / 100,
        currency: 'EUR',
        ledger: 9_007_199_254_740_993n.toString(),
        items: [
          { sku: 'A-17', count: 2 },
          { sku: 'B-4', count: 1 },
        ],
        note: i % 3 ? null : '尽快发货',
      }).replace('"9007199254740993"', '9007199254740993');
  }
}

/**
 * @param {number} i
 * @param {string} topic
 * @returns {Api.MessageRow}
 */
export function row(i, topic) {
  const body = text(i);
  return {
    set: SETS[i % 3],
    position: String(71_234_567_000 - i * 1289),
    topic,
    queue: i % 8,
    offset: String(4_120_000 - i),
    id: `7F00000100002A9F0000${(0x8a3f2c1b4400 - i * 977).toString(16).toUpperCase()}`,
    offsetId: `0A00000100002A9F${(71_234_567_000 - i * 1289).toString(16).padStart(16, '0').toUpperCase()}`,
    stored: ago(i * 1730 + 800),
    born: ago(i * 1730 + 804),
    tag: i % 4 ? 'paid' : null,
    keys: [`order-${471_100 + i}`],
    size: body.length || 512,
    bornHost: `10.0.0.${40 + (i % 5)}:5${1000 + i}`,
    retries: 0,
    start: body.slice(0, 200),
    from: null,
    reason: null,
    resent: false,
  };
}

/** @param {string} set @param {string} position @returns {Api.Message} */
export function message(set, position) {
  const i = Math.max(0, Math.round((71_234_567_000 - Number(position)) / 1289));
  const about = row(i, 'orders_created');
  const body = text(i);
  return {
    ...about,
    set,
    position,
    properties: {
      KEYS: about.keys[0],
      TAGS: about.tag ?? '',
      UNIQ_KEY: about.id ?? '',
      WAIT: 'true',
      region: '<b>eu</b>',
    },
    storeHost: '10.0.0.1:10911',
    flag: 0,
    sysFlag: 0,
    transaction: null,
    body: body
      ? { encoding: 'text', content: body, size: body.length, cut: false }
      : {
          encoding: 'base64',
          content: Buffer.from(Array.from({ length: 512 }, (_, at) => (at * 37) % 256)).toString('base64'),
          size: 512,
          cut: false,
        },
  };
}

/** @param {string} position @returns {Api.Life} */
export function life(position) {
  const { born, stored } = message('broker-a', position);
  const at = (/** @type {number} */ ms) => String(Number(stored) + ms);
  return {
    complete: true,
    events: [
      {
        at: born,
        what: 'born',
        group: null,
        client: '10.0.0.41:51003',
        text: { code: 'born', args: {}, text: 'Sent.' },
        message: null,
      },
      {
        at: stored,
        what: 'stored',
        group: null,
        client: null,
        text: { code: 'stored', args: {}, text: 'Stored by a majority of broker-a.' },
        message: null,
      },
      {
        at: at(40),
        what: 'passed',
        group: 'billing',
        client: { unknown: 'pulling consumers do not name the messages that they consumed' },
        text: { code: 'passed', args: {}, text: 'Consumed.' },
        message: null,
      },
      {
        at: at(90),
        what: 'inFlight',
        group: 'shipping',
        client: '10.0.0.44@7013',
        text: { code: 'inFlight', args: {}, text: 'Taken, not acknowledged yet.' },
        message: null,
      },
      {
        at: null,
        what: 'notYet',
        group: 'reports',
        client: null,
        text: { code: 'notYet', args: {}, text: 'Not reached yet.' },
        message: null,
      },
    ],
  };
}

/**
 * Messages in pages of 32, until `count` are told.
 * @template {Api.MessageRow} T
 * @param {Record<string, string>} query
 * @param {number} count
 * @param {(i: number) => T} make
 * @returns {Api.Found<T>}
 */
export function found({ after = '0' }, count, make) {
  const from = Number(after);
  const items = Array.from({ length: Math.min(32, count - from) }, (_, i) => make(from + i));
  const next = from + 32 < count ? String(from + 32) : null;
  return {
    items,
    next,
    searched: { begin: ago(48 * 3_600_000), end: ago(0), messages: '41203', complete: next === null },
    missing: [],
    asOf: ago(0),
    skipped: '0',
  };
}

/** @param {number} i @returns {Api.MessageRow} */
export const dead = i => ({
  ...row(i, '%DLQ%ledger'),
  queue: 0,
  from: 'orders_created',
  reason:
    i % 5
      ? { code: 'triesUsedUp', args: { tries: '16' }, text: '16 tries have failed.' }
      : { code: 'givenUp', args: { tries: '1' }, text: 'The consumer gave it up.' },
});

/** @param {number} i @returns {Api.TimerRow} */
export const timer = i => ({
  ...row(i, 'rmq_sys_wheel_timer'),
  due: String(Date.now() + (i + 1) * 47_000),
  target: 'mail_requests',
});

/** @param {number} i @returns {Api.HalfRow} */
export const half = i => ({
  ...row(i, 'RMQ_SYS_TRANS_HALF_TOPIC'),
  producerGroup: 'orders-producer',
  checks: i % 4,
  target: 'orders_paid',
});

/** The resend job of each group. It stays at its second message until it is cancelled. @type {Map<string, Api.ResendJob>} */
const jobs = new Map();

/**
 * @param {import('./answers.js').Question} question
 * @returns {Api.ResendStatus | Api.ResendPreview}
 */
export function resend({ method, path: [, group], query, body }) {
  if (method === 'POST') {
    const [total, topics] = [String(body.messages?.length ?? 128), [body.topic ?? `%RETRY%${group}`]];
    if (query.preview) return { preview: true, changes: [], warnings: [], messages: total, alreadyResent: '0', topics };
    jobs.set(group, {
      started: ago(0),
      state: 'running',
      user: null,
      total,
      sent: '1',
      skipped: '0',
      topics,
      error: null,
    });
  }
  const job = jobs.get(group) ?? null;
  if (job && method === 'DELETE') job.state = 'cancelled';
  const { set, offset } = dead(1);
  return { job, resent: job ? [{ set, from: offset, to: String(Number(offset) + 1) }] : [], missing: [], asOf: ago(0) };
}
