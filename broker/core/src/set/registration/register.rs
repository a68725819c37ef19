//! Registration at the name servers.
//!
//! Each name server has a task of its own, so that a slow one does not delay the others. A registration
//! is sent every [`registerNameServerPeriod`](crate::config::Config), and at once when topics change
//! (gathered for [`GATHER`]). A name server forgets a broker whose connection has closed, so the broker connects and registers
//! again at once then.
//!
//! - The leader registers as id 0 as soon as it serves, and only under its lease. The term is the state version, so an
//!   older leader cannot overwrite a newer one.
//! - A follower registers with its own id. A former leader first waits until the name server has the new one, for
//!   [`DEMOTION_WAIT`] at most. A name server drops an address's old id before it compares versions, and without an id 0
//!   producers lose queues.
//! - A replica of a replaced set registers only where it has learned that. It leaves the other name servers and tells them why, so that
//!   they also refuse members that were down at the time.
//! - A replica of a set that has moved names its old addresses, and is refused while a leader is registered at one of them.
//!
//! Name servers ignore the topics of a follower, so it sends none. The leader and the slave of a pair send the whole table after one
//! or two periods. In between, a name server that offers it gets only the changes of a large table. The others get the whole table,
//! less often the larger it is: with `deleteTopicWithBrokerRegistration` they would delete the topics that are left out.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_remoting::channel::{Channel, RemotingError};
use raftmq_remoting::client::RemotingClient;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::{RegisterBrokerRequestHeader, UnRegisterBrokerRequestHeader, extra};
use raftmq_remoting::json;
use tokio::sync::{Notify, watch};

use super::body::{Body, TableState, WholeTable};
use super::name_claim::{self, NameConflicts};
use super::name_server_reports::NameServerReport;
use super::queries;
use super::replacement::Verdict;
use crate::set::first_users::needs_first_users;
use crate::set::{BrokerSet, blocking};

/// Topic changes that come within this time make one registration.
const GATHER: Duration = Duration::from_millis(10);

/// How long a former leader waits until a name server has the new one.
const DEMOTION_WAIT: Duration = Duration::from_secs(5);

/// A name server forgets a broker after 120 s. A leader that has had no lease for so long registers with its own id instead.
const MAX_SILENCE: Duration = Duration::from_secs(90);

/// How often a former leader asks for the new one.
const DEMOTION_LOOK: Duration = Duration::from_millis(200);

/// Pause after a registration that a name server has refused or not answered; grows to this. Also the shortest time between two
/// warnings.
const MAX_PAUSE: Duration = Duration::from_secs(5);
/// Pause after a connection has closed or failed. The client has a back-off of its own.
const MIN_PAUSE: Duration = Duration::from_millis(200);

/// For so long after it has taken over from another broker, this one registers again and again. A name server of
/// RocketMQ 4 removes the master of a name when a broker of that name says goodbye, whichever broker the master is.
const TAKE_OVER: Duration = Duration::from_secs(60);
const TAKE_OVER_PERIOD: Duration = Duration::from_millis(250);

/// Time a name server has to answer when the broker stops.
const GOODBYE: Duration = Duration::from_secs(1);

/// A name server refuses a first registration with a single topic.
const MIN_TOPICS: usize = 2;

/// How long an administrator's topic change waits for the name servers before it is answered, at most.
const REGISTRATION_WAIT: Duration = Duration::from_secs(1);

/// The leader's id.
const MASTER_ID: i64 = 0;

/// A replica that starts with the mark of a replaced set waits so long before it reports that. The operator may have undone the
/// replacement meanwhile, and the report would interrupt the set.
const REPORT_DELAY: Duration = Duration::from_secs(1);
/// No broker has this id. A name server of RocketMQ 4 unregisters whichever broker has the given one.
const NO_ID: i64 = -1;

/// A leader at an old address that keeps the name for so long is alive: a name server removes a silent one within 5 s.
const ORIGINAL_LIVES: Duration = Duration::from_secs(15);

/// A table of so many topics is always sent whole, which also repairs routes that were changed at the name server.
const SMALL_TABLE: usize = 500;

/// A partial registration names at most so many deleted topics in its header.
const MAX_DELETED: usize = 100;

/// After a registration, a change that needs the whole table waits this long for each topic.
const PAUSE_PER_TOPIC: Duration = Duration::from_micros(15);

/// The last registration at a name server that accepts a partial one after it.
#[derive(Clone, Copy)]
struct Base {
    connection: u64,
    state: TableState,
}

/// One name server.
struct NameServer {
    addr: String,
    set: Arc<BrokerSet>,
    client: RemotingClient,
    /// The id this broker is registered with here.
    registered: Option<i64>,
    started: Instant,
    /// When it last registered here.
    registered_at: Instant,
    /// When the last registration here ended, also a failed one.
    tried_at: Instant,
    /// When it last sent the whole table. None: it has registered without topics since.
    whole_at: Option<Instant>,
    base: Option<Base>,
    /// The connection on which a step has registered, or tried to.
    connection: Option<Channel>,
    /// When this replica lost leadership while it was registered as the leader.
    deposed: Option<Instant>,
    /// This set followed another broker at the last step.
    followed: bool,
    /// When it took over.
    took_over: Option<Instant>,
    /// The term in which this name server has last demanded a jump of queue offsets.
    jump_term: Option<u64>,
    /// The registration was just refused, because the set of the broker at this address has the name.
    name_held_by: Option<String>,
    /// Since when this leader is refused for one at an old address of its set.
    displaced: Option<Instant>,
}

/// Which version of the topic table each name server has. One that does not answer is left out.
#[derive(Default)]
pub struct Registrations {
    versions: Mutex<HashMap<String, i64>>,
    /// The socket address at which each name server was last reached.
    reached: Mutex<HashMap<String, SocketAddr>>,
    pub(super) reports: Mutex<HashMap<String, NameServerReport>>,
    changed: Notify,
    table: WholeTable,
    pub conflicts: NameConflicts,
}

impl Registrations {
    fn set(&self, addr: &str, counter: i64) {
        self.conflicts.note(addr, None);
        self.versions.lock().insert(addr.to_owned(), counter);
        self.changed.notify_waiters();
    }

    /// The socket address at which a name server was last reached.
    pub(crate) fn reached_at(&self, addr: &str) -> Option<SocketAddr> {
        self.reached.lock().get(addr).copied()
    }

    /// Whether the last registration at a name server has succeeded.
    pub(crate) fn is_registered_at(&self, addr: &str) -> bool {
        self.versions.lock().contains_key(addr)
    }

    pub fn forget(&self, addr: &str) {
        self.reached.lock().remove(addr);
        self.conflicts.note(addr, None);
        self.failed(addr, None);
    }

    /// `holder` is the broker of another set that has the name there, if that is the reason.
    fn failed(&self, addr: &str, holder: Option<&str>) {
        match holder {
            Some(_) => self.conflicts.note(addr, holder),
            None => self.conflicts.note_silence(addr),
        }
        self.versions.lock().remove(addr);
        self.reports.lock().remove(addr);
        self.changed.notify_waiters();
    }

    /// Whether no name server has any.
    pub fn is_empty(&self) -> bool {
        self.versions.lock().is_empty()
    }

    /// Waits until every name server that answers has this version of the topic table, for [`REGISTRATION_WAIT`] at most. So
    /// a client that has just created a topic finds its route at once.
    pub async fn wait(&self, counter: i64) {
        self.wait_except(counter, &[]).await;
    }

    /// As [`Self::wait`], without the name servers at the addresses `skipped`.
    pub async fn wait_except(&self, counter: i64, skipped: &[String]) {
        let is_done =
            |(addr, version): (&String, &i64)| *version >= counter || skipped.contains(addr);
        let registered = async {
            loop {
                let changed = self.changed.notified();
                tokio::pin!(changed);
                changed.as_mut().enable();
                if self.versions.lock().iter().all(is_done) {
                    return;
                }
                changed.await;
            }
        };
        // The topic is created in any case.
        let _ = tokio::time::timeout(REGISTRATION_WAIT, registered).await;
    }
}

/// What a task does next.
enum Step {
    /// Register with this id.
    Register(i64),
    /// Register with this id, and check again soon.
    StayListed(i64),
    /// Check again soon.
    Wait,
    /// There is nothing to register yet.
    Idle,
}

/// Keeps this broker registered at `addr` until `stop`; then takes it out.
pub async fn run(
    set: Arc<BrokerSet>,
    client: RemotingClient,
    addr: String,
    mut stop: watch::Receiver<bool>,
) {
    let period = Duration::from_millis(set.config().register_period_ms);
    let mut role = set.replica.watch_role();
    let mut external = set.external.changes();
    let mut replacement = set.replacement.changes();
    let mut server = NameServer {
        addr,
        set: set.clone(),
        client,
        registered: None,
        started: Instant::now(),
        registered_at: Instant::now(),
        tried_at: Instant::now(),
        whole_at: None,
        base: None,
        connection: None,
        deposed: None,
        followed: false,
        took_over: None,
        jump_term: None,
        name_held_by: None,
        displaced: None,
    };
    let mut pause = MIN_PAUSE;
    let mut warned: Option<Instant> = None;
    loop {
        let changed = set.changes.topics.notified();
        tokio::pin!(changed);
        changed.as_mut().enable();
        role.mark_unchanged();
        external.mark_unchanged();
        replacement.mark_unchanged();
        let step = tokio::select! {
            step = server.step() => step,
            _ = stop.changed() => break,
        };
        let wait = match step {
            Ok(Step::Register(_)) => {
                pause = MIN_PAUSE;
                let took_over = server.took_over.map(|at| at.elapsed());
                match took_over.is_some_and(|ago| ago < TAKE_OVER) {
                    true => TAKE_OVER_PERIOD.max(server.pause_after_change()),
                    false => period,
                }
            }
            Ok(Step::Wait | Step::StayListed(_)) => DEMOTION_LOOK,
            Ok(Step::Idle) => period.min(MAX_PAUSE),
            Err(why) => {
                let holder = server.name_held_by.take();
                set.registrations.failed(&server.addr, holder.as_deref());
                if !set.registrations.conflicts.is_refused_at(&server.addr) {
                    set.replacement.forget_report(&server.addr);
                }
                if warned.is_none_or(|at| at.elapsed() >= MAX_PAUSE) {
                    warned = Some(Instant::now());
                    tracing::warn!(name_server = %server.addr, %why, "cannot register");
                }
                pause = match server.connection.take() {
                    Some(_) => (pause * 2).min(MAX_PAUSE),
                    None => MIN_PAUSE,
                };
                pause
            }
        };
        let connection = server.connection.take();
        let disconnected = async {
            match connection {
                Some(connection) => connection.closed().await,
                None => std::future::pending().await,
            }
            tokio::time::sleep(MIN_PAUSE).await;
        };
        let gathered = async {
            changed.await;
            tokio::time::sleep(server.pause_after_change()).await;
        };
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = disconnected => {}
            () = gathered => {}
            _ = external.changed() => {}
            _ = replacement.changed() => {}
            done = role.changed() => if done.is_err() { break },
            _ = stop.changed() => break,
        }
    }
    set.registrations.forget(&server.addr);
    // A promoted replica registers again at once, and must not wait for the name servers of a lost site.
    if !set.is_promoted.load(Ordering::Acquire) {
        server.unregister().await;
    }
}

impl NameServer {
    fn pause_after_change(&self) -> Duration {
        if self.base.is_some() && self.whole_at.is_some() {
            return GATHER;
        }
        let pause = (PAUSE_PER_TOPIC * self.set.state().topic_count() as u32).min(MAX_PAUSE);
        pause.saturating_sub(self.tried_at.elapsed()).max(GATHER)
    }

    async fn step(&mut self) -> Result<Step, String> {
        let mut successors = self.set.replacement.successors();
        // A standby is in no route, and `promoteStandby` finds it by its registration.
        let is_standby = self.set.config().standby && !self.set.leads();
        if !is_standby
            && !successors.contains_key(&self.addr)
            && let Some((_, successor)) = successors.pop_first()
        {
            return self.report_replacement(&successor).await;
        }
        // Read first: a leader that is deposed during this step must not register with the term of its successor.
        let term = self.set.replica.role().term;
        let step = self.decide().await;
        if let Step::Register(id) | Step::StayListed(id) = step {
            let connected = self.client.channel(&self.addr).await;
            let channel = connected.map_err(|e| e.to_string())?;
            self.connection = Some(channel.clone());
            (self.set.registrations.reached.lock()).insert(self.addr.clone(), channel.remote());
            let state = TableState::of(&self.set, term);
            let registered = self.register(&channel, id, state).await;
            self.tried_at = Instant::now();
            registered?;
            self.set
                .registrations
                .set(&self.addr, state.version.counter);
            if self.registered != Some(id) {
                tracing::info!(name_server = %self.addr, id, "registered");
            }
            (self.registered, self.registered_at) = (Some(id), Instant::now());
            if id != MASTER_ID {
                self.deposed = None;
            }
        }
        Ok(step)
    }

    /// Leaves a name server that is not in the mark. It enters the mark if it has the record, too, so that the loss of one
    /// name server's files does not end the fence.
    async fn report_replacement(&mut self, successor: &str) -> Result<Step, String> {
        self.set.registrations.forget(&self.addr);
        self.set.replacement.forget_report(&self.addr);
        if self.registered.is_none() && self.started.elapsed() < REPORT_DELAY {
            return Ok(Step::Wait);
        }
        let own_id = self.set.replica.cluster_id().unwrap_or_default();
        let mut request = self.unregistration(self.registered.unwrap_or(NO_ID));
        // A removed replica withdraws its report, because the operator has continued the set without it.
        if !self.set.replica.role().removed {
            request = request
                .with_ext(extra::REPLACED_SETS, &own_id)
                .with_ext(extra::NAME_HELD_BY, successor);
        }
        self.base = None;
        let connected = self.client.channel(&self.addr).await;
        self.connection = Some(connected.map_err(|e| e.to_string())?);
        check(self.client.invoke(&self.addr, request, GOODBYE).await)?;
        self.registered = None;
        let response = self.member_group().await;
        if response.is_some_and(|response| queries::lists_as_replaced(&response, &own_id)) {
            let verdict = Verdict::Replaced(successor.to_owned());
            self.set.replacement.note(&self.addr, verdict).await;
        }
        Ok(Step::Idle)
    }

    async fn decide(&mut self) -> Step {
        let set = self.set.clone();
        let role = set.replica.role();
        if set.follows() {
            self.followed = true;
            return match set.leader_id() {
                Some(id) if set.replica.is_serving() => Step::Register(id),
                None if role.serving && self.registered.is_some() => {
                    self.unregister().await;
                    self.registered = None;
                    Step::Idle
                }
                _ => Step::Idle,
            };
        }
        if std::mem::take(&mut self.followed) {
            self.took_over = Some(Instant::now());
        }
        if role.serving {
            self.deposed = None;
            // The system topics or the first users are being created. Without these users, every client would be refused.
            let lacks_users = self.registered != Some(MASTER_ID)
                && (set.config().authentication || set.config().authorization)
                && needs_first_users(&set);
            if set.state().topic_count() < MIN_TOPICS || lacks_users {
                return Step::Wait;
            }
            // Without its lease another replica may lead already.
            return if set.replica.is_serving() {
                Step::Register(MASTER_ID)
            } else if role.me.broker_id != 0 && self.registered_at.elapsed() > MAX_SILENCE {
                Step::StayListed(role.me.broker_id as i64)
            } else {
                Step::Wait
            };
        }
        if role.removed {
            self.unregister().await;
            self.registered = None;
            return Step::Idle;
        }
        // Not a member yet, or nothing replicated yet.
        if role.me.broker_id == 0 || set.state().topic_count() < MIN_TOPICS {
            return Step::Idle;
        }
        if self.registered == Some(MASTER_ID) {
            let since = *self.deposed.get_or_insert_with(Instant::now);
            if since.elapsed() < DEMOTION_WAIT && !self.has_another_leader().await {
                return Step::Wait;
            }
        }
        Step::Register(role.me.broker_id as i64)
    }

    async fn member_group(&self) -> Option<RemotingCommand> {
        let config = Arc::clone(&self.set.config());
        let set = (&*config.cluster, &*config.name);
        queries::member_group(&self.client, &self.addr, set, GOODBYE).await
    }

    /// Whether this name server has another leader than this broker.
    async fn has_another_leader(&self) -> bool {
        let response = self.member_group().await;
        let members = response.and_then(|response| queries::members(&response));
        let leader = members.and_then(|mut members| members.remove(&MASTER_ID));
        leader.is_some_and(|addr| addr != self.set.client_addr)
    }

    async fn register(
        &mut self,
        channel: &Channel,
        id: i64,
        state: TableState,
    ) -> Result<(), String> {
        let set = self.set.clone();
        let is_large = set.state().topic_count() > SMALL_TABLE;
        let base = self
            .base
            .take()
            .filter(|base| is_large && base.connection == channel.id());
        let is_slave = set.replica.role().is_slave();
        let whole = |body| request(&set, id, is_slave, body);
        let partial = |body| whole(body).with_ext(extra::PARTIAL_TOPICS, "true");
        if id != MASTER_ID && !is_slave {
            self.whole_at = None;
            return self.send(channel, state, whole(Body::empty(state))).await;
        }
        // If a partial registration fails, the whole table follows, and reports an error that lasts.
        if base.is_some() && self.registered != Some(id) {
            // Clients find a new leader before its table is encoded and read.
            let _ = self.send(channel, state, partial(Body::empty(state))).await;
        } else if let Some(base) = base
            && let Some((changes, deleted)) = self.changes(base.state, state).await
            && let request = partial(changes).with_ext(extra::DELETED_TOPICS, deleted)
            && self.send(channel, state, request).await.is_ok()
        {
            return Ok(());
        }
        self.whole_at = Some(Instant::now());
        let body = set.registrations.table.body(&set, state).await;
        let mut request = whole(body.ok_or("the broker stops")?);
        if let Some(names) = set.last_removed_names() {
            request = request.with_ext(extra::REMOVED_SETS, names);
        }
        self.send(channel, state, request).await
    }

    /// The topics that have changed between two states, and the names of the deleted ones. None: the whole table is needed, or due.
    async fn changes(&self, before: TableState, now: TableState) -> Option<(Body, String)> {
        let period = Duration::from_millis(self.set.config().register_period_ms);
        if self.whole_at?.elapsed() >= period
            || before.permission != now.permission
            || before.version.state_version != now.version.state_version
        {
            return None;
        }
        let applied = self.set.state().clone();
        let encode = move || {
            let names = applied.topics_changed_since(before.version.counter)?;
            let topics = names.iter().filter_map(|name| applied.topic(name));
            let topics = topics.map(|topic| (topic.topic_name.clone(), (*topic).clone()));
            let topics = BTreeMap::from_iter(topics);
            let deleted =
                Vec::from_iter(names.into_iter().filter(|name| !topics.contains_key(name)));
            (deleted.len() <= MAX_DELETED).then(|| (Body::of(now, topics), deleted.join(",")))
        };
        blocking(encode).await?
    }

    async fn send(
        &mut self,
        channel: &Channel,
        state: TableState,
        mut request: RemotingCommand,
    ) -> Result<(), String> {
        if self.set.replacement.successors().contains_key(&self.addr) {
            request.ext.set(extra::FENCED, "true");
        }
        let term = Some(self.set.replica.role().term);
        if self.jump_term == term && !self.set.replica.is_jump_pending() {
            request.ext.set(extra::WAS_REPLACED, "true");
        }
        let former = Vec::from_iter(self.set.replica.former_client_addrs());
        if !former.is_empty() {
            request.ext.set(extra::FORMER_ADDRS, former.join(","));
        }
        let timeout = Duration::from_millis(self.set.config().register_timeout_ms);
        let answer = self.client.invoke(&self.addr, request, timeout).await;
        let ext = answer.as_ref().ok().map(|answer| &answer.ext);
        if let Ok(response) = &answer {
            let reports = &self.set.registrations.reports;
            reports
                .lock()
                .insert(self.addr.clone(), NameServerReport::of(response));
        }
        let takes_partial = ext.is_some_and(|ext| ext.contains(extra::PARTIAL_TOPICS));
        self.base = takes_partial.then(|| Base {
            connection: channel.id(),
            state,
        });
        self.name_held_by = ext.and_then(|ext| Some(ext.get(extra::NAME_HELD_BY)?.to_owned()));
        self.give_way(
            &former,
            ext.is_some_and(|ext| ext.contains(extra::FORMER_ADDRS)),
        );
        if let Some(ext) = ext {
            let demanded = term.filter(|_| ext.contains(extra::WAS_REPLACED));
            if std::mem::replace(&mut self.jump_term, demanded) != demanded && demanded.is_some() {
                self.set.replacement.note_former_successor();
            }
        }
        if let Some(verdict) = answer.as_ref().ok().and_then(verdict) {
            // The mark takes the place of a rival's refusal, which would outlast the deletion of its file.
            if matches!(verdict, Verdict::Replaced(_)) {
                self.name_held_by = None;
            }
            self.set.replacement.note(&self.addr, verdict).await;
        }
        check(answer)
    }

    /// Stops this replica as a copy if both it and a broker at one of the `former` addresses go on leading. `is_original`: the name
    /// server has found that they have the same set id.
    fn give_way(&mut self, former: &[String], is_original: bool) {
        let holder = self.name_held_by.clone();
        let Some(holder) = holder.filter(|holder| former.contains(holder)) else {
            self.displaced = None;
            return;
        };
        if !self.set.replica.is_serving() {
            // It may only be waiting for that leader to admit its new address.
            (self.displaced, self.name_held_by) = (None, None);
        } else if !is_original || !self.set.replica.has_unconfirmed_move() {
            self.displaced = None;
        } else if self.displaced.get_or_insert_with(Instant::now).elapsed() >= ORIGINAL_LIVES {
            self.set.replica.stop_as_copy(&holder);
        }
    }

    fn unregistration(&self, id: i64) -> RemotingCommand {
        let config = self.set.config();
        let header = UnRegisterBrokerRequestHeader {
            broker_name: config.name.clone(),
            broker_addr: crate::set::settings::registered_addr(&self.set),
            cluster_name: config.cluster.clone(),
            broker_id: id,
        };
        RemotingCommand::request_with(request::UNREGISTER_BROKER, &header)
    }

    async fn unregister(&self) {
        let Some(id) = self.registered else { return };
        let request = self.unregistration(id);
        match check(self.client.invoke(&self.addr, request, GOODBYE).await) {
            Ok(()) => tracing::info!(name_server = %self.addr, "unregistered"),
            Err(why) => tracing::warn!(name_server = %self.addr, %why, "cannot unregister"),
        }
    }
}

/// Returns `None` for a refusal that says nothing about a replacement, such as that of a rival with a higher rank.
fn verdict(reply: &RemotingCommand) -> Option<Verdict> {
    if reply.code == response::SUCCESS {
        return Some(Verdict::Accepted);
    }
    let successor = reply.ext.get(extra::NAME_HELD_BY)?.to_owned();
    match reply.ext.get(extra::REPORTED_BY).map(str::to_owned) {
        Some(reporter) => Some(Verdict::Reported {
            successor,
            reporter,
        }),
        None => reply
            .ext
            .get(extra::REPLACED_SETS)
            .map(|_| Verdict::Replaced(successor)),
    }
}

fn request(set: &BrokerSet, id: i64, is_slave: bool, body: Body) -> RemotingCommand {
    let config = set.config();
    let header = RegisterBrokerRequestHeader {
        broker_name: config.name.clone(),
        broker_addr: crate::set::settings::registered_addr(set),
        cluster_name: config.cluster.clone(),
        ha_server_addr: ha_addr(set.store_host).to_string(),
        broker_id: id,
        heartbeat_timeout_millis: None,
        // Without it a name server takes topics from the master only, and has no route after a restart without one.
        enable_acting_master: is_slave.then_some(true),
        compressed: body.is_compressed,
        body_crc32: body.crc as i32,
    };
    let mut request =
        RemotingCommand::request_with(request::REGISTER_BROKER, &header).with_body(body.bytes);
    request = name_claim::add_to(request, set);
    request = request.with_ext(
        extra::REGISTER_PERIOD,
        config.register_period_ms.to_string(),
    );
    if config.standby {
        request = request.with_ext(extra::STANDBY, "true");
    }
    // A replica that copies a restored log passes the address of the old cluster.
    let is_copying = set.replica.role().has_former_members();
    if let Some(port) = set.external.port().filter(|_| !is_copying) {
        let text = json::to_bytes(&port);
        request = request.with_ext(extra::EXTERNAL_PORT, String::from_utf8_lossy(&text));
    }
    request
}

/// A registration has to name an address for replication. Nothing listens there.
fn ha_addr(own: SocketAddr) -> SocketAddr {
    SocketAddr::new(own.ip(), own.port().saturating_add(1))
}

fn check(result: Result<RemotingCommand, RemotingError>) -> Result<(), String> {
    match result {
        Ok(answer) if answer.code == response::SUCCESS => Ok(()),
        Ok(answer) => Err(format!(
            "code {}: {}",
            answer.code,
            answer.remark.unwrap_or_default()
        )),
        Err(e) => Err(e.to_string()),
    }
}
