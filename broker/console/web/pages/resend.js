/** Resending dead letters. The brokers do it as a job; this starts one, and shows how far it is. */

import { path, send } from '../core/api.js';
import { why } from '../core/answered.js';
import { openChange } from '../core/change.js';
import { checkField, textField } from '../core/form.js';
import { count, when } from '../core/format.js';
import { icon } from '../core/icons.js';
import { toast } from '../core/toast.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';

/**
 * @param {string} group
 * @param {{key?: string, messages?: {set: string, position: string}[]}} selection  with neither: all dead letters
 * @param {() => void} [started]
 */
export function resend(group, { key, messages }, started) {
  openChange({
    title: t('sendBack.title', { group }),
    verb: t('sendBack.verb'),
    form: { topic: '', perSecond: '100', includeResent: false },
    fields: form => [
      textField(t('sendBack.topic'), form.value.topic, topic => form.set({ topic: topic.trim() }), {
        hint: t('sendBack.topicHint'),
      }),
      textField(t('sendBack.rate'), form.value.perSecond, perSecond => form.set({ perSecond }), {
        type: 'number',
        min: 1,
        max: 10_000,
        required: true,
      }),
      checkField(t('resend.include'), form.value.includeResent, includeResent => form.set({ includeResent })),
    ],
    request: ({ topic, perSecond, includeResent }) => ({
      method: 'POST',
      path: path('dead', group, 'resend'),
      body: {
        messages: messages?.map(({ set, position }) => ({ set, position })),
        key: key || undefined,
        topic: topic || undefined,
        perSecond: Number(perSecond),
        includeResent,
      },
    }),
    preview: plan,
    done: () => {
      started?.();
      return t('resend.started', { group });
    },
  });
}

/** @param {Api.ResendPreview} preview */
function plan({ messages, alreadyResent, topics }) {
  const isShared = topics.some(topic => !topic.startsWith('%RETRY%'));
  return [
    messages === '0'
      ? h('p', t('resend.nothing'))
      : h('p', t('resend.plan', { n: count(messages), topics: topics.join(', ') })),
    alreadyResent !== '0' && h('p.soft', t('resend.leftOut', { n: count(alreadyResent) })),
    isShared && h('p.notice.warning', icon('warning'), h('span', t('resend.everyGroup'))),
  ];
}

/** @type {Record<Api.ResendJob['state'], 'good' | 'warning' | 'bad' | 'wait' | 'info'>} */
const signs = { running: 'wait', done: 'good', cancelled: 'info', failed: 'bad' };

/**
 * The latest job of a group.
 * @param {string} group
 * @param {Api.ResendStatus} status
 */
export function progress(group, { job, missing }) {
  if (!job) return null;
  const { sent, skipped, total, topics } = job;
  // A part in a set that does not respond may still run.
  const state = missing.length ? 'running' : job.state;
  const level = state === 'failed' ? 'bad' : skipped !== '0' ? 'warning' : 'info';
  return h(
    'div.notice.resend',
    { class: level },
    icon(signs[state]),
    h(
      'div',
      h(
        'p',
        h('b', missing.length ? t('resend.unknown') : t(`resend.${state}`)),
        ' ',
        t('resend.count', { sent: count(sent), total: count(total), topics: topics.join(', ') }),
      ),
      skipped !== '0' && h('p', t('sendBack.failed', { n: count(skipped) })),
      job.error && h('p', job.error),
      h('small', when(job.started), job.user && ` · ${job.user}`),
    ),
    state === 'running' && [
      h('progress', { max: total, value: Number(sent) + Number(skipped), 'aria-label': t('sendBack.progress') }),
      h('button', { onclick: () => cancel(group) }, t('resend.cancel')),
    ],
  );
}

/** @param {string} group */
async function cancel(group) {
  try {
    await send({ method: 'DELETE', path: path('dead', group, 'resend') });
  } catch (error) {
    toast(why(/** @type {import('../core/api.js').Refusal} */ (error)), { bad: true });
  }
}
