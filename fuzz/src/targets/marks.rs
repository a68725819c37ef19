//! The small files of the commitlog: marks, marker, vote, and the sparse index of a segment.

use std::path::Path;

use raftmq_store::commitlog::entry_index::EntryIndex;
use raftmq_store::commitlog::marks::{Mark, Marker};
use raftmq_store::commitlog::vote::VoteFile;
use raftmq_store::crc::crc32c;
use raftmq_store::testing::SimFs;
use raftmq_store::vfs::FileSystem;

/// Length of each of a vote's two copies.
const SLOT: usize = 4096;
const VOTE_HEADER: usize = 20;

pub fn decode(bytes: &[u8]) -> bool {
    mark(bytes) | marker(bytes) | vote(bytes) | entry_index(bytes)
}

fn crc(bytes: &[u8]) -> [u8; 4] {
    crc32c(bytes).to_be_bytes()
}

fn in_file(content: &[u8]) -> (SimFs, &'static Path) {
    let (fs, path) = (SimFs::new(0), Path::new("/file"));
    let written = fs.replace(path, content);
    written.unwrap_or_else(|e| panic!("written to memory: {e}"));
    (fs, path)
}

fn mark(line: &[u8]) -> bool {
    let crc = format!("\n{:08x}\n", crc32c(line));
    let (fs, path) = in_file(&[line, crc.as_bytes()].concat());
    let Ok(Some(mark)) = Mark::load(&fs, path) else {
        return false;
    };
    let again = mark.save(&fs, path).and_then(|()| Mark::load(&fs, path));
    assert_eq!(again.ok().flatten(), Some(mark));
    true
}

fn marker(bytes: &[u8]) -> bool {
    let Some(fields) = bytes.first_chunk::<20>() else {
        return false;
    };
    let file = [&fields[..], &crc(fields)].concat();
    assert_eq!(Marker::decode(&file).encode(), file[..]);
    Marker::decode(bytes) != Marker::default()
}

/// One copy has the input, the other one is damaged.
fn vote(bytes: &[u8]) -> bool {
    let mut file = bytes[..bytes.len().min(SLOT)].to_vec();
    file.resize(2 * SLOT, 0);
    let length = u32::from_be_bytes([file[16], file[17], file[18], file[19]]) as usize;
    let end = VOTE_HEADER.saturating_add(length).min(SLOT);
    let crc = crc(&file[8..end]);
    file[4..8].copy_from_slice(&crc);
    let (fs, path) = in_file(&file);
    VoteFile::open(&fs, path).is_ok_and(|vote| vote.current().is_some())
}

fn entry_index(bytes: &[u8]) -> bool {
    let mut file = bytes.to_vec();
    let Some((head, rest)) = file.split_at_mut_checked(8) else {
        return false;
    };
    head[4..].copy_from_slice(&crc(rest));
    let base = rest
        .first_chunk()
        .map_or(0, |base| u64::from_be_bytes(*base));
    EntryIndex::default().load_segment(base, &file).is_ok()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let mark = Mark {
        index: 7,
        term: 2,
        start: 100,
        position: 300,
        crc: 9,
        store_timestamp: 1,
    };
    let line = mark
        .encode()
        .into_iter()
        .take_while(|b| *b != b'\n')
        .collect();
    let marker = Marker {
        written: 9,
        durable: 5,
        boot: 3,
    };
    let mut index = EntryIndex::default();
    (0..9).for_each(|nth| index.add(nth, nth << 15, 1 << 30));
    let (fs, path) = in_file(&[]);
    let saved = VoteFile::open(&fs, path).and_then(|mut file| file.save(b"vote"));
    let vote = saved.map(|()| fs.read(path).unwrap_or_default()[..64].to_vec());
    let vote = vote.unwrap_or_else(|e| panic!("no vote: {e}"));
    vec![
        line,
        marker.encode().to_vec(),
        index.encode_segment(0, 1 << 30),
        vote,
    ]
}
