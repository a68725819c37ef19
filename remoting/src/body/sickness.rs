//! One replica's view of the sick machines of its set, and of other conditions that stop clients.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

const SICK: &str = "sickReplica_";
const UNCOMMITTED: &str = "oldestUncommittedMs";
const CUT_LINK: &str = "cutLink";
const DISK_FORECAST: &str = "diskForecast";
const CERTIFICATE: &str = "certificateSecondsLeft";
const NAME_SERVER_CERTIFICATE: &str = "nameServerCertificateSecondsLeft_";
const READ_ONLY: &str = "routeIsReadOnly";
const STUCK: &str = "stuckQueues";

/// A queue in which a connected consumer group does not get past one message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StuckQueue {
    pub group: String,
    pub topic: String,
    pub queue_id: i32,
    pub offset: i64,
    /// The time for which the present leader has observed it.
    pub seconds: u64,
}

/// The forecast for a replica's disk, at the present write rates of the sets on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct DiskForecast {
    /// It is low on space already.
    pub is_low: bool,
    /// The time until it has no room for sends. `None`: expiry keeps up, or the rates are not known yet.
    pub full_in_ms: Option<i64>,
    /// The longest `fileReservedTime` with which the logs would fit. `None`: a shorter one would not help this set.
    pub fitting_hours: Option<u32>,
    /// Some of the groups whose unconsumed messages that retention would delete at once, by name.
    pub losing_groups: Vec<String>,
    /// The number of further such groups.
    pub more_groups: usize,
}

/// A part of the runtime figures.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sickness {
    /// The reason for each sick replica, by node id.
    pub reasons: BTreeMap<u64, String>,
    /// The age of the oldest uncommitted entry. It is 0 at a follower.
    pub uncommitted_ms: u64,
    /// The node ids of two voters that cannot reach each other. Only a leader knows them.
    pub cut_link: Option<[u64; 2]>,
    /// It is `None` if the replica deletes unexpired messages to make room.
    pub disk_forecast: Option<DiskForecast>,
    /// The remaining validity of its certificate file, by its own clock.
    pub certificate_seconds_left: Option<i64>,
    /// The same for the name servers outside the processes of the set, by address.
    pub name_server_certificates: BTreeMap<String, i64>,
    /// One of its name servers has no writable set of its cluster.
    pub is_read_only: bool,
    /// Only a leader knows them. It lists a few, and at most one for each group and topic.
    pub stuck_queues: Vec<StuckQueue>,
}

impl Sickness {
    /// Reads it from the runtime figures.
    pub fn from_table(table: &BTreeMap<String, String>) -> Self {
        let reason = |(key, why): (&String, &String)| {
            Some((key.strip_prefix(SICK)?.parse().ok()?, why.clone()))
        };
        let certificate = |(key, left): (&String, &String)| {
            Some((
                key.strip_prefix(NAME_SERVER_CERTIFICATE)?.to_owned(),
                left.parse().ok()?,
            ))
        };
        let stuck = table
            .get(STUCK)
            .and_then(|list| serde_json::from_str(list).ok());
        Self {
            name_server_certificates: table.iter().filter_map(certificate).collect(),
            is_read_only: table.contains_key(READ_ONLY),
            stuck_queues: stuck.unwrap_or_default(),
            reasons: table.iter().filter_map(reason).collect(),
            disk_forecast: (table.get(DISK_FORECAST))
                .and_then(|json| serde_json::from_str(json).ok()),
            uncommitted_ms: table
                .get(UNCOMMITTED)
                .and_then(|ms| ms.parse().ok())
                .unwrap_or(0),
            certificate_seconds_left: table
                .get(CERTIFICATE)
                .and_then(|seconds| seconds.parse().ok()),
            cut_link: table.get(CUT_LINK).and_then(|ids| {
                let (a, b) = ids.split_once(',')?;
                Some([a.parse().ok()?, b.parse().ok()?])
            }),
        }
    }

    /// Returns its runtime figures.
    pub fn to_table(&self) -> BTreeMap<String, String> {
        let reasons = self
            .reasons
            .iter()
            .map(|(id, why)| (format!("{SICK}{id}"), why.clone()));
        let certificates = self.name_server_certificates.iter();
        let stuck = serde_json::to_string(&self.stuck_queues)
            .ok()
            .filter(|_| !self.stuck_queues.is_empty());
        reasons
            .chain(
                certificates.map(|(addr, left)| {
                    (format!("{NAME_SERVER_CERTIFICATE}{addr}"), left.to_string())
                }),
            )
            .chain(
                self.is_read_only
                    .then(|| (READ_ONLY.to_owned(), true.to_string())),
            )
            .chain(stuck.map(|list| (STUCK.to_owned(), list)))
            .chain(self.disk_forecast.iter().filter_map(|forecast| {
                Some((
                    DISK_FORECAST.to_owned(),
                    serde_json::to_string(forecast).ok()?,
                ))
            }))
            .chain([(UNCOMMITTED.to_owned(), self.uncommitted_ms.to_string())])
            .chain(
                self.cut_link
                    .map(|[a, b]| (CUT_LINK.to_owned(), format!("{a},{b}"))),
            )
            .chain(
                self.certificate_seconds_left
                    .map(|left| (CERTIFICATE.to_owned(), left.to_string())),
            )
            .collect()
    }
}
