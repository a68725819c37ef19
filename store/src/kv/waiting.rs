//! Changes that wait for disk space. They are in memory, and readers see them as if they were written. So committed
//! entries can still be applied, also the one that frees disk space. A process that is killed meanwhile loses them, and
//! applies them again from the log or from the snapshot at the log's start.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use parking_lot::RwLock;

use super::{Batch, Family, FrozenKv, Kv, Pair, Pairs};
use crate::error::Result;
use crate::io_error::is_no_space;

/// Largest size of the waiting keys and values, bytes. Beyond it the caller gets the error of the full disk. Only the
/// last change of each key counts.
const MOST: usize = 32 * 1024 * 1024;

#[derive(Default)]
struct Changes {
    /// The last change of each key; `None` for a deletion.
    last: BTreeMap<(Family, Vec<u8>), Option<Vec<u8>>>,
    bytes: usize,
}

impl Changes {
    fn add(&mut self, batch: &Batch) {
        for (family, key, value) in &batch.changes {
            let size = |value: &Option<Vec<u8>>| key.len() + value.as_ref().map_or(0, Vec::len);
            self.bytes += size(value);
            let before = self.last.insert((*family, key.clone()), value.clone());
            if let Some(before) = before {
                self.bytes -= size(&before);
            }
        }
    }

    fn all(&self) -> Batch {
        let changes = self.last.iter();
        let changes = changes.map(|((family, key), value)| (*family, key.clone(), value.clone()));
        Batch {
            changes: changes.collect(),
        }
    }
}

/// See the module's text.
pub struct WaitingKv {
    kv: Arc<dyn Kv>,
    changes: RwLock<Changes>,
}

impl WaitingKv {
    /// Adds this to an opened store.
    pub fn new(kv: Arc<dyn Kv>) -> Self {
        Self {
            kv,
            changes: RwLock::default(),
        }
    }
}

impl Kv for WaitingKv {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let changes = self.changes.read();
        if !changes.last.is_empty()
            && let Some(value) = changes.last.get(&(family, key.to_vec()))
        {
            return Ok(value.clone());
        }
        // Apply needs the lock, and the read may wait for the disk.
        drop(changes);
        self.kv.get(family, key)
    }

    fn scan(&self, family: Family, from: &[u8], limit: usize) -> Result<Vec<Pair>> {
        let changes = self.changes.read();
        if changes.last.is_empty() {
            drop(changes);
            return self.kv.scan(family, from, limit);
        }
        let mut from = from.to_vec();
        let mut found = Vec::new();
        while found.len() < limit {
            let written = self.kv.scan(family, &from, limit)?;
            // The store may have more pairs after the last one of a full answer.
            let upto = (written.len() == limit)
                .then(|| written.last().map(|(key, _)| key.clone()))
                .flatten();
            let mut merged: BTreeMap<Vec<u8>, Vec<u8>> = written.into_iter().collect();
            let later = changes.last.range((family, from.clone())..);
            let later = later.take_while(|((f, key), _)| {
                *f == family && upto.as_ref().is_none_or(|upto| key <= upto)
            });
            for ((_, key), value) in later {
                match value {
                    Some(value) => merged.insert(key.clone(), value.clone()),
                    None => merged.remove(key),
                };
            }
            found.extend(merged);
            let Some(mut next) = upto else {
                break;
            };
            next.push(0);
            from = next;
        }
        found.truncate(limit);
        Ok(found)
    }

    fn scan_into(&self, family: Family, from: &[u8], limit: usize, out: &mut Pairs) -> Result<()> {
        // The lock is not held during the read, because apply would wait. Changes that begin to wait meanwhile are later.
        if self.changes.read().last.is_empty() {
            return self.kv.scan_into(family, from, limit, out);
        }
        out.extend(self.scan(family, from, limit)?);
        Ok(())
    }

    fn write(&self, batch: &Batch) -> Result<()> {
        let mut changes = self.changes.write();
        if changes.last.is_empty() {
            match self.kv.write(batch) {
                Err(error) if is_no_space(&error) => {
                    tracing::error!(%error, "the disk is full: changes of the metadata wait in memory");
                }
                written => return written,
            }
        }
        if changes.bytes >= MOST {
            // All or nothing: the caller repeats the same batch.
            self.kv.write(&changes.all())?;
            *changes = Changes::default();
            return self.kv.write(batch);
        }
        changes.add(batch);
        Ok(())
    }

    fn flush(&self) -> Result<()> {
        self.settle()?;
        self.kv.flush()
    }

    fn close(&self) {
        self.kv.close();
    }

    fn freeze(&self, dir: &Path) -> Result<FrozenKv> {
        self.settle()?;
        self.kv.freeze(dir)
    }

    fn settle(&self) -> Result<()> {
        let mut changes = self.changes.write();
        if changes.last.is_empty() {
            return Ok(());
        }
        self.kv.write(&changes.all())?;
        tracing::info!("the waiting changes of the metadata are written");
        *changes = Changes::default();
        Ok(())
    }
}
