/** Creating, changing and deleting topics. */

import { path } from '../core/api.js';
import { openChange } from '../core/change.js';
import { checkField, choiceField, textField } from '../core/form.js';
import { live } from '../core/live.js';
import { to } from '../core/router.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';

const types = /** @type {const} */ (['NORMAL', 'FIFO', 'DELAY', 'TRANSACTION', 'PRIORITY', 'MIXED', 'UNSPECIFIED']);
const perms = /** @type {const} */ (['RW', 'R', 'W', '-']);

/** @typedef {{type: string, perm: string, readQueues: string, writeQueues: string, order: boolean, window: string}} Wanted */

const QUEUES = { type: 'number', min: 0, max: 1024, required: true };

/**
 * @param {{value: Wanted, set: (changes: Partial<Wanted>) => void}} form
 * @param {import('../core/view.js').Child} queues  the fields for the numbers of queues
 */
function fields({ value, set }, queues) {
  return [
    choiceField(
      t('topic.type'),
      value.type,
      types.map(type => [type, t(`type.${type}`)]),
      type => set({ type }),
    ),
    queues,
    choiceField(
      t('topic.perm'),
      value.perm,
      perms.map(perm => [perm, t(`perm.${perm}`)]),
      perm => set({ perm }),
    ),
    checkField(t('topic.order'), value.order, order => set({ order })),
    textField(t('topic.duplicateWindow'), value.window, window => set({ window }), {
      type: 'number',
      min: 0,
      max: 3600,
      hint: t('topic.duplicateWindowHint'),
    }),
  ];
}

/** The body of a request for these fields; null while a number is missing. @param {Partial<Wanted>} wanted */
function bodyOf({ type, perm, order, readQueues, writeQueues, window }) {
  if (readQueues === '' || writeQueues === '') return null;
  const numbers = [readQueues, writeQueues, window].map(text => (text === undefined ? undefined : Number(text)));
  if (!numbers.every(number => Number.isInteger(number ?? 0))) return null;
  return { type, perm, order, readQueues: numbers[0], writeQueues: numbers[1], duplicateWindow: numbers[2] };
}

export function createTopic() {
  openChange({
    title: t('topicCreate.title'),
    verb: t('topicCreate.verb'),
    form: { name: '', type: 'NORMAL', perm: 'RW', readQueues: '8', writeQueues: '8', order: false, window: '0' },
    fields: form => [
      textField(t('topicCreate.name'), form.value.name, name => form.set({ name: name.trim() }), {
        required: true,
        maxlength: 127,
      }),
      fields(
        form,
        textField(
          t('topic.queuesEach'),
          form.value.writeQueues,
          queues => form.set({ readQueues: queues, writeQueues: queues }),
          { ...QUEUES, min: 1 },
        ),
      ),
    ],
    request: wanted => {
      const body = bodyOf(wanted);
      if (!wanted.name || !body) return null;
      // Without this header, the PUT would change a topic that exists.
      return { method: 'PUT', path: path('topics', wanted.name), body, headers: { 'If-None-Match': '*' } };
    },
    done: (_, { name }) => t('topicCreate.done', { topic: name }),
  });
}

/** @param {Api.TopicView} topic */
export function changeTopic(topic) {
  const now = topic.settings[0];
  const lacksSets = topic.settings.length < (live.sets?.items.length ?? Infinity);
  openChange({
    title: t('topicChange.title', { topic: topic.name }),
    verb: t('dialog.save'),
    form: /** @type {Wanted & {everywhere: boolean}} */ ({
      type: topic.type,
      perm: now?.perm ?? 'RW',
      readQueues: String(now?.readQueues ?? 8),
      writeQueues: String(now?.writeQueues ?? 8),
      order: now?.order ?? false,
      window: now?.attributes['duplicate.window'] ?? '0',
      everywhere: false,
    }),
    fields: form => [
      fields(form, [
        textField(t('topic.readQueues'), form.value.readQueues, readQueues => form.set({ readQueues }), QUEUES),
        textField(t('topic.writeQueues'), form.value.writeQueues, writeQueues => form.set({ writeQueues }), QUEUES),
      ]),
      lacksSets &&
        checkField(t('topicChange.everywhere'), form.value.everywhere, everywhere => form.set({ everywhere })),
    ],
    request: ({ everywhere }, edited) => {
      const body = bodyOf(edited);
      return body && { method: 'PUT', path: path('topics', topic.name), body: { ...body, existingOnly: !everywhere } };
    },
    done: () => t('topicChange.done', { topic: topic.name }),
  });
}

/** @param {Api.TopicView} topic */
export function deleteTopic(topic) {
  openChange({
    title: t('topicDelete.title', { topic: topic.name }),
    verb: t('dialog.delete'),
    danger: true,
    form: {},
    fields: () => h('p', t('topicDelete.text')),
    request: () => ({ method: 'DELETE', path: path('topics', topic.name) }),
    done: () => t('topicDelete.done', { topic: topic.name }),
    next: to(['topics']),
  });
}
