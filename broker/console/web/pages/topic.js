/** One topic: its queues with the span that they hold, its readers and writers, its settings in each set. */

import { path } from '../core/api.js';
import { ask } from '../core/ask.js';
import { answered } from '../core/answered.js';
import { lines } from '../core/chart.js';
import { age, client, count, rate, span, when } from '../core/format.js';
import { menu } from '../core/menu.js';
import { figures, headWithin, section } from '../core/parts.js';
import { pinButton } from '../core/pins.js';
import { to } from '../core/router.js';
import { absent, table } from '../core/table.js';
import { course, trail } from '../core/trail.js';
import { numberOr, shown } from '../core/value.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';
import { sendNew } from './message-changes.js';
import { changeTopic, deleteTopic } from './topic-changes.js';

/** @param {string} name */
export function topic(name) {
  /** @type {import('../core/ask.js').Answer<Api.TopicView>} */
  const answer = ask(path('topics', name));
  const known = answer.value;
  return [
    headWithin(
      { list: t('page.topics'), href: to(['topics']), name },
      null,
      pinButton(name),
      known && [
        h('a.button', { href: to(['messages'], { topic: name, by: 'time', go: 'yes' }) }, t('topic.look')),
        h('button', { onclick: () => sendNew(name) }, t('topic.send')),
        menu(t('topic.more'), [
          { name: t('topic.change'), act: () => changeTopic(known) },
          { name: t('topic.delete'), act: () => deleteTopic(known), danger: true },
        ]),
      ],
    ),
    answered(answer, about),
  ];
}

/** @param {Api.TopicView} topic */
function about(topic) {
  const entered = trail(`in ${topic.name}`, topic.asOf, numberOr(topic.inPerSecond, null));
  const left = trail(`out ${topic.name}`, topic.asOf, numberOr(topic.outPerSecond, null));
  const seen = trail(`lag ${topic.name}`, topic.asOf, numberOr(topic.lag, null));
  const lag = course(path('topics', topic.name, 'history'), seen);
  const windowS = Number(topic.settings[0]?.attributes['duplicate.window'] ?? 0);
  return [
    absent(topic.missing),
    h(
      'div.top',
      figures([
        [t('topic.in'), shown(topic.inPerSecond, rate)],
        [t('topic.out'), shown(topic.outPerSecond, rate)],
        [t('topic.messages'), shown(topic.messages, count)],
        [t('topic.reach'), shown(topic.oldest, age)],
        [t('topic.lag'), shown(topic.lag, count), t('topic.inGroups', { n: count(topic.groups) })],
        [t('topic.type'), t(`type.${topic.type}`), windowS > 0 && t('topic.storedOnce', { n: windowS })],
      ]),
      lines({
        id: 'topic',
        at: entered.at,
        format: rate,
        title: t('chart.sinceOpen'),
        lines: [
          { name: t('topic.in'), values: entered.values },
          { name: t('topic.out'), values: left.values },
        ],
      }),
    ),
    h(
      'div.beside',
      h(
        'div',
        section(t('topic.groups'), [
          lag.values.some(Boolean) &&
            lines({
              id: 'lag',
              at: lag.at,
              incomplete: lag.incomplete,
              lines: [{ name: t('topic.lag'), values: lag.values }],
              format: count,
              title: lag.title,
            }),
          groups(topic),
        ]),
        storage(topic),
        section(t('topic.producers'), shown(topic.producers, producers)),
        section(t('topic.settings'), settings(topic)),
      ),
      section(t('topic.queues'), queues(topic)),
    ),
  ];
}

/** @param {Api.TopicView} topic */
function groups({ groupList }) {
  if (!groupList.length) return h('p.soft', t('topic.noGroups'));
  return table({
    name: t('topic.groups'),
    rows: groupList,
    key: row => row.name,
    columns: [
      {
        title: 'group.name',
        kind: 'name',
        cell: row => [
          h('a', { href: to(['groups', row.name]) }, row.name),
          !row.subscribed && h('small', t('topic.notSubscribed')),
        ],
      },
      { title: 'group.behind', kind: 'number', cell: row => shown(row.lag, count) },
      { title: 'group.oldest', kind: 'number', room: 2, cell: row => shown(row.lagMs, span) },
      { title: 'group.members', kind: 'number', cell: row => shown(row.members, count) },
    ],
  });
}

/** @param {Api.ProducerSeen[]} list */
function producers(list) {
  if (!list.length) return h('p.soft', t('topic.noProducers'));
  return table({
    name: t('topic.producers'),
    rows: list,
    key: row => `${row.group} ${row.clientId}`,
    columns: [
      { title: 'member.client', kind: 'name', cell: row => [row.clientId, h('small', row.address)] },
      {
        title: 'member.program',
        cell: row => [client(row), h('small', t(`protocol.${row.protocol}`), ' · ', row.group)],
      },
    ],
  });
}

/** @param {Api.TopicView} topic */
function queues({ name, queueList }) {
  return table({
    name: t('topic.queues'),
    rows: queueList,
    key: row => `${row.set} ${row.queue}`,
    columns: [
      {
        title: 'queue.name',
        kind: 'name',
        cell: row =>
          h(
            'a',
            {
              href: to(['messages'], {
                topic: name,
                by: 'place',
                set: row.set,
                queue: String(row.queue),
                from: row.first,
              }),
            },
            `${row.set} / ${row.queue}`,
          ),
      },
      { title: 'queue.first', kind: 'number', cell: row => count(row.first) },
      { title: 'queue.end', kind: 'number', cell: row => count(row.end) },
      { title: 'queue.oldest', kind: 'number', room: 2, cell: row => shown(row.oldest, when) },
      { title: 'queue.newest', kind: 'number', room: 2, cell: row => shown(row.newest, when) },
    ],
  });
}

/** Shows the local and the cold span of each set with object storage. @param {Api.TopicView} topic */
function storage({ settings }) {
  const rows = settings.flatMap(({ set, storage }) => (storage ? [{ set, ...storage }] : []));
  /** @param {string} messages @param {Api.Maybe<string>} oldest */
  const part = (messages, oldest) => [
    count(messages),
    oldest !== null &&
      h(
        'small',
        shown(oldest, at => t('storage.since', { time: when(at) })),
      ),
  ];
  return (
    rows.length > 0 &&
    section(
      t('storage.title'),
      table({
        name: t('storage.title'),
        rows,
        key: row => row.set,
        columns: [
          { title: 'topic.set', kind: 'name', cell: row => row.set },
          { title: 'storage.local', kind: 'number', cell: row => part(row.localMessages, row.localOldest) },
          { title: 'storage.cold', kind: 'number', cell: row => part(row.coldMessages, row.coldOldest) },
          {
            title: 'storage.retention',
            kind: 'number',
            cell: row => [
              row.retentionMs === null ? t('storage.forEver') : span(row.retentionMs),
              row.reserveTimeIgnored && h('small', t('storage.ignored')),
            ],
          },
        ],
      }),
    )
  );
}

/** @param {Api.TopicView} topic */
function settings({ settings, route }) {
  return table({
    name: t('topic.settings'),
    rows: settings,
    key: row => row.set,
    columns: [
      {
        title: 'topic.set',
        kind: 'name',
        cell: row => [
          row.set,
          h(
            'small',
            shown(route.find(one => one.set === row.set)?.leader, leader => t('topic.ledBy', { leader })),
          ),
        ],
      },
      { title: 'topic.readWrite', kind: 'number', cell: row => `${row.readQueues} / ${row.writeQueues}` },
      { title: 'topic.perm', cell: row => t(`perm.${row.perm}`) },
      {
        title: 'topic.attributes',
        room: 2,
        cell: row =>
          Object.entries(row.attributes)
            .map(([key, value]) => `${key}=${value}`)
            .join(' '),
      },
    ],
  });
}
