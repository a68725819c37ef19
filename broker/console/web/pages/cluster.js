/** Is the cluster healthy, and what would one more failure cost? Then its sets with their replicas, and its elections. */

import { ask } from '../core/ask.js';
import { answered, nothing, refused, waiting } from '../core/answered.js';
import { bar, lines } from '../core/chart.js';
import { age, bytes, count, percent, rate, span, when } from '../core/format.js';
import { icon } from '../core/icons.js';
import { live } from '../core/live.js';
import { menu } from '../core/menu.js';
import { figures, head, section, state } from '../core/parts.js';
import { to } from '../core/router.js';
import { absent, table } from '../core/table.js';
import { isKnown, numberOr, shown } from '../core/value.js';
import { h } from '../core/view.js';
import { said, t } from '../core/words.js';
import { drain, finalizeUpgrade, promote, remove, transfer } from './cluster-changes.js';

/** @typedef {import('../core/view.js').Child} Child */
/** @typedef {Api.ReplicaView | (Api.WitnessView & { set: string, name: string })} Member */

/** How the values in the broker's sentences are written. */
const formats = { ms: span, ranges: count, at: when };

export function view() {
  const first = /** @type {import('../core/ask.js').Answer<Api.Overview>} */ (
    live.overview ? { value: live.overview, old: false } : ask('overview', {}, { every: 0 })
  );
  const overview = first.value;
  // Then nothing else on the page has an answer either.
  if (!overview && first.error) return [head(t('page.cluster'), null), refused(first.error)];
  const all = /** @type {import('../core/ask.js').Answer<Api.List<Api.SetView>>} */ (
    live.sets ? { value: live.sets, old: live.silent } : ask('sets', {}, { every: 0 })
  );
  return [
    overview ? [verdict(overview), summary(overview), traffic()] : waiting(),
    answered(all, value => [absent(value.missing), h('div.inline', replicas(value.items))]),
    elections(),
  ];
}

/** @param {Api.Overview} overview */
function verdict({ level, sentence, oneMoreFailure, problems }) {
  const [worst, ...others] = problems;
  return h(
    'div.verdict',
    { class: level },
    icon(level),
    h(
      'div',
      h('h1', worst ? described(worst) : said(sentence, formats)),
      h('p', said(oneMoreFailure, formats)),
      others.length > 0 &&
        h(
          'ul',
          others.map(problem => h('li', { key: problem.text }, state(problem.level, described(problem)))),
        ),
    ),
  );
}

/** @param {Api.Trouble} problem @returns {Child} */
function described(problem) {
  if (problem.code !== 'stuckQueue') return said(problem, formats);
  const { group, topic, set, queue, offset, ms } = problem.args;
  const href = to(['messages'], { topic, by: 'place', set, queue, from: offset });
  return h('a', { href }, t('cluster.stuck', { group, topic, time: span(ms) }));
}

/** @param {Api.Overview} overview */
function summary(overview) {
  const { setsWithLeader, sets, replicasUp, replicas } = overview;
  return figures([
    [
      t('cluster.behind'),
      h('a', { href: to(['groups']) }, shown(overview.lag, count)),
      shown(overview.groups, n => t('cluster.groups', { n: count(n) })),
    ],
    [t('cluster.dead'), h('a', { href: to(['dead']) }, shown(overview.dead, count))],
    [t('cluster.clients'), shown(overview.clients, count)],
    [t('cluster.leaders'), [shown(setsWithLeader, count), h('span.soft', ` / ${count(sets)}`)]],
    [t('cluster.replicas'), [shown(replicasUp, count), h('span.soft', ` / ${count(replicas)}`)]],
  ]);
}

function traffic() {
  /** @type {import('../core/ask.js').Answer<Api.History>} */
  const { value } = ask('history', {}, { every: 10_000 });
  const hour = value?.points ?? [];
  // The chart begins with the first sample, because a new cluster's line would be a dot at the end of an empty hour.
  const first = hour.findIndex(point => point.inPerSecond !== null);
  const points = first < 0 ? [] : hour.slice(first);
  return lines({
    id: 'traffic',
    title: first > 0 ? t('cluster.since', { time: when(points[0].at) }) : t('cluster.lastHour'),
    at: points.map(point => Number(point.at)),
    incomplete: points.map(point => point.inPerSecond !== null && !point.complete),
    lines: [
      { name: t('cluster.in'), values: points.map(point => point.inPerSecond) },
      { name: t('cluster.out'), values: points.map(point => point.outPerSecond) },
    ],
    format: value => t('unit.perSecond', { n: rate(value) }),
  });
}

/** All sets in one table: a line with the set's name and facts, then its replicas. @param {Api.SetView[]} sets */
function replicas(sets) {
  /** @param {string} name */
  const named = name => /** @type {Api.SetView} */ (sets.find(set => set.name === name));
  /** @param {(replica: Api.ReplicaView) => Child} cell @returns {(member: Member) => Child} */
  const ofReplica = cell => member => 'role' in member && cell(member);
  return table({
    name: t('page.cluster'),
    rows: sets.flatMap(members),
    key: member => member.name,
    parts: { of: member => member.set, head: name => setHead(named(name)) },
    columns: [
      { title: 'replica.name', kind: 'name', cell: member => h('b', member.name) },
      { title: 'replica.role', cell: member => ('role' in member ? role(member) : witnessRole(member)) },
      { title: 'replica.behind', cell: ofReplica(behind) },
      { title: 'replica.disk', kind: 'span', room: 2, cell: ofReplica(disk) },
      {
        title: 'replica.address',
        room: 3,
        cell: member => [member.address, 'rack' in member && member.rack && h('small', member.rack)],
      },
      { title: 'replica.program', room: 4, cell: ofReplica(replica => shown(replica.program, String)) },
      {
        title: 'replica.actions',
        untitled: true,
        kind: 'number',
        cell: ofReplica(replica =>
          menu(t('replica.more', { replica: `${replica.set}/${replica.name}` }), actions(named(replica.set), replica)),
        ),
      },
    ],
  });
}

/** @param {Api.SetView} set @returns {Member[]} */
function members({ name, replicas, witness }) {
  return witness ? [...replicas, { ...witness, set: name, name: 'witness' }] : replicas;
}

/** @param {Api.WitnessView} witness */
function witnessRole({ reachable }) {
  return [reachable ? t('role.witness') : state('bad', t('role.unreachable')), h('small', t('replica.onlyVotes'))];
}

/** @param {Api.SetView} set */
function setHead(set) {
  /** @param {import('../core/words.js').Key} name @param {Child} value */
  const fact = (name, value) => h('span', t(name), ' ', h('b', value));
  return h(
    'div.head',
    h('h2', set.name),
    set.voters < set.wantedVoters &&
      state('warning', t('set.voters', { voters: set.voters, wanted: set.wantedVoters })),
    isKnown(set.follows) &&
      state(set.follows.state === 'waiting' ? 'warning' : 'good', t(`follows.${set.follows.state}`)),
    h(
      'p.facts',
      isKnown(set.follows) && [
        fact('set.follows', set.follows.address),
        set.follows.why,
        set.follows.state !== 'level' &&
          fact('set.behind', [shown(set.follows.behindBytes, bytes), ', ', shown(set.follows.behindMs, span)]),
      ],
      fact(
        'set.in',
        shown(set.inPerSecond, n => t('unit.perSecond', { n: rate(n) })),
      ),
      fact('set.log', shown(set.logBytes, bytes)),
      fact('set.oldest', shown(set.oldest, age)),
      fact('set.ledFor', shown(set.leaderSince, age)),
      fact('set.term', shown(set.term, count)),
    ),
    isKnown(set.tieredStore) &&
      h(
        'p.facts',
        fact('store.url', set.tieredStore.url),
        set.tieredStore.inUse
          ? [
              fact('store.backupAge', shown(set.tieredStore.backupAgeMs, span)),
              fact('store.restorableFrom', shown(set.tieredStore.restorableFrom, when)),
              fact('store.cold', bytes(set.tieredStore.coldBytes)),
              fact('store.untiered', bytes(set.tieredStore.untieredBytes)),
            ]
          : state('warning', t('store.unused')),
      ),
    set.upgradeTo !== null && h('div.actions', h('button', { onclick: () => finalizeUpgrade(set) }, t('set.finalize'))),
  );
}

/** @param {Api.ReplicaView} replica */
function role(replica) {
  const name = t(replica.standby && replica.role === 'learner' ? 'role.standby' : `role.${replica.role}`);
  const remark = replica.restriction ?? (replica.role === 'follower' && !replica.inSync ? t('replica.notInSync') : '');
  const level = replica.role === 'unreachable' ? 'bad' : remark || replica.role === 'candidate' ? 'warning' : undefined;
  return [
    replica.role === 'leader'
      ? h('span.state.leader', icon('leader'), h('b', name))
      : level
        ? state(level, name)
        : name,
    remark && h('small', remark),
    !replica.voter && h('small', t('replica.noVote')),
    replica.drained === true && h('small', t('replica.drained')),
    isKnown(replica.damagedRanges) &&
      replica.damagedRanges > 0 &&
      h('small', t('replica.damaged', { n: count(replica.damagedRanges) })),
  ];
}

/** @param {Api.ReplicaView} replica */
function behind({ role, standby, lagBytes, lagMs }) {
  if (role === 'leader') return h('span.soft', '–');
  // What is on its way between two machines is no lag.
  if (!standby && isKnown(lagBytes) && numberOr(lagMs, 0) < 1000) return h('span.soft', t('replica.level'));
  return shown(lagBytes, size => [bytes(size), h('small', shown(lagMs, span))]);
}

/** @param {Api.ReplicaView} replica */
function disk(replica) {
  return shown(replica.disk, value => {
    const used = value.usedPercent / 100;
    const soon = isKnown(value.fullIn);
    return h(
      'span.disk',
      bar([
        {
          from: 0,
          to: used,
          kind: value.full ? 'bad' : soon && Number(value.fullIn) < 7 * 86_400_000 ? 'warning' : 'full',
        },
      ]),
      h('span', percent(used)),
      h(
        'small',
        value.full
          ? t('disk.full')
          : soon
            ? t('disk.fullIn', { time: span(/** @type {string} */ (value.fullIn)) })
            : t('disk.free', { size: bytes(value.free) }),
      ),
    );
  });
}

/**
 * @param {Api.SetView} set
 * @param {Api.ReplicaView} replica
 */
function actions(set, replica) {
  return [
    replica.role !== 'leader' && replica.voter && { name: t('replica.lead'), act: () => transfer(set, replica.name) },
    !replica.voter && !replica.standby && { name: t('replica.promote'), act: () => promote(replica) },
    { name: t(replica.drained === true ? 'replica.undrain' : 'replica.drain'), act: () => drain(replica) },
    { name: t('replica.remove'), act: () => remove(replica), danger: true },
  ].filter(item => item !== false);
}

function elections() {
  return section(
    t('elections.title'),
    answered(ask('elections', { limit: 20 }, { every: 5000 }), list =>
      list.items.length === 0
        ? nothing(t('elections.none'))
        : h(
            'table',
            { 'aria-label': t('elections.title') },
            h(
              'thead',
              h(
                'tr',
                h('th', { scope: 'col' }, t('elections.at')),
                h('th', { scope: 'col' }, t('elections.set')),
                h('th', { scope: 'col' }, t('elections.leader')),
                h('th', { scope: 'col' }, t('elections.reason')),
                h('th.number.room-2', { scope: 'col' }, t('elections.term')),
              ),
            ),
            h(
              'tbody',
              list.items.map((/** @type {Api.LeaderElected} */ one) =>
                h(
                  'tr',
                  { key: `${one.set} ${one.term} ${one.at}` },
                  h('td', when(one.at)),
                  h('td', one.set),
                  h('td', one.before && [h('span.soft', one.before), ' → '], h('b', one.leader ?? '–')),
                  h('td', said(one.reason)),
                  h('td.number.room-2', count(one.term)),
                ),
              ),
            ),
          ),
    ),
  );
}
