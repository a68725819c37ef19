//! A file of the key index: its header and entries, without block numbers and checksums.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raftmq_store::commitlog::format::MIN_SEGMENT_SIZE;
use raftmq_store::crc::crc32c;
use raftmq_store::key_index::{KeyIndex, MessageKeys};
use raftmq_store::testing::SimFs;
use raftmq_store::vfs::FileSystem;

const BLOCK: usize = 4096;
const PAYLOAD: usize = BLOCK - 16;
const HEADER: usize = 84;
const COUNT: usize = 40;
const ENTRIES_CRC: usize = 80;
const ENTRY: usize = 16;

pub fn decode(bytes: &[u8]) -> bool {
    let Some((header, entries)) = bytes.split_at_checked(HEADER) else {
        return false;
    };
    let word = |at: usize| {
        let bytes = header[at..at + 8].iter();
        bytes.fold(0, |word, byte| word << 8 | u64::from(*byte))
    };
    let (base, first, end) = (word(8), word(24), word(32));
    let kind = match base.checked_add(MIN_SEGMENT_SIZE) == Some(end) {
        true => "sealed",
        false => "run",
    };
    let fs = SimFs::new(0);
    let dir = dir().join(format!("{base:020}"));
    let path = dir.join(format!("{first:020}.{kind}"));
    let written = fs
        .create_dir_all(&dir)
        .and_then(|()| fs.replace(&path, &file(header, entries)));
    written.unwrap_or_else(|e| panic!("written to memory: {e}"));

    let index = open(fs);
    let found = index.stats().entries > 0;
    for key in ["k0", "k7", "none"] {
        let queried = index.query("t", key, 0, i64::MAX, &mut |_| {
            Ok(ControlFlow::Continue(()))
        });
        queried.unwrap_or_else(|e| panic!("a query fails: {e}"));
    }
    let kept = index.verify(base).and_then(|_| index.maintain());
    kept.unwrap_or_else(|e| panic!("the index is not kept: {e}"));
    found
}

fn dir() -> PathBuf {
    "/index".into()
}

fn open(fs: SimFs) -> KeyIndex {
    let opened = KeyIndex::open(Arc::new(fs), dir(), MIN_SEGMENT_SIZE);
    opened.unwrap_or_else(|e| panic!("a start fails: {e}"))
}

/// The file with the right count of entries, block numbers and checksums.
fn file(header: &[u8], entries: &[u8]) -> Vec<u8> {
    let count = entries.len() / ENTRY;
    let blocks = entries[..count * ENTRY].chunks(PAYLOAD).zip(1..);
    let blocks: Vec<u8> = blocks
        .flat_map(|(payload, number)| block(payload, number))
        .collect();
    let mut header = header.to_vec();
    header[COUNT..COUNT + 8].copy_from_slice(&(count as u64).to_be_bytes());
    header[ENTRIES_CRC..HEADER].copy_from_slice(&crc32c(&blocks).to_be_bytes());
    [block(&header, 0), blocks].concat()
}

fn block(payload: &[u8], number: u64) -> Vec<u8> {
    let mut block = payload.to_vec();
    block.resize(PAYLOAD, 0);
    block.extend_from_slice(&number.to_be_bytes());
    block.extend_from_slice(&[0; 4]);
    let crc = crc32c(&block);
    block.extend_from_slice(&crc.to_be_bytes());
    block
}

pub fn seeds() -> Vec<Vec<u8>> {
    [1, 300].into_iter().map(of_messages).collect()
}

fn of_messages(count: u64) -> Vec<u8> {
    let fs = SimFs::new(0);
    let index = open(fs.clone());
    for nth in 0..count {
        let (unique, key) = (format!("u{nth}"), format!("k{}", nth % 9));
        let (unique, key) = (unique.as_bytes(), key.as_bytes());
        let mut keys = MessageKeys::default();
        keys.push("t", Some(unique), Some(key), nth * 100, 7);
        let added = index.add(&mut keys);
        added.unwrap_or_else(|e| panic!("not added: {e}"));
    }
    let written = index.advance(count * 100).and_then(|()| index.flush());
    written.unwrap_or_else(|e| panic!("not written: {e}"));
    let is_run = |path: &&PathBuf| path.extension().is_some_and(|kind| kind == "run");
    let files = fs.files();
    let path = files
        .iter()
        .find(is_run)
        .map_or(Path::new(""), PathBuf::as_path);
    let file = fs
        .read(path)
        .unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    let entries = file[BLOCK..]
        .chunks(BLOCK)
        .flat_map(|block| &block[..PAYLOAD]);
    let entries = entries.take(2 * count as usize * ENTRY);
    file[..HEADER].iter().chain(entries).copied().collect()
}
