// The answers of the console's JSON API, and the words that the console has. Only `tsc` reads this file.

type Words = typeof import('../../../broker/console/web/words/en.json');

type Nested<T> = T | readonly Nested<T>[];

declare namespace Api {
  type Unknown = { unknown: string };
  type Known<T> = T | Unknown;
  type Maybe<T> = T | null | Unknown;
  /** A 64-bit number. */
  type Big = string;
  /** Milliseconds since 1970. */
  type Ms = string;
  /** Milliseconds. */
  type Dur = string;
  type Text = { code: string; args: Record<string, string>; text: string };
  type Missing = { set: string; why: string };
  type List<T> = { items: T[]; total: number; asOf: Ms; missing: Missing[] };
  type Request = { method: string; path: string; body?: unknown; headers?: Record<string, string> };
  type Change = { set: string; what: string; from: string | null; to: string | null };
  type Preview = { preview: true; changes: Change[]; warnings: Text[] };
  type Done = { done: true; undo: Request | null; warnings: Text[] };

  type Me = {
    user: string | null;
    superUser: boolean;
    authentication: boolean;
    mayLogin: boolean;
    mayChange: boolean;
    whyNot: Text | null;
    until: Ms | null;
    version: string;
    cluster: string;
  };

  type Level = 'good' | 'warning' | 'bad';
  type Problem = Text & { level: 'warning' | 'bad'; set: string | null; replica: string | null };
  type Overview = {
    asOf: Ms;
    cluster: string;
    version: string;
    answeredBy: string;
    level: Level;
    sentence: Text;
    oneMoreFailure: Text & { level: Level };
    problems: Problem[];
    sets: number;
    setsWithLeader: Known<number>;
    replicas: number;
    replicasUp: Known<number>;
    topics: Known<number>;
    groups: Known<number>;
    clients: Known<number>;
    inPerSecond: Known<number>;
    outPerSecond: Known<number>;
    lag: Known<Big>;
    dead: Known<Big>;
  };
  type Set = {
    name: string;
    cluster: string;
    id: string;
    term: Known<Big>;
    leader: Maybe<string>;
    leaderSince: Maybe<Ms>;
    voters: number;
    wantedVoters: number;
    version: number;
    upgradeTo: number | null;
    clients: Known<number>;
    nextLeader: { name: string | null; why: string };
    inPerSecond: Known<number>;
    outPerSecond: Known<number>;
    logBytes: Known<Big>;
    oldest: Maybe<Ms>;
    follows: Maybe<Followed>;
    tieredStore: Maybe<TieredStore>;
    replicas: Replica[];
  };
  type TieredStore = {
    url: string;
    inUse: boolean;
    backupAgeMs: Big | null;
    restorableFrom: Ms | null;
    coldBytes: Big;
    untieredBytes: Big;
  };
  /** A RocketMQ broker whose log the set copies. */
  type Followed = {
    address: string;
    state: 'waiting' | 'copying' | 'level';
    why: string | null;
    behindBytes: Known<Big>;
    behindMs: Known<Dur>;
  };
  type Role = 'leader' | 'follower' | 'candidate' | 'learner' | 'unreachable';
  type Disk = {
    total: Big;
    free: Big;
    usedPercent: number;
    cleanPercent: number | null;
    full: boolean;
    bytesPerDay: Maybe<Big>;
    fullIn: Maybe<Dur>;
  };
  type Replica = {
    name: string;
    set: string;
    id: number;
    address: string;
    peerAddress: string;
    rack: string | null;
    role: Role;
    voter: boolean;
    inSync: boolean;
    drained: Known<boolean>;
    term: Known<Big>;
    lagBytes: Known<Big>;
    lagMs: Known<Dur>;
    lagMessages: Known<Big>;
    lastContact: Maybe<Dur>;
    restriction: string | null;
    program: Known<string>;
    started: Known<Ms>;
    damagedRanges: Known<number>;
    disk: Known<Disk>;
  };
  type History = {
    stepMs: Dur;
    asOf: Ms;
    points: { at: Ms; inPerSecond: number | null; outPerSecond: number | null; complete: boolean }[];
  };
  type Election = { at: Ms; set: string; term: Big; leader: string | null; before: string | null; reason: Text };

  type TopicType = 'UNSPECIFIED' | 'NORMAL' | 'FIFO' | 'DELAY' | 'TRANSACTION' | 'PRIORITY' | 'MIXED';
  type TopicRow = {
    name: string;
    kind: 'normal' | 'retry' | 'dead' | 'system';
    type: TopicType;
    sets: string[];
    readQueues: number;
    writeQueues: number;
    readable: boolean;
    writable: boolean;
    messages: Known<Big>;
    oldest: Maybe<Ms>;
    newest: Maybe<Ms>;
    inPerSecond: Known<number>;
    outPerSecond: Known<number>;
    groups: number;
    lag: Known<Big>;
  };
  type TopicSettings = {
    set: string;
    readQueues: number;
    writeQueues: number;
    perm: 'RW' | 'R' | 'W' | '-';
    type: TopicType;
    order: boolean;
    attributes: Record<string, string>;
    storage: TopicStorage | null;
  };
  type TopicStorage = {
    retentionMs: Big | null;
    reserveTimeIgnored: boolean;
    localMessages: Big;
    localOldest: Ms | null;
    coldMessages: Big;
    coldOldest: Maybe<Ms>;
  };
  type Protocol = 'remoting' | 'grpc';
  type Producer = {
    group: string;
    clientId: string;
    address: string;
    protocol: Protocol;
    language: string;
    version: string;
  };
  type Topic = TopicRow & {
    settings: TopicSettings[];
    queueList: {
      set: string;
      queue: number;
      first: Big;
      end: Big;
      oldest: Maybe<Ms>;
      newest: Maybe<Ms>;
      readable: boolean;
      writable: boolean;
    }[];
    groupList: {
      name: string;
      lag: Known<Big>;
      lagMs: Maybe<Dur>;
      members: Known<number>;
      subscribed: boolean;
    }[];
    route: { set: string; leader: Maybe<string>; addresses: { replica: string; address: string }[] }[];
    producers: Known<Producer[]>;
    missing: Missing[];
    asOf: Ms;
  };

  type GroupRow = {
    name: string;
    system: boolean;
    topics: string[];
    topicCount: number;
    members: Known<number>;
    protocols: Protocol[];
    consumes: Maybe<'push' | 'pull' | 'pop'>;
    broadcast: boolean;
    lag: Known<Big>;
    lagMs: Maybe<Dur>;
    inFlight: Known<Big>;
    consumedPerSecond: Maybe<number>;
    drainPerSecond: Maybe<number>;
    emptyIn: Maybe<Dur>;
    retry: Known<Big>;
    dead: Known<Big>;
    deadResent: Known<Big>;
  };
  type Assignment = {
    queues: { topic: string; set: string; queue: number; clientId: string }[];
    unanswered: string[];
    missing: Missing[];
  };
  type GroupQueue = {
    topic: string;
    set: string;
    queue: number;
    committed: Maybe<Big>;
    inFlight: Big;
    first: Big;
    end: Big;
    lag: Known<Big>;
    lagMs: Maybe<Dur>;
    lastConsumed: Maybe<Ms>;
    lost: Big;
    owner: Maybe<string>;
  };
  type Member = {
    clientId: string;
    address: string;
    protocol: Protocol;
    consumes: 'push' | 'pull' | 'pop';
    language: string;
    version: string;
    since: Maybe<Ms>;
    lastSeen: Ms;
    user: string | null;
    sets: string[];
    wants: { topic: string; filter: string; filterType: string }[];
  };
  type GroupSettings = {
    set: string;
    enabled: boolean;
    broadcastEnabled: boolean;
    orderly: boolean;
    retryQueues: number;
    maxRetries: number;
    consumeFromMin: boolean;
    attributes: Record<string, string>;
  };
  type Filter = { filter: string; filterType: 'TAG' | 'SQL92' | 'none'; members: string[] };
  type Group = GroupRow & {
    settings: GroupSettings[];
    memberList: Known<Member[]>;
    queueList: GroupQueue[];
    subscriptions: (Filter & { topic: string })[];
    differing: { topic: string; variants: Filter[] }[];
    retryTopics: { topic: string; messages: Big }[];
    deadTopic: string;
    events: {
      at: Ms;
      what: 'joined' | 'left';
      clientId: string;
      address: string;
      protocol: Protocol;
      why: Text | null;
    }[];
    missing: Missing[];
    asOf: Ms;
  };
  type Running = {
    properties: Record<string, string>;
    queues: {
      topic: string;
      set: string;
      queue: number;
      offset: Maybe<Big>;
      cached: Maybe<Big>;
      locked: Maybe<boolean>;
    }[];
    stats: {
      topic: string;
      pulledPerSecond: number;
      consumedPerSecond: number;
      failedPerSecond: number;
      msPerMessage: number;
    }[];
    stack: string | null;
  };
  type ResetPreview = Preview & {
    queues: { set: string; queue: number; from: Maybe<Big>; to: Big }[];
    again: Big;
    skipped: Big;
  };

  type MessageRow = {
    set: string;
    position: Big;
    topic: string;
    queue: number;
    offset: Big;
    id: string | null;
    offsetId: string;
    stored: Ms;
    born: Ms;
    tag: string | null;
    keys: string[];
    size: number;
    bornHost: string;
    retries: number;
    start: string;
    from: string | null;
    reason: Text | null;
    resent: boolean;
  };
  type Found<T = MessageRow> = {
    items: T[];
    next: string | null;
    searched: { begin: Maybe<Ms>; end: Maybe<Ms>; messages: Big; complete: boolean };
    missing: Missing[];
    asOf: Ms;
    skipped: Big;
  };
  type Message = MessageRow & {
    properties: Record<string, string>;
    storeHost: string;
    flag: number;
    sysFlag: number;
    transaction: null | 'prepared' | 'committed' | 'rolledBack';
    body: { encoding: 'text' | 'base64'; content: string; size: number; cut: boolean };
  };
  type LifeStep = {
    at: Maybe<Ms>;
    what: string;
    group: string | null;
    client: Maybe<string>;
    text: Text;
    message: { set: string; position: Big } | null;
  };
  type Life = { events: LifeStep[]; complete: boolean };
  type Resent = {
    sent: number;
    results: { set: string; position: Big; id: string | null; topic: string | null; error: string | null }[];
  };
  type ResendPreview = Preview & { messages: Big; alreadyResent: Big; topics: string[] };
  type ResendJob = {
    started: Ms;
    state: 'running' | 'done' | 'cancelled' | 'failed';
    user: string | null;
    total: Big;
    sent: Big;
    skipped: Big;
    topics: string[];
    error: string | null;
  };
  type ResendStatus = {
    job: ResendJob | null;
    resent: { set: string; from: Big; to: Big }[];
    missing: Missing[];
    asOf: Ms;
  };

  type DeadRow = {
    group: string;
    topic: string;
    messages: Known<Big>;
    resent: Known<Big>;
    bytes: Maybe<Big>;
    oldest: Maybe<Ms>;
    newest: Maybe<Ms>;
    members: Known<number>;
    perHour: Known<number>;
  };

  type Pending = {
    timers: { count: Known<Big>; next: Maybe<Ms>; late: Maybe<Dur> };
    half: { count: Known<Big>; oldest: Maybe<Ms> };
    inFlight: { count: Known<Big>; next: Maybe<Ms> };
    missing: Missing[];
    asOf: Ms;
  };
  type TimerRow = MessageRow & { due: Ms; target: string };
  type HalfRow = MessageRow & { producerGroup: string | null; checks: number; target: string };
  type FlightRow = {
    group: string;
    topic: string;
    set: string;
    queue: number;
    offset: Big;
    taken: Ms;
    back: Ms;
    tries: number;
    client: Maybe<string>;
  };

  type LagHistory = { stepMs: Dur; asOf: Ms; points: { at: Ms; lag: Big | null; complete: boolean }[] };
  type SettingChange = { at: Ms; set: string; user: string | null; from: string; value: string | null };
  type Setting = {
    key: string;
    aliases: string[];
    value: string;
    default: string;
    source: 'default' | 'file' | 'set';
    file: string | null;
    live: boolean;
    secret: boolean;
    text: string;
  };

  type User = { name: string; type: 'Normal' | 'Super'; enabled: boolean; policies: number; sets: string[] };
  type Policy = {
    user: string;
    resource: string;
    actions: string[];
    sources: string[];
    decision: 'Allow' | 'Deny';
    sets: string[];
  };
  type May = { allowed: boolean; why: string; rule: Policy | null };
  type AuditRow = {
    at: Ms;
    user: string | null;
    from: string;
    request: string;
    decision: 'allowed' | 'refused';
    about: string;
  };
}
