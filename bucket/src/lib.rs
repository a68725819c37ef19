//! Object storage behind one small trait, [`Bucket`]: S3, a shared directory, and a simulated bucket with faults. The crate
//! knows nothing of Raft or messages.
//!
//! Architecture invariant: the only addresses that this crate contacts are those in [`S3Options`]. It does not look for keys,
//! endpoints or proxies in the environment, and follows no redirect.

mod api;
mod directory;
mod faulty;
mod memory;
mod s3;
mod threads;
mod url;

use std::sync::Arc;

pub use api::{Bucket, BucketError, LIST_PAGE, Object, Page, UPLOAD_BUFFER, Upload};
pub use faulty::{Counts, Faults, Faulty, SimulatedBucket};
pub use memory::Memory;
pub use s3::{BadOption, Checksum, S3Options};
pub use url::BucketUrl;

/// Opens a bucket. It sends no request, creates nothing, and needs no runtime. A directory ignores the options.
///
/// # Errors
/// An option is invalid or missing, or the keys cannot be read.
pub fn open(url: &BucketUrl, options: &S3Options) -> Result<Arc<dyn Bucket>, BucketError> {
    open_with(url, options, Checksum::None)
}

/// Opens a bucket as [`open`] does. Uploads to S3 carry this checksum.
///
/// # Errors
/// As [`open`].
pub fn open_with(
    url: &BucketUrl,
    options: &S3Options,
    checksum: Checksum,
) -> Result<Arc<dyn Bucket>, BucketError> {
    Ok(match url {
        BucketUrl::S3 { bucket, prefix } => {
            Arc::new(s3::S3::open(bucket, prefix, options, checksum)?)
        }
        BucketUrl::File(root) => Arc::new(directory::Directory::open(root)?),
    })
}
