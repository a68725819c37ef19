//! The settings that `updateBrokerConfig` changes, compared between the sets of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_client::{Admin, ClientError};
use raftmq_remoting::response_code;
use serde::Deserialize;

/// Settings that are neither copied nor compared. They describe one set's members or its present use, or belong to a
/// process.
const OF_ONE_SET: &[&str] = &[
    "brokerPermission",
    "refuseSendsWhenReadOnly",
    "externalPortIndex",
    "importBytesPerSecond",
    "logLevel",
    "preferredLeaderId",
    "raftReplicas",
];

/// A setting of one set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The value in force.
    pub value: String,
    /// It was changed at run time, and overrides the settings files.
    pub is_changed: bool,
}

/// The settings of one set, by key.
pub type Settings = BTreeMap<String, Setting>;

/// The settings of the set of a broker. None for a broker of RocketMQ, which replicates none.
///
/// # Errors
/// The set does not answer.
pub async fn at(admin: &Admin, addr: &str) -> Result<Option<Settings>, ClientError> {
    #[derive(Deserialize)]
    struct Row {
        key: String,
        value: String,
        source: String,
        live: bool,
    }
    let no_parameters = BTreeMap::<String, String>::new();
    let rows: Vec<Row> = match admin.question_at(addr, "settings", &no_parameters).await {
        Err(e) if e.code() == Some(response_code::REQUEST_CODE_NOT_SUPPORTED) => return Ok(None),
        rows => rows?,
    };
    let rows = rows.into_iter();
    let shared = rows.filter(|row| row.live && !OF_ONE_SET.contains(&row.key.as_str()));
    let settings = shared.map(|row| {
        let (value, is_changed) = (row.value, row.source == "set");
        (row.key, Setting { value, is_changed })
    });
    Ok(Some(settings.collect()))
}

/// The value that most sets have.
#[derive(Debug, PartialEq, Eq)]
pub struct Usual<'a> {
    pub key: &'a str,
    pub value: &'a str,
    /// Sets that have this value.
    pub sets: usize,
    /// Those of them where it was changed at run time.
    pub changed: usize,
}

/// The usual value of each setting that any of these sets has changed. A tie goes to a changed value.
pub fn usual<'a>(sets: &[&'a Settings]) -> Vec<Usual<'a>> {
    let all = sets.iter().flat_map(|settings| settings.iter());
    let changed = all.filter(|(_, setting)| setting.is_changed);
    let keys: BTreeSet<&'a str> = changed.map(|(key, _)| key.as_str()).collect();
    let of_key = |key: &'a str| {
        let values: Vec<&'a Setting> = sets.iter().filter_map(|set| set.get(key)).collect();
        let counted = values.iter().map(|one| {
            let same = values.iter().filter(|other| other.value == one.value);
            Usual {
                key,
                value: &one.value,
                sets: same.clone().count(),
                changed: same.filter(|other| other.is_changed).count(),
            }
        });
        counted.max_by_key(|usual| (usual.sets, usual.changed))
    };
    keys.into_iter().filter_map(of_key).collect()
}

/// The command that gives a set a value.
pub fn command(set: &str, key: &str, value: &str) -> String {
    let is_plain = !value.is_empty() && value.chars().all(|c| c.is_alphanumeric() || c == '_');
    let quote = if is_plain { "" } else { "'" };
    format!("mqadmin updateBrokerConfig -b {set} -k {key} -v {quote}{value}{quote}")
}
