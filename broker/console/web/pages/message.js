/** One message, beside the list in which it was found: what it holds, and what has happened to it. */

import { address, path } from '../core/api.js';
import { ask } from '../core/ask.js';
import { answered } from '../core/answered.js';
import { hex, indented, toBytes } from '../core/body.js';
import { bytes, exactly, moment, span } from '../core/format.js';
import { segments } from '../core/form.js';
import { icon } from '../core/icons.js';
import { menu } from '../core/menu.js';
import { section } from '../core/parts.js';
import { here, route, to } from '../core/router.js';
import { shown } from '../core/value.js';
import { h } from '../core/view.js';
import { said, t } from '../core/words.js';
import { consumeNow, sendAgain } from './message-changes.js';

/** @typedef {import('../core/view.js').Child} Child */

/**
 * A list with the open message beside it. On a small window the message takes the place of the list.
 * @param {Child} list
 */
export function withMessage(list) {
  const { open } = route.query;
  return h(
    'div.split',
    { class: open && 'open' },
    h('div.list', list),
    open && h('aside', { key: open, 'aria-label': t('message.one') }, message(open)),
  );
}

/** Names a message in a list. @param {{set: string, position: string}} message */
export function key({ set, position }) {
  return `${set}/${position}`;
}

/** The class of a list's row whose message is open. @param {{set: string, position: string}} message */
export function mark(message) {
  return route.query.open === key(message) && 'chosen';
}

/**
 * The address that opens a message beside the list of this page.
 * @param {{set: string, position: string}} message
 */
export function opened(message) {
  return here({ open: key(message) });
}

/** The first words of a message in a list. @param {Api.MessageRow} row */
export function beginning({ start, size }) {
  return h('span.start', start || (size > 0 && h('span.soft', t('message.binary'))));
}

/**
 * Texts from a client in a row. Each is isolated, so right-to-left ones keep their order.
 * @param {(string | null)[]} texts
 * @param {string} separator
 */
export function isolated(texts, separator) {
  return texts.filter(Boolean).map((text, i) => [i > 0 && separator, h('bdi', text)]);
}

/** @param {string} place */
function message(place) {
  const [set, position] = place.split('/');
  const at = path('messages', set, position);
  return [
    h(
      'div.head',
      h('h2', t('message.one')),
      h(
        'div.actions',
        h('a.button', { href: here({ open: undefined }), 'aria-label': t('dialog.close') }, icon('close')),
      ),
    ),
    answered(ask(at, {}, { every: 0 }), (/** @type {Api.MessageView} */ value) => [
      h(
        'div.actions',
        h('button', { onclick: () => sendAgain(value) }, t('message.again')),
        h('a.button', { href: address(`${at}/body`), download: `${value.topic}-${position}` }, t('message.download')),
        menu(t('message.more'), [{ name: t('message.consume'), act: () => consumeNow(value) }]),
      ),
      value.reason && h('p.notice.bad', icon('dead'), said(value.reason)),
      facts(value),
      section(t('message.body'), body(value)),
      section(t('message.life'), answered(ask(`${at}/life`, {}, { every: 5000 }), life)),
      section(
        t('message.properties'),
        h(
          'dl.properties',
          Object.entries(value.properties).map(([name, text]) => [h('dt', name), h('dd', text)]),
        ),
      ),
    ]),
  ];
}

/** @param {Api.MessageView} message */
function facts(message) {
  /** @type {[string, Child][]} */
  const all = [
    [
      t('message.topic'),
      [h('a', { href: to(['topics', message.topic]) }, message.topic), message.tag && ` · ${message.tag}`],
    ],
    [t('message.place'), `${message.set} / ${message.queue} / ${message.offset}`],
    [t('message.stored'), exactly(message.stored)],
    [t('message.born'), `${exactly(message.born)} · ${message.bornHost}`],
    [t('message.keys'), message.keys.length ? isolated(message.keys, ' ') : '–'],
    [t('message.id'), h('span.code', message.id ?? message.offsetId)],
  ];
  return h(
    'dl.properties',
    all.map(([name, value]) => [h('dt', name), h('dd', value)]),
  );
}

/** @param {Api.MessageView} message */
function body(message) {
  const { encoding, content, size, cut } = message.body;
  const json = encoding === 'text' && !cut ? indented(content) : null;
  const possible = /** @type {('json' | 'text' | 'hex')[]} */ (
    [json !== null && 'json', encoding === 'text' && 'text', 'hex'].filter(Boolean)
  );
  const as = possible.find(name => name === route.query.as) ?? possible[0];
  return [
    h(
      'div.head',
      segments(
        t('message.as'),
        possible.map(name => ({ name: t(`body.${name}`), chosen: as === name, href: here({ as: name }) })),
      ),
      h('small', bytes(size), cut && ` · ${t('message.cut')}`),
    ),
    size
      ? h('pre.body', { tabindex: 0 }, as === 'json' ? json : as === 'text' ? content : hex(toBytes(message.body)))
      : h('p.soft', t('message.empty')),
  ];
}

/** A sentence in which the name of the group is a link. @param {string} text @param {string | null} group */
function linked(text, group) {
  const at = group ? text.indexOf(group) : -1;
  if (!group || at < 0) return text;
  return [text.slice(0, at), h('a', { href: to(['groups', group]) }, group), text.slice(at + group.length)];
}

/** @param {Api.Life} life */
function life({ events, complete }) {
  return [
    h(
      'ol.life',
      events.map((event, i) =>
        h(
          'li',
          { key: i, class: event.what },
          h('time', shown(event.at, moment)),
          h(
            'span',
            linked(said(event.text, { ms: span, at: exactly }), event.group),
            event.client && h('small', t('message.member'), ' ', shown(event.client, String)),
            event.message && [' ', h('a', { href: opened(event.message) }, t('message.that'))],
          ),
        ),
      ),
    ),
    !complete && h('p.soft', t('message.lifePart')),
  ];
}
