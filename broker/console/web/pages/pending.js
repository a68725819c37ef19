/** What the broker holds back: delayed messages, open transactions, and messages that consumers work on. */

import { path } from '../core/api.js';
import { ask } from '../core/ask.js';
import { answered, nothing, refused, waiting } from '../core/answered.js';
import { openChange } from '../core/change.js';
import { age, count, span, when } from '../core/format.js';
import { segments } from '../core/form.js';
import { list } from '../core/list.js';
import { figures, head } from '../core/parts.js';
import { here, route, to } from '../core/router.js';
import { search } from '../core/search.js';
import { absent, listed, table } from '../core/table.js';
import { shown } from '../core/value.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';
import { beginning, key, mark, opened, withMessage } from './message.js';
import { searched } from './messages.js';

const kinds = /** @type {const} */ (['timers', 'half', 'inflight']);

export function view() {
  const kind = kinds.find(name => name === route.query.kind) ?? 'timers';
  return [
    head(t('page.pending'), null),
    answered(ask('pending'), summary),
    segments(
      t('pending.kinds'),
      kinds.map(name => ({
        name: t(`pending.${name}`),
        chosen: kind === name,
        href: here({ kind: name, open: undefined, from: undefined, sort: undefined, desc: undefined }),
      })),
    ),
    kind === 'inflight' ? flights() : withMessage(found(kind)),
  ];
}

/** @param {Api.PendingView} pending */
function summary({ timers, half, inFlight, missing }) {
  /** @param {string} at */
  const until = at => t('time.in', { time: span(Number(at) - Date.now()) });
  return [
    absent(missing),
    figures([
      [
        t('pending.timers'),
        shown(timers.count, count),
        timers.next !== null && shown(timers.next, at => t('pending.next', { time: until(at) })),
      ],
      [
        t('pending.half'),
        shown(half.count, count),
        half.oldest !== null && shown(half.oldest, at => t('pending.oldest', { time: age(at) })),
      ],
      [
        t('pending.inflight'),
        shown(inFlight.count, count),
        inFlight.next !== null && shown(inFlight.next, at => t('pending.back', { time: until(at) })),
      ],
    ]),
  ];
}

/** @param {'timers' | 'half'} kind */
function found(kind) {
  const all = search(`pending/${kind}`, { topic: route.query.topic });
  if (all.error) return refused(all.error);
  if (!all.items.length) return all.state === 'running' ? waiting() : nothing(t(`pending.${kind}None`));
  return [
    absent(all.missing),
    table({
      name: t(`pending.${kind}`),
      rows: all.items,
      columns: kind === 'timers' ? timers : halves,
      key,
      mark,
    }),
    searched(all),
  ];
}

/** @type {import('../core/table.js').Column<any>[]} */
const timers = [
  { title: 'pending.due', cell: (/** @type {Api.TimerRow} */ row) => h('a', { href: opened(row) }, when(row.due)) },
  { title: 'message.topic', kind: 'name', cell: row => h('a', { href: to(['topics', row.target]) }, row.target) },
  {
    title: 'message.start',
    kind: 'wide',
    room: 2,
    cell: row => [beginning(row), h('small', row.keys.join(' '))],
  },
  { title: 'message.stored', room: 3, cell: row => when(row.stored) },
  {
    title: 'pending.recall',
    untitled: true,
    kind: 'number',
    cell: row => h('button.link', { onclick: () => recall(row) }, t('pending.recallOne')),
  },
];

/** @type {import('../core/table.js').Column<any>[]} */
const halves = [
  {
    title: 'message.stored',
    cell: (/** @type {Api.HalfRow} */ row) => h('a', { href: opened(row) }, when(row.stored)),
  },
  { title: 'message.topic', kind: 'name', cell: row => h('a', { href: to(['topics', row.target]) }, row.target) },
  { title: 'pending.producer', room: 2, cell: row => row.producerGroup ?? '–' },
  { title: 'message.start', kind: 'wide', room: 3, cell: row => beginning(row) },
  { title: 'pending.checks', kind: 'number', cell: row => count(row.checks) },
];

/** @param {Api.TimerRow} row */
function recall(row) {
  openChange({
    title: t('recall.title'),
    verb: t('recall.verb'),
    danger: true,
    form: {},
    fields: () => h('p', t('recall.text', { topic: row.target, time: when(row.due) })),
    request: () => ({ method: 'DELETE', path: path('pending', 'timers', row.set, row.position) }),
    done: () => t('recall.done'),
  });
}

function flights() {
  const order = listed({ sort: 'back', desc: false });
  return list(
    ask('pending/inflight', { ...order, group: route.query.group }),
    {
      name: t('pending.inflight'),
      columns: flying,
      key: row => `${row.group} ${row.topic} ${row.set} ${row.queue} ${row.offset}`,
      order,
    },
    () => nothing(t('pending.inflightNone')),
  );
}

/** @type {import('../core/table.js').Column<Api.FlyingRow>[]} */
const flying = [
  {
    title: 'group.name',
    sort: 'group',
    text: true,
    kind: 'name',
    cell: row => [h('a', { href: to(['groups', row.group]) }, row.group), h('small', row.topic)],
  },
  { title: 'message.place', room: 2, cell: row => `${row.set} / ${row.queue} / ${row.offset}` },
  { title: 'pending.taken', sort: 'taken', kind: 'number', cell: row => when(row.taken) },
  { title: 'pending.returns', sort: 'back', kind: 'number', cell: row => when(row.back) },
  { title: 'pending.tries', kind: 'number', cell: row => count(row.tries) },
  { title: 'member.client', room: 3, cell: row => shown(row.client, String) },
];
