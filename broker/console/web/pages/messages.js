/** Messages: by key, id, time or place, over the whole log; or as they come. */

import { ask } from '../core/ask.js';
import { nothing, refused } from '../core/answered.js';
import { bytes, count, moment, when } from '../core/format.js';
import { field, localTime, segments } from '../core/form.js';
import { head } from '../core/parts.js';
import { pinButton } from '../core/pins.js';
import { go, here, route } from '../core/router.js';
import { search } from '../core/search.js';
import { absent, table } from '../core/table.js';
import { tail } from '../core/tail.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';
import { beginning, isolated, key, mark, opened, withMessage } from './message.js';

/** @typedef {import('../core/view.js').Child} Child */
/** @typedef {typeof ways[number]} Way */

const ways = /** @type {const} */ (['key', 'id', 'time', 'place', 'live']);

/** What each way of searching asks for, beside the topic. @type {Record<Way, string[]>} */
const wants = {
  key: ['key'],
  id: ['id'],
  time: ['begin', 'end', 'tag', 'sql'],
  place: ['set', 'queue', 'from', 'tag', 'sql'],
  live: ['tag', 'sql'],
};

export function view() {
  const by = ways.find(way => way === route.query.by) ?? 'key';
  return [
    head(
      t('page.messages'),
      segments(
        t('messages.ways'),
        ways.map(way => ({ name: t(`messages.${way}`), chosen: way === by, href: here({ by: way, open: undefined }) })),
      ),
      pinButton(
        [route.query.topic, route.query.key ?? route.query.id].filter(Boolean).join(' · ') || t('page.messages'),
      ),
    ),
    h(
      'form.query',
      { key: by, onsubmit: submit },
      by !== 'id' && topicField(),
      wants[by].map(name => input(name)),
      h('button.main', t(by === 'live' ? 'messages.watch' : 'messages.find')),
    ),
    withMessage(by === 'live' ? stream() : results(by)),
  ];
}

function topicField() {
  const typed = route.query.topic ?? '';
  const known = ask('topics', { limit: 500, sort: 'name' }, { every: 60_000 }).value?.items ?? [];
  return field(t('messages.topic'), [
    h('input', {
      name: 'topic',
      value: typed,
      list: 'topics',
      required: true,
      autocomplete: 'off',
      spellcheck: 'false',
    }),
    h(
      'datalist',
      { id: 'topics' },
      known.map((/** @type {Api.TopicRow} */ topic) => h('option', { key: topic.name, value: topic.name })),
    ),
  ]);
}

/** @param {string} name  a field of the form, which becomes a part of the address */
function input(name) {
  const value = route.query[name] ?? '';
  /** @param {string} text @param {object} [more] */
  const plain = (text, more) =>
    field(text, h('input', { name, value, autocomplete: 'off', spellcheck: 'false', ...more }));
  switch (name) {
    case 'key':
      return plain(t('message.key'), { type: 'search', required: true });
    case 'id':
      return plain(t('message.id'), { type: 'search', required: true, size: 44 });
    case 'begin':
      return plain(t('messages.begin'), { type: 'datetime-local', step: 1, value: value && localTime(Number(value)) });
    case 'end':
      return plain(t('messages.end'), { type: 'datetime-local', step: 1, value: value && localTime(Number(value)) });
    case 'set':
      return plain(t('messages.set'), { required: true });
    case 'queue':
      return plain(t('messages.queue'), { type: 'number', min: 0, required: true });
    case 'from':
      return plain(t('messages.from'), { inputmode: 'numeric', pattern: '[0-9]+', required: true });
    case 'tag':
      return plain(t('messages.tag'));
    default:
      return plain(t('messages.sql'), { size: 28 });
  }
}

/** @param {SubmitEvent} event */
function submit(event) {
  event.preventDefault();
  const form = /** @type {HTMLFormElement} */ (event.target);
  /** @type {Record<string, string | undefined>} */
  const asked = { open: undefined, go: 'yes' };
  for (const [name, value] of new FormData(form)) {
    asked[name] =
      (name === 'begin' || name === 'end') && value ? String(new Date(String(value)).getTime()) : String(value).trim();
  }
  go(here(asked));
}

/** @param {Exclude<Way, 'live'>} by */
function results(by) {
  const { query } = route;
  const asked =
    by === 'id' ? query.id : query.topic && (by === 'key' ? query.key : by === 'place' ? query.from : query.go);
  if (!asked) return nothing(t('messages.hint'), h('p.soft', t('messages.hintNext')));
  /** @type {Record<string, string | boolean>} */
  const params = by === 'id' ? {} : { topic: query.topic };
  for (const name of wants[by]) if (query[name]) params[name] = query[name];
  if (by === 'time') params.newest = true;
  const found = search('messages', params);
  return [
    absent(found.missing),
    found.error && refused(found.error, found.items.length > 0),
    found.items.length > 0 && rows(found.items),
    searched(found),
  ];
}

/** What was looked at, and how to go on: an empty result alone would say nothing. @param {import('../core/search.js').Search<any>} found */
export function searched(found) {
  const { begin, end, messages } = found.searched;
  const looked =
    begin && end
      ? t('messages.looked', { n: count(String(messages)), begin: when(begin), end: when(end) })
      : messages > 0n
        ? t('messages.lookedAt', { n: count(String(messages)) })
        : '';
  return h(
    'div.searched',
    { 'aria-live': 'polite' },
    found.state === 'running' ? h('progress', { 'aria-label': t('messages.searching') }) : null,
    h(
      'p',
      found.state === 'running'
        ? t('messages.searching')
        : found.items.length
          ? t('messages.count', { n: count(found.items.length) })
          : found.error
            ? ''
            : t('messages.none'),
      ' ',
      looked,
      found.partial && ` ${t('messages.partial')}`,
    ),
    found.state === 'running'
      ? h('button', { onclick: found.stop }, t('messages.stop'))
      : found.state !== 'end' && h('button', { onclick: found.go }, t('messages.more')),
  );
}

function stream() {
  const { topic, tag, sql } = route.query;
  if (!topic) return nothing(t('messages.liveHint'));
  const found = tail({ topic, tag, sql });
  return [
    found.error && refused(found.error, found.items.length > 0),
    found.skipped > 0n && h('p.notice.warning', t('messages.skipped', { n: count(String(found.skipped)) })),
    found.items.length ? rows(found.items) : !found.error && nothing(t('messages.waiting', { topic })),
  ];
}

/** @param {Api.MessageRow[]} items */
export function rows(items) {
  return table({ name: t('page.messages'), rows: items, columns, key, mark });
}

/** @type {import('../core/table.js').Column<Api.MessageRow>[]} */
export const columns = [
  { title: 'message.stored', cell: row => h('a', { href: opened(row) }, moment(row.stored)) },
  {
    title: 'message.start',
    kind: 'wide',
    cell: row => [beginning(row), h('small', isolated([row.tag, ...row.keys], ' · '))],
  },
  { title: 'message.id', room: 4, cell: row => h('span.code.soft', row.id ?? row.offsetId) },
  { title: 'message.place', room: 3, cell: row => h('span.soft', `${row.set} / ${row.queue} / ${row.offset}`) },
  { title: 'message.size', kind: 'number', room: 2, cell: row => bytes(row.size) },
  { title: 'message.retries', kind: 'number', room: 4, cell: row => row.retries || '' },
];
