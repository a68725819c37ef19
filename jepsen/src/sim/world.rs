//! One run: machines, a network, clients and faults, millisecond by millisecond. Each machine has a replica of every set,
//! in one process.

mod bucket;
mod clients;
mod disturb;
#[cfg(test)]
mod elections;
mod members;
mod set;
#[cfg(test)]
mod sickness;
#[cfg(test)]
mod spread;
mod standby;
mod witness;

use std::collections::BTreeMap;
use std::sync::Arc;

use raftmq_raft::{AckLevel, FlushMode, Policy};
use raftmq_store::pops::PopId;
use raftmq_store::vfs::FileSystem;

use self::bucket::WorldBucket;
use self::members::Operator;
use self::set::SimulatedSet;

use super::faults::{Fault, Undo};
use super::host::{EPOCH_MS, Host, HostAction, ReplicaView, SetOptions, address};
use super::net::Net;
use super::random::{Digest, SimRandom};
use super::{Options, Outcome};

/// Longest time until the first leader serves, ms.
const FOUNDED_WITHIN: u64 = 10_000;
/// Longest time until the set is well after the last fault, ms.
const HEALED_WITHIN: u64 = 30_000;

/// Longest time after that until queues and other derived data are right on every replica, ms.
const SETTLED_WITHIN: u64 = 5_000;
/// Longest time until a running process answers a send, simulated ms. The send waits for a leader and then for the
/// commit. A stopped process answers later by the time it was stopped.
const ANSWERED_WITHIN: u64 = 15_000;

/// The master's time may be ahead of the true one by at most this, ms, because clocks run at different speeds.
const MAY_BE_AHEAD: i64 = 2_000;
/// At the end it may be behind by at most this, ms. A smaller difference is corrected slowly.
const MAY_BE_BEHIND: i64 = 61_000;
/// Interval at which leaders end timers and transactions, and replicas are compared with their model, ms.
const DELIVER_EVERY: u64 = 100;

type Check = Result<(), String>;

/// The subject of a request.
enum RequestKind {
    /// Sends these messages.
    Messages(Vec<u64>),
    /// Sends a delayed message or a half message: the request's number.
    HeldBack,
    /// Commits a consumer offset: the request's number.
    Offset,
    /// Pops messages.
    Pop(PopId),
    /// Acknowledges a pop.
    Ack(PopId),
}

/// A request without an answer yet.
struct PendingRequest {
    what: RequestKind,
    queue: usize,
    host: usize,
    at: u64,
}

/// See the module's text.
pub struct World {
    seed: u64,
    options: Options,
    random: SimRandom,
    net: Arc<Net>,
    hosts: Vec<Host>,
    /// One more machine, which runs a copy of another one's disk.
    copy: Option<Host>,
    sets: Vec<SimulatedSet>,
    bucket: Option<WorldBucket>,
    /// None: the members do not change.
    operator: Option<Operator>,
    paused: Vec<bool>,
    common: SetOptions,
    now: u64,
    kinds: Vec<Fault>,
    next_fault: u64,
    undo: BTreeMap<(u64, u64), Undo>,
    undone: u64,
    /// Clients send nothing before this time.
    silent_until: u64,
    sends: u64,
    unknown: u64,
    refused: u64,
    faults: u64,
    /// Hosts whose disk fails a sync, or has failed one, until the process starts again.
    failing: Vec<bool>,
    /// Hosts whose disk failed a sync. Some data may only be in the page cache.
    stale: Vec<bool>,
    /// Mean time between two sends, ms.
    pace: u64,
    /// Longest additional length of a message, bytes.
    padding: u64,
    digest: Digest,
}

impl World {
    /// A run whose settings follow from the seed.
    pub fn new(seed: u64, options: Options) -> Self {
        let mut random = SimRandom::new(seed, 0x3011d);
        let replicas = match options.replicas {
            0 if random.permille(250) => 5,
            0 => 3,
            n => n,
        };
        // Drawn apart, so that the seeds of one set stay as they were.
        let sets = match options.sets {
            _ if options.members => 1,
            0 if SimRandom::new(seed, 0x5e75).permille(200) => 2,
            0 => 1,
            n => n,
        };
        let flush = match random.permille(600) {
            true => FlushMode::Sync,
            false => FlushMode::Async,
        };
        let ack = match random.permille(200) {
            true => AckLevel::All,
            false if SimRandom::new(seed, 0xa5c).permille(250) => AckLevel::Leader,
            false => AckLevel::Majority,
        };
        let mut common = SetOptions {
            sets,
            replicas,
            standbys: 0,
            is_pair: false,
            has_witness: options.witness,
            has_standby: options.standby,
            epoch_ms: EPOCH_MS,
            flush,
            policy: Policy {
                ack,
                ..Policy::default()
            },
            segment_size: 64 << 10,
        };
        let operator =
            (options.members).then(|| Operator::new(seed, options.replicas, &mut common));
        let by_seed = options.only.is_none() && SimRandom::new(seed, 0x71e2).permille(250);
        // The checks of the bucket know no jumps of queue offsets.
        let may_jump = options.members && (common.is_pair || common.flush == FlushMode::Async);
        let has_bucket = options.bucket.unwrap_or(by_seed) && !may_jump;
        let replicas = common.hosts();
        // The last host is for a copy.
        let addresses = (0..sets).flat_map(|set| (0..=replicas).map(move |n| address(set, n)));
        let net = Net::new(seed, replicas + 1, addresses.collect());
        let mut distances = SimRandom::new(seed, 0xd157);
        if options.only.is_none() && distances.permille(330) {
            net.spread_hosts(&mut distances);
        }
        let mut kinds = Fault::draw(&mut random, SimRandom::new(seed, 0xe1ec));
        if let Some(only) = &options.only {
            kinds.clone_from(only);
        }
        if options.members {
            // Only a minority of the voters may have a wrong clock, and the voters change.
            kinds.retain(|kind| *kind != Fault::WallClock);
        }
        if common.is_pair && options.only.is_none() {
            kinds.push(Fault::Power);
        }
        let mut hosts: Vec<Host> = (0..replicas)
            .map(|n| Host::new(n, &common, net.clone(), random.next()))
            .collect();
        if random.permille(500) {
            // A tenth of the lease is reserved for clocks with different speeds.
            for host in &mut hosts {
                host.drift = random.within(0, 81) as i64 - 40;
            }
        }
        if random.permille(300) {
            net.repeat_votes(300);
        }
        let bucket = has_bucket.then(|| WorldBucket::new(seed, sets));
        for host in &mut hosts {
            host.tiering_options = bucket.as_ref().map(WorldBucket::options);
        }
        let sparse = if options.members { 3 } else { 1 };
        Self {
            seed,
            bucket,
            operator,
            // Runs with members are longer. Fewer and larger messages fill as many segments.
            pace: random.within(3, 25) * sparse,
            padding: (200 << random.below(6)) * sparse.min(2),
            random,
            net,
            sets: (0..sets).map(|_| SimulatedSet::new(&common)).collect(),
            paused: vec![false; replicas],
            hosts,
            copy: None,
            common,
            now: 0,
            kinds,
            next_fault: 0,
            undo: BTreeMap::new(),
            undone: 0,
            silent_until: 0,
            sends: 0,
            unknown: 0,
            refused: 0,
            faults: 0,
            failing: vec![false; replicas],
            stale: vec![false; replicas],
            digest: Digest::default(),
            options,
        }
    }

    /// Does the whole run.
    pub fn run(mut self) -> Outcome {
        let result = self.phases();
        let (packets, net) = self.net.summary();
        self.digest.add(&[net.value(), self.now]);
        if let Some(bucket) = &self.bucket {
            self.digest.add(&bucket.summary());
        }
        let sum = |of: fn(&SimulatedSet) -> u64| self.sets.iter().map(of).sum();
        Outcome {
            seed: self.seed,
            hash: self.digest.value(),
            violation: result.as_ref().err().cloned(),
            healed_ms: result.unwrap_or(0),
            sets: self.common.sets,
            replicas: self.common.replicas,
            sent: self.sends,
            acked: sum(|set| set.oracle.acked() as u64),
            unknown: self.unknown,
            refused: self.refused,
            entries: sum(|set| set.oracle.committed() as u64),
            purged: sum(|set| set.oracle.purged()),
            terms: sum(|set| set.oracle.terms() as u64),
            faults: self.faults,
            packets,
            entry_answers: self.net.entry_answers(),
            cold_reads: self.bucket.as_ref().map_or(0, |bucket| bucket.read),
            simulated_ms: self.now,
            members: self.member_counts(),
        }
    }

    fn phases(&mut self) -> Result<u64, String> {
        for host in 0..self.hosts.len() {
            self.start(host)?;
        }
        while self.sets.iter().any(|set| set.serving().is_none()) {
            self.tick()?;
            if self.now > FOUNDED_WITHIN {
                return Err("nobody leads a new set".to_owned());
            }
        }
        self.next_fault = self.now + self.random.below(1_000);
        let end = self.now + self.options.chaos_ms;
        while self.now < end {
            self.disturb()?;
            self.operate()?;
            if let Some(bucket) = &mut self.bucket {
                bucket.disturb(self.now);
            }
            self.clients();
            self.tick()?;
        }
        self.heal()?;
        let healed = self.now;
        self.recover(healed)
    }

    /// After the end of all faults: waits for one leader, equal logs and an acknowledged send.
    fn recover(&mut self, healed: u64) -> Result<u64, String> {
        let acked = |set: &SimulatedSet| set.oracle.acked();
        let acked_before: Vec<_> = self.sets.iter().map(acked).collect();
        loop {
            if self.now.is_multiple_of(100) {
                (0..self.sets.len()).for_each(|set| self.send(set));
            }
            self.restore_members()?;
            self.tick()?;
            let serves_on = |(set, before): (&SimulatedSet, &usize)| {
                set.asked.is_empty() && acked(set) > *before
            };
            let unwell = || self.sets.iter().find_map(SimulatedSet::unwell);
            match self.members_unwell().or_else(unwell) {
                None if self.sets.iter().zip(&acked_before).all(serves_on) => break,
                why if self.now > healed + HEALED_WITHIN => {
                    let why = why.unwrap_or_else(|| "sends are not acknowledged".to_owned());
                    return Err(format!("not healed after {HEALED_WITHIN} ms: {why}"));
                }
                _ => {}
            }
        }
        let took = self.now - healed;
        if self.bucket.is_some() {
            self.finish_uploads()?;
        }
        // Queues are trimmed and repaired some time after the log.
        let settled = self.now + SETTLED_WITHIN;
        loop {
            match self.check_end() {
                Err(_) if self.now < settled => self.tick()?,
                checked => return checked.map(|()| took),
            }
        }
    }

    fn check_end(&self) -> Check {
        self.check_generations()?;
        let mut sets = self.sets.iter().enumerate();
        sets.try_for_each(|(number, set)| set.check_end(number, &self.hosts))
    }

    /// Any of the sets.
    fn any_set(&mut self) -> usize {
        match self.sets.len() {
            1 => 0,
            sets => self.random.below(sets as u64) as usize,
        }
    }

    /// Simulates a millisecond.
    fn tick(&mut self) -> Check {
        self.now += 1;
        self.net.tick(self.now * 1_000);
        while let Some(entry) = self.undo.first_entry()
            && entry.key().0 <= self.now
        {
            let undo = entry.remove();
            self.take_back(undo)?;
        }
        if let Some(copy) = &mut self.copy {
            copy.turn(self.now, Vec::new());
        }
        let promised: Vec<_> = self.sets.iter().map(|s| s.oracle.promised()).collect();
        for host in 0..self.hosts.len() {
            if self.paused[host] {
                self.hosts[host].missed += 1;
                continue;
            }
            let delivers = self.operator.is_some() && self.now.is_multiple_of(DELIVER_EVERY);
            if delivers && !self.is_off(host) {
                self.sets[0].acts[host].push(HostAction::Deliver);
            }
            let acts = self.sets.iter_mut();
            let acts = acts
                .map(|set| std::mem::take(&mut set.acts[host]))
                .collect();
            super::running(Some(host));
            let looks = self.hosts[host].turn(self.now, acts);
            super::running(None);
            if let Some(panic) = super::panicked() {
                return Err(format!("n{host}: {panic}"));
            }
            self.settle(host)?;
            self.answered(host)?;
            let Some(looks) = looks else {
                self.sets.iter_mut().for_each(|set| set.looks[host] = None);
                continue;
            };
            if self.hosts[host].fs.killed() {
                // The process was killed during a write.
                self.crash(host, false);
                let down = self.random.within(20, 2_000);
                self.later(down, Undo::Start(host));
                continue;
            }
            if self.is_off(host) {
                // A replaced master belongs to another set than the one that is checked.
                continue;
            }
            for (number, look) in looks.into_iter().enumerate() {
                let set = &mut self.sets[number];
                if let Some(replica) = self.hosts[host].replica(number) {
                    set.oracle.check(host, &look, replica, promised[number])?;
                    let applied = look.applied.map_or(0, |mark| mark.index as usize + 1);
                    if delivers && applied == set.oracle.committed() {
                        set.oracle.log.pending.check(host, replica)?;
                    }
                }
                if let Some(why) = &look.ended {
                    // The disk has failed, and all sets of the process use it.
                    self.ended(host, why.clone())?;
                    break;
                }
                if look.serving && look.ahead_ms > MAY_BE_AHEAD {
                    return Err(format!(
                        "n{host} goes by a time that is {} ms ahead, and most clocks are right",
                        look.ahead_ms
                    ));
                }
                self.note(host, number, &look);
                self.sets[number].looks[host] = Some(look);
            }
        }
        self.use_bucket()?;
        self.watch_members()?;
        self.check_standby()?;
        self.sets
            .iter()
            .try_for_each(|set| set.one_serves(&self.paused))
    }

    /// Adds changes to the digest.
    fn note(&mut self, host: usize, set: usize, look: &ReplicaView) {
        let numbers = |look: &ReplicaView| {
            [
                look.leads_in.unwrap_or(0),
                u64::from(look.serving),
                look.applied.map_or(0, |a| a.index + 1),
                look.last.map_or(0, |l| l.index + 1),
            ]
        };
        let now = numbers(look);
        if self.sets[set].looks[host].as_ref().map(numbers) != Some(now) {
            let replica = set * self.hosts.len() + host;
            self.digest.add(&[self.now, replica as u64]);
            self.digest.add(&now);
        }
    }

    /// A replica has ended by itself. Only a full or failing disk, or its removal, is a valid reason.
    fn ended(&mut self, host: usize, why: String) -> Check {
        if !self.is_full(host) && !self.failing[host] && !self.is_removed(host) {
            return Err(format!("n{host} ended by itself: {why}"));
        }
        self.crash(host, false);
        let down = self.random.within(100, 1_000);
        self.later(down, Undo::Start(host));
        Ok(())
    }

    fn is_full(&self, host: usize) -> bool {
        let space = self.hosts[host].fs.space("/".as_ref());
        space.is_ok_and(|s| s.available < 2 * self.common.segment_size)
    }

    fn later(&mut self, after: u64, undo: Undo) {
        self.undone += 1;
        self.undo.insert((self.now + after, self.undone), undo);
    }

    fn take_back(&mut self, undo: Undo) -> Check {
        match undo {
            Undo::Network => self.whole_network(),
            Undo::Start(host) => self.start(host)?,
            Undo::SwitchOn(host) => self.switch_on(host)?,
            Undo::Power(host) => {
                if self.hosts[host].is_up() && self.may_lose_power(host) {
                    self.crash(host, true);
                    let down = self.random.within(20, 1_000);
                    self.later(down, Undo::Start(host));
                }
            }
            Undo::Continue(host) => self.paused[host] = false,
            Undo::Mute(host) => self.mute(host),
            Undo::Trim => {
                let (number, set) = (self.random.next(), self.any_set());
                let set = &mut self.sets[set];
                if let Some(leader) = set.leading() {
                    set.acts[leader].push(HostAction::Trim(number));
                }
            }
            Undo::Disk(host) => {
                self.hosts[host].slow_disk = 0;
                self.hosts[host].fs.set_capacity(None);
            }
        }
        Ok(())
    }

    fn whole_network(&mut self) {
        self.end_copy();
        for from in 0..self.hosts.len() {
            for to in 0..self.hosts.len() {
                self.net.cut(from, to, false);
                self.net.reject(from, to, false);
                self.net.worsen(from, to, 0, 0);
            }
        }
    }

    fn is_off(&self, host: usize) -> bool {
        self.sets.iter().any(|set| set.off[host])
    }

    fn start(&mut self, host: usize) -> Check {
        // The witness's host counts as off, because it has no replica.
        match self.is_off(host) && self.common.witness() != Some(host) {
            true => Ok(()),
            false => self.start_process(host),
        }
    }

    fn start_process(&mut self, host: usize) -> Check {
        if self.hosts[host].is_up() {
            return Ok(());
        }
        self.digest.add(&[self.now, host as u64, 0x57a27]);
        super::running(Some(host));
        let started = self.hosts[host].start();
        super::running(None);
        if let Some(panic) = super::panicked() {
            return Err(format!("n{host}, starting: {panic}"));
        }
        let Err(why) = started else {
            if std::mem::take(&mut self.stale[host]) && self.random.permille(700) {
                let after = self.random.within(20, 3_000);
                self.later(after, Undo::Power(host));
            }
            return Ok(());
        };
        if !self.is_full(host) && !self.hosts[host].fs.killed() && !self.is_removed(host) {
            return Err(format!("n{host} does not start: {why}"));
        }
        self.crash(host, false);
        let down = self.random.within(100, 1_000);
        self.later(down, Undo::Start(host));
        Ok(())
    }

    fn crash(&mut self, host: usize, power: bool) {
        self.digest.add(&[self.now, host as u64, u64::from(power)]);
        self.paused[host] = false;
        self.stale[host] = !power && (self.stale[host] || self.failing[host]);
        self.failing[host] = false;
        if power && self.commits_alone(host) {
            self.sets[0].oracle.expect_loss();
        }
        if let Some(operator) = &mut self.operator {
            operator.crashed(host);
        }
        for set in &mut self.sets {
            set.looks[host] = None;
            set.acts[host].clear();
            let before = set.asked.len();
            set.asked.retain(|_, asked| asked.host != host);
            self.unknown += (before - set.asked.len()) as u64;
        }
        match power {
            true => self.hosts[host].lose_power(&mut self.random),
            false => self.hosts[host].kill(&mut self.random),
        }
        // The answers of dropped tasks reach no client.
        for set in 0..self.sets.len() {
            self.hosts[host].settled(set);
        }
    }

    /// Ends all faults.
    fn heal(&mut self) -> Check {
        self.undo.clear();
        self.whole_network();
        self.net.repeat_votes(0);
        self.bucket.iter().for_each(WorldBucket::heal);
        for host in 0..self.hosts.len() {
            self.paused[host] = false;
            self.hosts[host].slow_disk = 0;
            self.hosts[host].fs.set_capacity(None);
            self.hosts[host].fs.kill_after(u64::MAX);
            self.start(host)?;
        }
        Ok(())
    }
}
