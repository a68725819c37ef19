/** Who may do what: users, their policies, a question about both, and what was allowed or refused. */

import { ask } from '../core/ask.js';
import { answered, nothing } from '../core/answered.js';
import { when } from '../core/format.js';
import { field, segments } from '../core/form.js';
import { icon } from '../core/icons.js';
import { list, partOfList, searchList } from '../core/list.js';
import { menu } from '../core/menu.js';
import { head, state } from '../core/parts.js';
import { go, here, route } from '../core/router.js';
import { me } from '../core/session.js';
import { listed, table } from '../core/table.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';
import { changePolicy, changeUser, deletePolicy, deleteUser } from './access-changes.js';

const parts = /** @type {const} */ (['users', 'policies', 'may', 'audit']);

export function view() {
  const part = parts.find(name => name === route.query.part) ?? 'users';
  return [
    head(
      t('page.access'),
      segments(
        t('access.parts'),
        parts.map(name => ({
          name: t(`access.${name}`),
          chosen: part === name,
          href: here({ part: name, q: undefined, from: undefined }),
        })),
      ),
      (part === 'users' || part === 'policies') && searchList(t('access.search')),
      part === 'users' && h('button', { onclick: () => changeUser() }, t('access.newUser')),
      part === 'policies' && h('button', { onclick: () => changePolicy() }, t('access.newPolicy')),
    ),
    me()?.authentication === false && h('p.notice.info', state('info', t('access.off'))),
    { users, policies, may, audit }[part](),
  ];
}

function users() {
  const order = listed({ sort: 'name', desc: false });
  return list(
    ask('users', order, { every: 10_000 }),
    { name: t('access.users'), columns: userColumns, key: row => row.name },
    () => nothing(t(route.query.q ? 'access.noMatch' : 'access.noUsers')),
  );
}

/** @type {import('../core/table.js').Column<Api.UserView>[]} */
const userColumns = [
  {
    title: 'user.name',
    kind: 'name',
    cell: row => h('a', { href: here({ part: 'policies', q: row.name }) }, row.name),
  },
  { title: 'user.type', cell: row => t(`user.${row.type}`) },
  {
    title: 'user.state',
    cell: row => (row.enabled ? t('user.enabled') : state('warning', t('user.disabled'))),
  },
  {
    title: 'user.policies',
    kind: 'number',
    room: 2,
    cell: row => (row.type === 'Super' ? t('user.everything') : row.policies),
  },
  {
    title: 'user.actions',
    untitled: true,
    kind: 'number',
    cell: row =>
      menu(t('user.more', { user: row.name }), [
        { name: t('user.change'), act: () => changeUser(row) },
        { name: t('user.newPolicy'), act: () => changePolicy({ user: row.name }) },
        { name: t('user.delete'), act: () => deleteUser(row), danger: true },
      ]),
  },
];

function policies() {
  const order = listed({ sort: 'user', desc: false });
  return list(
    ask('policies', order, { every: 10_000 }),
    {
      name: t('access.policies'),
      columns: [...policyColumns, policyActions],
      key: row => `${row.user} ${row.resource}`,
    },
    () => nothing(t(route.query.q ? 'access.noMatch' : 'access.noPolicies')),
  );
}

/** @type {import('../core/table.js').Column<Api.PolicyView>} */
const policyActions = {
  title: 'user.actions',
  untitled: true,
  kind: 'number',
  cell: row =>
    menu(t('policy.more', { user: row.user, resource: row.resource }), [
      { name: t('policy.change'), act: () => changePolicy(row) },
      { name: t('policy.delete'), act: () => deletePolicy(row), danger: true },
    ]),
};

/** @type {import('../core/table.js').Column<Api.PolicyView>[]} */
const policyColumns = [
  { title: 'policy.user', kind: 'name', cell: row => row.user },
  {
    title: 'policy.decision',
    cell: row => (row.decision === 'Allow' ? state('good', t('policy.Allow')) : state('bad', t('policy.Deny'))),
  },
  { title: 'policy.actions', room: 2, cell: row => row.actions.join(', ') },
  {
    title: 'policy.resource',
    kind: 'name',
    cell: row => [h('span.code', row.resource), h('small.without-2', row.actions.join(', '))],
  },
  { title: 'policy.sources', room: 2, cell: row => row.sources.join(', ') || t('policy.anywhere') },
];

const actions = ['Pub', 'Sub', 'Create', 'Update', 'Delete', 'Get', 'List'];

/** "May alice do this?" is a sentence with gaps; the answer names the rule that decides. */
function may() {
  const { user = '', action = 'Pub', resource = '', source = '' } = route.query;
  /** @param {string} name @param {string} value @param {object} [more] */
  const gap = (name, value, more) => h('input', { name, value, autocomplete: 'off', spellcheck: 'false', ...more });
  return [
    h(
      'form.query',
      {
        onsubmit: (/** @type {SubmitEvent} */ event) => {
          event.preventDefault();
          go(
            here(
              Object.fromEntries(
                [...new FormData(/** @type {HTMLFormElement} */ (event.target))].map(([name, value]) => [
                  name,
                  String(value).trim(),
                ]),
              ),
            ),
          );
        },
      },
      field(t('may.user'), gap('user', user, { required: true })),
      field(
        t('may.action'),
        h(
          'select',
          { name: 'action' },
          actions.map(name =>
            h('option', { value: name, selected: name === action }, t(`action.${/** @type {'Pub'} */ (name)}`)),
          ),
        ),
      ),
      field(
        t('may.resource'),
        gap('resource', resource, {
          required: true,
          placeholder: 'Topic:orders',
          pattern: '(Topic|Group|Cluster|Namespace):.+',
        }),
      ),
      field(t('may.source'), gap('source', source, { placeholder: '10.0.0.7' })),
      h('button.main', t('may.ask')),
    ),
    user && resource
      ? answered(
          ask('may', { user, action, resource, from: source }, { every: 5000 }),
          (/** @type {Api.MayView} */ answer) =>
            h(
              'div.verdict',
              { class: answer.allowed ? 'good' : 'bad' },
              icon(answer.allowed ? 'good' : 'bad'),
              h(
                'div',
                h('h2', t(answer.allowed ? 'may.yes' : 'may.no')),
                h('p', answer.why),
                answer.rule &&
                  table({ name: t('may.rule'), rows: [answer.rule], columns: policyColumns, key: row => row.resource }),
              ),
            ),
        )
      : nothing(t('may.hint')),
  ];
}

function audit() {
  const { decision, user } = route.query;
  return [
    partOfList(t('audit.which'), /** @type {const} */ (['all', 'refused']), name => t(`audit.${name}`), 'decision'),
    list(
      ask('audit', { ...listed({ sort: 'at', desc: true }), decision, user }, { every: 3000 }),
      {
        name: t('access.audit'),
        columns: auditColumns,
        key: row => `${row.at} ${row.from} ${row.request} ${row.about}`,
      },
      () => nothing(t('audit.none')),
    ),
  ];
}

/** @type {import('../core/table.js').Column<Api.AuditView>[]} */
const auditColumns = [
  { title: 'audit.at', cell: row => when(row.at) },
  {
    title: 'audit.decision',
    cell: row => (row.decision === 'allowed' ? t('audit.allowed') : state('bad', t('audit.refusedOne'))),
  },
  { title: 'audit.user', room: 2, cell: row => [row.user ?? '–', h('small', row.from)] },
  {
    title: 'audit.request',
    kind: 'name',
    cell: row => [row.request, h('small', row.about), h('small.without-2', row.user, ' ', row.from)],
  },
];
