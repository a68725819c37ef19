//! The bytes of an object in `log/`.
//!
//! ```text
//! object = "RMQBACKP" | length of head u32 | crc32c of head u32 | head, JSON | body | crc32c of body u32     (big-endian)
//! body   = whole entries of the log, or the file of a snapshot
//! ```
//!
//! Every head describes the set, so a restore depends on no single object for that.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::ops::Range;

use bytes::{BufMut, Bytes};
use raftmq_bucket::{Bucket, BucketError, Object};
use raftmq_store::commitlog::format::read_u32;
use raftmq_store::crc::{crc32c, crc32c_append};
use serde::{Deserialize, Serialize};

use super::{BackupError, Result, blocking};

const MAGIC: &[u8] = b"RMQBACKP";
const VERSION: u32 = 1;
/// Bytes before the JSON of the head.
const PREFIX: usize = MAGIC.len() + 8;
/// Bytes after the body.
const TRAILER: usize = 4;
/// Bytes of one read. The head lies within the first one.
const CHUNK: u64 = 4 << 20;
/// Reads of an object before it counts as damaged. The fault may lie on the way from the bucket.
const ATTEMPTS: usize = 3;

/// The facts about a set that a restore needs besides the log, as the uploading leader knew them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// `raftGroup`, or else `brokerName`.
    pub group: String,
    /// The name of the leader.
    pub replica: String,
    /// `mappedFileSizeCommitLog`, bytes.
    pub segment_size: u64,
    /// The number of the set in the leader's process, which decides its port.
    pub number: Option<usize>,
    /// The leader's process held no other set.
    pub is_only_set: bool,
    /// The names of the sets of the cluster.
    pub sets: BTreeSet<String>,
    /// The former cluster ids that an operator has adopted for this set.
    pub adopted: Vec<String>,
    /// The retention of topics without their own, milliseconds.
    pub retention_ms: u64,
    /// The time between dropping a cold object and deleting it, milliseconds.
    #[serde(default)]
    pub deletion_delay_ms: Option<u64>,
    /// `brokerClusterName`. Older backups lack this field and the following ones.
    #[serde(default)]
    pub cluster: Option<String>,
    /// The client addresses of the set's members.
    #[serde(default)]
    pub members: Vec<String>,
    /// The cluster ids of the other sets in the leader's process, by their names.
    #[serde(default)]
    pub siblings: BTreeMap<String, String>,
    /// The longest `reserve.time` of a topic, if it exceeds `retention_ms`.
    #[serde(default)]
    pub longest_reserve_time_ms: Option<u64>,
    /// An operator has given up the cold objects that were dropped before this time, or 0.
    #[serde(default)]
    pub freed_until_ms: i64,
}

#[derive(Serialize, Deserialize)]
struct Head {
    version: u32,
    /// The object's own name, which shows when a bucket returns another object.
    name: String,
    set: Description,
}

#[derive(Deserialize)]
struct Version {
    version: u32,
}

/// Returns the bytes before the body.
pub fn head(name: &str, set: Description) -> Bytes {
    let head = Head {
        version: VERSION,
        name: name.to_owned(),
        set,
    };
    let json = serde_json::json!(head).to_string().into_bytes();
    let mut bytes = MAGIC.to_vec();
    bytes.put_u32(json.len() as u32);
    bytes.put_u32(crc32c(&json));
    bytes.extend(json);
    bytes.into()
}

/// Returns the bytes after a body with this checksum.
pub fn trailer(crc: u32) -> Bytes {
    Bytes::copy_from_slice(&crc.to_be_bytes())
}

pub fn damaged(object: &Object, why: &'static str) -> BackupError {
    let name = object.name.clone();
    BackupError::Damaged { name, why }
}

/// Returns the description and the length of the head.
fn decode_head(object: &Object, bytes: &[u8]) -> Result<(Description, usize)> {
    let json = || {
        let len = read_u32(bytes.strip_prefix(MAGIC)?, 0)? as usize;
        let json = bytes.get(PREFIX..)?.get(..len)?;
        (read_u32(bytes, PREFIX - 4)? == crc32c(json)).then_some(json)
    };
    let invalid = || damaged(object, "has an invalid head");
    let json = json().ok_or_else(invalid)?;
    let Version { version } = serde_json::from_slice(json).map_err(|_| invalid())?;
    if version != VERSION {
        return Err(BackupError::Other(format!(
            "{} has format version {version}: a newer program is needed",
            object.name
        )));
    }
    let head: Head = serde_json::from_slice(json).map_err(|_| invalid())?;
    match head.name == object.name {
        true => Ok((head.set, PREFIX + json.len())),
        false => Err(damaged(object, "has the content of another object")),
    }
}

async fn get(bucket: &dyn Bucket, object: &Object, range: Range<u64>) -> Result<Bytes> {
    let wrong_size = || damaged(object, "has a wrong size");
    if range.is_empty() {
        return Err(wrong_size());
    }
    match bucket.get_range(&object.name, range.clone()).await {
        Ok(bytes) if bytes.len() as u64 == range.end - range.start => Ok(bytes),
        Ok(_) | Err(BucketError::WrongSize(_)) => Err(wrong_size()),
        Err(BucketError::NotFound(_)) => Err(damaged(object, "is lost")),
        Err(error) => Err(error.into()),
    }
}

/// Writes the body of an object into a sink, and verifies it. Each attempt gets a new sink.
pub async fn read<W: Write + Send + 'static>(
    bucket: &dyn Bucket,
    object: &Object,
    new_sink: &(dyn Fn() -> io::Result<W> + Sync),
) -> Result<(Description, W)> {
    let mut attempts = 1;
    loop {
        match read_once(bucket, object, new_sink().map_err(not_written)?).await {
            Err(BackupError::Damaged { .. }) if attempts < ATTEMPTS => attempts += 1,
            read => return read,
        }
    }
}

/// Reads a whole object to find out whether it is damaged.
pub async fn verify(bucket: &dyn Bucket, object: &Object) -> Result<Description> {
    let (description, _) = read(bucket, object, &|| Ok(io::sink())).await?;
    Ok(description)
}

fn not_written(error: io::Error) -> BackupError {
    BackupError::Other(format!("write the copy of an object: {error}"))
}

async fn read_once<W: Write + Send + 'static>(
    bucket: &dyn Bucket,
    object: &Object,
    mut sink: W,
) -> Result<(Description, W)> {
    let body_end = object.size.saturating_sub(TRAILER as u64);
    // The last read includes the trailer, so a small object takes one request.
    let end_of_read = |from: u64| match from + CHUNK < body_end {
        true => from + CHUNK,
        false => object.size,
    };
    let mut end = end_of_read(0);
    let first = get(bucket, object, 0..end).await?;
    let (description, head_len) = decode_head(object, &first)?;
    let (mut bytes, mut crc) = (first.slice(head_len..), 0);
    loop {
        let is_last = end == object.size;
        let trailer_len = if is_last { TRAILER } else { 0 };
        let body = bytes.split_to(bytes.len().saturating_sub(trailer_len));
        (sink, crc) = blocking(move || {
            sink.write_all(&body).map_err(not_written)?;
            Ok((sink, crc32c_append(crc, &body)))
        })
        .await?;
        if is_last {
            return match bytes == trailer(crc) {
                true => Ok((description, sink)),
                false => Err(damaged(object, "has a wrong checksum")),
            };
        }
        let from = end;
        end = end_of_read(from);
        bytes = get(bucket, object, from..end).await?;
    }
}
