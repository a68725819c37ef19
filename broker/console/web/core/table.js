/**
 * A table of one page of a long list. The broker filters, sorts and cuts the list; sorting and leafing are links.
 */

import { h } from './view.js';
import { t } from './words.js';
import { count } from './format.js';
import { icon } from './icons.js';
import { here, route } from './router.js';
import { steady, watched } from './steady.js';
import { unknown } from './value.js';

/** @typedef {import('./view.js').Child} Child */

/**
 * @template R
 * @typedef {object} Column
 * @property {import('./words.js').Key} title
 * @property {(row: R) => Child} cell
 * @property {string} [sort]    the field by which the broker sorts
 * @property {boolean} [text]   sorted from A to Z first; other columns begin with the largest value
 * @property {boolean} [untitled]  the title is only read out: the cells speak for themselves
 * @property {'number' | 'name' | 'wide' | 'span' | 'clipped'} [kind]
 * @property {1 | 2 | 3 | 4} [room]  how much room the table must have for the column: 1 = always there
 */

export const PAGE = 50;

/**
 * What a list has to ask the broker, from the address of the page.
 * @param {{sort: string, desc: boolean}} first  the order until the user chooses one
 */
export function listed(first) {
  const { q, sort = first.sort, desc, from } = route.query;
  return { q, sort, desc: desc === undefined ? first.desc : desc === 'yes', offset: from, limit: PAGE };
}

/**
 * @template R
 * @typedef {object} Table
 * @property {string} name      what the table shows, for readers of the screen
 * @property {Column<R>[]} columns
 * @property {readonly R[]} rows
 * @property {(row: R) => string} key
 * @property {{sort?: string, desc?: boolean}} [order]
 * @property {(row: R) => string | false} [mark]  a class of the row
 * @property {{of: (row: R) => string, head: (name: string) => Child}} [parts]  rows that belong together stand under a head
 */

/**
 * @template R
 * @param {Table<R>} table
 */
export function table({ name, columns, rows, key, order = {}, mark, parts }) {
  /** @param {readonly R[]} some */
  const lines = some =>
    some.map(row =>
      h(
        'tr',
        { key: key(row), class: mark?.(row) || undefined },
        columns.map(column => h('td', { class: style(column) }, column.cell(row))),
      ),
    );
  const names = parts ? [...new Set(rows.map(parts.of))] : [];
  /** @param {Column<R>} column */
  const style = column => [column.kind, column.room && column.room > 1 && `room-${column.room}`];
  return h(
    'table',
    { 'aria-label': name },
    h(
      'thead',
      h(
        'tr',
        columns.map(column => {
          const sorted = column.sort && column.sort === order.sort;
          const turned = sorted ? !order.desc : !column.text;
          return h(
            'th',
            {
              scope: 'col',
              class: style(column),
              'aria-sort': sorted ? (order.desc ? 'descending' : 'ascending') : undefined,
            },
            column.sort
              ? h(
                  'a',
                  { href: here({ sort: column.sort, desc: turned ? 'yes' : 'no', from: undefined }) },
                  t(column.title),
                  sorted && icon(order.desc ? 'down' : 'up'),
                )
              : column.untitled
                ? h('span.unseen', t(column.title))
                : t(column.title),
          );
        }),
      ),
    ),
    parts
      ? names.map(part =>
          h(
            'tbody',
            { key: part },
            h('tr.part', h('th', { scope: 'rowgroup', colspan: columns.length }, parts.head(part))),
            lines(rows.filter(row => parts.of(row) === part)),
          ),
        )
      : h('tbody', watched(name), lines(steady(name, rows, key))),
  );
}

/**
 * Which part of the list is shown, and links to the others.
 * @param {Api.List<unknown>} list
 */
export function leaves(list) {
  const from = Number(route.query.from ?? 0);
  if (list.total <= PAGE && !from) return h('p.leaves', t('list.all', { count: count(list.total) }));
  const last = Math.min(from + list.items.length, list.total);
  return h(
    'nav.leaves',
    { 'aria-label': t('list.pages') },
    t('list.part', { from: count(Math.min(from + 1, last)), to: count(last), count: count(list.total) }),
    leaf('back', from > 0 && Math.max(from - PAGE, 0)),
    leaf('next', last < list.total && from + PAGE),
  );
}

/**
 * @param {'back' | 'next'} side
 * @param {number | false} from
 */
function leaf(side, from) {
  const name = t(`list.${side}`);
  const known = { class: 'button', 'aria-label': name, 'data-tip': name, 'data-leaf': side };
  return from === false
    ? h('span', { class: 'button off', 'aria-hidden': 'true' }, icon(side))
    : h('a', { ...known, href: here({ from: from ? String(from) : undefined }) }, icon(side));
}

/** @param {Api.MissingSet[]} missing  sets that have not answered */
export function absent(missing) {
  return (
    missing.length > 0 &&
    h(
      'p.notice.warning',
      icon('warning'),
      t('list.missing', { sets: missing.map(part => part.set).join(', ') }),
      ' ',
      unknown(missing.map(part => `${part.set}: ${part.why}`).join('\n')),
    )
  );
}
