//! The broker's view of a standby, and the truncation with which one follows its set again (`service/lost_branch.rs`).

use std::path::PathBuf;

use raftmq_store::Store;

use crate::log::lost_entries;
use crate::members::notes;
use crate::replica::Replica;
use crate::replica::open::log_options;
use crate::rescue::replaced_ancestors;
use crate::shared::Shared;

impl Replica {
    /// Whether this standby has ended only to remove entries that its set has lost. Shut it down and open it again.
    pub fn needs_reopening(&self) -> bool {
        self.shared.divergence.rewind.get().is_some()
    }

    /// Returns the files with such entries, each with its number of messages. May block.
    ///
    /// # Errors
    /// I/O.
    pub fn lost_entries(&self) -> std::io::Result<Vec<(PathBuf, u64)>> {
        let fs = self.shared.environment.storage.fs.as_ref();
        lost_entries::list(fs, &self.shared.options.store_dir)
    }

    /// Returns the name and client address of the standby of a generation that this one has replaced, until a standby joins.
    pub fn former_standby(&self) -> Option<(String, String)> {
        let replaced = replaced_ancestors(&self.shared.store.state);
        let mut notes = notes::all(&self.shared).into_iter();
        let note = notes.find(|note| {
            note.standby && replaced.iter().any(|one| one.cluster_id == note.cluster_id)
        })?;
        Some((note.name, note.client_addr))
    }
}

/// Closes the store, and then removes the saved entries. An open store never truncates applied ones.
pub(super) fn close(shared: &Shared) -> raftmq_store::Result<()> {
    let Some(&(first, last)) = shared.divergence.rewind.get() else {
        return shared.close();
    };
    let _lock = shared.lock.lock().take();
    shared.close()?;
    let (environment, options) = (&shared.environment, &shared.options);
    let log = Store::open_log(
        &environment.storage,
        &options.store_dir,
        &log_options(environment, options),
    )?;
    // If the log has changed since the file was written, the next run compares it again.
    let (purged, end) = log.bounds();
    let truncated = match end == Some(last) && purged.is_none_or(|id| id.index < first) {
        true => log.wait(|done| log.truncate_after(first.checked_sub(1), done)),
        false => Ok(()),
    };
    log.close();
    truncated
}
