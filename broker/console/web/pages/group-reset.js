/** Where a consumer group goes on: at the end, the start, a time, or where another group is. */

import { address, fetchOnce, path } from '../core/api.js';
import { why } from '../core/answered.js';
import { ask } from '../core/ask.js';
import { openChange } from '../core/change.js';
import { choiceField, localTime, textField } from '../core/form.js';
import { count } from '../core/format.js';
import { figures } from '../core/parts.js';
import { toast } from '../core/toast.js';
import { isKnown, shown } from '../core/value.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';

/**
 * @typedef {object} Wanted
 * @property {string} topic
 * @property {string} to
 * @property {string} time
 * @property {string} like  the group whose place is taken over
 * @property {{set: string, queue: number, offset: string}[]} offsets  where that group is
 */

const HOUR_MS = 3_600_000;

/** @param {Api.GroupView} group */
export function reset(group) {
  const topics = [...new Set([...group.queueList, ...group.subscriptions].map(one => one.topic))];
  // The topics of retries come last.
  topics.sort((a, b) => Number(a.startsWith('%')) - Number(b.startsWith('%')));
  /** @type {Wanted} */
  const form = {
    topic: topics[0] ?? '',
    to: 'end',
    time: localTime(Date.now() - HOUR_MS),
    like: '',
    offsets: [],
  };
  openChange({
    title: t('reset.title', { group: group.name }),
    verb: t('reset.verb'),
    form,
    fields: form => fields(form, group.name, topics),
    request: ({ topic, to, time, offsets }) => {
      const at = new Date(time).getTime();
      if (!topic || (to === 'time' && Number.isNaN(at)) || (to === 'group' && !offsets.length)) return null;
      const place = to === 'time' ? { time: String(at) } : to === 'group' ? { offsets } : to;
      return { method: 'POST', path: path('groups', group.name, 'reset'), body: { topic, to: place } };
    },
    preview: effect,
    done: () => t('reset.done', { group: group.name }),
  });
}

/**
 * @param {import('../core/change.js').Form<Wanted>} form
 * @param {string} own
 * @param {string[]} topics
 */
function fields(form, own, topics) {
  const { topic, to, time, like } = form.value;
  /** @param {string} topic */
  const choose = topic => form.set({ topic, like: '', offsets: [] });
  return [
    topics.length
      ? choiceField(
          t('reset.topic'),
          topic,
          topics.map(name => [name, name]),
          choose,
        )
      : textField(t('reset.topic'), topic, choose),
    choiceField(
      t('reset.to'),
      to,
      [
        ['end', t('reset.end')],
        ['start', t('reset.start')],
        ['time', t('reset.time')],
        ['group', t('reset.group')],
      ],
      to => form.set({ to }),
    ),
    to === 'time' && textField(t('reset.at'), time, time => form.set({ time }), { type: 'datetime-local', step: 1 }),
    to === 'group' && choiceField(t('reset.like'), like, others(topic, own), name => void follow(form, name)),
  ];
}

/**
 * The groups that read the topic, too.
 * @param {string} topic
 * @param {string} own
 * @returns {[string, string][]}
 */
function others(topic, own) {
  const groups = /** @type {Api.GroupRow[]} */ (ask('groups', { topic, limit: 500 }, { every: 0 }).value?.items ?? []);
  const names = groups.map(one => one.name).filter(name => name !== own);
  return ['', ...names].map(name => [name, name]);
}

/**
 * @param {import('../core/change.js').Form<Wanted>} form
 * @param {string} like
 */
async function follow(form, like) {
  form.set({ like, offsets: [] });
  if (!like) return;
  /** @type {Api.GroupView} */
  let other;
  try {
    other = await fetchOnce(address(path('groups', like)));
  } catch (error) {
    return toast(why(/** @type {any} */ (error)), { bad: true });
  }
  const offsets = other.queueList
    .filter(one => one.topic === form.value.topic && isKnown(one.committed))
    .map(({ set, queue, committed }) => ({ set, queue, offset: String(committed) }));
  if (form.value.like === like) form.set({ offsets });
}

/** @param {Api.ResetPreview} preview */
function effect(preview) {
  return [
    figures([
      [t('reset.again'), count(preview.again)],
      [t('reset.skipped'), count(preview.skipped)],
    ]),
    h(
      'details',
      h('summary', t('reset.queues', { n: preview.queues.length })),
      h(
        'table',
        { 'aria-label': t('reset.queues', { n: preview.queues.length }) },
        h(
          'tbody',
          preview.queues.map(queue =>
            h(
              'tr',
              h('td', `${queue.set} / ${queue.queue}`),
              h('td.number.soft', shown(queue.from, count)),
              h('td.number', h('b', count(queue.to))),
            ),
          ),
        ),
      ),
    ),
  ];
}
