//! The pages and blocks of the objects in a bucket's `cold/`.

use bytes::Bytes;
use raftmq_store::crc::crc32c;
use raftmq_tiered::format::{Directory, Extent, QueuePage, Root, TablePage, decode_block};

const INDEX: &[u8] = include_bytes!("../../../tiered/tests/data/cold-v1/index");
const DATA: &[u8] = include_bytes!("../../../tiered/tests/data/cold-v1/1.data");
/// The bytes of the header of a data object.
const HEADER_LEN: usize = 8;
/// The bytes of the extent with which an index ends.
const TRAILER_LEN: usize = 16;

fn extent_of(bytes: &[u8]) -> Extent {
    Extent {
        offset: 0,
        len: bytes.len() as u32,
        crc: crc32c(bytes),
    }
}

pub fn decode(bytes: &[u8]) -> bool {
    let extent = extent_of(bytes);
    let root = Root::decode(extent, bytes).map(|root| {
        let pages = [root.page_of_queue("orders", 1), root.page_of_block(2)];
        pages.into_iter().flatten().count()
    });
    let queues = QueuePage::decode(extent, bytes)
        .map(|page| usize::from(page.queue("orders", 1).is_some() && page.block(2).is_some()));
    let directory = Directory::decode(extent, bytes).map(|pages| pages.pages(1 << 31).count());
    let table = TablePage::decode(extent, bytes).map(|page| page.blocks(0).count());
    let block = decode_block(extent, &Bytes::copy_from_slice(bytes)).map(|all| all.len());
    [root, queues, directory, table, block]
        .iter()
        .any(Result::is_ok)
}

pub fn seeds() -> Vec<Vec<u8>> {
    let (index, trailer) = INDEX.split_at(INDEX.len() - TRAILER_LEN);
    let offset = trailer.first_chunk().copied().map_or(0, u64::from_be_bytes);
    let root_bytes = &index[offset as usize..];
    let root = Root::decode(extent_of(root_bytes), root_bytes);
    let root = root.unwrap_or_else(|e| panic!("the golden index has no root: {e}"));
    let pages = root.queue_pages().chain(root.keys);
    let pages = pages.map(|page| &index[page.offset as usize..page.range().end as usize]);
    let all = pages.chain([root_bytes, &DATA[HEADER_LEN..]]);
    all.map(<[u8]>::to_vec).collect()
}
