//! The state of a replica's tiered store. It travels as keys of the runtime figures, so `mqadmin brokerStatus` shows it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The beginning of all its keys.
const PREFIX: &str = "tieredStore";

/// The tiered store as one replica sees it. An empty text means that there is nothing to report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct TieredStatus {
    /// This replica's `tieredStoreUrl`.
    pub url: String,
    /// Its `tieredStoreEndpoint`, if the URL begins with `s3://`.
    pub endpoint: String,
    /// The URL that the set uses. Without one, the set runs as without a store.
    pub attached_url: String,
    /// The id for `tieredStoreAbandon`.
    pub attachment_id: String,
    /// The set's cluster id, under which it writes its objects.
    pub cluster_id: String,
    /// Why the store cannot be used. The leader knows this of all replicas, and a follower only of itself.
    pub problem: String,
    /// A probe that an operator has asked for has not ended yet.
    pub probe_running: bool,
    /// Why the last such probe has failed.
    pub probe_error: String,
    /// The time since the last failed read of this process.
    pub read_error_age_ms: Option<u64>,
    /// The error of that read.
    pub read_error: String,
    /// That read has found its object lost or damaged.
    pub read_error_is_loss: bool,
    /// The reads of this process that have found an object lost or damaged.
    pub read_losses: u64,

    /// The users whose passwords are stored without encryption. This and all further fields come from the leader only.
    pub unencrypted_passwords: Option<u64>,
    /// `tieredStoreUploadInterval`.
    pub upload_interval_ms: Option<u64>,
    /// How much a restore would lose now. It is 0 if everything is uploaded.
    pub backup_age_ms: Option<u64>,
    /// The committed log that the backup lacks.
    pub backup_pending_bytes: Option<u64>,
    /// The earliest time to which a restore can go, since the epoch.
    pub restorable_from_ms: Option<i64>,
    /// The latest such time.
    pub restorable_until_ms: Option<i64>,
    /// A restore would lack the oldest messages, which only other members have.
    pub backup_lacks_oldest: Option<bool>,
    /// How often this process has found objects of the backup lost or damaged.
    pub backup_losses: Option<u64>,
    /// The time since the last of these findings.
    pub backup_loss_age_ms: Option<u64>,
    /// Why the last upload of the log has failed.
    pub backup_error: String,
    /// Why the backup's objects could not be verified or deleted.
    pub upkeep_error: String,
    /// The value of `tieredStoreAdopt` that adopts the cluster ids from which this set descends.
    pub adoptable: String,
    /// The other cluster ids with objects under the set's name, from which it is not known to descend.
    pub unrelated_ids: String,
    /// The set was recently created or attached beside the backup of such an id, and was not restored from a backup.
    pub may_need_restore: Option<bool>,
    /// The sealed segments that wait for their upload.
    pub untiered_bytes: Option<u64>,
    /// Segments are sealed faster than they are uploaded.
    pub uploads_fall_behind: Option<bool>,
    /// The objects without messages for consumers that wait for their deletion.
    pub dropped_objects: Option<u64>,
    /// Why the last upload of a segment has failed.
    pub tiering_error: String,
    /// The objects that the manifest lists.
    pub cold_objects: Option<u64>,
    /// Their size.
    pub cold_bytes: Option<u64>,
    /// The log that was lost before its upload, as far as its messages may not have expired yet.
    pub hole_bytes: Option<u64>,
    /// The time since the last of these losses.
    pub hole_age_ms: Option<u64>,
    /// Why the last round of expiry has failed.
    pub expiry_error: String,
    /// Why the last round of deletions has failed.
    pub deletion_error: String,
    /// The replicas without whose retention settings nothing expires.
    pub expiry_waits_for: String,
    /// The replicas do not have the same retention settings.
    pub retention_differs: Option<bool>,
    /// The number of topics whose `reserve.time` is not in effect.
    pub ignored_reserve_times: Option<u64>,
    /// The first of these topics, with their `reserve.time`.
    pub ignored_topics: BTreeMap<String, String>,
}

/// The response to FREE_BUCKET: the objects that stay in the bucket only for restores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct FreeBucket {
    /// The name of the set.
    pub set: String,
    /// The number of the objects.
    pub objects: u64,
    /// The value of [`Self::BEFORE`] that deletes exactly these objects.
    pub before: u64,
    /// A restore to before this time may need them. It is in milliseconds since the epoch.
    pub needed_until_ms: i64,
    /// The latest time to which a restore can go.
    pub restorable_until_ms: Option<i64>,
}

impl FreeBucket {
    /// The field of the request that confirms the deletion. Without it the request changes nothing.
    pub const BEFORE: &str = "before";
}

impl TieredStatus {
    /// The field of GET_BROKER_RUNTIME_INFO that makes the replica start a probe of its bucket.
    pub const PROBE: &str = "probeTieredStore";
    /// The loss of a part of the log counts as recent for a day.
    pub const RECENT_HOLE_MS: u64 = 86_400_000;

    fn fields(&self) -> Map<String, Value> {
        match serde_json::to_value(self) {
            Ok(Value::Object(fields)) => fields,
            _ => Map::new(),
        }
    }

    /// Returns the fields that are not empty, as runtime figures.
    pub fn to_table(&self) -> BTreeMap<String, String> {
        let figure = |(name, value): (String, Value)| {
            let text = match value {
                Value::Null => return None,
                Value::Object(map) if map.is_empty() => return None,
                Value::String(text) => text,
                other => other.to_string(),
            };
            (!text.is_empty()).then(|| (format!("{PREFIX}{name}"), text))
        };
        self.fields().into_iter().filter_map(figure).collect()
    }

    /// Reads the status from runtime figures. It is `None` for a replica without a store.
    pub fn from_table(table: &BTreeMap<String, String>) -> Option<Self> {
        let field = |(name, default): (String, Value)| {
            let text = table.get(&format!("{PREFIX}{name}"))?;
            let value = match default {
                Value::String(_) => Value::from(text.as_str()),
                _ => serde_json::from_str(text).ok()?,
            };
            Some((name, value))
        };
        let fields = Map::from_iter(Self::default().fields().into_iter().filter_map(field));
        let fields = Some(fields).filter(|fields| !fields.is_empty())?;
        serde_json::from_value(Value::Object(fields)).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_survives_the_table() {
        let status = TieredStatus {
            url: "file:///mq".into(),
            cluster_id: "1234".into(),
            backup_age_ms: Some(0),
            ignored_topics: [("a".into(), "1".into())].into(),
            ..TieredStatus::default()
        };
        let table = status.to_table();
        assert_eq!(table["tieredStoreUrl"], "file:///mq");
        assert_eq!(table["tieredStoreBackupAgeMs"], "0");
        assert!(!table.contains_key("tieredStoreProblem"));
        assert_eq!(TieredStatus::from_table(&table), Some(status));
        let older = [("diskFull".into(), "false".into())].into();
        assert_eq!(TieredStatus::from_table(&older), None);
    }
}
