//! Checks the metadata store: reads every row, with RocksDB's checksums.

use raftmq_store::LastApplied;
use raftmq_store::kv::{self, Family, ReadOnlyKv};

use super::report::Report;
use crate::directory::Directory;

/// Reads the metadata; returns the last applied entry.
pub fn check(directory: &Directory, report: &mut Report) -> LastApplied {
    let dir = directory.file("metadata");
    if !dir.exists() {
        report.note("metadata", "none: rebuilt from the log at the next start");
        return LastApplied::default();
    }
    let read = ReadOnlyKv::open(&dir).and_then(|kv| {
        let mut rows = 0u64;
        for family in Family::ALL {
            kv::for_each(&kv, family, |_, _| {
                rows += 1;
                Ok(())
            })?;
        }
        Ok((LastApplied::read(&kv)?, rows))
    });
    match read {
        Ok((applied, rows)) => {
            report.good("metadata", format!("{rows} rows read"));
            applied
        }
        Err(error) => {
            report.damage("metadata", error.to_string());
            LastApplied::default()
        }
    }
}
