//! Snapshot files from a leader or from the disk: read, installed, and loaded as the replica's state.

use raftmq_store::crc::crc32c;
use raftmq_store::vfs::FileSystem;

use super::log;
use crate::replica::Replica;

const MAGIC: usize = 8;

pub fn decode(bytes: &[u8]) -> bool {
    let replica = Replica::new();
    let snapshots = &replica.store.snapshots;
    let path = snapshots.incoming_path();
    let written = replica.fs.replace(&path, &sealed(bytes));
    written.unwrap_or_else(|e| panic!("written to memory: {e}"));
    let Ok(snapshot) = snapshots.adopt(&path) else {
        return false;
    };
    let read = || snapshots.read(&snapshot);
    let (Ok(queues), Ok(pairs)) = (read(), read()) else {
        panic!("a snapshot was taken in and cannot be read");
    };
    let installed = replica.store.machine.lock().install(queues, pairs);
    installed.is_ok()
}

/// The frames with the right checksums and lengths.
fn sealed(bytes: &[u8]) -> Vec<u8> {
    let mut file = bytes.to_vec();
    let mut at = MAGIC;
    while let Some(head) = file.get(at..at + 8) {
        let length = u32::from_be_bytes([head[0], head[1], head[2], head[3]]) as usize;
        let begin = at + 8;
        let end = begin.saturating_add(length).min(file.len());
        let crc = crc32c(&file[begin..end]);
        file[at..at + 4].copy_from_slice(&((end - begin) as u32).to_be_bytes());
        file[at + 4..begin].copy_from_slice(&crc.to_be_bytes());
        at = end;
    }
    file
}

pub fn seeds() -> Vec<Vec<u8>> {
    let replicas = log::seeds()
        .into_iter()
        .filter_map(|records| log::applied(&records));
    replicas.map(|replica| written(&replica)).collect()
}

/// A snapshot of the replica's state.
fn written(replica: &Replica) -> Vec<u8> {
    let snapshots = &replica.store.snapshots;
    let mut machine = replica.store.machine.lock();
    let mark = machine.applied().unwrap_or_default();
    let pending = machine.freeze(mark);
    let written = pending.and_then(|pending| snapshots.write(&pending));
    written.unwrap_or_else(|e| panic!("a snapshot is not written: {e}"));
    let found = snapshots.newest_until(u64::MAX);
    let path = found.map(|snapshot| snapshot.path).unwrap_or_default();
    let file = replica.fs.read(&path);
    file.unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}
