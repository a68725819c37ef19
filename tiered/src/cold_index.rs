//! Reads of index and data objects for the leader's tasks. They bypass the cache, which belongs to consumers.

use bytes::Bytes;
use raftmq_bucket::{Bucket, BucketError, Object};
use raftmq_store::manifest::ColdRange;

use crate::format::{Extent, FormatError, MAX_EXTENT_LEN, QueuePage, Root, decode_block};

/// One request fetches neighbouring queue pages of up to so many bytes.
const PIECE_LEN: u64 = 256 * 1024;

/// A read has failed.
pub(crate) struct ReadError {
    pub text: String,
    /// The object is lost or damaged. Otherwise the bucket as a whole has failed.
    pub is_of_object: bool,
}

fn damaged(name: &str, error: FormatError) -> ReadError {
    ReadError {
        text: format!("the object {name} is damaged: {error}"),
        is_of_object: true,
    }
}

/// Fetches the bytes from the start of one extent to the end of another.
async fn fetch(
    bucket: &dyn Bucket,
    name: &str,
    (first, last): (Extent, Extent),
) -> Result<Bytes, ReadError> {
    let range = first.offset..last.range().end;
    if range.is_empty() || range.end - range.start > u64::from(MAX_EXTENT_LEN) {
        return Err(damaged(name, FormatError("an extent is invalid")));
    }
    let fetched = bucket.get_range(name, range).await;
    fetched.map_err(|error| ReadError {
        is_of_object: matches!(error, BucketError::NotFound(_) | BucketError::WrongSize(_)),
        text: error.to_string(),
    })
}

/// Visits the queue pages of a range that `choose` picks from its root.
pub(crate) async fn visit_pages(
    bucket: &dyn Bucket,
    range: &ColdRange,
    choose: impl FnOnce(&Root) -> Vec<Extent>,
    visit: impl FnMut(&QueuePage),
) -> Result<(), ReadError> {
    let name = &range.index.name;
    let root = read_root(bucket, name, range.index.root).await?;
    visit_chosen(bucket, name, choose(&root), visit).await
}

/// Visits all queue pages of an index that the manifest does not list. Its range begins at `start`.
pub(crate) async fn visit_unlisted(
    bucket: &dyn Bucket,
    index: &Object,
    start: u64,
    visit: impl FnMut(&QueuePage),
) -> Result<(), ReadError> {
    let (name, trailer) = (&index.name, Root::trailer(index.size));
    let extent = Root::decode_trailer(&fetch(bucket, name, (trailer, trailer)).await?);
    let root = read_root(bucket, name, extent.map_err(|error| damaged(name, error))?).await?;
    if root.start != start {
        return Err(damaged(name, FormatError("it describes another range")));
    }
    visit_chosen(bucket, name, root.queue_pages().collect(), visit).await
}

async fn read_root(bucket: &dyn Bucket, name: &str, extent: Extent) -> Result<Root, ReadError> {
    let root = Root::decode(extent, &fetch(bucket, name, (extent, extent)).await?);
    root.map_err(|error| damaged(name, error))
}

async fn visit_chosen(
    bucket: &dyn Bucket,
    name: &str,
    mut pages: Vec<Extent>,
    mut visit: impl FnMut(&QueuePage),
) -> Result<(), ReadError> {
    pages.sort_by_key(|page| page.offset);
    pages.dedup();
    let mut rest = pages.as_slice();
    while let Some(first) = rest.first() {
        let fits = |page: &&Extent| page.range().end - first.offset <= PIECE_LEN;
        let (piece, later) = rest.split_at(rest.iter().take_while(fits).count().max(1));
        let bytes = fetch(bucket, name, (*first, piece[piece.len() - 1])).await?;
        for page in piece {
            let start = (page.offset - first.offset) as usize;
            let own = bytes.get(start..start + page.len as usize);
            let page = QueuePage::decode(*page, own.unwrap_or_default());
            visit(&page.map_err(|error| damaged(name, error))?);
        }
        rest = later;
    }
    Ok(())
}

/// Returns the messages of a block.
pub(crate) async fn read_block(
    bucket: &dyn Bucket,
    name: &str,
    extent: Extent,
) -> Result<Vec<Bytes>, ReadError> {
    let bytes = fetch(bucket, name, (extent, extent)).await?;
    decode_block(extent, &bytes).map_err(|error| damaged(name, error))
}
