/** Sending messages: again, to another topic, or a new one to try a topic. */

import { path } from '../core/api.js';
import { ask } from '../core/ask.js';
import { openChange } from '../core/change.js';
import { choiceField, field, textField } from '../core/form.js';
import { span } from '../core/format.js';
import { isKnown } from '../core/value.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';
import { resend } from './resend.js';

/** Stores a copy of a message, which consumers get as a new one. @param {Api.MessageRow} message */
export function sendAgain({ set, position, topic, from }) {
  if (topic.startsWith('%DLQ%')) return resend(topic.slice('%DLQ%'.length), { messages: [{ set, position }] });
  openChange({
    title: t('again.title'),
    verb: t('again.verb'),
    blind: true,
    form: { topic: from ?? topic },
    fields: form => [
      h('p', t('again.text')),
      textField(t('again.topic'), form.value.topic, topic => form.set({ topic: topic.trim() })),
    ],
    request: value => ({
      method: 'POST',
      path: 'messages/resend',
      body: { messages: [{ set, position }], topic: value.topic || undefined },
    }),
    done: (/** @type {Api.Again} */ { results: [{ error }] }) => error ?? t('again.done'),
  });
}

/** Gives a message to one member of a group, to see what it does with it. @param {Api.MessageRow} message */
export function consumeNow({ set, position, topic }) {
  openChange({
    title: t('consume.title'),
    verb: t('consume.verb'),
    blind: true,
    form: { group: '', client: '' },
    fields: form => {
      const groups = /** @type {Api.GroupRow[]} */ (
        ask('groups', { topic, limit: 500 }, { every: 0 }).value?.items ?? []
      );
      const { group } = form.value;
      const members = /** @type {Api.Maybe<Api.GroupMember[]>} */ (
        group ? (ask(path('groups', group), {}, { every: 0 }).value?.memberList ?? []) : []
      );
      return [
        h('p', t('consume.text')),
        choiceField(
          t('consume.group'),
          group,
          [['', ''], ...groups.map(one => /** @type {[string, string]} */ ([one.name, one.name]))],
          group => form.set({ group, client: '' }),
        ),
        choiceField(
          t('consume.client'),
          form.value.client,
          [
            ['', ''],
            ...(isKnown(members) ? members : []).map(
              one => /** @type {[string, string]} */ ([one.clientId, one.clientId]),
            ),
          ],
          client => form.set({ client }),
        ),
      ];
    },
    request: ({ group, client }) =>
      group && client
        ? { method: 'POST', path: path('groups', group, 'members', client, 'consume'), body: { set, position } }
        : null,
    done: answer => t('consume.done', { result: answer.result, time: span(answer.took) }),
  });
}

const delays = /** @type {const} */ ({ 0: 'now', 10_000: 'seconds', 60_000: 'minute', 3_600_000: 'hour' });

/** @param {string} topic */
export function sendNew(topic) {
  openChange({
    title: t('send.title', { topic }),
    verb: t('send.verb'),
    blind: true,
    form: { body: '', tag: '', keys: '', delay: '0' },
    fields: form => [
      field(
        t('send.body'),
        h('textarea', {
          value: form.value.body,
          oninput: (/** @type {Event} */ event) =>
            form.set({ body: /** @type {HTMLTextAreaElement} */ (event.target).value }),
        }),
      ),
      textField(t('send.tag'), form.value.tag, tag => form.set({ tag })),
      textField(t('send.keys'), form.value.keys, keys => form.set({ keys }), { hint: t('send.keysHint') }),
      choiceField(
        t('send.delay'),
        form.value.delay,
        Object.entries(delays).map(([ms, name]) => [ms, t(`send.${name}`)]),
        delay => form.set({ delay }),
      ),
    ],
    request: ({ body, tag, keys, delay }) =>
      body
        ? {
            method: 'POST',
            path: 'messages',
            body: {
              topic,
              body,
              tag: tag || undefined,
              keys: keys.split(/\s+/).filter(Boolean),
              delayMs: Number(delay) || undefined,
            },
          }
        : null,
    done: answer => t('send.done', { place: `${answer.set} / ${answer.queue} / ${answer.offset}` }),
  });
}
