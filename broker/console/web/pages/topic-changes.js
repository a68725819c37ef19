/** Creating, changing and deleting topics. */

import { path } from '../core/api.js';
import { openChange } from '../core/change.js';
import { checkField, choiceField, textField } from '../core/form.js';
import { to } from '../core/router.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';

const types = /** @type {const} */ (['NORMAL', 'FIFO', 'DELAY', 'TRANSACTION', 'PRIORITY', 'MIXED', 'UNSPECIFIED']);
const perms = /** @type {const} */ (['RW', 'R', 'W', '-']);

/** @typedef {{name: string, type: string, perm: string, queues: string, order: boolean, window: string}} Wanted */

/**
 * @param {import('../core/change.js').Form<Wanted>} form
 */
function fields({ value, set }) {
  return [
    choiceField(
      t('topic.type'),
      value.type,
      types.map(type => [type, t(`type.${type}`)]),
      type => set({ type }),
    ),
    textField(t('topic.queuesEach'), value.queues, queues => set({ queues }), {
      type: 'number',
      min: 1,
      max: 1024,
      required: true,
    }),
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

/** @param {Wanted} wanted @returns {Api.Request | null} */
function request({ name, queues, type, perm, order, window }) {
  const number = Number(queues);
  const duplicateWindow = Number(window);
  if (!name || !Number.isInteger(number) || number < 1 || !Number.isInteger(duplicateWindow)) return null;
  return {
    method: 'PUT',
    path: path('topics', name),
    body: { type, perm, order, duplicateWindow, readQueues: number, writeQueues: number },
  };
}

export function createTopic() {
  openChange({
    title: t('topicCreate.title'),
    verb: t('topicCreate.verb'),
    form: { name: '', type: 'NORMAL', perm: 'RW', queues: '8', order: false, window: '0' },
    fields: form => [
      textField(t('topicCreate.name'), form.value.name, name => form.set({ name: name.trim() }), {
        required: true,
        maxlength: 127,
      }),
      fields(form),
    ],
    request: wanted => {
      const put = request(wanted);
      // Without this header, the PUT would change a topic that exists.
      return put && { ...put, headers: { 'If-None-Match': '*' } };
    },
    done: (_, { name }) => t('topicCreate.done', { topic: name }),
  });
}

/** @param {Api.TopicView} topic */
export function changeTopic(topic) {
  const now = topic.settings[0];
  openChange({
    title: t('topicChange.title', { topic: topic.name }),
    verb: t('dialog.save'),
    form: /** @type {Wanted} */ ({
      name: topic.name,
      type: topic.type,
      perm: now?.perm ?? 'RW',
      queues: String(now?.writeQueues ?? 8),
      order: now?.order ?? false,
      window: now?.attributes['duplicate.window'] ?? '0',
    }),
    fields,
    request,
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
