//! Opening the tiered store of a process, and the checks of its settings before a start.

use std::collections::HashMap;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use raftmq_broker_core::config::Config;
use raftmq_broker_core::error::BrokerError;
use raftmq_bucket::{Bucket, BucketError, BucketUrl};
use raftmq_raft::AppliedState;
use raftmq_raft::rescue::Identity;
use raftmq_store::commitlog::marks::Mark;
use raftmq_store::kv::ReadOnlyKv;
use raftmq_store::vfs::ReadOnlyFs;
use raftmq_tiered::{TieredStore, attachment};

/// The tiered stores of a process, by URL. `tieredStoreUrl` belongs to the process, so there is one, unless the files of several
/// sets give RocketMQ's plug-in different paths.
#[derive(Default)]
pub(super) struct Stores(Mutex<HashMap<String, Arc<TieredStore>>>);

impl Stores {
    pub(super) fn insert(&self, store: Arc<TieredStore>) {
        self.0.lock().insert(store.url.clone(), store);
    }

    /// Returns the store that the settings name, and opens it for the first set. It sends no request, so a bucket that is down
    /// does not keep a broker from starting.
    pub(super) fn open(&self, config: &Config) -> Result<Option<Arc<TieredStore>>, BrokerError> {
        let Some(url) = config.bucket_url()? else {
            return Ok(None);
        };
        let mut stores = self.0.lock();
        if let Some(store) = stores.get(&url.to_string()) {
            return Ok(Some(store.clone()));
        }
        let store = TieredStore::new(url.to_string(), open_bucket(&url, config)?);
        stores.insert(url.to_string(), store.clone());
        // A share that hangs must not delay the start, nor the end of the runtime.
        let store_dir = config.store_dir.clone();
        let _ = std::thread::Builder::new().spawn(move || {
            if let Some(doubt) = same_device(&url, &store_dir) {
                tracing::warn!("{doubt}");
            }
        });
        Ok(Some(store))
    }
}

fn open_bucket(url: &BucketUrl, config: &Config) -> Result<Arc<dyn Bucket>, BrokerError> {
    let opened = raftmq_bucket::open_with(url, &config.s3_options(), config.s3_checksum());
    opened.map_err(|error| match error {
        BucketError::Invalid(why) => unusable(url, &why),
        error => BrokerError::Io {
            what: url.to_string(),
            source: std::io::Error::other(error),
        },
    })
}

/// Returns a warning if the bucket is a directory on the device of the replica's own directory, which may not exist yet.
fn same_device(url: &BucketUrl, store_dir: &str) -> Option<String> {
    let BucketUrl::File(path) = url else {
        return None;
    };
    let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
    let store_dir = std::path::absolute(store_dir).ok()?;
    (device(path)? == store_dir.ancestors().find_map(device)?).then(|| {
        format!(
            "the tiered store {url} is on the same device as the log: it frees no space, and is lost with that device. Is the \
             share mounted?"
        )
    })
}

fn unusable(url: &BucketUrl, why: &str) -> BrokerError {
    BrokerError::TieredStore(format!("the tiered store {url} cannot be used: {why}"))
}

/// Refuses a replica whose set has messages only at another URL than its own. The other replicas go on serving them.
pub(super) fn check_url(
    config: &Config,
    state: &AppliedState,
    cluster_id: Option<&str>,
    log_start: u64,
) -> Result<(), BrokerError> {
    let url = config.bucket_url()?.map(|url| url.to_string());
    let abandon = &config.tiered_abandon;
    attachment::check_url(state, cluster_id, log_start, url.as_deref(), abandon).map_err(|why| {
        let name = &config.name;
        BrokerError::TieredStore(format!(
            "tieredStoreUrl of {name} cannot be changed or removed: {why}"
        ))
    })
}

/// For `--check`: compares the URL with that in the replica's directory, and writes and deletes one object. Returns what is
/// doubtful.
///
/// # Errors
/// The start would be refused, or the bucket cannot be used.
pub(super) fn prospect(config: &Config) -> Result<Option<String>, BrokerError> {
    check_stored_url(config)?;
    let Some(url) = config.bucket_url()? else {
        return Ok(None);
    };
    let bucket = open_bucket(&url, config)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    let runtime = runtime.map_err(|source| BrokerError::Io {
        what: "threads".to_owned(),
        source,
    })?;
    match runtime.block_on(raftmq_tiered::check_access(bucket.as_ref(), &config.name)) {
        Ok(()) => Ok(same_device(&url, &config.store_dir)),
        // Files with RocketMQ's plug-in passed this check before it had an effect.
        Err(why) if config.tiered_url.is_empty() => Ok(Some(unusable(&url, &why).to_string())),
        Err(why) => Err(unusable(&url, &why)),
    }
}

/// Metadata that cannot be read is left to the start, which makes it again and then checks.
fn check_stored_url(config: &Config) -> Result<(), BrokerError> {
    let dir = Path::new(&config.store_dir);
    let kv = ReadOnlyKv::open(&dir.join("metadata")).ok();
    let kv = kv.filter(|kv| AppliedState::is_attached_in(kv).unwrap_or(false));
    let Some(state) = kv.and_then(|kv| AppliedState::load(Arc::new(kv)).ok()) else {
        return Ok(());
    };
    let purged = Mark::load(&ReadOnlyFs, &dir.join("commitlog/log_start"));
    let log_start = purged.ok().flatten().map_or(0, |mark| mark.position);
    let identity = Identity::read(&ReadOnlyFs, dir).ok().flatten();
    let cluster_id = identity.and_then(|identity| Some(identity.membership?.cluster_id));
    check_url(config, &state, cluster_id.as_deref(), log_start)
}
