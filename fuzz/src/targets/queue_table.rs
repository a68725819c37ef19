//! The table file of the consume queues.

use std::path::Path;
use std::sync::Arc;

use raftmq_store::consume_queue::QueueTable;
use raftmq_store::crc::crc32c;
use raftmq_store::testing::SimFs;
use raftmq_store::vfs::FileSystem;

use super::log;
use crate::replica::Replica;

const MAGIC_AND_CRC: usize = 8;

pub fn decode(bytes: &[u8]) -> bool {
    let mut file = bytes.to_vec();
    if let Some((head, rest)) = file.split_at_mut_checked(MAGIC_AND_CRC) {
        head[4..].copy_from_slice(&crc32c(rest).to_be_bytes());
    }
    let fs = SimFs::new(0);
    let dir = Path::new("/queues");
    let written = fs
        .create_dir_all(dir)
        .and_then(|()| fs.replace(&dir.join("table"), &file));
    written.unwrap_or_else(|e| panic!("written to memory: {e}"));
    let opened = QueueTable::open(Arc::new(fs), dir.to_owned());
    let opened = opened.unwrap_or_else(|e| panic!("a start fails: {e}"));
    for (_, _, queue) in opened.table.queues() {
        // This fails when the queue has no files.
        let _ = queue.read(queue.min(), 10);
    }
    opened.as_of.is_some()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let replicas = log::seeds()
        .into_iter()
        .filter_map(|records| log::applied(&records));
    replicas.map(|replica| written(&replica)).collect()
}

fn written(replica: &Replica) -> Vec<u8> {
    let cut = replica.store.machine.lock().cut();
    let written = cut.and_then(|cut| match cut {
        Some(cut) => replica.store.queues.checkpoint(cut),
        None => Ok(()),
    });
    written.unwrap_or_else(|e| panic!("no checkpoint: {e}"));
    let file = replica.fs.read(Path::new("/store/consumequeue/table"));
    file.unwrap_or_else(|e| panic!("no table: {e}"))
}
