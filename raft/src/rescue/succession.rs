//! The slave of a pair starts a new generation, and the old master stops.
//!
//! The running slave only writes the file [`PROMOTED`]. Its next start does the work, and a start that is killed meanwhile
//! repeats it. A replaced master gets that file too, beside [`REPLACED`]. So an operator who deletes the latter to go back to
//! the old master starts a new generation as well.

use std::path::Path;

use raftmq_store::StoreError;
use raftmq_store::vfs::{FileSystem, is_present};

use super::alone::{Amend, start_generation_on};
use super::generation::Origin;
pub use super::generation::{PROMOTED, REPLACED};
use crate::environment::Environment;
use crate::error::RaftError;
use crate::identity::Identity;
use crate::options::ReplicaOptions;

/// Carries out a promotion, if one was asked for. The caller holds the lock of the directory.
///
/// # Errors
/// [`RaftError::Hopeless`]: the directory has a successor. As [`go_alone`](super::go_alone).
pub fn before_start(environment: &Environment, options: &ReplicaOptions) -> Result<(), RaftError> {
    let (fs, dir) = (environment.storage.fs.as_ref(), &options.store_dir);
    let is_promoted = is_present(fs, &dir.join(PROMOTED))?;
    if is_present(fs, &dir.join(REPLACED))? {
        // An older program has written only one of the two files.
        if !is_promoted {
            mark(fs, &dir.join(PROMOTED), GOING_BACK)?;
        }
        return Err(RaftError::Hopeless(replaced(options, "another broker")));
    }
    if !is_promoted {
        return Ok(());
    }
    let belongs = Identity::read(fs, dir)?.and_then(|identity| identity.membership);
    let name = belongs.map_or_else(|| options.self_name.clone(), |belongs| belongs.name);
    let amend: Amend<'_> = &mut |_, _| Ok(());
    let made = start_generation_on(
        environment,
        dir,
        options.segment_size,
        (&options.set, &|_| name.clone()),
        (Origin::Recovery, amend),
        &mut |_| {},
    )?;
    tracing::warn!(
        cluster_id = made.cluster_id,
        last_index = made.last_index,
        "this slave is the master now; the old master can join it with an empty directory"
    );
    Ok(())
}

const GOING_BACK: &str = "if the file `replaced` is deleted, the next start makes this store a new generation of its set";

/// Keeps a master that has a successor from starting again.
///
/// # Errors
/// I/O.
pub fn mark_replaced(fs: &dyn FileSystem, dir: &Path, why: &str) -> Result<(), StoreError> {
    // In this order, because the second file alone would make the old master take over.
    mark(fs, &dir.join(REPLACED), why)?;
    mark(fs, &dir.join(PROMOTED), GOING_BACK)
}

/// Writes one of the two files, durably.
///
/// # Errors
/// I/O.
pub fn mark(fs: &dyn FileSystem, path: &Path, why: &str) -> Result<(), StoreError> {
    let written = fs.replace(path, format!("{why}\n").as_bytes());
    written.map_err(|e| StoreError::io(format!("write {}", path.display()), e))
}

/// Why the old master does not serve, and what to do.
pub fn replaced(options: &ReplicaOptions, successor: &str) -> String {
    let dir = options.store_dir.display();
    format!(
        "this broker is no longer the master of {}: {successor} has replaced it. {dir} is kept, and may have messages \
         that the new master lacks (mqstore dump shows them). Move it away and start this broker again: it joins as the \
         slave. Only if the new master is lost for good, run `mqstore recover-alone {dir} --accept-data-loss` instead: all that the new \
         master has stored is lost then",
        options.set
    )
}
