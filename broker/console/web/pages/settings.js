/** Settings: what is in force, what differs from the default, and where it comes from. */

import { path } from '../core/api.js';
import { ask } from '../core/ask.js';
import { nothing } from '../core/answered.js';
import { openChange } from '../core/change.js';
import { checkField, segments, textField } from '../core/form.js';
import { when } from '../core/format.js';
import { list, searchList } from '../core/list.js';
import { live } from '../core/live.js';
import { head } from '../core/parts.js';
import { here, route } from '../core/router.js';
import { listed } from '../core/table.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';

export function view() {
  const { q, set, changed } = route.query;
  const sets = live.sets?.items ?? [];
  const order = listed({ sort: 'key', desc: false });
  return [
    head(t('page.settings'), null, searchList(t('settings.search'))),
    h(
      'div.head',
      sets.length > 1 &&
        segments(
          t('settings.sets'),
          sets.map((one, i) => ({
            name: one.name,
            chosen: set ? set === one.name : i === 0,
            href: here({ set: one.name }),
          })),
        ),
      segments(t('settings.which'), [
        { name: t('settings.all'), chosen: !changed, href: here({ changed: undefined, from: undefined }) },
        { name: t('settings.changed'), chosen: Boolean(changed), href: here({ changed: 'yes', from: undefined }) },
      ]),
    ),
    list(
      ask('settings', { ...order, set, changed: Boolean(changed) }, { every: 5000 }),
      { name: t('page.settings'), columns, key: row => row.key },
      () => nothing(t(changed && !q ? 'settings.noneChanged' : 'settings.noMatch')),
    ),
  ];
}

/** Values stand between backticks in the broker's texts. @param {string} text */
function marked(text) {
  return text.split('`').map((part, i) => (i % 2 ? h('code', part) : part));
}

/** @type {import('../core/table.js').Column<Api.SettingView>[]} */
const columns = [
  {
    title: 'setting.key',
    kind: 'name',
    cell: row => [
      h(
        'b.code',
        row.key.split(/(?=[A-Z.])/).map(part => [h('wbr'), part]),
      ),
      h('small', marked(row.text)),
    ],
  },
  {
    title: 'setting.value',
    cell: row => [
      h('span.code', { class: row.source !== 'default' && 'changed' }, row.secret ? '•••' : row.value || '–'),
      row.source !== 'default' && h('small', t(`source.${row.source}`)),
    ],
  },
  { title: 'setting.default', room: 2, cell: row => h('span.code.soft', row.default || '–') },
  {
    title: 'setting.change',
    untitled: true,
    kind: 'number',
    cell: row =>
      row.live
        ? h(
            'button.link',
            { 'aria-label': t('setting.changeOne', { key: row.key }), onclick: () => change(row) },
            t('setting.changeShort'),
          )
        : h('small', t('setting.restart')),
  },
];

/** @param {Api.SettingView} setting */
function change(setting) {
  const set = route.query.set ?? live.sets?.items[0]?.name ?? '*';
  openChange({
    title: setting.key,
    verb: t('dialog.save'),
    form: { value: setting.value, all: true, back: false },
    fields: form => [
      h('p', marked(setting.text)),
      textField(t('setting.value'), form.value.value, value => form.set({ value }), {
        disabled: form.value.back,
        hint: t('setting.defaultIs', { value: setting.default || '–' }),
      }),
      setting.source === 'set' &&
        checkField(t('setting.back', { value: setting.file ?? setting.default }), form.value.back, back =>
          form.set({ back }),
        ),
      checkField(t('setting.everywhere'), form.value.all, all => form.set({ all })),
      history(setting),
    ],
    // Untouched, the form would give the value of this set to all others.
    request: ({ value, all, back }, edited) =>
      Object.keys(edited).length
        ? {
            method: 'PUT',
            path: 'settings',
            body: { set: all ? '*' : set, values: { [setting.key]: back ? null : value } },
          }
        : null,
    done: () => t('setting.done', { key: setting.key }),
  });
}

/** Who has changed the setting, and when. @param {Api.SettingView} setting */
function history({ key }) {
  /** @type {import('../core/ask.js').Answer<Api.List<Api.SettingChange>>} */
  const { value } = ask(path('settings', key, 'history'), { limit: 5 }, { every: 0 });
  if (!value?.items.length) return null;
  return h(
    'details',
    h('summary', t('setting.history', { n: value.total })),
    h(
      'ol.events',
      value.items.map(one =>
        h(
          'li',
          { key: `${one.at} ${one.set}` },
          h('time', when(one.at)),
          h(
            'span',
            one.value === null ? t('setting.wentBack') : h('b.code', one.value),
            h('small', one.set, ' · ', one.user ?? one.from),
          ),
        ),
      ),
    ),
  );
}
