/** Consumer groups: who is behind, whether it gets better, and when it is over. */

import { ask } from '../core/ask.js';
import { nothing } from '../core/answered.js';
import { count, rate, span } from '../core/format.js';
import { list, partOfList, searchList } from '../core/list.js';
import { head } from '../core/parts.js';
import { here, route, to } from '../core/router.js';
import { listed } from '../core/table.js';
import { quiet, shown } from '../core/value.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';
import { group } from './group.js';
import { change, condition, lag } from './group-state.js';

/** @param {import('../core/router.js').Route} route */
export function view(route) {
  return route.path[1] ? group(route.path[1]) : all();
}

const kinds = /** @type {const} */ (['all', 'lagging', 'idle', 'dead', 'system']);

function all() {
  const { kind, topic } = route.query;
  const order = listed({ sort: 'lag', desc: true });
  return [
    head(
      t('page.groups'),
      partOfList(t('groups.kinds'), kinds, name => t(`groups.${name}`)),
      searchList(t('groups.search')),
    ),
    topic &&
      h('p', t('groups.ofTopic', { topic }), ' ', h('a', { href: here({ topic: undefined }) }, t('groups.ofAll'))),
    list(
      ask('groups', { ...order, topic, state: kind }),
      { name: t('page.groups'), columns, key: row => row.name, order },
      empty,
    ),
  ];
}

function empty() {
  const { q, kind, topic } = route.query;
  if (!q && !kind && !topic) return nothing(t('groups.none'), h('p.soft', t('groups.noneNext')));
  return nothing(t('groups.noMatch'), h('a.button', { href: to(['groups']) }, t('groups.showAll')));
}

/** @param {Api.GroupRow} row */
function topics({ topics, topicCount }) {
  return topicCount > 1 ? `${topics[0]} +${topicCount - 1}` : topics[0];
}

/** @type {import('../core/table.js').Column<Api.GroupRow>[]} */
const columns = [
  {
    title: 'group.name',
    sort: 'name',
    text: true,
    kind: 'name',
    cell: row => [h('a', { href: to(['groups', row.name]) }, row.name), h('small.without-4', topics(row))],
  },
  { title: 'group.topics', kind: 'clipped', room: 4, cell: row => h('span.soft', topics(row)) },
  { title: 'group.state', cell: condition, room: 2 },
  {
    title: 'group.behind',
    sort: 'lag',
    kind: 'number',
    cell: row => [lag(row), h('small.without-2', condition(row))],
  },
  { title: 'group.oldest', kind: 'number', room: 2, cell: row => shown(row.lagMs, span) },
  {
    title: 'group.change',
    sort: 'drainPerSecond',
    kind: 'number',
    room: 3,
    cell: row => shown(row.drainPerSecond, change),
  },
  { title: 'group.emptyIn', kind: 'number', room: 3, cell: row => shown(row.emptyIn, span) },
  {
    title: 'group.rate',
    sort: 'consumedPerSecond',
    kind: 'number',
    room: 3,
    cell: row => quiet(row.consumedPerSecond, rate),
  },
  { title: 'group.members', sort: 'members', kind: 'number', room: 2, cell: row => quiet(row.members, count) },
  { title: 'group.inFlight', sort: 'inFlight', kind: 'number', room: 4, cell: row => quiet(row.inFlight, count) },
  { title: 'group.retry', kind: 'number', room: 4, cell: row => quiet(row.retry, count) },
  {
    title: 'group.dead',
    sort: 'dead',
    kind: 'number',
    room: 2,
    cell: row => quiet(row.dead, dead => h('a', { href: to(['dead', row.name]) }, count(dead))),
  },
];
