// One side of a test with the Node client 1.0.8; see ../README.md for the arguments and the lines.
'use strict';
const { ConsumeResult, Producer, PushConsumer } = require('rocketmq-client-nodejs');
const { TransactionResolution } = require('rocketmq-client-nodejs/proto/apache/rocketmq/v2/definition_pb');

const say = (...words) => console.log(words.join(' '));
const sleep = ms => new Promise(resolve => setTimeout(resolve, ms));
const number = view => Number(view.body.toString().split(' ')[1]);
const silent = { info() {}, warn() {}, error() {}, debug() {} };
// It cannot begin with several addresses.
const { ACCESS_KEY: accessKey, SECRET_KEY: accessSecret } = process.env;
const options = { endpoints: process.env.ENDPOINTS.split(';').pop(), namespace: '', logger: silent };
if (accessKey) options.sessionCredentials = { accessKey, accessSecret };
if (process.env.CA_FILE) options.sslEnabled = true;

async function send(producer, kind, topic, i) {
  const message = { topic, tag: `t${i % 3}`, keys: [`k${i}`], properties: new Map([['n', `${i}`]]), body: Buffer.from(`body ${i}`) };
  let due = 0;
  if (kind === 'fifo') message.messageGroup = `g${i % 4}`;
  if (kind === 'delay' || kind === 'recall') {
    due = Date.now() + 3000;
    message.deliveryTimestamp = new Date(due);
  }
  for (;;) {
    const begun = Date.now();
    try {
      if (kind === 'transaction') {
        const transaction = producer.beginTransaction();
        await producer.send(message, transaction);
        if (i % 3 === 0) await transaction.commit();
        else if (i % 3 === 1) await transaction.rollback();
      } else {
        const receipt = await producer.send(message);
        if (kind === 'recall' && i % 2 === 1) await producer.recallMessage(topic, receipt.recallHandle);
      }
      return say('sent', i, begun, Date.now(), due);
    } catch (e) {
      say('failed', i, Date.now(), String(e).replaceAll('\n', ' '));
      await sleep(50);
    }
  }
}

async function produce(kind, topic, count, pause) {
  const checker = {
    check: async view => (number(view) % 2 === 0 ? TransactionResolution.COMMIT : TransactionResolution.ROLLBACK),
  };
  const producer = new Producer({ ...options, topics: [topic], checker });
  await producer.startup();
  say('ready');
  for (let i = 0; i < Number(count); i++) {
    await send(producer, kind, topic, i);
    await sleep(Number(pause));
  }
  say('end');
  return producer;
}

async function consume(topic, group) {
  const attempted = new Set();
  const messageListener = {
    async consume(view) {
      const i = number(view);
      const fails = i % 20 === 7 && !attempted.has(i);
      attempted.add(i);
      say('got', i, view.tag, view.keys.join(','), view.properties.get('n'), view.deliveryAttempt, Date.now(), fails ? 'fails' : 'done');
      return fails ? ConsumeResult.FAILURE : ConsumeResult.SUCCESS;
    },
  };
  const consumer = new PushConsumer({ ...options, consumerGroup: group, subscriptions: new Map([[topic, '*']]), messageListener });
  await consumer.startup();
  say('ready');
  return consumer;
}

(async () => {
  const [side, ...args] = process.argv.slice(2);
  const closed = new Promise(resolve => process.stdin.on('end', resolve).resume());
  const client = await { produce, consume }[side](...args);
  await closed;
  await client.shutdown();
  process.exit(0);
})();
