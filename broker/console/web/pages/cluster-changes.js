/** Changes of sets and replicas. */

import { path } from '../core/api.js';
import { openChange } from '../core/change.js';
import { choiceField } from '../core/form.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';

/**
 * @param {Api.SetView} set
 * @param {string} replica  the next leader
 */
export function transfer(set, replica) {
  /** @type {[string, string][]} */
  const choices = set.replicas.filter(one => one.voter && one.role !== 'leader').map(one => [one.name, one.name]);
  openChange({
    title: t('transfer.title', { set: set.name }),
    verb: t('transfer.verb'),
    form: { to: replica },
    fields: form => [
      h('p', t('transfer.text')),
      choiceField(
        t('transfer.to'),
        form.value.to,
        [['', t('transfer.best', { replica: set.nextLeader.name ?? '–' })], ...choices],
        to => form.set({ to }),
      ),
    ],
    request: value => ({ method: 'POST', path: path('sets', set.name, 'transfer'), body: { to: value.to || null } }),
    done: () => t('transfer.done', { set: set.name }),
  });
}

/** @param {Api.SetView} set */
export function finalizeUpgrade(set) {
  openChange({
    title: t('finalize.title', { set: set.name }),
    verb: t('finalize.verb'),
    form: {},
    fields: () => h('p', t('finalize.text')),
    request: () => ({ method: 'POST', path: path('sets', set.name, 'finalizeUpgrade') }),
    done: () => t('finalize.done', { set: set.name }),
  });
}

/** @param {Api.ReplicaView} replica */
export function drain(replica) {
  const undo = replica.drained === true;
  openChange({
    title: t(undo ? 'undrain.title' : 'drain.title', { address: replica.address }),
    verb: t(undo ? 'undrain.verb' : 'drain.verb'),
    form: {},
    fields: () => h('p', t(undo ? 'undrain.text' : 'drain.text')),
    request: () => ({ method: 'POST', path: path('replicas', replica.set, replica.name, 'drain'), body: { undo } }),
    done: () => t(undo ? 'undrain.done' : 'drain.done', { address: replica.address }),
  });
}

/** @param {Api.ReplicaView} replica  one that copies the log and does not count yet */
export function promote(replica) {
  openChange({
    title: t('promote.title', { replica: replica.name, set: replica.set }),
    verb: t('promote.verb'),
    form: {},
    fields: () => h('p', t('promote.text')),
    request: () => ({ method: 'POST', path: path('sets', replica.set, 'replicas'), body: { name: replica.name } }),
    done: () => t('promote.done', { replica: replica.name, set: replica.set }),
  });
}

/** @param {Api.ReplicaView} replica */
export function remove(replica) {
  openChange({
    title: t('remove.title', { replica: replica.name, set: replica.set }),
    verb: t('remove.verb'),
    danger: true,
    form: {},
    fields: () => h('p', t('remove.text')),
    request: () => ({ method: 'DELETE', path: path('sets', replica.set, 'replicas', replica.name) }),
    done: () => t('remove.done', { replica: replica.name, set: replica.set }),
  });
}
