/** What a consumer says of itself: its queues, its speed, and what its threads do. */

import { path } from '../core/api.js';
import { ask } from '../core/ask.js';
import { answered } from '../core/answered.js';
import { openDialog } from '../core/dialog.js';
import { count, rate } from '../core/format.js';
import { table } from '../core/table.js';
import { shown } from '../core/value.js';
import { h } from '../core/view.js';
import { t } from '../core/words.js';

/**
 * @param {string} group
 * @param {Api.GroupMember} member
 */
export function running(group, member) {
  const question = path('groups', group, 'members', member.clientId, 'running');
  openDialog({
    title: member.clientId,
    wide: true,
    view: () => {
      /** @type {import('../core/ask.js').Answer<Api.Running>} */
      const answer = ask(question, { stack: true }, { every: 0 });
      return h(
        'div.running',
        !answer.value && !answer.error && h('p.soft', t('running.asking')),
        answered(answer, about),
      );
    },
  });
}

/** @param {Api.Running} running */
function about({ stats, queues, stack, properties }) {
  return [
    stats.length > 0 &&
      table({
        name: t('running.speed'),
        rows: stats,
        key: row => row.topic,
        columns: [
          { title: 'running.topic', kind: 'name', cell: row => row.topic },
          { title: 'running.pulled', kind: 'number', cell: row => rate(row.pulledPerSecond) },
          { title: 'running.consumed', kind: 'number', cell: row => rate(row.consumedPerSecond) },
          { title: 'running.failed', kind: 'number', cell: row => rate(row.failedPerSecond) },
          { title: 'running.time', kind: 'number', cell: row => t('unit.ms', { n: rate(row.msPerMessage) }) },
        ],
      }),
    queues.length > 0 &&
      table({
        name: t('running.queues'),
        rows: queues,
        key: row => `${row.topic} ${row.set} ${row.queue}`,
        columns: [
          { title: 'running.queue', kind: 'name', cell: row => `${row.topic} / ${row.set} / ${row.queue}` },
          { title: 'running.offset', kind: 'number', cell: row => shown(row.offset, count) },
          { title: 'running.cached', kind: 'number', cell: row => shown(row.cached, count) },
        ],
      }),
    stack && h('details', h('summary', t('running.stack')), h('pre', { tabindex: 0 }, stack)),
    h(
      'details',
      h('summary', t('running.properties')),
      h(
        'dl.properties',
        Object.entries(properties).map(([name, value]) => [h('dt', name), h('dd', value)]),
      ),
    ),
  ];
}
