/** Changes of a consumer group: its settings, its end. */

import { path } from '../core/api.js';
import { openChange } from '../core/change.js';
import { checkField, textField } from '../core/form.js';
import { to } from '../core/router.js';
import { isKnown } from '../core/value.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';

/** @param {Api.GroupView} group */
export function changeGroup(group) {
  const now = group.settings[0];
  openChange({
    title: t('groupSettings.title', { group: group.name }),
    verb: t('dialog.save'),
    form: {
      enabled: now?.enabled ?? true,
      broadcastEnabled: now?.broadcastEnabled ?? true,
      orderly: now?.orderly ?? false,
      maxRetries: String(now?.maxRetries ?? 16),
      retryQueues: String(now?.retryQueues ?? 1),
    },
    fields: form => [
      checkField(t('groupSettings.enabled'), form.value.enabled, enabled => form.set({ enabled })),
      checkField(t('groupSettings.broadcast'), form.value.broadcastEnabled, broadcastEnabled =>
        form.set({ broadcastEnabled }),
      ),
      checkField(t('groupSettings.orderly'), form.value.orderly, orderly => form.set({ orderly })),
      textField(t('groupSettings.maxRetries'), form.value.maxRetries, maxRetries => form.set({ maxRetries }), {
        type: 'number',
        min: 0,
        max: 1000,
      }),
      textField(t('groupSettings.retryQueues'), form.value.retryQueues, retryQueues => form.set({ retryQueues }), {
        type: 'number',
        min: 0,
        max: 128,
      }),
    ],
    request: (_, { maxRetries, retryQueues, ...flags }) =>
      maxRetries === '' || retryQueues === ''
        ? null
        : {
            method: 'PUT',
            path: path('groups', group.name),
            body: {
              ...flags,
              maxRetries: maxRetries && Number(maxRetries),
              retryQueues: retryQueues && Number(retryQueues),
            },
          },
    done: () => t('groupSettings.done', { group: group.name }),
  });
}

/** @param {Api.GroupView} group */
export function deleteGroup(group) {
  const busy = isKnown(group.members) && group.members > 0;
  openChange({
    title: t('groupDelete.title', { group: group.name }),
    next: to(['groups']),
    verb: t('dialog.delete'),
    danger: true,
    form: { offsets: true },
    fields: form => [
      busy && h('p', t('groupDelete.busy', { n: Number(group.members) })),
      checkField(t('groupDelete.offsets'), form.value.offsets, offsets => form.set({ offsets })),
    ],
    request: ({ offsets }) => ({
      method: 'DELETE',
      path: `${path('groups', group.name)}${offsets ? '?offsets=true' : ''}`,
    }),
    done: () => t('groupDelete.done', { group: group.name }),
  });
}
