//! Checks the log entry by entry, and everything derived from it.

use indicatif::HumanBytes;
use raftmq_store::commitlog::tail::RawEntry;
use raftmq_store::{Applied, LastApplied};

use super::keys::Keys;
use super::queues::Queues;
use super::report::Report;
use crate::directory::Directory;
use crate::log::Found;
use crate::progress::Progress;

/// Bytes of log whose queue entries are compared at once.
const BATCH: usize = 4 * 1024 * 1024;

/// Reads the log from its start to its end.
pub fn check(
    directory: &Directory,
    metadata: &LastApplied,
    report: &mut Report,
) -> anyhow::Result<()> {
    let (start, bound) = (directory.start(), directory.bound());
    let mut queues = Queues::open(directory, report);
    let mut keys = Keys::open(directory, report)?;
    let mut walk = directory.log.walk(start, directory.log_start());
    let mut applied = AppliedEntry::new(metadata.applied, directory.log_start());
    let mut progress = Progress::new("reading the log", bound.saturating_sub(start));
    let (mut entries, mut last) = (0u64, None);
    let (mut batch, mut bytes) = (Vec::<RawEntry>::new(), 0);
    while let Some(found) = walk.next()? {
        match found {
            Found::Entry(entry) => {
                entries += 1;
                last = Some(entry.header);
                applied.look(&entry);
                keys.add(&entry);
                progress.add(entry.bytes.len() as u64);
                bytes += entry.bytes.len();
                batch.push(entry);
                if bytes >= BATCH {
                    queues.compare(&batch, &directory.log)?;
                    batch.clear();
                    bytes = 0;
                }
            }
            Found::Damage { from, to } => {
                keys.skip(from, to);
                let path = directory.log.path(from);
                let len = HumanBytes(to - from);
                let says = format!(
                    "{}: nothing readable from position {from} to {to} ({len})",
                    path.display()
                );
                report.damage("log", says);
            }
        }
    }
    queues.compare(&batch, &directory.log)?;
    drop(progress);
    let end = walk.position();
    if end < bound {
        let path = directory.log.path(end);
        report.damage("log", format!(
            "{}: it can be read up to position {end}, and had been written up to {bound}: its end is missing",
            path.display()
        ));
    }
    let range = last.map_or("empty".to_owned(), |last| {
        let (index, term) = (last.index, last.term);
        format!(
            "{entries} entries, {}, the last one {index} of term {term}",
            HumanBytes(end - start)
        )
    });
    report.good("log", range);
    queues.finish(report);
    keys.finish(end, report);
    applied.finish(last.map(|last| last.index), report);
    Ok(())
}

/// The last applied entry in the metadata, and whether the log has it.
struct AppliedEntry {
    applied: Option<Applied>,
    found: Option<bool>,
}

impl AppliedEntry {
    fn new(applied: Option<Applied>, start: Option<Applied>) -> Self {
        let before = |a: &Applied| start.is_some_and(|start| a.index <= start.index);
        Self {
            applied,
            found: applied.filter(before).map(|_| true),
        }
    }

    fn look(&mut self, entry: &RawEntry) {
        let Some(applied) = self.applied.filter(|a| a.index == entry.header.index) else {
            return;
        };
        let same = applied.term == entry.header.term;
        self.found = Some(same && (applied.crc == 0 || applied.crc == entry.header.crc));
    }

    fn finish(&self, last: Option<u64>, report: &mut Report) {
        let Some(applied) = self.applied else {
            return;
        };
        let index = applied.index;
        match self.found {
            Some(true) => report.good("metadata", format!("as of entry {index}, which is in the log")),
            Some(false) => report.damage("metadata", format!("as of an entry {index} that is not the one in the log")),
            None if last.is_none_or(|last| index > last) => report.note("metadata", format!(
                "as of entry {index}, beyond the log's end: the next start goes back to a snapshot"
            )),
            None => report.note("metadata", format!("as of entry {index}, which cannot be read")),
        }
    }
}
