/** Dead letters: what consumers gave up, why, and how to resend it. */

import { address, path } from '../core/api.js';
import { ask } from '../core/ask.js';
import { nothing, refused } from '../core/answered.js';
import { ago, bytes, count, rate, when } from '../core/format.js';
import { icon } from '../core/icons.js';
import { list, searchList } from '../core/list.js';
import { head, headWithin, searchField, state } from '../core/parts.js';
import { pinButton } from '../core/pins.js';
import { redraw } from '../core/redraw.js';
import { amend, route, to } from '../core/router.js';
import { search } from '../core/search.js';
import { absent, listed, table } from '../core/table.js';
import { quiet, shown } from '../core/value.js';
import { h } from '../core/view.js';
import { said, t } from '../core/words.js';
import { beginning, key, mark, opened, withMessage } from './message.js';
import { searched } from './messages.js';
import { progress, resend } from './resend.js';

/** @param {import('../core/router.js').Route} route */
export function view(route) {
  return route.path[1] ? group(route.path[1]) : all();
}

function all() {
  const order = listed({ sort: 'messages', desc: true });
  return [
    head(t('page.dead'), null, searchList(t('groups.search'))),
    list(ask('dead', order), { name: t('page.dead'), columns, key: row => row.group, order }, () =>
      route.query.q ? nothing(t('groups.noMatch')) : nothing(t('dead.none'), h('p.soft', t('dead.noneNext'))),
    ),
  ];
}

/** @type {import('../core/table.js').Column<Api.DeadRow>[]} */
const columns = [
  {
    title: 'group.name',
    sort: 'group',
    text: true,
    kind: 'name',
    cell: row => h('a', { href: to(['dead', row.group]) }, row.group),
  },
  { title: 'dead.messages', sort: 'messages', kind: 'number', cell: row => shown(row.messages, count) },
  { title: 'resend.resent', kind: 'number', cell: row => quiet(row.resent, count) },
  { title: 'dead.perHour', kind: 'number', room: 2, cell: row => shown(row.perHour, rate) },
  { title: 'dead.size', kind: 'number', room: 3, cell: row => shown(row.bytes, bytes) },
  {
    title: 'dead.newest',
    kind: 'number',
    cell: row => shown(row.newest, ago),
  },
  {
    title: 'dead.oldest',
    kind: 'number',
    room: 2,
    cell: row => shown(row.oldest, ago),
  },
  { title: 'group.members', kind: 'number', room: 3, cell: row => shown(row.members, count) },
];

/** The chosen messages of the open group. @type {{group: string, all: boolean, some: Map<string, Api.MessageRow>}} */
let chosen = { group: '', all: false, some: new Map() };

/** @param {string} name */
function group(name) {
  if (chosen.group !== name) chosen = { group: name, all: false, some: new Map() };
  const at = path('dead', name);
  const asked = { key: route.query.key };
  const found = /** @type {import('../core/search.js').Search<Api.MessageRow>} */ (search(at, asked));
  /** @type {import('../core/ask.js').Answer<Api.ResendStatus>} */
  const { value: status } = ask(`${at}/resend`);
  const clear = () => void (chosen = { group: name, all: false, some: new Map() });
  const some = chosen.all ? null : [...chosen.some.values()];
  const number = some ? some.length : t('dead.every');
  return [
    headWithin(
      { list: t('page.dead'), href: to(['dead']), name },
      null,
      pinButton(`${t('page.dead')} · ${name}`),
      searchField(t('dead.key'), route.query.key, key => amend({ key })),
      h('a.button', { href: address(`${at}/export`), download: `${name}.ndjson` }, t('dead.export')),
    ),
    withMessage([
      absent(found.missing),
      status && progress(name, status),
      found.error && refused(found.error, found.items.length > 0),
      found.items.length > 0 && [
        h(
          'div.picked',
          { role: 'toolbar', 'aria-label': t('dead.chosen') },
          h(
            'label.check',
            h('input', {
              type: 'checkbox',
              checked: chosen.all,
              onchange: () => ((chosen = { ...chosen, all: !chosen.all }), redraw()),
            }),
            h('span', t('dead.chooseAll')),
          ),
          h('span.soft', t('dead.number', { n: number })),
          h(
            'button.main',
            { disabled: some?.length === 0, onclick: () => resend(name, some ? { messages: some } : asked, clear) },
            icon('up'),
            t('dead.back'),
          ),
        ),
        table({ name, rows: found.items, key, columns: letters(status?.resent ?? []), mark }),
      ],
      !found.items.length && found.state === 'end'
        ? nothing(t(route.query.key ? 'dead.noMatch' : 'dead.noneHere'))
        : searched(found),
    ]),
  ];
}

/**
 * The rows are read once, and a job goes on marking them.
 * @param {Api.MessageRow} row
 * @param {Api.ResendStatus['resent']} ranges
 */
function isResent({ resent, set, queue, offset }, ranges) {
  const at = Number(offset);
  return (
    resent || (queue === 0 && ranges.some(one => one.set === set && Number(one.from) <= at && at < Number(one.to)))
  );
}

/** @type {(resent: Api.ResendStatus['resent']) => import('../core/table.js').Column<Api.MessageRow>[]} */
const letters = resent => [
  {
    title: 'dead.choose',
    untitled: true,
    cell: row =>
      h('input', {
        type: 'checkbox',
        'aria-label': t('dead.chooseOne', { id: row.id ?? row.offsetId }),
        disabled: chosen.all,
        checked: chosen.all || chosen.some.has(key(row)),
        onchange: () => {
          if (!chosen.some.delete(key(row))) chosen.some.set(key(row), row);
          redraw();
        },
      }),
  },
  {
    title: 'dead.since',
    cell: row => [
      h('a', { href: opened(row) }, when(row.stored)),
      isResent(row, resent) && h('small', state('good', t('resend.resent'))),
    ],
  },
  { title: 'message.id', room: 4, cell: row => h('span.code.soft', row.id ?? row.offsetId) },
  { title: 'dead.reason', cell: row => [row.reason && said(row.reason), h('small', row.from)] },
  {
    title: 'message.start',
    kind: 'wide',
    room: 2,
    cell: row => [
      beginning(row),
      h(
        'small',
        [row.tag, ...row.keys].filter(Boolean).map((text, i) => [i > 0 && ' · ', h('bdi', text)]),
      ),
    ],
  },
  { title: 'message.size', kind: 'number', room: 3, cell: row => bytes(row.size) },
];
