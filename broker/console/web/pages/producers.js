/** Programs that send messages. */

import { ask } from '../core/ask.js';
import { nothing } from '../core/answered.js';
import { ago, client } from '../core/format.js';
import { list, searchList } from '../core/list.js';
import { head } from '../core/parts.js';
import { route } from '../core/router.js';
import { listed } from '../core/table.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';

export function view() {
  const order = listed({ sort: 'group', desc: false });
  return [
    head(t('page.producers'), null, searchList(t('producers.search'))),
    list(
      ask('producers', order),
      { name: t('page.producers'), columns, key: row => `${row.group} ${row.clientId}`, order },
      () => nothing(t(route.query.q ? 'producers.noMatch' : 'producers.none')),
    ),
  ];
}

/** @type {import('../core/table.js').Column<Api.ProducerSeen>[]} */
const columns = [
  { title: 'producers.group', sort: 'group', text: true, kind: 'name', cell: row => row.group },
  { title: 'member.client', kind: 'name', cell: row => [row.clientId, h('small', row.address)] },
  { title: 'member.program', room: 2, cell: row => [client(row), h('small', t(`protocol.${row.protocol}`))] },
  {
    title: 'producers.seen',
    kind: 'number',
    room: 2,
    cell: row => ago(row.lastSeen),
  },
];
