/** What the mock answers to each question, in each scene. */

import * as letters from './letters.js';
import * as tables from './tables.js';
import * as world from './world.js';

/**
 * @typedef {object} Question
 * @property {string} scene
 * @property {string} method
 * @property {string[]} path
 * @property {Record<string, string>} query
 * @property {any} [body]
 * @property {boolean} [onlyIfNew]  the request has `If-None-Match: *`
 */

/** @typedef {{status?: number, value: unknown}} Reply */

/** @param {number} status @param {string} code @param {string} message @param {string} [next] */
export const refusal = (status, code, message, next = '') => ({ status, value: { error: { code, message, next } } });
const now = () => String(Date.now());

/** @type {Map<string, any[]>} */
const worlds = new Map();

/**
 * The rows of a scene; those of the large one are made once.
 * @template T
 * @param {Question} question
 * @param {string} name
 * @param {(count: number) => T[]} make
 * @returns {T[]}
 */
function rows({ scene }, name, make) {
  if (scene === 'empty') return [];
  if (scene !== 'big') return make(24);
  const known = worlds.get(name) ?? make(10_000);
  worlds.set(name, known);
  return known;
}

/**
 * Filters, sorts and cuts, as the broker does.
 * @param {Question} question
 * @param {any[]} all
 * @param {string} [name]  the field that `q` searches
 */
export function list({ query, scene }, all, name = 'name') {
  const { q = '', sort = name, desc, offset = '0', limit = '50' } = query;
  const found = all.filter(row => String(row[name]).toLowerCase().includes(q.toLowerCase()));
  /** @param {any} row */
  const value = row =>
    typeof row[sort] === 'object' ? -1 : Number.isNaN(Number(row[sort])) ? row[sort] : Number(row[sort]);
  found.sort((a, b) => (value(a) < value(b) ? -1 : value(a) > value(b) ? 1 : 0) * (desc ? -1 : 1));
  const missing = scene === 'trouble' ? [{ set: 'broker-c', why: 'n2 has not answered for 12 s' }] : [];
  return {
    items: found.slice(Number(offset), Number(offset) + Number(limit)),
    total: found.length,
    asOf: now(),
    missing,
  };
}

/** Turns every value that can be unknown into one that is. @param {any} value @returns {any} */
function unlearned(value) {
  if (Array.isArray(value)) return value.map(unlearned);
  if (typeof value !== 'object' || value === null) return value;
  const doubtful = [
    'lag',
    'lagMs',
    'members',
    'inFlight',
    'consumedPerSecond',
    'drainPerSecond',
    'emptyIn',
    'retry',
    'dead',
    'messages',
    'oldest',
    'newest',
    'inPerSecond',
    'outPerSecond',
    'memberList',
    'producers',
    'disk',
    'lagBytes',
    'program',
    'setsWithLeader',
    'replicasUp',
    'topics',
    'groups',
    'clients',
    'term',
    'leader',
    'leaderSince',
    'logBytes',
    'count',
    'next',
    'late',
    'bytes',
    'perHour',
    'resent',
    'committed',
  ];
  return Object.fromEntries(
    Object.entries(value).map(([name, inner]) => [
      name,
      doubtful.includes(name) && !(Array.isArray(inner) && name !== 'memberList')
        ? { unknown: 'broker-b has no leader' }
        : unlearned(inner),
    ]),
  );
}

/** Who has logged in, in the scene that wants it. @type {string | null} */
let user = null;

/** @param {Question} question @returns {Reply} */
export function answer(question) {
  if (question.scene === 'broken' && question.path[0] !== 'me')
    return refusal(503, 'noLeader', 'No leader could be reached.', 'Look at the cluster page, or run: mqadmin check');
  if (question.scene === 'login' && !user && !['me', 'login'].includes(question.path[0]))
    return refusal(401, 'notLoggedIn', 'Log in first.');
  if (question.scene === 'restricted' && ['overview', 'sets', 'history', 'elections'].includes(question.path[0]))
    return refusal(403, 'forbidden', 'User:shop has no permission to access Cluster:RaftMQCluster.');
  if (question.path[0] === 'dead' && question.path[2] === 'resend') return { value: letters.resend(question) };
  const reply = question.method === 'GET' ? read(question) : write(question);
  return question.scene === 'unknown' && question.path[0] !== 'history'
    ? { ...reply, value: unlearned(reply.value) }
    : reply;
}

/** @param {Question} question @returns {Reply} */
function read(question) {
  const [what, name] = question.path;
  switch (what) {
    case 'me':
      return { value: me(question) };
    case 'overview':
      return { value: overview(question) };
    case 'sets':
      return {
        value: list(
          { ...question, scene: '' },
          world.SETS.map((set, i) => world.set(set, i, question.scene === 'trouble')),
        ),
      };
    case 'elections':
      return { value: { items: question.scene === 'empty' ? [] : elections(), total: 3, asOf: now(), missing: [] } };
    case 'history':
      return { value: world.history(question.scene) };
    case 'groups': {
      const all = rows(question, 'groups', world.groups);
      if (!name)
        return {
          value: list(
            question,
            all.filter(row => fits(row, question.query)),
          ),
        };
      const row = all.find(one => one.name === name);
      if (row && question.path[2] === 'history') return { value: world.lags(row.lag) };
      if (row && question.path[2] === 'assignment') return { value: world.assignment(row) };
      return row ? { value: world.group(row) } : refusal(404, 'notFound', `There is no group ${name}.`);
    }
    case 'topics': {
      const all = rows(question, 'topics', world.topics);
      if (!name) return { value: list(question, all) };
      const row = all.find(one => one.name === name);
      if (row && question.path[2] === 'history') return { value: world.lags(row.lag) };
      return row ? { value: world.topic(row) } : refusal(404, 'notFound', `There is no topic ${name}.`);
    }
    case 'messages':
      return messages(question);
    case 'dead': {
      const all = rows(question, 'groups', world.groups)
        .filter(row => row.dead !== '0')
        .map(world.deadRow);
      if (!name) return { value: list(question, all, 'group') };
      return {
        value: letters.found(question.query, question.scene === 'empty' || question.query.key ? 0 : 128, letters.dead),
      };
    }
    case 'pending':
      return pending(question);
    case 'settings':
      if (question.path[2] === 'history')
        return { value: list({ ...question, query: { desc: 'true' } }, tables.changes(), 'at') };
      return {
        value: list(
          question,
          tables.settings().filter(row => !question.query.changed || row.source !== 'default'),
          'key',
        ),
      };
    case 'users':
      return { value: list(question, question.scene === 'empty' ? [] : tables.users()) };
    case 'policies':
      return { value: list(question, question.scene === 'empty' ? [] : tables.policies(), 'user') };
    case 'audit':
      return {
        value: list(
          { ...question, query: { ...question.query, q: '' } },
          question.scene === 'empty' ? [] : tables.audit(),
          'at',
        ),
      };
    case 'producers':
      return { value: list(question, question.scene === 'empty' ? [] : world.producers(), 'group') };
    case 'may': {
      const rule = tables.policies().find(one => one.user === question.query.user);
      return {
        value: rule
          ? { allowed: true, why: `${rule.resource} allows it.`, rule }
          : { allowed: false, why: 'No policy allows it.', rule: null },
      };
    }
    default:
      return refusal(404, 'notFound', `There is no ${question.path.join('/')}.`);
  }
}

/** @param {Question} question @returns {Reply} */
function messages({ path: [, set, position, part], query, scene }) {
  if (set === 'tail') {
    const from = Number(query.after ?? 0);
    const items = query.after ? [letters.row(0, query.topic)] : [];
    return {
      value: { ...letters.found({}, 0, i => letters.row(i, query.topic)), items, next: String(from + 1), skipped: '0' },
    };
  }
  if (part === 'life') return { value: letters.life(position) };
  if (set) return { value: letters.message(set, position) };
  return {
    value: letters.found(query, scene === 'empty' ? 0 : query.id ? 1 : query.key ? 3 : 400, i =>
      letters.row(i, query.topic ?? 'orders_created'),
    ),
  };
}

/** @param {Question} question @returns {Reply} */
function pending({ path: [, kind], query, scene }) {
  const none = scene === 'empty';
  const soon = String(Date.now() + 47_000);
  switch (kind) {
    case 'timers':
      return { value: letters.found(query, none ? 0 : 90, letters.timer) };
    case 'half':
      return { value: letters.found(query, none ? 0 : 7, letters.half) };
    case 'inflight':
      return { value: list({ scene, method: 'GET', path: [], query }, none ? [] : world.flights(), 'group') };
    default:
      return {
        value: {
          timers: { count: none ? '0' : '90', next: none ? null : soon, late: null },
          half: { count: none ? '0' : '7', oldest: none ? null : String(Date.now() - 9000) },
          inFlight: { count: none ? '0' : '31', next: none ? null : soon },
          missing: [],
          asOf: now(),
        },
      };
  }
}

/** @param {Question} question @returns {Reply} */
function write({ path, query, method, body, onlyIfNew }) {
  if (onlyIfNew && world.topics(24).some(topic => topic.name === path[1]))
    return refusal(412, 'exists', `${path[1]} already exists.`);
  if (path[0] === 'login') {
    if (body.password !== 'secret') return refusal(401, 'notLoggedIn', 'The user or the password is wrong.');
    user = body.user;
    return { value: me({ scene: 'login', method, path, query }) };
  }
  if (path[0] === 'logout') {
    user = null;
    return { value: me({ scene: 'login', method, path, query }) };
  }
  if (path[1] === 'resend') {
    return {
      value: {
        sent: body.messages.length,
        results: body.messages.map((/** @type {object} */ one) => ({
          ...one,
          id: 'A1',
          topic: body.topic,
          error: null,
        })),
      },
    };
  }
  if (path[0] === 'messages') return { value: { set: 'broker-a', queue: 3, offset: '4120001', id: 'A1' } };
  if (query.preview) {
    const changes = Object.entries(body ?? {})
      .filter(([, value]) => typeof value !== 'object')
      .map(([what, to]) => ({ set: 'broker-a', what, from: null, to: String(to) }));
    if (path[2] === 'reset') {
      const queues = [0, 1, 2].map(queue => ({ set: 'broker-a', queue, from: '4118600', to: '4120000' }));
      return {
        value: {
          preview: true,
          changes: [],
          warnings: [],
          queues,
          again: body.to === 'end' ? '0' : '120400',
          skipped: body.to === 'end' ? '4200' : '0',
        },
      };
    }
    const warnings =
      method === 'DELETE' && path[0] === 'topics'
        ? [{ code: 'losesMessages', args: { messages: '120034' }, text: '120034 messages are lost.' }]
        : [];
    return { value: { preview: true, changes, warnings } };
  }
  return {
    value: { done: true, undo: path[2] === 'reset' ? { method, path: path.join('/'), body } : null, warnings: [] },
  };
}

/** @param {Api.GroupRow} row @param {Record<string, string>} query */
function fits(row, { state, topic }) {
  if (topic && !row.topics.includes(topic)) return false;
  if (state === 'lagging') return row.lag !== '0';
  if (state === 'idle') return row.members === 0;
  if (state === 'dead') return row.dead !== '0';
  return state !== 'system';
}

/** @param {Question} question @returns {Api.Me} */
function me({ scene }) {
  const closed = scene === 'login';
  return {
    user: closed ? user : null,
    superUser: true,
    authentication: closed,
    mayLogin: closed,
    mayChange: !closed || user !== null,
    whyNot: null,
    until: null,
    version: '0.9.0',
    cluster: 'RaftMQCluster',
  };
}

/** @param {Question} question @returns {Api.Overview} */
function overview({ scene }) {
  const trouble = scene === 'trouble';
  const empty = scene === 'empty';
  const gone = {
    code: 'replicaGone',
    args: { set: 'broker-a, broker-b, broker-c', replica: 'n2' },
    text: 'n2 of broker-a, broker-b, broker-c is unreachable.',
  };
  const fills = {
    code: 'diskFillsUp',
    args: { set: 'broker-b', replica: 'n1', ms: '273600000' },
    text: 'the disk of n1 of broker-b is 88 % full, and will be full in 3 days.',
  };
  return {
    asOf: now(),
    cluster: 'RaftMQCluster',
    version: '0.9.0',
    answeredBy: 'broker-a/n0',
    level: trouble ? 'bad' : 'good',
    sentence: trouble
      ? { code: 'severalProblems', args: { count: '2', first: gone.text }, text: `2 problems. The worst: ${gone.text}` }
      : { code: 'allGood', args: {}, text: 'The cluster is healthy.' },
    oneMoreFailure: trouble
      ? {
          level: 'bad',
          code: 'setWouldStop',
          args: { sets: 'broker-a, broker-b, broker-c' },
          text: 'If one more machine fails, nothing can be written to broker-a, broker-b, broker-c.',
        }
      : { level: 'good', code: 'nothingStops', args: {}, text: 'If one machine fails, all sets stay available.' },
    problems: trouble
      ? [
          { ...gone, level: 'bad', set: null, replica: 'n2' },
          { ...fills, level: 'warning', set: 'broker-b', replica: 'n1' },
        ]
      : [],
    sets: 3,
    setsWithLeader: 3,
    replicas: 9,
    replicasUp: trouble ? 6 : 9,
    topics: empty ? 0 : scene === 'big' ? 10_000 : 24,
    groups: empty ? 0 : scene === 'big' ? 10_000 : 24,
    clients: empty ? 0 : 118,
    inPerSecond: empty ? 0 : world.moving(1, 3720),
    outPerSecond: empty ? 0 : world.moving(2, 5190),
    lag: empty ? '0' : '2005211',
    dead: empty ? '0' : '1840',
  };
}

/** @returns {Api.Election[]} */
function elections() {
  const at = (/** @type {number} */ hours) => String(Date.now() - hours * 3_600_000);
  return [
    {
      at: at(31),
      set: 'broker-a',
      term: '4',
      leader: 'n0',
      before: 'n2',
      reason: { code: 'leaderSilent', args: { leader: 'n2' }, text: 'n2 did not respond.' },
    },
    {
      at: at(62),
      set: 'broker-b',
      term: '5',
      leader: 'n1',
      before: 'n0',
      reason: { code: 'handedOver', args: { from: 'n0', why: '' }, text: 'n0 handed over.' },
    },
    {
      at: at(93),
      set: 'broker-c',
      term: '6',
      leader: 'n2',
      before: null,
      reason: { code: 'founded', args: {}, text: 'The set was founded.' },
    },
  ];
}
