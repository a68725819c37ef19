//! Chooses among the backups that a set has under different cluster ids.
//!
//! The newest one need not be the right one: it may come from a rehearsal, or from a second cluster with the same URL. The bucket
//! cannot tell these from a real successor. So only an operator decides, now with `--cluster-id` or earlier with an adoption.

use std::fmt;

use anyhow::bail;
use raftmq_tiered::backup::restore::Backup;
use raftmq_tiered::backup::{BackupError, Description};

use crate::time;

/// The backup of a set under one cluster id.
pub struct Candidate {
    pub backup: Backup,
    pub description: Result<Description, BackupError>,
}

impl Candidate {
    pub fn cluster_id(&self) -> &String {
        &self.backup.folder.cluster_id
    }

    /// The times to which it can be restored, as a part of a sentence.
    pub fn ranges(&self) -> String {
        let ranges = self.backup.ranges().into_iter();
        let ranges: Vec<String> = ranges
            .map(|range| match *range.start() {
                ..=0 => format!("from its founding to {}", time::show(*range.end())),
                from => format!("from {} to {}", time::show(from), time::show(*range.end())),
            })
            .collect();
        let description = self.description.as_ref().ok();
        let cold_from = description.and_then(|one| self.backup.cold_objects_from_ms(one));
        let doubt = cold_from.map_or_else(String::new, |from| {
            let from = time::show(from);
            format!(" (before {from} it may lack messages that have since expired or been deleted)")
        });
        match ranges.is_empty() {
            true => "it cannot be restored".to_owned(),
            false => format!("it can be restored {}{doubt}", ranges.join(", and ")),
        }
    }

    /// Returns why this backup and that of another set were not written by one cluster. An idle set uploads nothing, and may not
    /// know of the other one's recovery. So it is enough that one of them names the other.
    fn is_apart_from(&self, other: &Self) -> Option<String> {
        let (own, others) = (
            self.description.as_ref().ok()?,
            other.description.as_ref().ok()?,
        );
        let (name, other_name) = (self.set_name(), other.set_name());
        let (named, named_by_other) = (own.siblings.get(other_name), others.siblings.get(name));
        if named == Some(other.cluster_id()) || named_by_other == Some(self.cluster_id()) {
            return None;
        }
        let ran_beside =
            |one, beside, id| format!("{one} ran beside {beside} with the cluster id {id}");
        let clusters = own.cluster.as_ref().zip(others.cluster.as_ref());
        (named.map(|id| ran_beside(name, other_name, id)))
            .or_else(|| named_by_other.map(|id| ran_beside(other_name, name, id)))
            .or_else(|| {
                let (a, b) = clusters.filter(|(a, b)| a != b)?;
                Some(format!(
                    "{name} belongs to the cluster {a}, and {other_name} to {b}"
                ))
            })
    }

    fn set_name(&self) -> &String {
        &self.backup.folder.broker_name
    }

    /// Whether this set has adopted the other one, which has written nothing since.
    fn replaces(&self, other: &Self) -> bool {
        let adopted = self.description.iter().flat_map(|own| &own.adopted);
        adopted.into_iter().any(|id| id == other.cluster_id())
            && other.backup.newest_ms() < self.backup.newest_ms()
    }
}

impl fmt::Display for Candidate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let set = &self.backup.folder.broker_name;
        write!(
            f,
            "{set}, cluster id {}: {}",
            self.cluster_id(),
            self.ranges()
        )?;
        let description = match &self.description {
            Ok(description) => description,
            Err(error) => return write!(f, "; {error}"),
        };
        if !description.adopted.is_empty() {
            write!(f, "; it has adopted {}", description.adopted.join(", "))?;
        }
        if let Some(cluster) = &description.cluster {
            write!(
                f,
                "; it ran in {cluster} on {}",
                description.members.join(", ")
            )?;
        }
        let siblings = description.siblings.iter();
        let siblings = Vec::from_iter(siblings.map(|(name, id)| format!("{name} {id}")));
        match siblings.is_empty() {
            true => Ok(()),
            false => write!(f, ", beside {}", siblings.join(", ")),
        }
    }
}

/// Returns the backup with one of the `named` ids, or else the only one that no other has replaced.
pub fn choose(mut candidates: Vec<Candidate>, named: &[String]) -> anyhow::Result<Candidate> {
    let is_any_named = candidates.iter().any(|c| named.contains(c.cluster_id()));
    let counts = |candidate: &Candidate| match is_any_named {
        true => named.contains(candidate.cluster_id()),
        false => !candidates.iter().any(|other| other.replaces(candidate)),
    };
    let counting: Vec<usize> = (0..candidates.len())
        .filter(|nth| counts(&candidates[*nth]))
        .collect();
    if let [only] = counting[..] {
        return Ok(candidates.swap_remove(only));
    }
    let lines: String = candidates.iter().map(|c| format!("\n  {c}")).collect();
    bail!(
        "it has {} backups, for example after a restore or a rehearsal. Choose one with --cluster-id:{lines}",
        candidates.len()
    )
}

/// Refuses backups of different clusters. Each comes with whether its set had others to choose from: two sets that have one backup
/// each were not mixed up.
pub fn refuse_mixed(chosen: &[(Candidate, bool)]) -> anyhow::Result<()> {
    for (nth, (one, had_choice)) in chosen.iter().enumerate() {
        let others = chosen[nth + 1..]
            .iter()
            .filter(|other| *had_choice || other.1);
        for (other, _) in others {
            if let Some(why) = one.is_apart_from(other) {
                bail!("these backups were not written by one cluster: {why}\n  {one}\n  {other}");
            }
        }
    }
    Ok(())
}
