/** Changes of users and policies. */

import { path } from '../core/api.js';
import { openChange } from '../core/change.js';
import { checkField, choiceField, textField } from '../core/form.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';

/** @param {Api.UserView} [user]  without one, a new user is made */
export function changeUser(user) {
  openChange({
    title: user ? t('userChange.title', { user: user.name }) : t('userCreate.title'),
    verb: t(user ? 'dialog.save' : 'userCreate.verb'),
    form: { name: user?.name ?? '', password: '', type: user?.type ?? 'Normal', enabled: user?.enabled ?? true },
    fields: form => [
      !user && textField(t('user.name'), form.value.name, name => form.set({ name: name.trim() }), { required: true }),
      textField(t('user.password'), form.value.password, password => form.set({ password }), {
        type: 'password',
        autocomplete: 'new-password',
        required: !user,
        hint: user && t('user.passwordStays'),
      }),
      choiceField(
        t('user.type'),
        form.value.type,
        [
          ['Normal', t('user.Normal')],
          ['Super', t('user.Super')],
        ],
        type => form.set({ type: type === 'Super' ? 'Super' : 'Normal' }),
      ),
      checkField(t('user.enabled'), form.value.enabled, enabled => form.set({ enabled })),
    ],
    request: (value, edited) => {
      if (!value.name || !(user || value.password)) return null;
      const { password, type, enabled } = user ? edited : value;
      return {
        method: 'PUT',
        path: path('users', value.name),
        body: { password: password || undefined, type, enabled },
        // Without this header, a new user would replace the password of one who exists.
        headers: user ? undefined : { 'If-None-Match': '*' },
      };
    },
    done: (_, { name }) => t('userChange.done', { user: name }),
  });
}

/** @param {Api.UserView} user */
export function deleteUser(user) {
  openChange({
    title: t('userDelete.title', { user: user.name }),
    verb: t('dialog.delete'),
    danger: true,
    form: {},
    fields: () => h('p', t('userDelete.text')),
    request: () => ({ method: 'DELETE', path: path('users', user.name) }),
    done: () => t('userDelete.done', { user: user.name }),
  });
}

const actions = /** @type {const} */ (['Pub', 'Sub', 'Create', 'Update', 'Delete', 'Get', 'List']);

/** @param {Partial<Api.PolicyView>} [policy]  what is known of it */
export function changePolicy(policy = {}) {
  openChange({
    title: t('policyChange.title'),
    verb: t('dialog.save'),
    form: {
      user: policy.user ?? '',
      resource: policy.resource ?? 'Topic:',
      actions: policy.actions ?? ['Pub'],
      sources: (policy.sources ?? []).join(', '),
      decision: policy.decision ?? 'Allow',
    },
    fields: form => [
      textField(t('policy.user'), form.value.user, user => form.set({ user: user.trim() }), { required: true }),
      textField(t('policy.resource'), form.value.resource, resource => form.set({ resource: resource.trim() }), {
        required: true,
        hint: t('policy.resourceHint'),
      }),
      choiceField(
        t('policy.decision'),
        form.value.decision,
        [
          ['Allow', t('policy.Allow')],
          ['Deny', t('policy.Deny')],
        ],
        decision => form.set({ decision: decision === 'Deny' ? 'Deny' : 'Allow' }),
      ),
      h(
        'fieldset',
        h('legend', t('policy.actions')),
        actions.map(name =>
          checkField(t(`action.${name}`), form.value.actions.includes(name), on =>
            form.set({
              actions: on ? [...form.value.actions, name] : form.value.actions.filter(other => other !== name),
            }),
          ),
        ),
      ),
      textField(t('policy.sources'), form.value.sources, sources => form.set({ sources }), {
        hint: t('policy.sourcesHint'),
      }),
    ],
    // Untouched, the form would give this policy to the sets that have another one.
    request: ({ user, resource, actions, sources, decision }, edited) =>
      Object.keys(edited).length && user && /^\w+:./.test(resource) && actions.length
        ? {
            method: 'PUT',
            path: path('policies', user),
            body: { resource, actions, decision, sources: sources.split(/[\s,]+/).filter(Boolean) },
          }
        : null,
    done: (_, { user }) => t('policyChange.done', { user }),
  });
}

/** @param {Api.PolicyView} policy */
export function deletePolicy({ user, resource }) {
  openChange({
    title: t('policyDelete.title', { user }),
    verb: t('dialog.delete'),
    danger: true,
    form: {},
    fields: () => h('p', resource),
    request: () => ({ method: 'DELETE', path: `${path('policies', user)}?resource=${encodeURIComponent(resource)}` }),
    done: () => t('policyDelete.done', { user }),
  });
}
