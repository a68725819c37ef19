//! Whether this replica may vote and lead.
//!
//! A replica may have lost the end of its log: in a power cut with `ASYNC_FLUSH`, or by damage there. Then it may have
//! forgotten messages that it acknowledged, and its vote could elect a leader without them. So it neither votes nor
//! campaigns until a live leader has sent it everything that this leader committed in its own term. The file
//! `quarantine` in the store directory keeps this state over restarts. `repair/quarantine.rs` ends it.
//!
//! A replica with damage in the middle of its log votes: a candidate that gets its vote has a log at least as long. It
//! does not lead until the damage is repaired, or until no other member can have the damaged part.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_store::StoreError;
use raftmq_store::commitlog::CommitLog;
use raftmq_store::commitlog::damage::Damage;
use raftmq_store::vfs::{FileSystem, is_present};

use crate::environment::{blocking, clock};
use crate::health::Health;
use crate::log::pending_jump::PendingJump;
use crate::log::types::{LogId, Vote};
use crate::log::vote::decode_vote;

/// Term and index of a log's last entry, as Raft compares logs.
pub type LastEntry = Option<(u64, u64)>;

/// A damaged range is lost when every other member has said for so long that it does not have it. Right after the
/// damage a member may have the range and not know yet that it is committed.
const NOBODY_HAS_IT: Duration = Duration::from_secs(5);

const LOST_END: &str = "the end of its log may be missing";

/// See the module's text.
pub struct Eligibility {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    log: CommitLog,
    /// The set has no other voter.
    only_voter: AtomicBool,
    /// This replica is about to stop: it votes and does not lead.
    stopping: AtomicBool,
    /// An operator empties this process: this replica votes, and leads only while no other voter can.
    gives_up_leading: AtomicBool,
    /// The verdict of `repair/quarantine.rs` on all of this.
    may_campaign: AtomicBool,
    /// A committed entry needs a newer program: this replica votes and does not lead.
    newer_entry: Mutex<Option<String>>,
    quarantine: Mutex<Quarantine>,
    /// Since when no other member has a damaged range, by the range's end.
    lost_ranges: Mutex<BTreeMap<u64, Instant>>,
    /// This start found that the end of the log may be missing.
    found_lost_end: bool,
    /// Whether queue offsets jump before this replica serves, or a candidate that gets its vote.
    pub jump: Arc<PendingJump>,
    /// A sick replica votes, and leads only while no other voter can.
    pub health: Arc<Health>,
}

#[derive(Default)]
struct Quarantine {
    /// The end of the log may be missing.
    lost_end: bool,
    /// Set when all voters answer and too few of them may vote: a candidate with at least this log gets the vote.
    least_log: Option<LastEntry>,
    /// The last entry that a leader without a pending jump said it has committed in its own term.
    committed: Option<LogId>,
    /// When a leader sent something last. openraft remembers a leader for longer.
    heard_leader: Option<Instant>,
    /// The term of that leader.
    heard_term: u64,
    /// Index of the first commit that a leader has reported since this replica started, of the leader's own term.
    first_commit: Option<u64>,
}

impl Eligibility {
    /// For a store directory. `lost_end`: this start found that the end of the log may be missing. `accept`: an
    /// operator accepts that loss.
    ///
    /// # Errors
    /// I/O.
    pub fn open(
        fs: Arc<dyn FileSystem>,
        dir: PathBuf,
        log: CommitLog,
        only_voter: bool,
        lost_end: bool,
        accept: bool,
    ) -> Result<Arc<Self>, StoreError> {
        let path = dir.join("quarantine");
        let failed = |e| StoreError::io(format!("write {}", path.display()), e);
        let mut lost_end = lost_end || is_present(fs.as_ref(), &path)?;
        let found_lost_end = lost_end;
        let jump = Arc::new(PendingJump::open(fs.clone(), dir));
        if lost_end {
            jump.raise();
        }
        if lost_end && (only_voter || accept) {
            tracing::error!(
                "acknowledged messages may be missing at the end of the log, and this replica starts without them"
            );
            lost_end = false;
            if is_present(fs.as_ref(), &path)? {
                fs.remove_file(&path).map_err(failed)?;
            }
        }
        if lost_end {
            fs.replace(&path, b"the end of the log may be missing\n")
                .map_err(failed)?;
            tracing::warn!(
                "the end of the log may be missing: this replica neither votes nor leads until it has caught up with a leader"
            );
        }
        Ok(Arc::new(Self {
            fs,
            path,
            log,
            only_voter: AtomicBool::new(only_voter),
            stopping: AtomicBool::new(false),
            gives_up_leading: AtomicBool::new(false),
            may_campaign: AtomicBool::new(false),
            newer_entry: Mutex::default(),
            lost_ranges: Mutex::default(),
            found_lost_end,
            jump,
            health: Arc::default(),
            quarantine: Mutex::new(Quarantine {
                lost_end,
                ..Quarantine::default()
            }),
        }))
    }

    /// Whether this start found that the end of the log may be missing, even if an operator has accepted it.
    pub fn found_lost_end(&self) -> bool {
        self.found_lost_end
    }

    /// Notes whether the set has no other voter.
    pub fn set_only_voter(&self, only_voter: bool) {
        self.only_voter.store(only_voter, Ordering::Relaxed);
    }

    /// This replica is about to stop: it does not campaign, and refuses a leadership transfer.
    pub fn set_stopping(&self) {
        self.stopping.store(true, Ordering::Relaxed);
    }

    /// See [`Self::set_stopping`].
    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Whether this replica leads only while no other voter can.
    pub fn give_up_leading(&self, gives_up: bool) {
        self.gives_up_leading.store(gives_up, Ordering::Relaxed);
    }

    /// See [`Self::give_up_leading`].
    pub fn gives_up_leading(&self) -> bool {
        self.gives_up_leading.load(Ordering::Relaxed)
    }

    /// Switches campaigns on or off. They are off after a start.
    pub fn allow_campaigns(&self, allow: bool) {
        self.may_campaign.store(allow, Ordering::Relaxed);
    }

    /// Whether this replica may campaign.
    pub fn may_campaign(&self) -> bool {
        self.may_campaign.load(Ordering::Relaxed) && !self.is_stopping()
    }

    /// Whether the set has no other voter.
    pub fn is_only_voter(&self) -> bool {
        self.only_voter.load(Ordering::Relaxed)
    }

    /// Notes a committed entry that needs a newer program, or that there is none.
    pub fn set_newer_entry(&self, what: Option<String>) {
        *self.newer_entry.lock() = what;
    }

    /// Why leadership may not be handed to this replica; `None` when it may.
    pub fn why_not_lead(&self) -> Option<String> {
        let stopping = self.is_stopping();
        let stopping = stopping.then(|| "it is about to stop".to_owned());
        let outdated = || self.newer_entry.lock().clone().map(outdated);
        stopping.or_else(outdated).or_else(|| self.log_defect())
    }

    /// Whether the end of the log may be missing: this replica waits for a leader, or for all voters.
    pub fn is_quarantined(&self) -> bool {
        self.quarantine.lock().lost_end
    }

    /// What is wrong with the log, so that this replica may not lead; `None` when nothing is.
    pub fn log_defect(&self) -> Option<String> {
        if self.only_voter.load(Ordering::Relaxed) {
            return None;
        }
        if self.is_quarantined() {
            return Some(LOST_END.to_owned());
        }
        let damage = self.log.damage();
        let repairable = damage.iter().filter(|range| !self.is_lost(range)).count();
        (repairable > 0).then(|| format!("its log is damaged in {repairable} places"))
    }

    /// Notes the result of an attempt to repair a range: whether another member has it, or may have it and does not
    /// answer.
    pub fn note_repair(&self, range: &Damage, somebody_may_have_it: bool) {
        // A member that does not have the range never gets it: a lost range stays lost.
        if !somebody_may_have_it {
            let now = clock::now();
            self.lost_ranges.lock().entry(range.to).or_insert(now);
        } else if !self.is_lost(range) {
            self.lost_ranges.lock().remove(&range.to);
        }
    }

    fn is_lost(&self, range: &Damage) -> bool {
        let since = self.lost_ranges.lock().get(&range.to).copied();
        since.is_some_and(|since| clock::since(since) >= NOBODY_HAS_IT)
    }

    /// Whether the log is damaged, and no other member has any of the damaged ranges.
    pub fn is_beyond_repair(&self) -> bool {
        let damage = self.log.damage();
        !damage.is_empty() && damage.iter().all(|range| self.is_lost(range))
    }

    /// Whether this replica may vote for a candidate whose log ends with `last`.
    ///
    /// # Errors
    /// Why not.
    pub fn may_vote(&self, last: LastEntry) -> Result<(), String> {
        let quarantine = self.quarantine.lock();
        let applies = quarantine.lost_end && !self.only_voter.load(Ordering::Relaxed);
        match quarantine.least_log {
            _ if !applies => Ok(()),
            Some(least) if last >= least => Ok(()),
            _ => Err(LOST_END.to_owned()),
        }
    }

    /// Notes a request of a leader: its vote, its last committed entry, and whether its jump of queue offsets is pending.
    pub fn note_leader(&self, vote: &Vote, commit: Option<&LogId>, leader_jumps: bool) {
        let mut quarantine = self.quarantine.lock();
        quarantine.heard_leader = Some(clock::now());
        quarantine.heard_term = vote.leader_id.term;
        let own_term = commit.filter(|c| c.leader_id.term == vote.leader_id.term);
        quarantine.first_commit = quarantine.first_commit.or(own_term.map(|c| c.index));
        if !(quarantine.lost_end || leader_jumps || self.jump.is_pending()) || !vote.committed {
            return;
        }
        // A leader may be deposed and not know it yet: its commit does not count.
        let promised = self.log.vote().and_then(|bytes| decode_vote(&bytes).ok());
        if promised.is_some_and(|v| v.leader_id.term > vote.leader_id.term) {
            return;
        }
        if leader_jumps {
            self.raise_jump(&mut quarantine);
        } else if let Some(commit) = own_term {
            quarantine.committed = Some(*commit);
        }
    }

    /// Notes that consumers may rely on entries that this log lacks, as after a vote from a replica that may have forgotten some.
    pub fn require_jump(&self) {
        self.raise_jump(&mut self.quarantine.lock());
    }

    fn raise_jump(&self, quarantine: &mut Quarantine) {
        quarantine.committed = None;
        if !self.jump.is_pending() {
            blocking::in_place(|| self.jump.raise());
        }
    }

    /// Ends a pending jump if the entries up to `applied` include a commit of a leader that needs none. Returns whether they do.
    pub fn note_applied(&self, applied: Option<u64>) -> bool {
        let mut quarantine = self.quarantine.lock();
        let has_caught_up = (quarantine.committed).is_some_and(|c| applied >= Some(c.index));
        if has_caught_up {
            quarantine.committed = None;
            blocking::in_place(|| self.jump.clear());
        }
        has_caught_up
    }

    /// How far the set was when this replica first heard a leader, as the index of a committed entry.
    pub fn first_commit(&self) -> Option<u64> {
        self.quarantine.lock().first_commit
    }

    /// Whether a leader has sent something within `time`.
    pub fn has_heard_leader(&self, time: Duration) -> bool {
        let heard = self.quarantine.lock().heard_leader;
        heard.is_some_and(|at| clock::since(at) < time)
    }

    /// When a leader last sent something, unless it was one of a term before `term`.
    pub fn last_heard(&self, term: u64) -> Option<Instant> {
        let state = self.quarantine.lock();
        state.heard_leader.filter(|_| state.heard_term >= term)
    }

    /// Ends the quarantine: no acknowledged message is missing any more.
    pub fn end_quarantine(&self) {
        let mut quarantine = self.quarantine.lock();
        if let Err(error) = self.fs.remove_file(&self.path)
            && error.kind() != std::io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "the file quarantine cannot be deleted, so this replica does not vote yet");
            return;
        }
        *quarantine = Quarantine::default();
        tracing::info!("caught up with the leader: this replica votes again");
    }

    /// The last entry of the own log.
    pub fn last_entry(&self) -> LastEntry {
        self.log.bounds().1.map(|id| (id.term, id.index))
    }

    /// Lets quarantined replicas vote for candidates whose log is at least `least`; `None` for no candidate. Whether
    /// that is new.
    pub fn set_least_log(&self, least: Option<LastEntry>) -> bool {
        let mut quarantine = self.quarantine.lock();
        let news = quarantine.least_log != least;
        quarantine.least_log = least;
        news
    }

    /// Whether a quarantined replica may campaign: all voters have answered, and no log is more complete than its own.
    pub fn has_most_complete_log(&self) -> bool {
        let least = self.quarantine.lock().least_log;
        least.is_some_and(|least| self.last_entry() >= least)
    }
}

/// Why a replica neither leads nor serves after a committed entry that its program does not know.
pub fn outdated(what: String) -> String {
    format!("its program is older than the set and has to be upgraded: {what}")
}
