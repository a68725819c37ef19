//! The applied state that clients ask for: topics, groups, consumer offsets, KV configs and timers. It is in memory for
//! readers on any thread, and in the metadata store for restarts. Only apply changes it. Each table has its own file
//! here.

mod attachment;
mod deletions;
mod groups;
mod import;
mod kv_config;
mod last_deletion;
pub mod manifest;
mod offsets;
pub mod pops;
mod rewinds;
mod rows;
pub(crate) mod timers;
mod topics;
mod transactions;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};

use parking_lot::RwLock;

pub use raftmq_remoting::body::{DataVersion, SubscriptionGroupConfig, TopicConfig};

pub use self::import::{Import, Rewind};
pub use self::last_deletion::DeletionCount;
use self::last_deletion::LastDeletion;
use self::manifest::Manifest;
use self::offsets::{Offsets, TopicGroups, count, read_offsets};
use self::pops::Popped;
use self::rows::{SetAside, for_each, from_json};
use self::timers::Timers;
use crate::command::{Command, GroupRow, PendingTransaction, TopicRow};
use crate::error::{Result, StoreError};
use crate::kv::{Batch, Family, Kv, carried};
use crate::recent_sends::RecentSends;
use crate::testing::sabotage::{self, Sabotage};
use crate::version;

type Map<K, V> = HashMap<K, V, ahash::RandomState>;

const TOPIC_VERSION: &[u8] = b"topic_version";
const TRIM_TO: &[u8] = b"trim_to";
const GROUP_VERSION: &[u8] = b"group_version";
const SET_VERSION: &[u8] = b"set_version";

/// The tables that a command changed, for observers.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Touched {
    /// Topics were created, changed or deleted.
    pub topics: bool,
    /// Groups were created, changed or deleted.
    pub groups: bool,
    /// Timers were added or removed.
    pub timers: bool,
    /// KV configs were set or removed.
    pub kv: bool,
}

/// The applied state of one replica.
pub struct AppliedState {
    kv: Arc<dyn Kv>,
    recent_sends: RecentSends,
    topics: RwLock<Map<String, Arc<TopicConfig>>>,
    topic_version: RwLock<topics::TopicVersion>,
    groups: RwLock<Map<String, Arc<SubscriptionGroupConfig>>>,
    group_version: RwLock<DataVersion>,
    offsets: RwLock<Offsets>,
    topic_groups: RwLock<TopicGroups>,
    last_deletion: LastDeletion,
    resets: RwLock<Offsets>,
    /// Number of queues in `resets`. Most readers need only this.
    reset_count: AtomicUsize,
    kv_config: RwLock<Map<(String, String), String>>,
    trim_to: AtomicU64,
    /// The trim position of committed entries that are not applied yet. It is not stored.
    trim_ahead: AtomicU64,
    set_version: AtomicU32,
    import: RwLock<Option<Arc<Import>>>,
    timers: Timers,
    popped: Popped,
    manifest: Manifest,
    /// Keys of unreadable rows.
    set_aside: RwLock<SetAside>,
}

/// Reads the set version from the metadata, before anything else is read.
///
/// # Errors
/// [`StoreError::Metadata`].
pub fn stored_version(kv: &dyn Kv) -> Result<u32> {
    let row = kv.get(Family::Meta, SET_VERSION)?;
    let row = row.and_then(|bytes| bytes.try_into().ok());
    Ok(row.map_or(version::FIRST, u32::from_be_bytes))
}

/// The position up to which the set has deleted its log, as a metadata store has it.
///
/// # Errors
/// [`StoreError::Metadata`].
pub fn stored_trim(kv: &dyn Kv) -> Result<u64> {
    let row = kv.get(Family::Meta, TRIM_TO)?;
    let row = row.and_then(|bytes| bytes.try_into().ok());
    Ok(row.map_or(0, u64::from_be_bytes))
}

impl AppliedState {
    /// Loads everything from the metadata store.
    ///
    /// # Errors
    /// [`StoreError::Metadata`].
    pub fn load(kv: Arc<dyn Kv>) -> Result<Self> {
        carried::settle(kv.as_ref())?;
        let state = Self {
            kv: kv.clone(),
            recent_sends: RecentSends::default(),
            topics: RwLock::default(),
            topic_version: RwLock::default(),
            groups: RwLock::default(),
            group_version: RwLock::default(),
            offsets: RwLock::default(),
            topic_groups: RwLock::default(),
            last_deletion: LastDeletion::default(),
            resets: RwLock::default(),
            reset_count: AtomicUsize::new(0),
            kv_config: RwLock::default(),
            trim_to: AtomicU64::new(0),
            trim_ahead: AtomicU64::new(0),
            set_version: AtomicU32::new(version::FIRST),
            import: RwLock::default(),
            timers: Timers::new(kv),
            popped: Popped::default(),
            manifest: Manifest::default(),
            set_aside: RwLock::default(),
        };
        state.reload()?;
        Ok(state)
    }

    /// Reads everything again, after a snapshot has replaced the content of the metadata store.
    pub(crate) fn reload(&self) -> Result<()> {
        let kv = self.kv.as_ref();
        let mut aside = SetAside::default();
        let mut topics = Map::default();
        for_each(kv, Family::Topics, &mut aside, |name, value| {
            let TopicRow(config) = from_json(value)?;
            topics.insert(name.to_owned(), Arc::new(config));
            Some(())
        })?;
        self.recent_sends.reset(topics.values().map(Arc::as_ref));
        let mut groups = Map::default();
        for_each(kv, Family::Groups, &mut aside, |name, value| {
            let GroupRow(config) = from_json(value)?;
            groups.insert(name.to_owned(), Arc::new(config));
            Some(())
        })?;
        let mut kv_config = Map::default();
        for_each(kv, Family::KvConfig, &mut aside, |name, value| {
            let (namespace, key) = name.split_once('\0')?;
            let value = String::from_utf8_lossy(value).into_owned();
            kv_config.insert((namespace.to_owned(), key.to_owned()), value);
            Some(())
        })?;
        let offsets = read_offsets(kv, Family::Offsets, &mut aside)?;
        let resets = read_offsets(kv, Family::Resets, &mut aside)?;
        self.popped.clear();
        for_each(kv, Family::Pops, &mut aside, |name, value| {
            self.popped.load(name, value)
        })?;
        let mut version = |key: &[u8]| {
            let row = kv.get(Family::Meta, key)?;
            let read = row.as_deref().map(from_json);
            if read == Some(None) {
                aside.insert((Family::Meta, key.to_vec()));
            }
            Ok::<DataVersion, StoreError>(read.flatten().unwrap_or_default())
        };
        let versions = (version(TOPIC_VERSION)?, version(GROUP_VERSION)?);
        self.trim_to.store(stored_trim(kv)?, Ordering::Release);
        self.set_version
            .store(stored_version(kv)?, Ordering::Release);
        *self.import.write() = import::stored(kv, &mut aside)?;
        self.manifest.reload(kv, &mut aside)?;
        *self.topics.write() = topics;
        *self.groups.write() = groups;
        *self.topic_groups.write() = TopicGroups::of(&offsets);
        // After the tables, because readers cache a table under the version that they read before it.
        *self.topic_version.write() = versions.0.into();
        *self.group_version.write() = versions.1;
        *self.offsets.write() = offsets;
        self.reset_count.store(count(&resets), Ordering::Release);
        *self.resets.write() = resets;
        *self.kv_config.write() = kv_config;
        *self.set_aside.write() = aside;
        self.timers.reload()
    }

    /// The set version: it decides what may be proposed ([`crate::version`]).
    pub fn set_version(&self) -> u32 {
        self.set_version.load(Ordering::Acquire)
    }

    /// The set decided to purge the log before this position.
    pub fn trim_to(&self) -> u64 {
        let ahead = self.trim_ahead.load(Ordering::Acquire);
        self.trim_to.load(Ordering::Acquire).max(ahead)
    }

    /// Notes a committed trim before it is applied.
    pub(crate) fn follow_trim(&self, position: u64) {
        self.trim_ahead.fetch_max(position, Ordering::AcqRel);
    }

    /// Pending timers.
    pub fn timers(&self) -> &Timers {
        &self.timers
    }

    /// The recent messages of topics with `duplicate.window`. They are not stored, and may differ between replicas.
    pub fn recent_sends(&self) -> &RecentSends {
        &self.recent_sends
    }

    /// Messages that consumers took by POP and have not acknowledged.
    pub fn popped(&self) -> &Popped {
        &self.popped
    }

    fn next_version(mut next: DataVersion, now_ms: i64) -> DataVersion {
        next.timestamp = now_ms;
        next.counter = next.counter.saturating_add(1);
        next
    }

    /// Applies a command of the entry at the log position `at` to memory, and adds the same change to `batch`.
    pub(crate) fn apply(
        &self,
        command: Command,
        at: u64,
        batch: &mut Batch,
        touched: &mut Touched,
    ) -> Result<()> {
        self.note_rewinds(&command, at, batch);
        match command {
            Command::PutTopic { config, now_ms } => {
                self.put_topic(config, now_ms, batch, touched)?;
            }
            Command::DeleteTopic { topic, now_ms } => {
                self.delete_topic(&topic, now_ms, batch, touched)?;
            }
            Command::PutGroup { config, now_ms } => {
                self.put_group(config, now_ms, batch, touched)?;
            }
            Command::DeleteGroup {
                group,
                clean_offset,
                now_ms,
            } => self.delete_group(&group, clean_offset, now_ms, batch, touched)?,
            Command::CommitOffsets { offsets } => self.commit_offsets(offsets, batch),
            Command::AssignOffsets { offsets, reset } => self.assign_offsets(offsets, reset, batch),
            Command::ResetsTaken { offsets } => self.take_resets(offsets, batch),
            Command::PutKv {
                namespace,
                key,
                value,
            } => self.put_kv(namespace, key, value, batch, touched),
            Command::DeleteKv { namespace, key } => self.delete_kv(namespace, key, batch, touched),
            Command::TrimTo { position } => {
                // Does not use `trim_ahead`: the result must be the same on every replica.
                let position = self.trim_to.load(Ordering::Acquire).max(position);
                batch.put(Family::Meta, TRIM_TO, position.to_be_bytes());
                self.trim_to.store(position, Ordering::Release);
            }
            Command::SetVersion { version } => {
                let version = self.set_version().max(version);
                batch.put(Family::Meta, SET_VERSION, version.to_be_bytes());
                self.set_version.store(version, Ordering::Release);
            }
            Command::TimerDone { .. } if sabotage::on(Sabotage::KeepDoneTimer) => {}
            Command::TimerDone { keys } => {
                for key in keys {
                    batch.delete(Family::Timers, key.encode());
                }
                touched.timers = true;
            }
            Command::TransactionDone { positions } => {
                for position in positions {
                    batch.delete(Family::Transactions, PendingTransaction::key(position));
                }
            }
            Command::TransactionChecked { pending } => {
                for one in pending {
                    let key = PendingTransaction::key(one.position);
                    batch.put(Family::Transactions, key, one.value());
                }
            }
            Command::Pop { pops } => pops.into_iter().for_each(|pop| self.pop(pop, batch)),
            Command::PopAcked { acks } => {
                acks.iter().for_each(|ack| self.popped.ack(ack, batch));
            }
            Command::PopChanged { changes } => {
                let change = |one| self.popped.change(one, batch);
                changes.iter().for_each(change);
            }
            Command::Imported { source, end } => self.import(source, end, at, batch)?,
            // Only queues change.
            Command::StartQueue { .. } => {}
            Command::RewindImport {
                source,
                from,
                queues,
            } => {
                self.lower_offsets(&queues, batch);
                self.rewind_import(
                    Rewind {
                        source,
                        from,
                        to: at,
                    },
                    batch,
                )?;
            }
            Command::TakeOver {
                timers,
                transactions,
                pops,
                last,
            } => {
                touched.timers |= !timers.is_empty();
                for timer in timers {
                    let hash = timer.id_hash.map(|hash| hash.to_be_bytes().to_vec());
                    let value = hash.unwrap_or_default();
                    batch.put(Family::Timers, timer.key().encode(), value);
                }
                for one in transactions {
                    let key = PendingTransaction::key(one.position);
                    batch.put(Family::Transactions, key, one.value());
                }
                for pop in pops {
                    self.popped.set(&pop.id, Some(pop.taken), batch);
                }
                if last {
                    self.end_import(at, batch)?;
                }
            }
            // Only the manifest changes.
            Command::TieredQueues { .. }
            | Command::TieredRange { .. }
            | Command::ExpireMessages { .. }
            | Command::DropObjects { .. }
            | Command::DropOrphans { .. }
            | Command::ForgetObjects { .. }
            | Command::ForgetTieredStore {} => {}
        }
        Ok(())
    }
}
