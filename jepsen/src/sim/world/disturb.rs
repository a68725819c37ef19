//! Begins faults in a simulated set.

use std::io;

use raftmq_raft::FlushMode;
use raftmq_store::testing::FaultOp;
use raftmq_store::vfs::FileSystem;

use super::super::faults::{Fault, Undo};
use super::super::host::{ELECTION_MAX, HostAction, ReplicaView};
use super::{Check, World};

/// The time after a leader's last message at which a follower campaigns, ms.
const ELECTED_AFTER: u64 = ELECTION_MAX.as_millis() as u64;
/// Milliseconds of a day.
const DAY_MS: u64 = 86_400_000;

impl World {
    /// Begins a fault when it is time.
    pub(super) fn disturb(&mut self) -> Check {
        if self.now < self.next_fault {
            return Ok(());
        }
        let calm = self.operator.as_ref().map_or(1, |operator| operator.calm);
        self.next_fault = self.now + self.random.within(50, 1_500 * calm);
        let Some(fault) = self.random.pick(&self.kinds).copied() else {
            return Ok(());
        };
        self.faults += 1;
        self.digest.add(&[self.now, fault as u64]);
        let all = self.hosts.len();
        let length = match self.random.permille(200) {
            true => self.random.within(1_000, 6_000),
            false => self.random.within(20, 1_500),
        };
        let set = self.any_set();
        let leading = self.sets[set].leading();
        let victim = match leading {
            Some(leader) if self.random.permille(600) => leader,
            _ => self.random.below(all as u64) as usize,
        };
        tracing::info!(ms = self.now, ?fault, victim, length, "fault");
        match fault {
            Fault::Isolate => self.cut(length, |a, b| (a == victim) != (b == victim)),
            Fault::Split => {
                let side = self.random.next();
                self.cut(length, |a, b| (side >> a & 1) != (side >> b & 1));
            }
            Fault::Bridge => {
                let side = self.random.next();
                self.cut(length, |a, b| {
                    a != victim && b != victim && (side >> a & 1) != (side >> b & 1)
                });
            }
            Fault::OneWay => {
                let hears = self.random.permille(500);
                self.cut(length, |a, b| match hears {
                    true => a == victim && b != victim,
                    false => b == victim && a != victim,
                });
            }
            Fault::Slow => {
                let slow = self.random.within(5_000, 200_000);
                self.worsen(length, slow, 0);
            }
            Fault::Lossy => {
                let loss = self.random.within(10, 300);
                self.worsen(length, 1_000, loss);
            }
            Fault::Kill => {
                self.take_down(victim, false, length);
                for other in 0..all {
                    if other != victim && self.random.permille(300) {
                        self.take_down(other, false, length);
                    }
                }
            }
            Fault::KillWriting => {
                let fs = &self.hosts[victim].fs;
                fs.kill_after(fs.ops() + self.random.below(30));
            }
            Fault::KillAll => (0..all).for_each(|host| self.take_down(host, false, length)),
            Fault::Power if self.may_lose_power(victim) => self.take_down(victim, true, length),
            Fault::PowerAll if self.common.flush == FlushMode::Sync => {
                (0..all).for_each(|host| self.take_down(host, true, length));
            }
            Fault::Power | Fault::PowerAll => {}
            Fault::Pause => {
                if self.hosts[victim].is_up() {
                    self.paused[victim] = true;
                    self.later(length, Undo::Continue(victim));
                }
            }
            Fault::Transfer => {
                if let Some(leader) = leading {
                    self.sets[set].acts[leader].push(HostAction::Transfer);
                }
            }
            Fault::Stop => {
                if self.hosts[victim].is_up() && !self.paused[victim] {
                    super::super::running(Some(victim));
                    let stopped = self.hosts[victim].stop();
                    super::super::running(None);
                    if let Some(panic) = super::super::panicked() {
                        return Err(format!("n{victim}, stopping: {panic}"));
                    }
                    let may_fail = self.is_full(victim) || self.failing[victim];
                    if !self.hosts[victim].fs.killed() && !may_fail {
                        stopped.map_err(|why| format!("n{victim}: {why}"))?;
                    }
                    self.settle(victim)?;
                    self.crash(victim, false);
                    self.later(length, Undo::Start(victim));
                }
            }
            Fault::SlowDisk => {
                self.hosts[victim].slow_disk = self.random.within(2, 700);
                self.later(length, Undo::Disk(victim));
            }
            Fault::FullDisk => {
                let fs = &self.hosts[victim].fs;
                let space = fs.space("/".as_ref()).map_err(|e| e.to_string());
                let used = space.map(|s| s.total.saturating_sub(s.available));
                if let Ok(used) = used {
                    fs.set_capacity(Some(used + self.random.below(self.common.segment_size)));
                    self.later(length, Undo::Disk(victim));
                }
            }
            Fault::SyncError if self.hosts[victim].is_up() && self.may_lose_power(victim) => {
                let after = self.random.below(20);
                let fs = &self.hosts[victim].fs;
                fs.fail(FaultOp::Sync, after, io::ErrorKind::Other);
                self.failing[victim] = true;
            }
            Fault::SyncError => {}
            Fault::WallClock => {
                // Only clocks of one minority may be wrong, because what replicas know of each other's clocks may be
                // old.
                let nth = self.random.below((all as u64 - 1) / 2);
                let liar = (self.seed + nth) as usize % all;
                let far = self.random.within(0, 20 * DAY_MS) as i64;
                self.hosts[liar].wall_error = match self.random.below(3) {
                    0 => 0,
                    1 => far,
                    _ => -far,
                };
            }
            Fault::Trim => {
                if self.random.permille(500) && leading != Some(victim) {
                    // Long enough that the log is trimmed beyond this replica's end, so that it needs a snapshot.
                    self.take_down(victim, false, length + 4_000);
                }
                let wait = self.random.below(4_000);
                self.later(wait, Undo::Trim);
            }
            Fault::Forget => {
                if let Some(leader) = leading {
                    self.cut(length + 500, |a, b| (a == leader) != (b == leader));
                    for other in (0..all).filter(|h| *h != leader) {
                        let down = self.random.within(5, 60);
                        self.take_down(other, false, down);
                    }
                }
            }
            Fault::LateAnswers => {
                if let Some(leader) = leading {
                    self.answer_late(set, leader);
                }
            }
            Fault::Restart => {
                let down = self.random.within(1, 200);
                self.take_down(victim, false, down);
            }
            Fault::Reject => self.reject(victim, length),
            Fault::Copy => self.start_copy(victim, length),
        }
        Ok(())
    }

    /// Resets all calls from and to a host for `length` ms.
    pub(super) fn reject(&mut self, host: usize, length: u64) {
        for other in (0..self.hosts.len()).filter(|other| *other != host) {
            self.net.reject(host, other, true);
            self.net.reject(other, host, true);
        }
        self.later(length, Undo::Network);
    }

    /// Cuts a host off for `length` ms. Meanwhile a copy of its disk runs, and answers at its address.
    pub(super) fn start_copy(&mut self, host: usize, length: u64) {
        self.end_copy();
        self.cut(length, |a, b| (a == host) != (b == host));
        let number = self.hosts.len();
        let mut copy = self.hosts[host].copy(number, self.random.next());
        self.net.set_copy(Some((host, number)));
        // The copy of a full disk may not start.
        self.copy = copy.start().is_ok().then_some(copy);
    }

    pub(super) fn end_copy(&mut self) {
        if let Some(mut copy) = self.copy.take() {
            copy.kill(&mut self.random);
        }
        self.net.set_copy(None);
    }

    /// Clients send one more message and then nothing. The leader may take a late answer to it for an answer to later
    /// entries.
    fn answer_late(&mut self, set: usize, leader: usize) {
        let longest = ELECTED_AFTER;
        for other in (0..self.hosts.len()).filter(|h| *h != leader) {
            let takes = self.random.within(longest / 2, longest);
            self.hosts[other].hang_disk(self.now, takes);
        }
        self.send_to(set, leader);
        self.silent_until = self.now + longest;
        let heard = self.random.within(5, 50);
        self.later(heard, Undo::Mute(leader));
        self.later(3 * longest, Undo::Network);
    }

    /// No packet of this host arrives.
    pub(super) fn mute(&mut self, host: usize) {
        for to in (0..self.hosts.len()).filter(|to| *to != host) {
            self.net.cut(host, to, true);
        }
    }

    /// With `ASYNC_FLUSH` a replica may lose its unsynced entries. If a second one does so before the first has caught
    /// up, messages may be lost.
    pub(super) fn may_lose_power(&self, victim: usize) -> bool {
        let is_free =
            |look: &Option<ReplicaView>| look.as_ref().is_some_and(|l| l.restriction.is_none());
        let well = |host: usize| self.sets.iter().all(|set| is_free(&set.looks[host]));
        self.common.flush == FlushMode::Sync
            || self
                .may_lose_tail(victim)
                .unwrap_or_else(|| (0..self.hosts.len()).all(|host| host == victim || well(host)))
    }

    fn take_down(&mut self, host: usize, power: bool, length: u64) {
        if self.hosts[host].is_up() {
            self.crash(host, power);
        }
        self.later(length, Undo::Start(host));
    }

    fn cut(&mut self, length: u64, mut between: impl FnMut(usize, usize) -> bool) {
        for from in 0..self.hosts.len() {
            for to in 0..self.hosts.len() {
                if between(from, to) {
                    self.net.cut(from, to, true);
                }
            }
        }
        self.later(length, Undo::Network);
    }

    fn worsen(&mut self, length: u64, slow: u64, loss: u64) {
        for from in 0..self.hosts.len() {
            for to in 0..self.hosts.len() {
                if self.random.permille(700) {
                    self.net.worsen(from, to, slow, loss);
                }
            }
        }
        self.later(length, Undo::Network);
    }
}
