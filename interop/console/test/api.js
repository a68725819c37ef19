/** The API of the cluster under test. $CONSOLE is the address of its console. */

import assert from 'node:assert/strict';

export const CONSOLE = process.env.CONSOLE ?? assert.fail('CONSOLE is not set; interop/console/run starts a cluster');

/** A part of the names that a test creates, so that it can run again on the same cluster. */
export const RUN = Date.now().toString(36);

/**
 * @param {string} method
 * @param {string} path
 * @param {unknown} [body]
 */
export async function api(method, path, body) {
  const response = await fetch(`${CONSOLE}/api/v1/${path}`, {
    method,
    headers: { 'Content-Type': 'application/json', 'X-RaftMQ': '1' },
    body: body === undefined ? undefined : JSON.stringify(body),
  });
  const value = await response.json();
  assert.ok(response.ok, `${method} ${path}: ${response.status} ${JSON.stringify(value)}`);
  return value;
}

/** @param {() => Promise<boolean>} holds */
export async function eventually(holds) {
  const end = Date.now() + 30_000;
  while (!(await holds())) {
    assert.ok(Date.now() < end, `not in 30 s: ${holds}`);
    await new Promise(resolve => setTimeout(resolve, 100));
  }
}

/** Creates a consumer group that has dead letters. @param {string} group @param {number} count */
export async function deadLetters(group, count) {
  const topic = `%DLQ%${group}`;
  await api('PUT', `groups/${group}`, {});
  await api('PUT', `topics/${encodeURIComponent(topic)}`, { readQueues: 1, writeQueues: 1 });
  const properties = { RETRY_TOPIC: 'orders_created' };
  for (let i = 0; i < count; i++) await api('POST', 'messages', { topic, body: `order ${i}`, properties });
}

/** The value of `open` in the address of a page that shows the message with this key. @param {string} key */
export async function placeOf(key) {
  const [{ set, position }] = (await api('GET', `messages?topic=orders_created&key=${key}`)).items;
  return `${set}/${position}`;
}
