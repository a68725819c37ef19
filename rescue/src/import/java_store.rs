//! What a stopped RocketMQ broker has besides its log: topics, groups, the progress of consumers and of the broker itself.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use raftmq_remoting::body::{
    SubscriptionGroupConfig, SubscriptionGroupWrapper, TopicConfig, TopicConfigSerializeWrapper,
};
use raftmq_remoting::json_file;
use raftmq_remoting::names::{SYSTEM_TOPIC_PREFIX, SYSTEM_TOPICS, is_system_group};
use raftmq_store::java_log::Progress;
use raftmq_store::{Command, OffsetCommit, QueueEnd};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// Bytes of an entry in a consume queue.
const QUEUE_ENTRY: u64 = 20;

/// `consumerOffset.json` and `delayOffset.json`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct OffsetTable<T> {
    offset_table: T,
}

/// See the module's text.
pub struct JavaStore {
    pub topics: Vec<TopicConfig>,
    pub groups: Vec<SubscriptionGroupConfig>,
    pub progress: Progress,
    /// Sentences about topics that cannot come along.
    pub left_behind: Vec<String>,
    /// The directory with the files of DLedger, if its broker used it.
    pub dledger: Option<PathBuf>,
    /// Where the queues end. The log does not tell for those whose messages are all deleted.
    ends: Vec<QueueEnd>,
}

impl JavaStore {
    /// Reads a `storePathRootDir`. The delays are those of the levels, milliseconds.
    pub fn open(dir: &Path, delay_levels_ms: Vec<i64>) -> anyhow::Result<Self> {
        if !dir.is_dir() {
            bail!("{} is not a directory", dir.display());
        }
        let config = dir.join("config");
        let read: Option<TopicConfigSerializeWrapper> = read_json(&config.join("topics.json"))?;
        let Some(read) = read else {
            let why = match config.join("topics").is_dir() {
                true => "its broker keeps its settings in RocksDB",
                false => "config/topics.json is missing",
            };
            bail!("{} cannot be imported: {why}", dir.display());
        };
        let groups = read_json::<SubscriptionGroupWrapper>(&config.join("subscriptionGroup.json"))?;
        let groups = groups.unwrap_or_default().subscription_group_table;
        let consumers: OffsetTable<BTreeMap<String, BTreeMap<i32, i64>>> =
            read_json(&config.join("consumerOffset.json"))?.unwrap_or_default();
        let delays: OffsetTable<BTreeMap<i32, i64>> =
            read_json(&config.join("delayOffset.json"))?.unwrap_or_default();
        let (timers_read_ms, timers_queue_offset) = timer_checkpoint(&config.join("timercheck"))?;
        let progress = Progress {
            delay_offsets: delays.offset_table,
            delay_levels_ms,
            timers_read_ms,
            timers_queue_offset,
            consumer_offsets: consumers.offset_table,
        };
        let (mut topics, mut left_behind) = (Vec::new(), Vec::new());
        let statics = static_topics(&config)?;
        for (name, topic) in read.topic_config_table {
            if is_system_topic(&name) {
                continue;
            }
            let compacts = topic.attributes.get("cleanup.policy");
            if statics.contains(&name) {
                left_behind.push(format!(
                    "{name} is a static topic: its queues are shared with other brokers"
                ));
            } else if compacts.is_some_and(|policy| policy == "COMPACTION") {
                left_behind.push(format!(
                    "{name} is compacted: its older messages are not in the commitlog"
                ));
            } else {
                topics.push(TopicConfig {
                    topic_name: name,
                    ..topic
                });
            }
        }
        let light = light_queues(&dir.join("consumequeue"));
        if light > 0 {
            left_behind.push(format!(
                "{light} light message queues: their messages can be consumed only from their parent topics"
            ));
        }
        let groups = groups
            .into_iter()
            .filter(|(name, _)| !is_system_group(name));
        let groups = groups.map(|(group_name, group)| SubscriptionGroupConfig {
            group_name,
            ..group
        });
        Ok(Self {
            groups: groups.collect(),
            dledger: dledger(dir),
            ends: queue_ends(&dir.join("consumequeue"), &topics)?,
            topics,
            progress,
            left_behind,
        })
    }

    /// Creates topics and groups, and lets the queues go on where they ended.
    pub fn state(&self, now_ms: i64) -> Vec<Command> {
        let topics = self.topics.iter().map(|config| Command::PutTopic {
            config: config.clone(),
            now_ms,
        });
        let groups = self.groups.iter().map(|config| Command::PutGroup {
            config: config.clone(),
            now_ms,
        });
        let ends = self.ends.iter().map(|end| Command::StartQueue {
            topic: end.topic.clone(),
            queue_id: end.queue_id,
            next: end.next,
        });
        topics.chain(groups).chain(ends).collect()
    }

    /// The progress of the consumer groups in the topics that come along.
    pub fn offsets(&self) -> Vec<OffsetCommit> {
        let mut offsets = Vec::new();
        for (name, queues) in &self.progress.consumer_offsets {
            let Some((topic, group)) = name.split_once('@') else {
                continue;
            };
            let comes = self.topics.iter().any(|config| config.topic_name == topic);
            let queues = queues.iter().filter(|_| comes);
            offsets.extend(queues.map(|(queue_id, offset)| OffsetCommit {
                group: group.to_owned(),
                topic: topic.to_owned(),
                queue_id: *queue_id,
                offset: *offset,
            }));
        }
        offsets
    }
}

fn is_system_topic(name: &str) -> bool {
    SYSTEM_TOPICS.contains(&name) || name.starts_with(SYSTEM_TOPIC_PREFIX)
}

/// Locks a directory as RocketMQ does, so that no broker starts on it. `None`: it has no file to lock.
///
/// # Errors
/// A broker runs on it.
pub fn lock(dir: &Path) -> anyhow::Result<Option<File>> {
    let path = dir.join("lock");
    let Ok(file) = File::options().read(true).write(true).open(&path) else {
        return Ok(None);
    };
    let lock = rustix::fs::FlockOperation::NonBlockingLockExclusive;
    if rustix::fs::fcntl_lock(&file, lock).is_err() {
        bail!("a broker runs on {}: stop it first", dir.display());
    }
    Ok(Some(file))
}

/// The directory with the files of DLedger: `dledger-<dLegerSelfId>/data`.
fn dledger(dir: &Path) -> Option<PathBuf> {
    let names = std::fs::read_dir(dir).ok()?.filter_map(Result::ok);
    let mut found = names.filter(|entry| {
        entry
            .file_name()
            .as_encoded_bytes()
            .starts_with(b"dledger-")
    });
    found.next().map(|entry| entry.path().join("data"))
}

/// Reads a file of RocketMQ's settings, or the copy beside it, as RocketMQ does. `None`: both are missing.
fn read_json<T: DeserializeOwned>(path: &Path) -> anyhow::Result<Option<T>> {
    let mut copy = path.as_os_str().to_owned();
    copy.push(".bak");
    for path in [path, Path::new(&copy)] {
        match std::fs::read(path) {
            Ok(text) if text.is_empty() => {}
            Ok(text) => {
                let read = json_file::from_slice(&text);
                return read
                    .map(Some)
                    .with_context(|| format!("read {}", path.display()));
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => return Err(error).with_context(|| format!("read {}", path.display())),
        }
    }
    Ok(None)
}

/// Up to which time, and up to which offset of their queue, messages with a time of their own were looked at.
fn timer_checkpoint(path: &Path) -> anyhow::Result<(i64, i64)> {
    let bytes = match std::fs::read(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok((0, 0)),
        read => read.with_context(|| format!("read {}", path.display()))?,
    };
    let number = |at: usize| {
        let bytes = bytes
            .get(at..at + 8)
            .and_then(|bytes| bytes.try_into().ok());
        let number = bytes.map(i64::from_be_bytes);
        number.with_context(|| format!("{} is too short", path.display()))
    };
    Ok((number(0)?, number(16)?))
}

/// The topics whose queues are shared with other brokers.
fn static_topics(config: &Path) -> anyhow::Result<Vec<String>> {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "camelCase")]
    struct Mappings {
        topic_queue_mapping_info_map: BTreeMap<String, serde::de::IgnoredAny>,
    }
    let read: Option<Mappings> = read_json(&config.join("topicQueueMapping.json"))?;
    let mappings = read.unwrap_or_default().topic_queue_mapping_info_map;
    Ok(mappings.into_keys().collect())
}

/// The number of light message queues. They are in no table of topics, so only `consumequeue/` shows them.
fn light_queues(dir: &Path) -> usize {
    let Ok(entries) = std::fs::read_dir(dir) else {
        return 0;
    };
    let names = entries.filter_map(Result::ok).map(|one| one.file_name());
    let light = names.filter(|name| name.as_encoded_bytes().starts_with(b"%LMQ%"));
    light.count()
}

/// The next offset of every queue, from its last file in `consumequeue/<topic>/<queue>/`.
fn queue_ends(dir: &Path, topics: &[TopicConfig]) -> anyhow::Result<Vec<QueueEnd>> {
    let mut ends = Vec::new();
    for config in topics {
        let topic = &config.topic_name;
        let queues = match std::fs::read_dir(dir.join(topic)) {
            Err(error)
                if matches!(
                    error.kind(),
                    std::io::ErrorKind::NotFound | std::io::ErrorKind::InvalidFilename
                ) =>
            {
                continue;
            }
            read => read.with_context(|| format!("read {}", dir.join(topic).display()))?,
        };
        for queue in queues {
            let queue = queue?;
            let id = queue.file_name().into_string().ok();
            let Some(queue_id) = id.and_then(|id| id.parse().ok()) else {
                continue;
            };
            let path = queue.path();
            let next = queue_end(&path).with_context(|| format!("read {}", path.display()))?;
            ends.extend(next.map(|next| QueueEnd {
                topic: topic.clone(),
                queue_id,
                next,
            }));
        }
    }
    Ok(ends)
}

/// The next offset of a queue; `None` without a file. Entries are written in order, so the first empty one is searched by
/// halves.
fn queue_end(dir: &Path) -> std::io::Result<Option<i64>> {
    let mut files: Vec<(u64, PathBuf)> = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        let position = name.and_then(|name| name.parse().ok());
        files.extend(position.map(|position| (position, path)));
    }
    files.sort();
    // The next file may have been made ahead of time.
    let mut end = None;
    for (position, path) in files.into_iter().rev() {
        let file = File::open(path)?;
        let (mut written, mut empty) = (0, file.metadata()?.len() / QUEUE_ENTRY);
        while written < empty {
            let middle = (written + empty) / 2;
            let mut size = [0; 4];
            file.read_exact_at(&mut size, middle * QUEUE_ENTRY + 8)?;
            match size == [0; 4] {
                true => empty = middle,
                false => written = middle + 1,
            }
        }
        end = Some((position / QUEUE_ENTRY + written) as i64);
        if written > 0 {
            break;
        }
    }
    Ok(end)
}
