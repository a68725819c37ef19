//! Completes a store whose log was copied around damaged objects, and states what it lacks.

use std::collections::BTreeMap;

use anyhow::bail;
use raftmq_raft::rescue::{Append, drafts};
use raftmq_store::{AppliedState, Command};

use super::copy::Copied;
use super::pending::{self, Pending};
use crate::sets::listed;
use crate::time;

/// The most lost messages that are ended by one write.
const ENDED_AT_ONCE: usize = 4096;

impl Copied<'_> {
    /// Adds the entries that the applied `state` needs. It fails at a loss that the operator has not accepted.
    pub fn amend(&mut self, state: &AppliedState, append: Append<'_>) -> anyhow::Result<()> {
        let Some(detour) = self.reader.plan().detour.clone() else {
            return Ok(());
        };
        let (start, version) = (self.manifest.start(), state.set_version());
        let is_skipped = |at: u64| detour.gaps.iter().any(|gap| gap.positions.contains(&at));
        let mut left = pending::outside_log(state, &|at| at < start || is_skipped(at))?;
        let (count, mut lost) = (left.len(), BTreeMap::new());
        while let Some((&position, _)) = left.first_key_value() {
            let entries = self.reader.entries_around(position);
            let entries = self.source.runtime.block_on(entries)?.unwrap_or_default();
            append(pending::moves(&entries, &mut left, state)?)?;
            lost.extend(left.remove_entry(&position));
        }
        let mut losses = Vec::from_iter(lost_pending(&lost));
        let cold_end = state.tiered_up_to();
        // A spare start has no trim. That of another start may have been skipped, and then no hole shows a loss.
        let lacks_trim =
            detour.spare.is_some() || (!detour.gaps.is_empty() && state.trim_to() < start);
        let is_attached = state.tiered_store_url().is_some();
        if lacks_trim && cold_end < start && (is_attached || detour.spare.is_some()) {
            losses.push(format!(
                "the messages between the positions {cold_end} and {start} are lost, because the restored log does not list their cold objects"
            ));
        }
        if !self.source.skips && !losses.is_empty() {
            bail!(
                "{}. --skip-damaged restores everything else",
                losses.join("; ")
            );
        }
        for some in Vec::from_iter(lost.values()).chunks(ENDED_AT_ONCE) {
            let ends = Vec::from_iter(some.iter().map(|one| one.end()));
            append(drafts(&ends, version)?)?;
        }
        if lacks_trim {
            // Otherwise the replicas that join would wait for a member with the older log.
            append(drafts(&[Command::TrimTo { position: start }], version)?)?;
        }
        if let Some(position) = detour.spare {
            self.notes.push(format!(
                "the log begins at the spare start at position {position}, and the older messages are read from the cold \
                objects. Pending delayed and half messages that were copied from older objects: {}",
                count - lost.len()
            ));
        }
        self.notes
            .extend(self.skipped.iter().map(|s| s.statement()));
        self.has_lost = !losses.is_empty() || !self.skipped.is_empty();
        self.notes.extend(losses);
        self.note_effects_of_gaps(state);
        if detour.stops_early {
            self.notes.push(format!(
                "the entries after {} were skipped, because the backup has none of them intact. Their messages are lost",
                time::show(self.reader.plan().reaches_ms)
            ));
        }
        Ok(())
    }

    /// A gap may have had the command that creates a topic, or the one that lists a cold object.
    fn note_effects_of_gaps(&mut self, state: &AppliedState) {
        let unknown = self.topics.iter().filter(|t| state.topic(t).is_none());
        if let Some(names) = listed(unknown) {
            self.notes.push(format!(
                "these topics have messages, but their creation was skipped. Create them with mqadmin updateTopic: {names}"
            ));
        }
        for hole in state.holes().iter().filter(|_| !self.skipped.is_empty()) {
            self.notes.push(format!(
                "all messages between the positions {} and {} are lost, too, because no intact entry lists their cold objects",
                hole.start, hole.end
            ));
        }
    }
}

fn lost_pending(lost: &BTreeMap<u64, Pending>) -> Option<String> {
    let due = lost.values().filter_map(|one| match one {
        Pending::Delayed(key) => Some(key.deliver_at_ms),
        Pending::Half(_) => None,
    });
    let delayed = due.clone().count();
    let times = (due.clone().min().zip(due.max())).map_or_else(String::new, |(first, last)| {
        format!(", due from {} to {},", time::show(first), time::show(last))
    });
    let halves = lost.len() - delayed;
    (!lost.is_empty()).then(|| {
        // A message that the set had moved may still be pending at its old position.
        format!(
            "up to {delayed} delayed messages{times} and {halves} half messages are lost, because they were pending in a damaged \
            object"
        )
    })
}
