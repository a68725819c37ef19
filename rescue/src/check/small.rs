//! Checks the small files: identity, vote, and how the last process ended.

use raftmq_raft::rescue::{Identity, vote_term};
use raftmq_store::commitlog::entry_index::EntryIndex;
use raftmq_store::commitlog::format::{parse_segment_name, segment_name};
use raftmq_store::commitlog::marks::Mark;
use raftmq_store::vfs::{FileSystem, ReadOnlyFs};

use super::report::Report;
use crate::directory::{Directory, constants};

/// Reads all of them.
pub fn check(directory: &Directory, report: &mut Report) {
    let has_log = !directory.log.bases.is_empty();
    match Identity::read(&ReadOnlyFs, &directory.path) {
        Ok(Some(identity)) => report.good("identity", who(&identity)),
        Ok(None) if has_log => report.damage("identity", "missing, and there is a log"),
        Ok(None) => report.note("identity", "none yet"),
        Err(error) => report.damage("identity", error.to_string()),
    }
    if let Err(error) = constants(&directory.path) {
        report.damage("format", error.to_string());
    }
    match vote_term(&ReadOnlyFs, &directory.path) {
        Ok(Some(_)) if !has_equal_votes(directory) => {
            report.damage(
                "vote",
                "its two copies differ: the next start rewrites it from the newer valid copy",
            );
        }
        Ok(Some(term)) => report.good("vote", format!("in term {term}")),
        Ok(None) if has_log => report.damage("vote", "missing, and there is a log"),
        Ok(None) => report.note("vote", "none yet"),
        Err(error) => report.damage("vote", error.to_string()),
    }
    for name in ["log_start", "checkpoint", "anchor"] {
        let path = directory.file("commitlog").join(name);
        if let Err(error) = Mark::load(&ReadOnlyFs, &path) {
            report.damage("marks", error.to_string());
        }
    }
    let notes = [
        (
            "abort",
            "the last process was killed, or the machine went down",
        ),
        ("doubt", "the end of the log may be missing"),
        (
            "quarantine",
            "the end of the log may be missing: it waits for a leader before it votes",
        ),
    ];
    for (name, says) in notes {
        if ReadOnlyFs.exists(&directory.file(name)) {
            report.note("last stop", says);
        }
    }
    check_indexes(directory, report);
}

fn who(identity: &Identity) -> String {
    let set = &identity.set;
    match &identity.membership {
        None => format!("of the set {set}, not a member yet"),
        Some(belongs) => {
            let removed = if belongs.removed {
                ", removed from it"
            } else {
                ""
            };
            let (name, id) = (&belongs.name, belongs.node_id);
            format!("{name} (id {id}) of the set {set}{removed}")
        }
    }
}

fn has_equal_votes(directory: &Directory) -> bool {
    let bytes = ReadOnlyFs.read(&directory.file("commitlog/vote"));
    let bytes = bytes.unwrap_or_default();
    let (one, other) = bytes.split_at(bytes.len() / 2);
    one == other
}

/// Checks the sparse indexes beside the segments.
fn check_indexes(directory: &Directory, report: &mut Report) {
    let dir = directory.file("commitlog/segments");
    let names = ReadOnlyFs.list(&dir).unwrap_or_default();
    for base in names
        .iter()
        .filter_map(|name| parse_segment_name(name.strip_suffix(".idx")?))
    {
        let path = dir.join(format!("{}.idx", segment_name(base)));
        let loaded = match ReadOnlyFs.read(&path) {
            Ok(bytes) => EntryIndex::default().load_segment(base, &bytes),
            Err(error) => Err(raftmq_store::StoreError::io("read", error)),
        };
        if let Err(error) = loaded {
            report.damage("sparse index", format!("{}: {error}", path.display()));
        }
    }
}
