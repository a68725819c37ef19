//! Reads the objects of a cold range in whole, and compares them with the checksums that lead from the manifest to their bytes.

use std::collections::BTreeMap;

use bytes::Bytes;
use raftmq_bucket::{Bucket, BucketError};
use raftmq_store::crc::crc32c;
use raftmq_store::manifest::{ColdRange, DataObject};

use crate::format::{self, Directory, Extent, MAX_EXTENT_LEN, QueuePage, Root};

/// One request fetches neighbouring extents of up to so many bytes.
const READ_BYTES: u64 = 8 << 20;

/// The reason why an object is not known to be intact.
#[derive(Debug)]
pub enum CheckError {
    Bucket(BucketError),
    Damaged { name: String, why: &'static str },
}

type Result<T> = std::result::Result<T, CheckError>;

/// Returns the names of the lost and damaged objects of a range. Behind a damaged index, damage of the others may go unnoticed.
pub async fn damaged_objects(
    bucket: &dyn Bucket,
    range: &ColdRange,
) -> std::result::Result<Vec<String>, BucketError> {
    let mut names = Vec::new();
    let mut note = |error| match error {
        CheckError::Bucket(error) => Err(error),
        CheckError::Damaged { name, .. } => {
            names.push(name);
            Ok(())
        }
    };
    let read = index(bucket, range).await;
    let mut blocks = read.or_else(|error| note(error).map(|()| BTreeMap::new()))?;
    for object in &range.data {
        let own = blocks.remove(&object.number).unwrap_or_default();
        data(bucket, object, own).await.or_else(&mut note)?;
    }
    Ok(names)
}

/// Returns the blocks of each data object, by its number.
pub async fn index(bucket: &dyn Bucket, range: &ColdRange) -> Result<BTreeMap<u8, Vec<Extent>>> {
    let name = &range.index.name;
    let invalid = |_| damaged(name, "is no valid index");
    let root = range.index.root;
    let root = Root::decode(root, &fetch(bucket, name, &[root]).await?).map_err(invalid)?;
    for extent in root.positions.into_iter().chain(root.keys) {
        let directory = Directory::decode(extent, &fetch(bucket, name, &[extent]).await?);
        let pages = directory.map_err(invalid)?.all_pages().collect();
        visit(bucket, name, pages, |_, _| Ok(())).await?;
    }
    let mut blocks: BTreeMap<u8, Vec<Extent>> = BTreeMap::new();
    visit(bucket, name, root.queue_pages().collect(), |page, bytes| {
        for queue in QueuePage::decode(page, bytes).map_err(invalid)?.queues {
            let extents = queue.blocks.iter().map(|block| block.extent);
            blocks.entry(queue.object).or_default().extend(extents);
        }
        Ok(())
    })
    .await?;
    Ok(blocks)
}

/// Verifies a data object. Without its index there are no `blocks`, and only its beginning is verified.
pub async fn data(bucket: &dyn Bucket, object: &DataObject, mut blocks: Vec<Extent>) -> Result<()> {
    let header = format::data_header();
    blocks.push(Extent {
        offset: 0,
        len: header.len() as u32,
        crc: crc32c(&header),
    });
    visit(bucket, &object.name, blocks, |_, _| Ok(())).await
}

fn damaged(name: &str, why: &'static str) -> CheckError {
    let name = name.to_owned();
    CheckError::Damaged { name, why }
}

/// Fetches the bytes that these extents cover. They are sorted, and there is at least one.
async fn fetch(bucket: &dyn Bucket, name: &str, extents: &[Extent]) -> Result<Bytes> {
    let end = extents.iter().map(|extent| extent.range().end).max();
    let range = extents[0].offset..end.unwrap_or(0);
    if range.is_empty() || range.end - range.start > u64::from(MAX_EXTENT_LEN) {
        return Err(damaged(name, "has an invalid extent"));
    }
    bucket.get_range(name, range).await.map_err(|e| match e {
        BucketError::NotFound(_) => damaged(name, "is lost"),
        BucketError::WrongSize(_) => damaged(name, "has a wrong size"),
        error => CheckError::Bucket(error),
    })
}

/// Verifies extents of an object, and passes their bytes on.
async fn visit(
    bucket: &dyn Bucket,
    name: &str,
    mut extents: Vec<Extent>,
    mut each: impl FnMut(Extent, &[u8]) -> Result<()>,
) -> Result<()> {
    extents.sort_by_key(|extent| extent.offset);
    let mut rest = extents.as_slice();
    while let Some(first) = rest.first() {
        let fits = |extent: &&Extent| extent.range().end - first.offset <= READ_BYTES;
        let (run, later) = rest.split_at(rest.iter().take_while(fits).count().max(1));
        let bytes = fetch(bucket, name, run).await?;
        for extent in run {
            let start = (extent.offset - first.offset) as usize;
            let own = bytes.get(start..start + extent.len as usize);
            let own = own.filter(|own| format::verify(*extent, own).is_ok());
            each(
                *extent,
                own.ok_or_else(|| damaged(name, "has a wrong checksum"))?,
            )?;
        }
        rest = later;
    }
    Ok(())
}
