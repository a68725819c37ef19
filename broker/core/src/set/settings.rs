//! Settings in force, and how an administrator changes them at run time.
//!
//! A setting that is changed at run time belongs to the set, not to one process. It is replicated as a KV config under
//! [`NAMESPACE`], and overrides the settings file of every replica. So it survives a failover and a restart. An empty value
//! removes it. Only the keys of [`Config::LIVE`] can be changed, which bounds the replicated data.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use raftmq_raft::{AckLevel, Policy};
use raftmq_remoting::settings_text::addresses;
use raftmq_server::logging;
use raftmq_server::settings::rocketmq::shown;
use raftmq_store::Command;
use raftmq_tiered::attachment::check_url;
use raftmq_tiered::retention::Retention;
use tokio::sync::watch;

use super::BrokerSet;
use super::write::evidence::Confirmed;
use crate::config::enabled_keys::REQUEST_MODE;
use crate::config::{AckQuorum, Config, FlushDiskType, ONCE_IGNORED, instead, is_unused, note};
use crate::error::BrokerError;
use crate::failure::{Failure, Reason, Refusal};
use crate::names;

/// Namespace of the KV configs that override settings.
const NAMESPACE: &str = raftmq_raft::SETTINGS_NAMESPACE;

/// Namespace of the KV configs in which a set without a bucket stores facts about its retention.
pub(crate) const RETENTION_NAMESPACE: &str = "raftmq.retention";

/// The longest `fileReservedTime` in the replicas' settings files, as the leader has stored it there.
pub(crate) const AGREED_HOURS: &str = "localHours";

/// Settings that should be equal on all replicas, because they decide what happens to a message or who may read it.
const COMPARED: &[&str] = &[
    "authenticationEnabled",
    "authorizationEnabled",
    "cleanFileForciblyEnable",
    REQUEST_MODE,
    "electionTimeoutMaxMs",
    "fileReservedTime",
    "flushDiskType",
    "inSyncReplicas",
    "minInSyncReplicas",
    "tieredStoreBackupReservedTime",
    "tieredStoreFileReservedTime",
];

/// The same for the acknowledgement level, which a slave takes from its master.
const COMPARED_AMONG_MASTERS: &[&str] = &["ackQuorum", "allAckInSyncStateSet", "brokerRole"];

/// Whether clients may read and write. Name servers get a change at once.
const PERMISSION: &str = "brokerPermission";

/// Where this broker registers.
const NAME_SERVERS: &str = "namesrvAddr";

/// The name servers that were in the settings file when others were set. A file that names none of them is newer, or belongs to
/// another place where the set was restored. Then the file counts.
const REPLACED: &str = "namesrvAddr.replaced";

/// The set's number in the processes that hold it. Its leader writes it once. It decides which replica prefers to lead.
const RANK: &str = "rank";

/// The keys of `enabledKeys` that the set needs no entry for, because the version that created it honoured them.
const CREATED_WITH: &str = "createdWithKeys";

/// These keys limit a waiting send in RocketMQ. The broker refuses to change them at run time, because they have no effect here.
const SEND_LIMITS: &[&str] = &[
    "brokerFastFailureEnable",
    "osPageCacheBusyTimeOutMills",
    "waitTimeMillsInSendQueue",
];

/// RocketMQ's black list, which is refused in RocketMQ's words.
const FORBIDDEN: &[&str] = &["brokerConfigPath", "configBlackList"];

/// Settings of the file that older versions took here without effect: requests that hold one go on succeeding.
const FILE_ONLY: &[&str] = &[
    "brokerIP2",
    "controllerAddr",
    "enableControllerMode",
    "enableLmq",
    "fetchNameSrvAddrByDnsLookup",
    "fetchNamesrvAddrByAddressServer",
    "fetchNamesrvAddrInterval",
    "storePathCommitLog",
    "updateNameServerAddrPeriod",
];

/// Longest value, bytes: it is replicated.
const MAX_VALUE: usize = 1024;

/// The settings of one process.
pub struct Settings {
    /// The settings file.
    file: Config,
    now: ArcSwap<Config>,
    refreshing: Mutex<()>,
    changed: watch::Sender<()>,
    published: Mutex<Published>,
    /// Warnings about the file that hold until the next start.
    file_warnings: Vec<String>,
    /// The warning about a setting that is not enabled.
    held_back: Mutex<Option<String>>,
}

/// `brokerIP1` and `listenPort` as they were set at run time, for a container whose published port is known only after its start. They
/// change what a set of one replica registers, not where it listens. They are not stored: the next start has other published ports.
#[derive(Clone, Default, PartialEq)]
struct Published {
    host: Option<String>,
    port: Option<u16>,
}

impl Published {
    /// Takes its keys out of a request. Returns the changes; an empty value stands for that of the start.
    fn take(pairs: &mut HashMap<String, String>, set: &BrokerSet) -> Result<Self, Refusal> {
        let mut changes = Self::default();
        if set.replica.role().members.len() > 1 {
            return Ok(changes);
        }
        let is_own =
            |key: &String, _: &mut String| ["brokerIP1", "listenPort"].contains(&key.trim());
        for (key, value) in pairs.extract_if(is_own) {
            let (key, value, file) = (key.trim(), value.trim(), &set.settings.file);
            let changed = match value {
                "" => Ok(file.clone()),
                _ => with(file, key, value),
            };
            match (key, changed) {
                ("brokerIP1", Ok(changed)) if value.len() <= MAX_VALUE => {
                    changes.host = Some(changed.ip1);
                }
                ("listenPort", _) if value.is_empty() => changes.port = Some(set.store_host.port()),
                ("listenPort", Ok(changed)) if changed.listen_port != 0 => {
                    changes.port = Some(changed.listen_port);
                }
                _ => {
                    let remark = format!(
                        "{key} needs a restart, except to tell clients another address, and that value is none"
                    );
                    return Err(Refusal::new(Reason::InvalidParameter, remark));
                }
            }
        }
        Ok(changes)
    }

    fn put_in_force(self, set: &BrokerSet) {
        let mut now = set.settings.published.lock();
        now.host = self.host.or(now.host.take());
        now.port = self.port.or(now.port);
        drop(now);
        let addr = registered_addr(set);
        tracing::info!(%addr, "clients are told this address until the next start");
    }
}

/// The address that this replica registers at the name servers.
pub fn registered_addr(set: &BrokerSet) -> String {
    let published = set.settings.published.lock().clone();
    if published == Published::default() || set.replica.role().members.len() > 1 {
        return set.client_addr.clone();
    }
    let mut config = set.settings.file.clone();
    config.ip1 = published.host.unwrap_or(config.ip1);
    config.told(published.port.unwrap_or(set.store_host.port()))
}

impl Settings {
    pub fn new(file: Config) -> Self {
        let file_warnings = [file.log_path_warning(), file.ip2_warning()];
        Self {
            file_warnings: file_warnings.into_iter().flatten().collect(),
            held_back: Mutex::default(),
            now: ArcSwap::from_pointee(file.clone()),
            file,
            refreshing: Mutex::default(),
            changed: watch::Sender::default(),
            published: Mutex::default(),
        }
    }

    pub fn now(&self) -> arc_swap::Guard<Arc<Config>> {
        self.now.load()
    }

    /// The settings of this replica's file.
    pub fn file(&self) -> &Config {
        &self.file
    }

    /// The warnings that `mqadmin check` repeats.
    pub fn warnings(&self) -> Vec<String> {
        let held_back = self.held_back.lock().clone();
        Vec::from_iter(self.file_warnings.iter().cloned().chain(held_back))
    }

    /// Notifies of every change from now on.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }
}

/// Puts the set's settings in force over those of the file. Fast, and may be called at any time.
pub fn refresh(set: &BrokerSet) {
    let settings = &set.settings;
    let _one_at_a_time = settings.refreshing.lock();
    // A replica that copies a rehearsal's log passes production's name servers, which would prefer the restored set.
    let may_be_foreign = |key: &str| key == NAME_SERVERS && set.replica.is_before_admission();
    let stored = |key: &str| {
        set.state()
            .kv(NAMESPACE, key)
            .filter(|_| !may_be_foreign(key))
    };
    let (mut now, ignored) = overridden(&settings.file, stored);
    hold_back(set, &mut now);
    for error in ignored {
        tracing::warn!(%error, "a setting that was changed for the whole set is not valid with this replica's settings file: the file's value stays in force");
    }
    let changes = changes(&settings.file, &settings.now.load(), &now);
    let before = settings.now.load().backup_warning();
    if let Some(warning) = now
        .backup_warning()
        .filter(|new| before.as_ref() != Some(new))
    {
        tracing::warn!("{warning}");
    }
    settings.now.store(Arc::new(now));
    apply(set);
    super::registration::external::refresh(set);
    if !changes.is_empty() {
        changes.iter().for_each(|line| tracing::info!("{line}"));
        settings.changed.send_replace(());
    }
}

/// Takes back a setting that the set was not created with, and that the file does not enable.
fn hold_back(set: &BrokerSet, config: &mut Config) {
    let state = set.state();
    // The entry that creates the system topics decides, so there is nothing to report before it.
    let is_created = state.topic(names::SELF_TEST_TOPIC).is_some();
    let created_with = state.kv(NAMESPACE, CREATED_WITH).unwrap_or_default();
    let is_honoured = created_with.split(';').any(|key| key == REQUEST_MODE);
    let warning = (!is_honoured).then(|| config.hold_back_request_mode());
    let warning = warning.flatten().filter(|_| is_created);
    let before = std::mem::replace(&mut *set.settings.held_back.lock(), warning.clone());
    if let Some(warning) = warning.filter(|new| before.as_ref() != Some(new)) {
        tracing::warn!("{warning}");
    }
}

/// The command with which a new set notes the keys that it honours from the start. `None`: it is added beside an older set. A
/// consumer asks any set for its mode, and would keep switching.
pub(crate) fn note_creation(set: &BrokerSet) -> Option<Command> {
    let is_older = |other: &Arc<BrokerSet>| {
        let state = other.state();
        state.topic(names::SELF_TEST_TOPIC).is_some() && state.kv(NAMESPACE, CREATED_WITH).is_none()
    };
    (!set.siblings().iter().any(is_older)).then(|| put(CREATED_WITH, REQUEST_MODE))
}

/// The number of the set among those of its cluster, equal on all replicas.
pub fn rank(set: &BrokerSet) -> Option<usize> {
    set.state().kv(NAMESPACE, RANK)?.parse().ok()
}

/// Passes the settings in force on to the replica and to the log.
fn apply(set: &BrokerSet) {
    let config = set.config();
    set.replica.set_policy(Policy {
        // The founding and the first election need a number before the log has one.
        rank: rank(set).or(set.place.number),
        ..policy(&config)
    });
    set.replica.set_avoids_sick_machines(config.avoid_sick);
    set.tiered.set_settings(config.tiered_settings());
    if set.led_by().is_none() {
        logging::set_level(&config.log_level);
    }
}

/// Whether a setting was changed for the whole set, even if to the value of this replica's file.
pub fn is_overridden(set: &BrokerSet, key: &str) -> bool {
    set.state().kv(NAMESPACE, key).is_some()
}

/// Returns the `fileReservedTime` that the log has: the one that was set at run time, or else [`AGREED_HOURS`].
pub(crate) fn stored_reserved_hours(set: &BrokerSet) -> Option<u32> {
    let state = set.state();
    let overridden = state.kv(NAMESPACE, "fileReservedTime");
    let stored = overridden.or_else(|| state.kv(RETENTION_NAMESPACE, AGREED_HOURS));
    stored?.parse().ok()
}

/// The command that gives the set its number. None: it has one, or it was founded alone.
pub fn missing_rank(set: &BrokerSet) -> Option<Command> {
    let number = set.place.number?;
    let is_missing = set.state().kv(NAMESPACE, RANK).is_none();
    is_missing.then(|| put(RANK, &number.to_string()))
}

/// The command that makes the set keep messages for so many hours. None: it keeps them at least as long already.
pub fn longer_retention(set: &BrokerSet, hours: u32) -> Option<Command> {
    // With a bucket, `fileReservedTime` is only the time on the local disk.
    let (key, kept) = if set.tiered.store.is_some() {
        let own = Retention::of_settings(&set.tiered.settings());
        let longest = Retention::stored(set.state()).map_or(own, |stored| stored.max(own));
        (
            "tieredStoreFileReservedTime",
            longest.default_ms / 3_600_000,
        )
    } else {
        let stored = stored_reserved_hours(set).unwrap_or(0);
        let longest = stored.max(set.config().file_reserved_hours);
        ("fileReservedTime", u64::from(longest))
    };
    (u64::from(hours) > kept).then(|| put(key, &hours.to_string()))
}

/// The settings in force with the promises that this replica has inherited, for operators.
pub fn with_inherited(set: &BrokerSet) -> Config {
    let mut config = Config::clone(&set.config());
    let promised = set.replica.promised();
    if promised.contains_key("flushDiskType") {
        config.flush = FlushDiskType::Sync;
    } else if config.flush == FlushDiskType::OfMaster {
        config.flush = FlushDiskType::Async;
    }
    if promised.contains_key("inSyncReplicas") {
        config.in_sync = config.in_sync.max(2);
    }
    config
}

fn compared(config: &Config) -> BTreeMap<String, String> {
    let is_master = config.slave_id().is_none();
    let is_compared =
        |key| COMPARED.contains(&key) || is_master && COMPARED_AMONG_MASTERS.contains(&key);
    let entries = config.entries().into_iter();
    let entries = entries.filter(|(key, _)| is_compared(*key));
    // A replica that reports no value neither makes nor withdraws the set's promise of a second copy.
    let entries = entries.filter(|(key, _)| *key != "inSyncReplicas" || config.in_sync > 0);
    let follows_master = config.flush == FlushDiskType::OfMaster;
    let entries = entries.filter(|(key, _)| *key != "flushDiskType" || !follows_master);
    (entries.map(|(key, value)| (key.to_owned(), value))).collect()
}

/// The settings of the replica.
pub fn policy(config: &Config) -> Policy {
    let ms = Duration::from_millis;
    Policy {
        ack: match config.ack() {
            AckQuorum::Leader => AckLevel::Leader,
            AckQuorum::All => AckLevel::All,
            _ => AckLevel::Majority,
        },
        takes_masters_ack: config.slave_id().is_some()
            && config.ack_quorum == AckQuorum::Role
            && !config.all_ack,
        needs_second_copy: config.in_sync > 1,
        slave_id: config.slave_id(),
        standby: config.standby,
        refuses_slaves: config.check_secret_of_pair().err().map(|e| e.to_string()),
        min_in_sync: config.min_in_sync as usize,
        in_sync_timeout: ms(config.in_sync_timeout_ms),
        async_max_uncommitted: config.async_max_uncommitted,
        evict_after: (config.evict_after_ms > 0).then(|| ms(config.evict_after_ms)),
        voters: config.replicas as usize,
        witness: Some(config.witness_addrs().join(";")).filter(|list| !list.is_empty()),
        rank: None,
        rack: config.rack.clone(),
        auto_finalize: config.auto_finalize,
        preferred_leader: Some(config.preferred_leader.clone()).filter(|name| !name.is_empty()),
        settings: compared(config),
    }
}

/// Changes settings: all of these or none. `done` runs when they are in force here and the name servers have them.
pub fn update(
    set: &Arc<BrokerSet>,
    mut pairs: HashMap<String, String>,
    deadline: Instant,
    done: impl FnOnce(Result<Confirmed, Failure>) + Send + 'static,
) {
    if let Some(refusal) = not_here(set.led_by().as_deref(), &pairs) {
        return done(Err(refusal.into()));
    }
    if let Some(refusal) = strands_messages(set, &pairs) {
        return done(Err(refusal.into()));
    }
    let published = match Published::take(&mut pairs, set) {
        Ok(published) => published,
        Err(refusal) => return done(Err(refusal.into())),
    };
    let moves = published != Published::default();
    let commands = match overrides(&set.settings.file, &set.config(), pairs) {
        Ok(commands) => commands,
        Err(refusal) => return done(Err(refusal.into())),
    };
    let permission = commands
        .iter()
        .any(|c| matches!(c, Command::PutKv { key, .. } | Command::DeleteKv { key, .. } if key == PERMISSION));
    let shared = set.clone();
    let then = move |result: Result<Confirmed, Failure>| {
        if result.is_err() {
            return done(result);
        }
        refresh(&shared);
        if moves {
            published.put_in_force(&shared);
        }
        // Name servers accept another permission only with a new version of the topic table, and a registration with that
        // version must not begin before the permission is in force.
        match shared.renewed_topics().filter(|_| permission || moves) {
            Some(command) => shared.propose_topics(vec![command], deadline, done),
            None => done(result),
        }
    };
    match commands.is_empty() {
        true => then(set.nothing_to_change()),
        false => set.commit(commands, deadline, then),
    }
}

/// Refuses a setting of a process with several sets, unless the first of them is asked.
fn not_here(led_by: Option<&str>, pairs: &HashMap<String, String>) -> Option<Refusal> {
    let first = led_by?;
    let of_process = |key: &&String| {
        Config::LIVE.contains(&key.as_str()) && Config::key_of_process(key).is_some()
    };
    let key = pairs.keys().find(of_process)?;
    Some(Refusal::new(
        Reason::InvalidParameter,
        format!(
            "{key} belongs to the process, which holds several sets: change it at the set {first}"
        ),
    ))
}

/// Refuses another `tieredStoreUrl` while messages exist only at the present one. The usual advice, to change the file and
/// restart, would not help then.
fn strands_messages(set: &BrokerSet, pairs: &HashMap<String, String>) -> Option<Refusal> {
    let (_, url) = pairs
        .iter()
        .find(|(key, _)| key.trim() == "tieredStoreUrl")?;
    let (id, log_start) = (set.replica.cluster_id(), set.replica.local_start());
    let checked = check_url(set.state(), id.as_deref(), log_start, Some(url.trim()), "");
    let remark = format!(
        "tieredStoreUrl cannot be changed or removed: {}",
        checked.err()?
    );
    Some(Refusal::new(Reason::InvalidParameter, remark))
}

/// Whether this is a key of RocketMQ that a request may hold, as a settings file may, although nothing reads it.
fn is_accepted_without_effect(key: &str) -> bool {
    is_unused(key) && !Config::has(key) && !is_always_refused(key)
}

fn is_always_refused(key: &str) -> bool {
    FORBIDDEN.contains(&key) || SEND_LIMITS.contains(&key)
}

/// The warning about a setting that a request may hold, and that does not have the effect it asks for.
fn why_ignored(now: &Config, key: &str, value: &str) -> Option<String> {
    let why = if FILE_ONLY.contains(&key) {
        "change it in the settings file of each replica"
    } else if ONCE_IGNORED.contains(&key) && !value.is_empty() {
        return now.clone().set_or_warn(key, value);
    } else {
        instead(key, value).filter(|_| is_accepted_without_effect(key))?
    };
    Some(format!("{} has no effect: {why}", shown(key, value)))
}

/// The warning for the response to a successful [`update`] with these settings.
pub fn update_warning(set: &BrokerSet, pairs: &HashMap<String, String>) -> Option<String> {
    let now = set.config();
    let pairs = BTreeMap::from_iter(pairs.iter().map(|(key, value)| (key.trim(), value.trim())));
    let ignored = (pairs.iter()).filter_map(|(key, value)| why_ignored(&now, key, value));
    let held_back = set.settings.held_back.lock().clone();
    let held_back = held_back.filter(|_| pairs.contains_key(REQUEST_MODE));
    let all = Vec::from_iter(ignored.chain(held_back));
    (!all.is_empty()).then(|| all.join("; "))
}

/// The commands for a request, if each of its settings is possible.
fn overrides(
    file: &Config,
    now: &Config,
    pairs: HashMap<String, String>,
) -> Result<Vec<Command>, Refusal> {
    let mut pairs: Vec<_> = pairs.iter().map(|(k, v)| (k.trim(), v.trim())).collect();
    pairs.sort();
    let mut commands = Vec::with_capacity(pairs.len());
    for (key, value) in pairs {
        if let Some(warning) = why_ignored(now, key, value) {
            tracing::warn!("{warning}");
            continue;
        }
        if is_accepted_without_effect(key) {
            let setting = shown(key, value);
            tracing::info!(
                "{setting}: a RocketMQ setting that makes no difference with this value"
            );
            continue;
        }
        if let Some(instead) = instead(key, value).filter(|_| !is_always_refused(key)) {
            return Err(Refusal::new(
                Reason::InvalidParameter,
                format!("{key}={value}: {instead}"),
            ));
        }
        check(now, key, value)?;
        if key == NAME_SERVERS {
            let replaced = match value.is_empty() {
                true => String::new(),
                false => file.name_servers().join(";"),
            };
            commands.push(put(REPLACED, &replaced));
        }
        commands.push(put(key, value));
    }
    Ok(commands)
}

/// Overrides a setting. An empty value removes the override.
fn put(key: &str, value: &str) -> Command {
    let (namespace, key) = (NAMESPACE.to_owned(), key.to_owned());
    match value.is_empty() {
        true => Command::DeleteKv { namespace, key },
        false => Command::PutKv {
            namespace,
            key,
            value: value.to_owned(),
        },
    }
}

/// Whether one override is possible.
fn check(now: &Config, key: &str, value: &str) -> Result<(), Refusal> {
    let refused = |remark: String| Err(Refusal::new(Reason::InvalidParameter, remark));
    if FORBIDDEN.contains(&key) {
        return Err(Refusal::new(
            Reason::NoPermission,
            "Can not update config in black list.".to_owned(),
        ));
    }
    if !Config::LIVE.contains(&key) {
        return refused(match (Config::has(key), note(key)) {
            (true, _) => {
                format!("{key} needs a restart: change it in the settings file of each replica")
            }
            (false, Some(note)) => format!("{key}: {note}"),
            (false, None) => format!("unknown setting {key}{}", Config::proposal(key)),
        });
    }
    if (key, value) == ("brokerRole", "SLAVE") {
        return refused(
            "brokerRole=SLAVE belongs in the settings file of a slave: a change here is for the whole set".to_owned(),
        );
    }
    if value.len() > MAX_VALUE {
        return refused(format!(
            "the value of {key} is longer than {MAX_VALUE} bytes"
        ));
    }
    match value.is_empty() {
        true => Ok(()),
        false => with(now, key, value).map_or_else(|e| refused(e.to_string()), |_| Ok(())),
    }
}

/// The settings with one of them changed.
fn with(config: &Config, key: &str, value: &str) -> Result<Config, BrokerError> {
    let mut config = config.clone();
    config.set(key, value)?;
    config.check()?;
    Ok(config)
}

/// The file's settings with the set's overrides, and the overrides that are not valid here: another version of this broker
/// may have allowed them, or this replica's file has another setting that contradicts them.
fn overridden(file: &Config, get: impl Fn(&str) -> Option<String>) -> (Config, Vec<BrokerError>) {
    let mut now = file.clone();
    let mut ignored = Vec::new();
    let replaced = addresses(&get(REPLACED).unwrap_or_default());
    let own = file.name_servers();
    let replaces_own = own.iter().any(|addr| replaced.contains(addr)) || own == replaced;
    for key in Config::LIVE {
        if *key == NAME_SERVERS && !replaces_own {
            if let Some(value) = get(key).filter(|value| addresses(value) != own) {
                ignored.push(BrokerError::BadSetting {
                    key: (*key).to_owned(),
                    value,
                    expected: format!(
                        "name servers that replace this replica's own, {:?}; change its settings file",
                        file.namesrv_addr
                    ),
                });
            }
            continue;
        }
        if let Some(value) = get(key) {
            match with(&now, key, &value) {
                Ok(changed) => now = changed,
                Err(error) => ignored.push(error),
            }
        }
    }
    (now, ignored)
}

/// A line for each setting that changes.
fn changes(file: &Config, before: &Config, now: &Config) -> Vec<String> {
    let (file, before) = (file.entries(), before.entries());
    let all = now.entries().into_iter().zip(before).zip(file);
    let changed = all.filter(|((now, before), _)| now.1 != before.1);
    changed
        .map(|(((key, value), _), (_, said))| match value == said {
            true => format!("setting {key}={value}, as broker.conf says"),
            false => format!("setting {key}={value} (broker.conf says {said})"),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(config: &Config, pairs: &[(&str, &str)]) -> Result<Vec<Command>, (Reason, String)> {
        let pairs = pairs
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        overrides(config, config, pairs.collect()).map_err(|r| (r.reason, r.remark))
    }

    fn refusal(pairs: &[(&str, &str)]) -> (Reason, String) {
        ask(&Config::default(), pairs).expect_err("refused")
    }

    #[test]
    fn run_time_settings_exist_and_can_be_set() {
        let config = Config::default();
        for key in Config::LIVE {
            let (_, value) = config
                .entries()
                .into_iter()
                .find(|(k, _)| k == key)
                .unwrap_or_else(|| panic!("{key}"));
            assert!(with(&config, key, &value).is_ok(), "{key}={value}");
        }
    }

    #[test]
    fn one_bad_setting_refuses_the_request() {
        let good = ("brokerRole", "ASYNC_MASTER");
        assert_eq!(ask(&Config::default(), &[good]).map(|c| c.len()), Ok(1));
        for (bad, reason, why) in [
            (
                ("listenPort", "1"),
                Reason::InvalidParameter,
                "listenPort needs a restart",
            ),
            (
                ("dLegerPeers", "n0-h:1"),
                Reason::InvalidParameter,
                "dLegerPeers needs a restart",
            ),
            (
                ("brokerRole2", "x"),
                Reason::InvalidParameter,
                "unknown setting brokerRole2",
            ),
            (
                ("brokerRole", "x"),
                Reason::InvalidParameter,
                "SYNC_MASTER or ASYNC_MASTER",
            ),
            (
                ("fileReservedTime", "-1"),
                Reason::InvalidParameter,
                "from 0 to 2147483647",
            ),
            (
                ("minInSyncReplicas", "10"),
                Reason::InvalidParameter,
                "from 1 to 9",
            ),
            (
                ("inSyncReplicas", "3"),
                Reason::InvalidParameter,
                "ackQuorum=all and minInSyncReplicas",
            ),
            (
                ("replicaEvictAfterMs", "10"),
                Reason::InvalidParameter,
                "at least 5000",
            ),
            (
                ("waitTimeMillsInSendQueue", "1000"),
                Reason::InvalidParameter,
                "ackTimeoutMs bounds",
            ),
            (("configBlackList", "x"), Reason::NoPermission, "black list"),
        ] {
            let refused = refusal(&[good, bad]);
            assert_eq!(refused.0, reason, "{refused:?}");
            assert!(refused.1.contains(why), "{refused:?}");
        }
        assert!(
            refusal(&[("preferredLeaderId", &"n".repeat(2_000))])
                .1
                .contains("longer")
        );
    }

    #[test]
    fn a_setting_of_the_process_is_changed_at_its_first_set() {
        let level = HashMap::from([("logLevel".to_owned(), "warn".to_owned())]);
        let role = HashMap::from([("brokerRole".to_owned(), "ASYNC_MASTER".to_owned())]);
        assert_eq!(not_here(None, &level), None);
        assert_eq!(not_here(Some("broker-a"), &role), None);
        let refused = not_here(Some("broker-a"), &level).unwrap();
        assert!(refused.remark.ends_with("change it at the set broker-a"));
    }

    #[test]
    fn rocketmq_settings_without_effect_are_accepted() {
        let pairs = [
            ("estimateAccumulation", "false"),
            ("enableLmq", "true"),
            ("fetchNamesrvAddrInterval", "5000"),
            ("brokerRole", "ASYNC_MASTER"),
        ];
        assert_eq!(ask(&Config::default(), &pairs).map(|c| c.len()), Ok(1));
    }

    #[test]
    fn an_empty_value_takes_an_override_back() {
        let commands = ask(&Config::default(), &[("brokerRole", " ")]).unwrap();
        let taken_back = Command::DeleteKv {
            namespace: NAMESPACE.to_owned(),
            key: "brokerRole".to_owned(),
        };
        assert_eq!(commands, [taken_back]);
    }

    #[test]
    fn name_servers_are_those_that_were_named_last() {
        let of = |addrs: &str| Config {
            namesrv_addr: addrs.to_owned(),
            ..Config::default()
        };
        let moved = ask(&of("a:1;b:1"), &[(NAME_SERVERS, "c:1")]).unwrap();
        let kept = |wanted: &str| {
            moved.iter().find_map(|command| match command {
                Command::PutKv { key, value, .. } if key == wanted => Some(value.clone()),
                _ => None,
            })
        };
        let in_force = |file: &str| {
            let (now, ignored) = overridden(&of(file), kept);
            assert_eq!(ignored.is_empty(), now.namesrv_addr == "c:1");
            now.namesrv_addr
        };
        // Replicas need not list them in the same order.
        assert_eq!(in_force("b:1"), "c:1");
        assert_eq!(in_force("d:1"), "d:1", "the file was changed later");
        assert_eq!(in_force(""), "");
        let nobody = ask(&of(""), &[(NAME_SERVERS, "c:1")]).unwrap();
        assert_eq!(nobody.len(), 2);
        assert!(refusal(&[(NAME_SERVERS, "c")]).1.contains("host:port"));
    }

    #[test]
    fn the_set_overrides_the_file_where_it_can() {
        let file = Config::default();
        let set = |key: &str| match key {
            "brokerRole" => Some("ASYNC_MASTER".to_owned()),
            // More than the majority of this replica's raftPeers.
            "inSyncReplicas" => Some("3".to_owned()),
            "listenPort" => Some("1".to_owned()),
            _ => None,
        };
        let (now, ignored) = overridden(&file, set);
        assert_eq!(now.ack(), AckQuorum::Leader);
        assert_eq!((now.in_sync, now.listen_port), (1, 10911));
        assert_eq!(ignored.len(), 1, "{ignored:?}");
        assert_eq!(
            changes(&file, &file, &now),
            ["setting brokerRole=ASYNC_MASTER (broker.conf says SYNC_MASTER)"]
        );
        assert_eq!(
            changes(&file, &now, &file),
            ["setting brokerRole=SYNC_MASTER, as broker.conf says"]
        );
    }
}
