//! Changing the files of a log that gets shorter.

use std::path::Path;
use std::sync::atomic::Ordering;

use super::SegmentWriter;
use crate::commitlog::marks::Mark;
use crate::commitlog::progress::WriteProgress;
use crate::error::{Result, StoreError};
use crate::io_error::is_no_space;
use crate::vfs::{FileSystem, is_present, replace_or_write_over};

/// Replaces the log-start file, unless it names a later start already. On a full disk it is overwritten in place,
/// because the purge makes space.
pub(in crate::commitlog) fn replace_log_start(
    fs: &dyn FileSystem,
    dir: &Path,
    progress: &WriteProgress,
    start: u64,
    content: &[u8],
) -> Result<()> {
    let mut noted = progress.noted_start.lock();
    if start < *noted {
        return Ok(());
    }
    let replaced = replace_or_write_over(fs, &dir.join("log_start"), content);
    replaced.map_err(|e| StoreError::io("replace the log-start file", e))?;
    *noted = start;
    Ok(())
}

impl SegmentWriter {
    pub(super) fn truncate(&mut self, end: u64, checkpoint: Option<Mark>) -> Result<()> {
        self.check()?;
        self.lower_checkpoint(checkpoint)?;
        let written = {
            let _moving = self.progress.moving.lock();
            self.progress.epoch.fetch_add(1, Ordering::AcqRel);
            let written = self.progress.written.fetch_min(end, Ordering::AcqRel);
            self.progress.durable.fetch_min(end, Ordering::AcqRel);
            written
        };
        // Kept for another attempt, in case the disk is full now.
        self.touched = self.touched.max(written);
        // The marker comes first. Otherwise the next start would take the cleared bytes for lost ones.
        self.mark(end)?;
        self.sync_marker()?;
        // The segment in which the last entry ends stays, even when the entry fills it.
        let size = self.segments.size();
        let last_base = end.saturating_sub(1) / size * size;
        self.asked_at = u64::MAX;
        self.segments.forget(|base| base > last_base);
        self.segments.unlink_doomed()?;
        // Replicas with the same log have the same bytes, also in the rest of a segment that gets a pad later.
        if let Some(segment) = self.segments.containing(end) {
            segment.forget_verified();
            segment.clear(end, self.touched.min(segment.base + segment.size))?;
        }
        self.touched = end;
        Ok(())
    }

    /// Begins the log anew at `start`.
    pub(super) fn restart(&mut self, start: u64, log_start: &[u8]) -> Result<()> {
        self.check()?;
        self.remove_checkpoint()?;
        self.asked_at = u64::MAX;
        self.mark(0)?;
        self.sync_marker()?;
        let (fs, progress) = (self.fs.as_ref(), &self.progress);
        replace_log_start(fs, &self.dir, progress, start, log_start)?;
        self.segments.forget(|_| true);
        self.segments.unlink_doomed()?;
        self.progress.set_no_space(false);
        let _moving = self.progress.moving.lock();
        self.progress.epoch.fetch_add(1, Ordering::AcqRel);
        self.progress.written.store(start, Ordering::Release);
        self.progress.durable.store(start, Ordering::Release);
        Ok(())
    }

    /// Sets the checkpoint back, never forward: the sparse indexes are only as new as the present checkpoint.
    fn lower_checkpoint(&self, most: Option<Mark>) -> Result<()> {
        let path = self.dir.join("checkpoint");
        let present = Mark::load(self.fs.as_ref(), &path).unwrap_or_default();
        match (present, most) {
            (Some(present), Some(most)) if present.index <= most.index => Ok(()),
            (Some(_), Some(most)) => match most.save(self.fs.as_ref(), &path) {
                // Without a checkpoint the next start checks more of the log.
                Err(error) if is_no_space(&error) => self.remove_checkpoint(),
                saved => saved,
            },
            _ => self.remove_checkpoint(),
        }
    }

    fn remove_checkpoint(&self) -> Result<()> {
        let path = self.dir.join("checkpoint");
        if !is_present(self.fs.as_ref(), &path)? {
            return Ok(());
        }
        let removed = self.fs.remove_file(&path);
        removed
            .and_then(|()| self.fs.sync_dir(&self.dir))
            .map_err(|e| StoreError::io("remove the checkpoint", e))
    }
}
