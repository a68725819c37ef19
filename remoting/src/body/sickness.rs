//! One replica's view of the sick machines of its set, and of other conditions that stop clients.

use std::collections::BTreeMap;

const SICK: &str = "sickReplica_";
const UNCOMMITTED: &str = "oldestUncommittedMs";
const CUT_LINK: &str = "cutLink";
const CERTIFICATE: &str = "certificateSecondsLeft";

/// A part of the runtime figures. That of an older broker is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sickness {
    /// The reason for each sick replica, by node id.
    pub reasons: BTreeMap<u64, String>,
    /// The age of the oldest uncommitted entry. It is 0 at a follower.
    pub uncommitted_ms: u64,
    /// The node ids of two voters that cannot reach each other. Only a leader knows them.
    pub cut_link: Option<[u64; 2]>,
    /// The remaining validity of its certificate file, by its own clock.
    pub certificate_seconds_left: Option<i64>,
}

impl Sickness {
    /// Reads it from the runtime figures.
    pub fn from_table(table: &BTreeMap<String, String>) -> Self {
        let reason = |(key, why): (&String, &String)| {
            Some((key.strip_prefix(SICK)?.parse().ok()?, why.clone()))
        };
        Self {
            reasons: table.iter().filter_map(reason).collect(),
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
        reasons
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
