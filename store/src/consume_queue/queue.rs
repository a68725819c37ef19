//! One queue of one topic: its offsets, its blocks and the newest entries. Open files are shared by the whole table,
//! so that a hundred thousand queues need little memory and few descriptors.
//!
//! Architecture invariant: only apply raises `max`, after the entries are in memory or in a file. Only trimming raises
//! `min`, before it deletes files. Slots outside of `[min, written)` are garbage and never read. `[written, max)` is in
//! memory, see `write_behind`.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bytes::{Bytes, BytesMut};
use parking_lot::{Mutex, MutexGuard};

use super::entry::QueueEntry;
use super::gaps;
use super::placement::Placement;
use super::shared::{QueueFile, TableShared};
use super::tail::QueueTail;
use super::{ENTRY_LEN, file_end, file_of, position_of};
use crate::error::{Result, StoreError};
use crate::io_error::is_damage;
use crate::stored::MAX_QUEUE_OFFSET;
use crate::vfs::{File, page_cache};

/// Unit for testing whether a file is readable, bytes: whole pages and whole entries.
const PART: usize = 5 << 12;

/// The `saved_max` of a queue that no checkpoint has covered yet.
pub(super) const NOT_SAVED: i64 = -1;

/// One queue of one topic.
pub struct ConsumeQueue {
    pub(super) shared: Arc<TableShared>,
    pub(crate) topic: Arc<str>,
    pub(super) id: i32,
    /// The topic was deleted. The directory may belong to another queue now.
    gone: AtomicBool,
    uid: AtomicU64,
    min: AtomicI64,
    pub(super) max: AtomicI64,
    /// Entries that are in no file yet.
    pub(super) tail: Mutex<QueueTail>,
    /// Locked while files are written or deleted.
    files: Mutex<()>,
    pub(super) placement: Mutex<Placement>,
    /// No message of the queue lies before this position of the log. It saves most trims a read.
    pub(super) first_position: AtomicU64,
    /// `max` at the cut of the last checkpoint.
    pub(super) saved_max: AtomicI64,
    /// Whether the queue is in the table's list of changes.
    pub(super) changed: AtomicBool,
    pub(super) this: Weak<Self>,
}

impl ConsumeQueue {
    /// A queue with the entries `[min, max)`. Touches no file.
    pub(super) fn new(
        shared: Arc<TableShared>,
        topic: Arc<str>,
        id: i32,
        min: i64,
        max: i64,
    ) -> Arc<Self> {
        let uid = shared.new_uid();
        Arc::new_cyclic(|this| Self {
            shared,
            topic,
            id,
            gone: AtomicBool::new(false),
            uid: AtomicU64::new(uid),
            min: AtomicI64::new(min),
            max: AtomicI64::new(max),
            tail: Mutex::default(),
            files: Mutex::default(),
            placement: Mutex::default(),
            first_position: AtomicU64::new(0),
            saved_max: AtomicI64::new(NOT_SAVED),
            changed: AtomicBool::new(false),
            this: this.clone(),
        })
    }

    /// First offset that the queue still has.
    pub fn min(&self) -> i64 {
        self.min.load(Ordering::Acquire)
    }

    /// Offset of the next message.
    pub fn max(&self) -> i64 {
        self.max.load(Ordering::Acquire)
    }

    pub(super) fn uid(&self) -> u64 {
        self.uid.load(Ordering::Acquire)
    }

    pub(super) fn is_gone(&self) -> bool {
        self.gone.load(Ordering::Acquire)
    }

    /// Raises `min`; never lowers it.
    pub(super) fn raise_min(&self, min: i64) {
        self.min.fetch_max(min, Ordering::AcqRel);
        self.note_changed();
    }

    /// Lowers `min`: the queue was cut back to before its first entry, or has got earlier entries.
    pub(super) fn lower_min(&self, min: i64) {
        self.min.fetch_min(min, Ordering::AcqRel);
        self.first_position.store(0, Ordering::Release);
        self.note_changed();
    }

    /// Takes the queue out of use: nothing of it is read, written or deleted any more.
    pub(super) fn retire(&self) {
        let _files = self.files.lock();
        self.gone.store(true, Ordering::Release);
        self.drop_tail();
        self.keep_places(0..0);
    }

    /// Locks the files for writing or deleting. `None` when they no longer belong to this queue.
    pub(super) fn own_files(&self) -> Option<MutexGuard<'_, ()>> {
        let guard = self.files.lock();
        (!self.is_gone()).then_some(guard)
    }

    pub(super) fn place(&self, uid: u64, number: u64) -> QueueFile<'_> {
        QueueFile {
            uid,
            topic: &self.topic,
            id: self.id,
            number,
        }
    }

    /// Its name in errors, like "consume queue orders-3".
    pub(super) fn name(&self) -> String {
        format!("consume queue {}-{}", self.topic, self.id)
    }

    /// Adds an entry to the batch that [`super::QueueTable::publish`] ends. Returns true for the first entry of the
    /// batch.
    pub fn stage(&self, entry: QueueEntry) -> bool {
        self.tail.lock().stage(entry)
    }

    /// As [`ConsumeQueue::stage`], for several entries.
    pub(crate) fn stage_all(&self, entries: impl Iterator<Item = QueueEntry>) -> bool {
        let mut tail = self.tail.lock();
        entries.fold(false, |is_first, entry| tail.stage(entry) | is_first)
    }

    /// Empties the queue and lets it continue at the offset `next`, after a snapshot was installed.
    ///
    /// # Errors
    /// I/O; an offset that no queue can have.
    pub fn start_at(&self, next: i64) -> Result<()> {
        self.check_offset(next)?;
        let Some(_files) = self.own_files() else {
            return Ok(());
        };
        self.drop_tail();
        self.min.store(next, Ordering::Release);
        self.max.store(next, Ordering::Release);
        self.first_position.store(0, Ordering::Release);
        self.shared.gaps.keep(&self.topic, self.id, next..next);
        self.keep_places(0..0);
        self.delete_files()
    }

    /// Deletes the queue's directory.
    pub(super) fn delete_files(&self) -> Result<()> {
        let dir = self.shared.queue_dir(&self.topic, self.id);
        // Before, so that a checkpoint does not take the missing files for damage.
        self.close_files();
        let removed = self.shared.remove_dir(&dir);
        self.close_files();
        removed
    }

    /// Readers may still put the descriptor of a deleted file back. Under a new uid nothing finds it.
    fn close_files(&self) {
        let old = self.uid.swap(self.shared.new_uid(), Ordering::AcqRel);
        let closed = self.shared.descriptors.lock().remove(|(uid, _)| uid == old);
        drop(closed);
    }

    fn check_offset(&self, offset: i64) -> Result<()> {
        if (0..=MAX_QUEUE_OFFSET).contains(&offset) {
            return Ok(());
        }
        Err(StoreError::corrupt(
            self.name(),
            format!("no queue has the offset {offset}"),
        ))
    }

    /// Writes entries at their offsets, after the entries in memory. Existing entries are written again, trimmed ones
    /// are left out. For the apply thread.
    ///
    /// # Errors
    /// I/O. Readers do not see the entries that were not written.
    pub fn write(&self, entries: &[QueueEntry]) -> Result<()> {
        self.write_out()?;
        let Some(_files) = self.own_files() else {
            return Ok(());
        };
        let mut rest = entries;
        while let Some(first) = rest.first().map(|e| e.queue_offset) {
            self.check_offset(first)?;
            if first < self.min() {
                rest = &rest[1..];
                continue;
            }
            if first > self.max() {
                self.cut_gap(first)?;
            }
            let (run, after) = rest.split_at(run_len(rest));
            self.write_runs(run)?;
            self.max
                .fetch_max(first + run.len() as i64, Ordering::AcqRel);
            self.note_changed();
            rest = after;
        }
        Ok(())
    }

    /// Clears the slots between `max` and an entry that leaves a gap, so that garbage does not look like entries.
    fn cut_gap(&self, next: i64) -> Result<()> {
        let max = self.max();
        self.clear_packed(max..next)?;
        let mut cuts = vec![(file_of(max), position_of(max))];
        if file_of(next) != file_of(max) {
            cuts.push((file_of(next), 0));
        }
        for (number, len) in cuts {
            let place = self.place(self.uid(), number);
            if let Some(file) = self.shared.existing(place)? {
                let failed = |e| StoreError::io(format!("cut {}", self.name()), e);
                if file.len().map_err(failed)? > len {
                    file.set_len(len).map_err(failed)?;
                    self.note_written(number);
                }
            }
        }
        Ok(())
    }

    /// Writes entries in any order, whatever `min` and `max` are.
    pub(super) fn write_runs(&self, entries: &[QueueEntry]) -> Result<()> {
        let mut rest = entries;
        while !rest.is_empty() {
            rest = &rest[self.write_some(&rest[..run_len(rest)])?..];
        }
        Ok(())
    }

    /// As [`ConsumeQueue::write_runs`], to the queue's own files.
    pub(super) fn write_to_files(&self, entries: &[QueueEntry]) -> Result<()> {
        let mut rest = entries;
        while !rest.is_empty() {
            let (run, after) = rest.split_at(run_len(rest));
            self.write_run(run)?;
            rest = after;
        }
        Ok(())
    }

    /// Writes consecutive entries of one file.
    fn write_run(&self, run: &[QueueEntry]) -> Result<()> {
        let Some(first) = run.first() else {
            return Ok(());
        };
        let mut bytes = BytesMut::with_capacity(run.len() * ENTRY_LEN);
        run.iter().for_each(|entry| entry.encode(&mut bytes));
        let number = file_of(first.queue_offset);
        let bytes = [bytes.freeze()];
        let at = position_of(first.queue_offset);
        match self.write_at(number, &bytes, at) {
            // A bad sector in the same page.
            Err(error) if is_damage(&error) => {
                self.make_anew(number, &error)?;
                self.write_at(number, &bytes, at)?;
            }
            written => written?,
        }
        self.note_written(number);
        Ok(())
    }

    fn write_at(&self, number: u64, bytes: &[Bytes], at: u64) -> Result<()> {
        let file = self.shared.made(self.place(self.uid(), number))?;
        let written = file.write_all_vectored_at(bytes, at);
        written.map_err(|e| StoreError::io(format!("write {}", self.name()), e))
    }

    /// Creates an unreadable file again from its readable parts. The rest is written again from the log.
    #[cold]
    fn make_anew(&self, number: u64, error: &StoreError) -> Result<()> {
        tracing::error!(%error, "a file of a consume queue is unreadable: it is created again");
        let failed = |e| StoreError::io(format!("make {} anew", self.name()), e);
        let mut kept = Vec::new();
        if let Some(file) = self.shared.existing(self.place(self.uid(), number))? {
            for at in (0..file.len().map_err(failed)?).step_by(PART) {
                let read = self.read_part(&*file, at);
                kept.extend(read.ok().map(|part| (at, [part])));
            }
        }
        let path = self.shared.path(&self.topic, self.id, number);
        match self.shared.fs.remove_file(&path) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
                return Err(StoreError::io(format!("delete {}", path.display()), e));
            }
            _ => {}
        }
        let dir = self.shared.queue_dir(&self.topic, self.id);
        self.shared.dirty.lock().dir(dir);
        self.close_files();
        let file = self.shared.made(self.place(self.uid(), number))?;
        for (at, part) in kept {
            file.write_all_vectored_at(&part, at).map_err(failed)?;
        }
        self.note_written(number);
        self.note_damaged();
        Ok(())
    }

    /// Bytes of a file from `at` on, [`PART`] at most.
    fn read_part(&self, file: &dyn File, at: u64) -> Result<Bytes> {
        let read = file.len().and_then(|len| {
            let mut part = vec![0; PART.min(len.saturating_sub(at) as usize)];
            file.read_exact_at(&mut part, at).map(|()| part.into())
        });
        read.map_err(|e| StoreError::io(format!("read {}", self.name()), e))
    }

    /// The error of a file that the disk cannot read whole; `None` for a readable one.
    fn unreadable(&self, number: u64) -> Result<Option<StoreError>> {
        let Some(file) = self.shared.existing(self.place(self.uid(), number))? else {
            return Ok(None);
        };
        let failed = |e| StoreError::io(format!("read {}", self.name()), e);
        for at in (0..file.len().map_err(failed)?).step_by(PART) {
            match self.read_part(&*file, at) {
                Err(error) if is_damage(&error) => return Ok(Some(error)),
                read => drop(read?),
            }
        }
        Ok(None)
    }

    /// Creates files again that the disk cannot read whole. A partial write would leave them unreadable. For a queue
    /// that is repaired.
    ///
    /// # Errors
    /// I/O.
    pub fn give_up_unreadable(&self) -> Result<()> {
        self.unpack_unreadable()?;
        let (gaps, last) = (self.gaps(), file_of(self.written()));
        // A jump of the offsets passes hundreds of millions of files.
        let next = |at: &i64| Some(gaps::behind(&gaps, file_end(*at)));
        let numbers = std::iter::successors(Some(self.min()), next).map(file_of);
        for number in numbers.take_while(|number| *number <= last) {
            // Apply waits while the files are locked, so they are tested before.
            let Some(error) = self.unreadable(number)? else {
                continue;
            };
            let Some(_files) = self.own_files() else {
                return Ok(());
            };
            self.make_anew(number, &error)?;
        }
        Ok(())
    }

    fn note_written(&self, number: u64) {
        let mut dirty = self.shared.dirty.lock();
        dirty.file((self.uid(), number), &self.topic, self.id);
    }

    /// Writes entries again, in any order, where files should have them. Leaves out others, and does not change `max`.
    /// For any thread.
    ///
    /// # Errors
    /// I/O.
    pub fn repair(&self, entries: &[QueueEntry]) -> Result<()> {
        let Some(_files) = self.own_files() else {
            return Ok(());
        };
        self.first_position.store(0, Ordering::Release);
        let kept = self.min()..self.written();
        let wanted = entries.iter().filter(|e| kept.contains(&e.queue_offset));
        let wanted: Vec<QueueEntry> = wanted.copied().collect();
        self.write_runs(&wanted)
    }

    /// Up to `max` entries from `from` on; from [`ConsumeQueue::min`] on when that is greater. The first one can have a
    /// higher offset, behind a gap.
    ///
    /// # Errors
    /// I/O. [`StoreError::Corrupt`] when an entry is missing in its file; the queue counts as damaged then.
    pub fn read(&self, from: i64, max: usize) -> Result<Vec<QueueEntry>> {
        let limit = i64::try_from(max).unwrap_or(i64::MAX);
        loop {
            let uid = self.uid();
            let start = from.max(self.min());
            let read = self.read_behind_gaps(uid, start, limit);
            if self.is_gone() {
                return Ok(Vec::new());
            }
            // The queue was trimmed or restarted meanwhile: the first entries may be deleted, or partly zeroed.
            if self.uid() != uid || self.min() > start {
                continue;
            }
            if read.as_ref().is_err_and(is_damage) {
                self.note_damaged();
            }
            return read;
        }
    }

    /// As [`ConsumeQueue::read`], but it never waits for the disk. It returns `None` instead, and for any error.
    pub fn read_cached(&self, from: i64, max: usize) -> Option<Vec<QueueEntry>> {
        let (uid, limit) = (self.uid(), i64::try_from(max).unwrap_or(i64::MAX));
        let start = from.max(self.min());
        let read = page_cache::only(|| self.read_behind_gaps(uid, start, limit));
        read.ok()
            .filter(|_| !self.is_gone() && self.uid() == uid && self.min() <= start)
    }

    /// Up to `limit` entries from `from` on.
    pub(super) fn read_behind_gaps(
        &self,
        uid: u64,
        from: i64,
        limit: i64,
    ) -> Result<Vec<QueueEntry>> {
        let gaps = self.shared.gaps.of(&self.topic, self.id);
        let (mut out, mut at) = (Vec::new(), from);
        loop {
            at = gaps::behind(&gaps, at);
            let left = limit - out.len() as i64;
            let next = gaps.iter().find(|gap| gap.start > at);
            let end = next.map_or(self.max(), |gap| gap.start.min(self.max()));
            let end = end.min(at.saturating_add(left));
            if at >= end {
                return Ok(out);
            }
            let read = self.read_range(uid, at, end)?;
            match out.is_empty() {
                true => out = read,
                false => out.extend(read),
            }
            at = end;
        }
    }

    /// All entries of `[from, end)`, which has no gap.
    pub(super) fn read_range(&self, uid: u64, from: i64, end: i64) -> Result<Vec<QueueEntry>> {
        // Memory comes before the files: entries leave memory only after they were written.
        let newest = self.tail.lock().range(from, end).to_vec();
        let filed = newest.first().map_or(end, |e| e.queue_offset);
        let mut out = Vec::new();
        let mut at = from;
        while at < filed {
            let (block, place_end) = self.placement.lock().find(at);
            let stop = filed.min(file_end(at)).min(place_end);
            let missing = |detail: &str| {
                StoreError::corrupt(self.name(), format!("entries {at} to {stop}: {detail}"))
            };
            if let Some(block) = block {
                out.extend(self.read_block(block, at..stop)?);
                if out.len() as i64 != stop - from {
                    return Err(missing("a packed slot is missing or has a wrong checksum"));
                }
                at = stop;
                continue;
            }
            let file = self.shared.existing(self.place(uid, file_of(at)))?;
            let file = file.ok_or_else(|| missing("no file"))?;
            let mut bytes = vec![0; (stop - at) as usize * ENTRY_LEN];
            if let Err(error) = file.read_exact_at(&mut bytes, position_of(at)) {
                let needed = position_of(at) + bytes.len() as u64;
                if error.kind() != std::io::ErrorKind::WouldBlock
                    && file.len().is_ok_and(|len| len < needed)
                {
                    return Err(missing("the file is too short"));
                }
                return Err(StoreError::io(format!("read {}", self.name()), error));
            }
            for (offset, slot) in (at..stop).zip(bytes.as_chunks::<ENTRY_LEN>().0) {
                let entry = QueueEntry::decode(offset, slot);
                out.push(entry.ok_or_else(|| missing("a slot was never written"))?);
            }
            at = stop;
        }
        if out.is_empty() {
            return Ok(newest);
        }
        out.extend(newest);
        Ok(out)
    }

    /// Whether its last file is long enough, for a queue that was just opened. Does not read the slot.
    pub(super) fn reaches_its_end(&self) -> Result<bool> {
        let Some(last) = self.placement.lock().in_files().next_back() else {
            return Ok(true);
        };
        let path = self.shared.path(&self.topic, self.id, file_of(last));
        let needed = position_of(last) + ENTRY_LEN as u64;
        match self.shared.fs.open(&path, false).and_then(|f| f.len()) {
            Ok(len) => Ok(len >= needed),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(false),
            Err(e) => Err(StoreError::io(format!("stat {}", path.display()), e)),
        }
    }

    /// Marks the queue as damaged, unless its topic was deleted.
    pub(super) fn note_damaged(&self) {
        let mut damaged = self.shared.damaged.lock();
        if !self.is_gone() {
            damaged.insert((self.topic.clone(), self.id));
        }
    }
}

/// Number of entries at the beginning that are consecutive and in the same file.
fn run_len(entries: &[QueueEntry]) -> usize {
    let Some(first) = entries.first().map(|e| e.queue_offset) else {
        return 0;
    };
    let end = file_end(first);
    let expected = first..end;
    let followed = entries.iter().zip(expected);
    followed.take_while(|(e, o)| e.queue_offset == *o).count()
}
