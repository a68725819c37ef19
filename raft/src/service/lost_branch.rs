//! A standby follows a leader that lacks the end of its log, as after a power cut at the first site.
//!
//! 1. It refuses entries, and finds the first one in which the logs differ.
//! 2. It saves its entries from there on ([`lost_entries`]), unless they were never acknowledged.
//! 3. openraft removes unapplied entries as usual. For applied ones the replica ends, and truncates its closed log
//!    (`replica/standby.rs`). The next start rebuilds state, queues and index, as it does whenever they are ahead of the log.
//!
//! No progress is stored. After a crash before the truncation the logs still differ, and the steps are repeated.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use raftmq_proto::raft as pb;
use raftmq_store::Command;
use raftmq_store::commitlog::format::{EntryHeader, Record, check_entry, records};

use crate::environment::blocking;
use crate::log::lost_entries;
use crate::log::types::LeaderId;
use crate::members::standby;
use crate::options::AckLevel;
use crate::shared::Shared;
use crate::wire::Call;
use crate::wire::dial::{ask_status, dial_patiently};

/// The longest wait for a member's status.
const STATUS: Duration = Duration::from_secs(2);
/// The longest wait for a part of its log.
const ENTRIES: Duration = Duration::from_secs(30);
/// The pause before the leader's next request may start another attempt.
const RETRY: Duration = Duration::from_millis(100);
/// The bytes of log in one response of the search for a jump.
const SEARCH_BYTES: usize = 64 << 10;
/// The most responses of that search.
const SEARCH_READS: usize = 16;
/// This metadata limits the bytes of a `ReadTail` response, because the link may be slow.
pub const MAX_BYTES: &str = "raftmq-max-bytes";

enum Failure {
    Retry(String),
    Stop(String),
}

fn retry(cause: impl std::fmt::Display) -> Failure {
    Failure::Retry(cause.to_string())
}

fn changed() -> Failure {
    retry("a log has changed meanwhile")
}

/// Makes way for a leader whose log differs at `index`. The caller has set `refuses_entries`.
///
/// # Errors
/// The reason why this standby has to stop instead.
pub async fn resolve(shared: &Arc<Shared>, leader: LeaderId, index: u64) -> Result<(), String> {
    let divergence = &shared.divergence;
    match attempt(shared, leader, index).await {
        Ok(()) => divergence
            .compared_term
            .store(leader.term, Ordering::Release),
        Err(Failure::Retry(cause)) => {
            standby::note_stall(shared, cause);
            tokio::time::sleep(RETRY).await;
        }
        Err(Failure::Stop(why)) => return Err(why),
    }
    if divergence.rewind.get().is_some() {
        // It copies nothing while it rebuilds its queues.
        standby::mark_far_behind(shared).await;
        let why = "this standby restarts without the entries that its set has lost";
        shared.stopped.send_replace(Some(why.to_owned()));
    } else {
        divergence.refuses_entries.store(false, Ordering::Release);
    }
    Ok(())
}

async fn attempt(shared: &Arc<Shared>, leader: LeaderId, index: u64) -> Result<(), Failure> {
    let source = Source::find(shared, leader).await;
    let source = source.ok_or_else(|| retry("it reaches no serving leader at its peer port"))?;
    let index = source.first_difference(index).await?;
    let (own, theirs) = (own_header(shared, index)?, source.read(index, 1).await?);
    let other = first_header(&theirs)
        .filter(|other| other.crc != own.crc)
        .ok_or_else(changed)?;
    // openraft cannot replace an entry by another one of the same term, which an old copy of a directory may write.
    let rewinds = is_applied(shared, &own) || (other.term, other.index) == (own.term, own.index);
    let acknowledges_early = shared.proposer.ack_level() == AckLevel::Leader;
    if !rewinds && !acknowledges_early && !source.may_have_jumped(index).await? {
        return Ok(());
    }
    if (other.index, other.previous_crc) != (own.index, own.previous_crc) {
        return Err(Failure::Stop("the logs have no common entry".to_owned()));
    }
    let shared = shared.clone();
    let saved = blocking::run(move || save(&shared, &own, rewinds)).await;
    saved.map_err(retry)?
}

fn save(shared: &Shared, first: &EntryHeader, rewinds: bool) -> Result<(), Failure> {
    let (store, fs) = (&shared.store, shared.environment.storage.fs.as_ref());
    let (purged, last) = store.log.bounds();
    let last = last.ok_or_else(changed)?;
    if let Some(purged) = purged.filter(|_| rewinds) {
        let snapshot = store.snapshots.newest_sound(first.index.saturating_sub(1));
        let snapshot = snapshot.map_err(retry)?;
        if snapshot.is_none_or(|one| one.header.mark.index < purged.index) {
            return Err(Failure::Stop(
                "it has no snapshot from before that".to_owned(),
            ));
        }
    }
    let path = lost_entries::save(fs, &shared.options.store_dir, &store.log, first, last.index)
        .map_err(|error| Failure::Stop(format!("its own entries cannot be saved ({error})")))?;
    tracing::warn!(file = %path.display(), "this standby has saved entries that the first site has lost");
    if rewinds {
        let _ = shared.divergence.rewind.set((first.index, last));
    }
    Ok(())
}

/// After a restart, the queues, the key index and the snapshots may each be ahead of the state.
fn is_applied(shared: &Shared, entry: &EntryHeader) -> bool {
    let store = &shared.store;
    let marks = store
        .snapshots
        .marks()
        .into_iter()
        .chain(shared.applied.applied());
    let newest = marks.map(|mark| mark.index).chain(store.queued).max();
    newest >= Some(entry.index) || store.keys.covered() > entry.position
}

fn has_jump(entry: &[u8]) -> bool {
    records(entry).any(|record| match record {
        Ok(Record::Command(bytes)) => matches!(
            serde_json::from_slice(bytes),
            Ok(Command::StartQueue { .. })
        ),
        _ => false,
    })
}

fn first_header(entries: &[Bytes]) -> Option<EntryHeader> {
    EntryHeader::decode(entries.first()?)
}

fn own_header(shared: &Shared, index: u64) -> Result<EntryHeader, Failure> {
    let log = &shared.store.log;
    let read = blocking::in_place(|| log.read_entries(index, index + 1, 1));
    match read.map(|entries| entries.first().map(|entry| entry.header)) {
        Ok(Some(header)) => Ok(header),
        // An earlier request has truncated the log meanwhile.
        Ok(None) if log.bounds().1.is_some_and(|last| last.index < index) => Err(changed()),
        _ => Err(Failure::Stop(format!("it cannot read its entry {index}"))),
    }
}

/// A member with the log that a majority has confirmed.
struct Source<'a> {
    shared: &'a Shared,
    addr: String,
    call: Call,
    serves: bool,
}

impl<'a> Source<'a> {
    /// Prefers the leader. One that has joined since the logs parted is not known here, so its followers count then.
    async fn find(shared: &'a Shared, leader: LeaderId) -> Option<Self> {
        let role = shared.role.borrow().clone();
        let (_, call) = shared.core.get()?;
        let ask = |(to, addr): (u64, String)| async move {
            let status = ask_status(&shared.environment.net, &addr, to, call, STATUS)
                .await
                .ok()?;
            let call = Call { to, ..call.clone() };
            let serves = status.serving;
            Some((
                status,
                Self {
                    shared,
                    addr,
                    call,
                    serves,
                },
            ))
        };
        let mut known = Vec::from_iter(
            role.members
                .iter()
                .map(|one| (one.node_id, one.peer_addr.clone())),
        );
        known.retain(|(id, _)| *id != call.from);
        let listed = known
            .iter()
            .find(|(id, _)| *id == leader.voted_for)
            .cloned();
        if let Some(listed) = listed
            && let Some((status, source)) = ask(listed).await
        {
            return (status.serving && status.term == leader.term).then_some(source);
        }
        // The settings may have a newer address than this log.
        known.extend(
            shared
                .options
                .peers
                .iter()
                .map(|peer| (leader.voted_for, peer.addr.clone())),
        );
        let responses = join_all(known.into_iter().map(ask)).await;
        responses
            .into_iter()
            .flatten()
            .find_map(|(status, source)| (status.applied?.term == leader.term).then_some(source))
    }

    /// A set that may have lost a committed entry makes its queue offsets jump before it serves. Returns false only if a later
    /// leader has provably served without a jump after `from`.
    async fn may_have_jumped(&self, mut from: u64) -> Result<bool, Failure> {
        let own_term = self.shared.store.log.bounds().1.ok_or_else(changed)?.term;
        for _ in 0..SEARCH_READS {
            let entries = self.read(from, SEARCH_BYTES).await?;
            if entries.is_empty() {
                // The jump may not have reached a follower yet.
                return Ok(!self.serves);
            }
            for entry in entries {
                let header = EntryHeader::decode(&entry).ok_or_else(changed)?;
                if header.index != from || has_jump(&entry) {
                    return Ok(true);
                }
                if header.term > own_term
                    && records(&entry).any(|one| matches!(one, Ok(Record::Message { .. })))
                {
                    return Ok(false);
                }
                from += 1;
            }
        }
        Ok(true)
    }

    async fn read(&self, from: u64, max_bytes: usize) -> Result<Vec<Bytes>, Failure> {
        let response = async {
            let mut client =
                dial_patiently(&self.shared.environment.net, &self.addr, ENTRIES).await?;
            let request = pb::ReadTailRequest {
                from: Some(from),
                ended_term: None,
            };
            let mut request = self.call.sign(request)?;
            request.metadata_mut().insert(MAX_BYTES, max_bytes.into());
            client.read_tail(request).await
        };
        let failed = |why: &str| retry(format!("{} did not send entry {from}: {why}", self.addr));
        let response = tokio::time::timeout(ENTRIES, response)
            .await
            .map_err(|_| failed("timed out"))?;
        let entries = response
            .map_err(|status| failed(status.message()))?
            .into_inner()
            .entries;
        match entries.iter().all(|entry| check_entry(entry).is_ok()) {
            true => Ok(entries),
            false => Err(failed("it is damaged")),
        }
    }

    /// Returns the first differing index that both logs still have. A checksum covers all earlier entries, so the search can
    /// halve the range. It begins with small steps, because the result is usually near `differing`.
    async fn first_difference(&self, mut differing: u64) -> Result<u64, Failure> {
        let purged = self.shared.store.log.bounds().0;
        let (mut lowest, mut step) = (purged.map_or(0, |id| id.index + 1), 1u64);
        while lowest < differing {
            let index = differing - step.min((differing - lowest).div_ceil(2));
            let other = first_header(&self.read(index, 1).await?).ok_or_else(changed)?;
            match other.index == index && other.crc != own_header(self.shared, index)?.crc {
                true => differing = index,
                false => lowest = index + 1,
            }
            step = step.saturating_mul(8);
        }
        Ok(differing)
    }
}
