//! Making the log shorter: at its end when another leader's entries replace ours, at its start when retention purges
//! old segments, and as a whole when a snapshot is installed.

use std::sync::atomic::Ordering;

use super::log_time::last_timestamp;
use super::marks::Mark;
use super::ops::{Done, LogOp, Purge, SegmentsOp};
use super::{CommitLog, EntryId};
use crate::error::{Result, StoreError};
use crate::invariant;

impl CommitLog {
    /// Removes the entries after `last` (all for `None`), restores their queue offsets, and queues the change of the
    /// files.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] when a removed entry is committed, or cannot be read back.
    pub fn truncate_after(&self, last: Option<u64>, done: Done) -> Result<()> {
        let committed = self.shared.state.lock().committed_index;
        if last >= committed && last < self.bounds().1.map(|present| present.index) {
            self.preload(last.unwrap_or(0), u64::MAX);
        }
        let mut state = self.shared.state.lock();
        let Some(present) = state.last else {
            done(Ok(()));
            return Ok(());
        };
        let floor = state.purged.map(|p| p.index);
        let last = last.max(floor);
        if last.is_some_and(|last| last >= present.index) {
            done(Ok(()));
            return Ok(());
        }
        if last < state.committed_index {
            return Err(invariant::violated(format_args!(
                "a truncation after {last:?} would remove the committed entry {:?}",
                state.committed_index
            )));
        }
        // The removed entries, oldest first. Those that are no longer in the tail come from the files.
        let first = last.map_or(0, |l| l + 1);
        let removed = self
            .shared
            .collect_entries(&state, first, present.index + 1)?;
        let purged = state.purged;
        for entry in removed.iter().rev() {
            state.offsets.undo(&entry.header, &entry.bytes);
        }
        while state.tail.pop_after(last).is_some() {}
        state.index.truncate_after(last);
        match removed.first() {
            Some(first) if last.is_some() && last != floor => {
                // The entry before the first removed one is the new end.
                let before = self.shared.collect_entries(
                    &state,
                    first.header.index - 1,
                    first.header.index,
                )?;
                let Some(before) = before.first() else {
                    return Err(StoreError::corrupt(
                        "log",
                        format!("no entry {}", first.header.index - 1),
                    ));
                };
                state.last = Some(Mark {
                    index: before.header.index,
                    term: before.header.term,
                    start: before.header.position,
                    position: before.end(),
                    crc: before.header.crc,
                    // It does not decrease: a later message must not get an earlier time than a removed one had.
                    store_timestamp: present.store_timestamp,
                });
            }
            _ => {
                state.last = purged;
                state.tail.clear();
                state.index.truncate_after(floor);
            }
        }
        let end = state.end();
        let durable = self.shared.progress.durable.load(Ordering::Acquire);
        let checkpoint = state.checkpoint_at(end.min(durable));
        state.truncating += 1;
        let shared = self.shared.clone();
        let done: Done = Box::new(move |result| {
            shared.state.lock().truncating -= 1;
            done(result);
        });
        self.send(LogOp::Truncate {
            end,
            checkpoint,
            done,
        });
        Ok(())
    }

    /// Brings the entries `[from, to)` into the page cache. Every reader needs the state's lock, so a read that hangs must not hold it.
    fn preload(&self, from: u64, to: u64) {
        // The read under the lock reports any error.
        let _ = self.read_entries(from, to, usize::MAX);
    }

    /// Purges everything up to and including the entry `upto`. `known` is the mark of a snapshot at that entry. With it
    /// the entry need not be read, so it may be damaged.
    ///
    /// # Errors
    /// [`StoreError::Refused`] for a purge beyond the last entry, unless the anchor of an installed snapshot for
    /// exactly that entry is on disk. Anything else would delete acknowledged messages.
    pub fn purge(&self, upto: EntryId, known: Option<Mark>, done: Done) -> Result<()> {
        let anchor = self.anchor();
        let is_at_entry = |mark: &Mark| (mark.index, mark.term) == (upto.index, upto.term);
        if !known.as_ref().is_some_and(is_at_entry) || anchor.iter().flatten().any(is_at_entry) {
            self.preload(upto.index, upto.index.saturating_add(2));
        }
        let mut state = self.shared.state.lock();
        if state.purged.is_some_and(|p| p.index >= upto.index) {
            done(Ok(()));
            return Ok(());
        }
        // Only an installed snapshot may end beyond the last entry, or replace another history.
        let anchor = anchor?.filter(is_at_entry);
        let beyond = state.last.is_none_or(|last| last.index < upto.index);
        // Not after an installation: the log may have another history there.
        let known = known.filter(|mark| anchor.is_none() && !beyond && is_at_entry(mark));
        let entries = match beyond || known.is_some() {
            true => Vec::new(),
            false => self
                .shared
                .collect_entries(&state, upto.index, upto.index + 2)?,
        };
        let found = entries
            .first()
            .filter(|e| e.header.index == upto.index && e.header.term == upto.term);
        let mark = match (found, known.or(anchor)) {
            (Some(entry), _) => Mark {
                index: upto.index,
                term: upto.term,
                start: entry.header.position,
                // After the pad, when this is the last entry of its segment.
                position: entries
                    .get(1)
                    .map_or(entry.end(), |next| next.header.position),
                crc: entry.header.crc,
                store_timestamp: last_timestamp(&entry.bytes).unwrap_or(0),
            },
            (None, Some(mark)) => mark,
            (None, None) => {
                return Err(StoreError::Refused(format!(
                    "purge up to entry {} of term {} while the log ends with {:?}: it is not in the log, and no installed snapshot ends there",
                    upto.index,
                    upto.term,
                    state.last.map(|l| (l.index, l.term)),
                )));
            }
        };
        let restart = found.is_none() && known.is_none();
        state.purged = Some(mark);
        if restart {
            state.last = Some(mark);
            state.tail.clear();
            state.index.truncate_after(None);
        }
        let base = mark.position / self.shared.segments.size() * self.shared.segments.size();
        state.index.purge_before(base);
        let (start, log_start) = (mark.position, mark.encode());
        drop(state);
        let purge = Purge { start, log_start };
        match &self.segments_thread {
            _ if restart => self.send(LogOp::Restart {
                start,
                log_start: purge.log_start,
                done,
            }),
            Some(segments_thread) => {
                if let Err(failed) = segments_thread.send(SegmentsOp::Purge(purge, done))
                    && let SegmentsOp::Purge(_, done) = failed.0
                {
                    done(Err("the segments thread has ended".to_owned()));
                }
            }
            None => {
                let purged = self.shared.purge_files(purge);
                while self.shared.keep() {}
                done(purged);
            }
        }
        Ok(())
    }

    /// Saves the anchor of an installed snapshot durably. The log may begin anew after it.
    ///
    /// # Errors
    /// I/O.
    pub fn save_anchor(&self, mark: Mark) -> Result<()> {
        mark.save(self.shared.fs.as_ref(), &self.shared.anchor_path())
    }

    /// The anchor of the last installed snapshot.
    ///
    /// # Errors
    /// I/O.
    pub fn anchor(&self) -> Result<Option<Mark>> {
        match Mark::load(self.shared.fs.as_ref(), &self.shared.anchor_path()) {
            // Needed between an installation and its purge alone; the metadata says if one was under way.
            Err(StoreError::Corrupt { what, detail }) => {
                tracing::warn!(%what, %detail, "the anchor of the last installed snapshot is damaged: it is not used");
                Ok(None)
            }
            anchor => anchor,
        }
    }

    /// Begins the log anew after an installed snapshot, and waits until it is done. For a start after a process was
    /// killed during an installation.
    ///
    /// # Errors
    /// I/O.
    pub fn restart_at(&self, mark: Mark) -> Result<()> {
        let id = EntryId {
            term: mark.term,
            index: mark.index,
        };
        self.wait(|done| self.purge(id, None, done))
    }

    /// Runs an operation and waits until it is done.
    ///
    /// # Errors
    /// Those of `run`, and [`StoreError::WriteFailed`].
    pub fn wait(&self, run: impl FnOnce(Done) -> Result<()>) -> Result<()> {
        let (tx, rx) = std::sync::mpsc::channel();
        run(Box::new(move |result| {
            let _ = tx.send(result);
        }))?;
        let steps = self.step();
        // With `Drive::Caller` the answer is there now, or the disk is full.
        let answer = match steps {
            0 => rx.recv().map_err(|_| "the log has ended"),
            _ => rx.try_recv().map_err(|_| "the disk is full"),
        };
        match answer {
            Ok(Ok(())) => Ok(()),
            Ok(Err(reason)) => Err(StoreError::WriteFailed(reason)),
            Err(reason) => Err(StoreError::WriteFailed(reason.to_owned())),
        }
    }
}
