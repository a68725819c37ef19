/** Topics: what flows through them, how far back they reach, and who reads them. */

import { ask } from '../core/ask.js';
import { nothing } from '../core/answered.js';
import { age, ago, count, rate } from '../core/format.js';
import { list, partOfList, searchList } from '../core/list.js';
import { head } from '../core/parts.js';
import { route, to } from '../core/router.js';
import { listed } from '../core/table.js';
import { quiet, shown } from '../core/value.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';
import { createTopic } from './topic-changes.js';
import { topic } from './topic.js';

/** @param {import('../core/router.js').Route} route */
export function view(route) {
  return route.path[1] ? topic(route.path[1]) : all();
}

const kinds = /** @type {const} */ (['normal', 'retry', 'dead', 'system', 'all']);

function all() {
  const { kind, q } = route.query;
  const order = listed({ sort: 'inPerSecond', desc: true });
  return [
    head(
      t('page.topics'),
      partOfList(t('topics.kinds'), kinds, name => t(`topics.${name}`)),
      searchList(t('topics.search')),
      h('button', { onclick: createTopic }, t('topics.create')),
    ),
    list(ask('topics', { ...order, kind }), { name: t('page.topics'), columns, key: row => row.name, order }, () =>
      q || kind
        ? nothing(t('topics.noMatch'), h('a.button', { href: to(['topics']) }, t('topics.showAll')))
        : nothing(t('topics.none'), h('button', { onclick: createTopic }, t('topics.create'))),
    ),
  ];
}

/** @type {import('../core/table.js').Column<Api.TopicRow>[]} */
const columns = [
  {
    title: 'topic.name',
    sort: 'name',
    text: true,
    kind: 'name',
    cell: row => [h('a', { href: to(['topics', row.name]) }, row.name), h('small.without-4', features(row))],
  },
  { title: 'topic.type', room: 4, cell: row => h('span.soft', features(row)) },
  { title: 'topic.in', sort: 'inPerSecond', kind: 'number', cell: row => quiet(row.inPerSecond, rate) },
  { title: 'topic.out', sort: 'outPerSecond', kind: 'number', room: 2, cell: row => quiet(row.outPerSecond, rate) },
  { title: 'topic.messages', sort: 'messages', kind: 'number', room: 2, cell: row => quiet(row.messages, count) },
  {
    title: 'topic.reach',
    kind: 'number',
    room: 3,
    cell: row => shown(row.oldest, age),
  },
  {
    title: 'topic.newest',
    kind: 'number',
    room: 4,
    cell: row => shown(row.newest, ago),
  },
  { title: 'topic.queues', sort: 'queues', kind: 'number', room: 3, cell: row => count(row.readQueues) },
  {
    title: 'topic.groups',
    sort: 'groups',
    kind: 'number',
    room: 2,
    cell: row =>
      row.groups ? h('a', { href: to(['groups'], { topic: row.name }) }, count(row.groups)) : h('span.soft', '0'),
  },
  { title: 'topic.lag', sort: 'lag', kind: 'number', cell: row => quiet(row.lag, count) },
];

/** What is special about a topic. @param {Api.TopicRow} row */
function features(row) {
  return [
    row.type !== 'UNSPECIFIED' && row.type !== 'NORMAL' && t(`type.${row.type}`),
    !row.writable && t('topic.readOnly'),
    !row.readable && t('topic.writeOnly'),
  ]
    .filter(Boolean)
    .join(' · ');
}
