//! Reading entries from the commitlog: to apply them here, and to send them to followers.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::Stream;
use openraft::{OptionalSend, RaftLogReader};
use raftmq_store::commitlog::CommitLog;
use raftmq_store::commitlog::tail::RawEntry;
use raftmq_store::sabotage::{self, Sabotage};

use crate::environment::{blocking, clock};
use crate::log::log_storage::LogStorage;
use crate::log::types::{EntryBody, LeaderId, LogEntry, TypeConfig, Vote, log_id};
use crate::log::vote::decode_vote;
use crate::log::window;

/// Bytes of entries in one replication request.
pub const MAX_READ_BYTES: usize = 1024 * 1024;
/// Bytes of committed entries that wait in memory to be applied, beyond [`window::memory_limit`]. The requests of further entries end
/// with an unknown outcome. A leader has so many only behind entries whose requests have timed out.
const EXTRA_READ_AHEAD_BYTES: usize = 8 << 20;
/// The limit in reads. openraft itself reads at most half as many entries ahead, so only a full disk reaches this.
const MAX_READ_AHEAD_PIECES: usize = 2048;
/// Pause before the next attempt to read damaged entries for a follower.
const DAMAGED_PAUSE: Duration = Duration::from_millis(500);
/// Pause before that is logged again.
const SAY_AGAIN: Duration = Duration::from_secs(60);

/// A range of indexes as `[from, to)`.
fn ends(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(from) => *from,
        Bound::Excluded(from) => from + 1,
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(to) => to + 1,
        Bound::Excluded(to) => *to,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

/// Reads committed entries from `from` on: at least one, and up to [`MAX_READ_BYTES`].
///
/// # Errors
/// I/O, damage, or a log that lacks the first entry.
pub async fn read_committed(log: &CommitLog, from: u64, to: u64) -> io::Result<Vec<RawEntry>> {
    let piece = match log.read_tail(from, to, MAX_READ_BYTES) {
        Some(piece) => piece,
        None => read_files(log, from, to, MAX_READ_BYTES).await?,
    };
    match piece.first() {
        Some(first) if first.header.index == from => Ok(piece),
        _ => Err(io::Error::other(format!(
            "the log ends before entry {from}"
        ))),
    }
}

/// Reads entries that are no longer in memory, outside the async threads.
async fn read_files(
    log: &CommitLog,
    from: u64,
    to: u64,
    max_bytes: usize,
) -> io::Result<Vec<RawEntry>> {
    let log = log.clone();
    let read = blocking::run(move || log.read_entries(from, to, max_bytes)).await;
    Ok(read.map_err(io::Error::other)??)
}

impl RaftLogReader<TypeConfig> for LogStorage {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<LogEntry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = ends(&range);
        let read = self.read_all(from, to).await;
        match read {
            Err(error) if from + 1 == to && self.guesses.load(Ordering::Relaxed) => {
                self.guess(from).await.map(|entry| vec![entry]).ok_or(error)
            }
            read => read,
        }
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<LogEntry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = ends(&range);
        let mut entries = Vec::new();
        if let Err(error) = self.read_to_apply(from, to, &mut entries).await {
            entries.push(Err(error));
        }
        futures_util::stream::iter(entries)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<LogEntry>, io::Error> {
        let read = self.read(start, end, MAX_READ_BYTES, true).await;
        // The entries may be purged meanwhile. openraft sends a heartbeat for an empty result, and asks again. The
        // result must never begin after a gap.
        let purged = self.log.bounds().0.is_some_and(|p| start <= p.index);
        match read {
            Ok(entries) if entries.first().is_none_or(|e| e.log_id.index == start) => Ok(entries),
            // The log has noted the damage. Soon another replica leads, and this one is repaired. If no member has
            // these entries, the follower gets a later snapshot instead. openraft asks again at once, hence the pause.
            Err(error) if error.kind() == io::ErrorKind::InvalidData && !purged => {
                self.say_damaged(start, &error);
                self.unreadable.note(start);
                tokio::time::sleep(DAMAGED_PAUSE).await;
                Ok(Vec::new())
            }
            Err(error) if !purged => Err(error),
            _ => Ok(Vec::new()),
        }
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        let mut vote = self
            .log
            .vote()
            .map(|bytes| decode_vote(&bytes))
            .transpose()?;
        if sabotage::on(Sabotage::ForgetVote)
            && let Some(vote) = &mut vote
        {
            vote.leader_id = LeaderId {
                term: vote.leader_id.term.saturating_sub(1),
                voted_for: 0,
            };
            vote.committed = false;
        }
        Ok(vote)
    }
}

impl LogStorage {
    /// openraft collects a whole range before it applies any of it, and after a start that may be more than memory holds. So one
    /// placeholder stands for all entries beyond the limits of the read-ahead.
    async fn read_to_apply(
        &mut self,
        mut from: u64,
        to: u64,
        entries: &mut Vec<io::Result<LogEntry>>,
    ) -> io::Result<()> {
        let Some(last) = self.log.bounds().1 else {
            return Ok(());
        };
        let to = to.min(last.index + 1);
        let applied = self.applied.applied().map(|mark| mark.index);
        self.read_ahead.retain(|(index, _)| Some(*index) > applied);
        let mut waiting: usize = self.read_ahead.iter().map(|(_, bytes)| bytes).sum();
        while from < to
            && waiting < window::memory_limit(&self.log) + EXTRA_READ_AHEAD_BYTES
            && self.read_ahead.len() < MAX_READ_AHEAD_PIECES
        {
            let mut bytes = 0;
            for raw in read_committed(&self.log, from, to).await? {
                (from, bytes) = (from + 1, bytes + raw.bytes.len());
                entries.push(Ok(LogEntry::stored(raw)?));
            }
            self.read_ahead.push((from - 1, bytes));
            waiting += bytes;
        }
        if from < to {
            entries.push(Ok(LogEntry {
                // openraft looks at the index only.
                log_id: log_id(last.term, to - 1),
                body: EntryBody::Unread { from },
            }));
        }
        Ok(())
    }

    /// An entry in place of a damaged one.
    async fn guess(&self, index: u64) -> Option<LogEntry> {
        let log = self.log.clone();
        let behind = blocking::run(move || {
            let after = log.damage().into_iter().filter_map(|range| {
                let entries = log.read_range(range.to, 1).ok()?;
                Some(entries.first()?.header)
            });
            after
                .filter(|header| header.index > index)
                .map(|header| header.term)
                .min()
        });
        let last = self.log.bounds().1.map(|last| last.term);
        let term = behind.await.ok().flatten().or(last)?;
        Some(LogEntry {
            log_id: log_id(term, index),
            body: EntryBody::Blank,
        })
    }

    /// Logs it once a minute: openraft asks twice a second.
    fn say_damaged(&self, start: u64, error: &io::Error) {
        let mut said = self.said_damaged.lock();
        if said.is_none_or(|at| clock::since(at) >= SAY_AGAIN) {
            *said = Some(clock::now());
            tracing::error!(
                from_entry = start,
                %error,
                "a follower needs entries that are damaged here: it gets them after their repair, or a later snapshot if no member has them"
            );
        }
    }

    /// All entries in the range that the log holds. A single read may end early: at a limit, or where memory and files
    /// meet. This result must not: openraft applies it, and would count the rest as applied, too.
    async fn read_all(&self, from: u64, to: u64) -> io::Result<Vec<LogEntry>> {
        let (purged, last) = self.log.bounds();
        let to = to.min(last.map_or(0, |last| last.index + 1));
        let mut next = from.max(purged.map_or(0, |purged| purged.index + 1));
        let mut all = Vec::new();
        while next < to {
            let more = self.read(next, to, MAX_READ_BYTES, false).await?;
            // A log may begin later than asked. There must be no gap in it.
            let gap = more.first().is_none_or(|first| first.log_id.index != next);
            let Some(newest) = more.last().filter(|_| !gap || all.is_empty()) else {
                return Err(io::Error::other(format!(
                    "the log ends before entry {next} of {to}"
                )));
            };
            next = newest.log_id.index + 1;
            all.extend(more);
        }
        Ok(all)
    }

    /// Reads entries up to a limit. `throttled`: for a follower far behind, and not to apply them here.
    async fn read(
        &self,
        from: u64,
        to: u64,
        max_bytes: usize,
        throttled: bool,
    ) -> io::Result<Vec<LogEntry>> {
        let to = to.min(self.log.bounds().1.map_or(0, |last| last.index + 1));
        let raw = match self.log.read_tail(from, to, max_bytes) {
            Some(entries) => entries,
            None if from >= to => Vec::new(),
            None => {
                let entries = read_files(&self.log, from, to, max_bytes).await?;
                if throttled {
                    let bytes = entries.iter().map(|e| e.bytes.len() as u64).sum();
                    self.catch_up.pay(bytes).await;
                    self.pace.pay(bytes).await;
                }
                entries
            }
        };
        Ok(raw
            .into_iter()
            .map(LogEntry::stored)
            .collect::<Result<_, _>>()?)
    }
}
