//! A set without a bucket stores its retention time in its log, so that a restart or a settings file cannot shorten that time.

use raftmq_raft::MemberLog;
use raftmq_store::Command;

use super::policy::LogSituation;
use crate::set::BrokerSet;
use crate::set::settings::{self, AGREED_HOURS, RETENTION_NAMESPACE};
use crate::set::write::disk;

const RESERVED_TIME: &str = "fileReservedTime";

/// The cluster id of a restored or promoted set, and the agreed time from which its first day counts.
const FIRST_DAY: &str = "firstDay";
const DAY_MS: i64 = 24 * 3_600_000;

/// Returns the longest `fileReservedTime` of the voters and slaves, and stores it. A longer time counts at once, and a shorter one
/// when all of them respond. A time that is set at run time holds for a silent replica, too, so it counts at once. A standby
/// counts only while it responds. Its file shortens nothing after a promotion, because the lost voters have not agreed to that.
pub(super) fn agree_on_hours(
    set: &BrokerSet,
    term: u64,
    now: &LogSituation<'_>,
    others: &[MemberLog],
) -> u32 {
    let replicas = others
        .iter()
        .filter(|other| other.counts() || other.member.standby);
    let reported =
        replicas.filter_map(|other| other.settings.get(RESERVED_TIME)?.parse::<u32>().ok());
    let longest = reported.fold(set.config().file_reserved_hours, u32::max);
    let stored = settings::stored_reserved_hours(set);
    let at_least_stored = longest.max(stored.unwrap_or(0));
    if settings::is_overridden(set, RESERVED_TIME) {
        return at_least_stored;
    }
    let mut copies = others.iter().filter(|other| other.counts());
    let all_respond = copies.all(|other| other.settings.contains_key(RESERVED_TIME));
    let agreed = match all_respond && !set.config().standby {
        true => longest,
        false => at_least_stored,
    };
    // A single replica needs no record, and neither does a log that cannot be trimmed yet, unless a standby may inherit it.
    let has_standby = others.iter().any(|other| other.member.standby);
    let is_needed = has_standby || !others.is_empty() && now.candidates().next().is_some();
    if stored.map_or(is_needed, |hours| hours != agreed) {
        store(set, term, AGREED_HOURS, agreed.to_string());
    }
    agreed
}

/// Whether a new generation keeps its expired messages for now. They may be the reason for a restore, and the operator can
/// change a restored run-time setting only while the set runs. A set with a `tieredStoreUrl` has the bucket's delay instead.
pub(super) fn keeps_first_day(set: &BrokerSet, term: u64, now: &LogSituation<'_>) -> bool {
    let is_low = now.used >= disk::low_percent(&set.config());
    let must_delete = now.manual || is_low || set.replica.is_full();
    if must_delete || set.replica.role().generation() == 0 || set.tiered.store.is_some() {
        return false;
    }
    let prefix = format!("{} ", set.replica.cluster_id().unwrap_or_default());
    let stored = set.state().kv(RETENTION_NAMESPACE, FIRST_DAY);
    let stored = stored.and_then(|text| text.strip_prefix(prefix.as_str())?.parse::<i64>().ok());
    // A time in the future is from a wrong clock, and would stop expiry until then.
    let stored = stored.filter(|ms| *ms <= set.now_ms());
    let began_ms = stored.unwrap_or_else(|| set.replica.started_ms());
    if stored.is_none() {
        // Otherwise each restart would begin another day.
        store(set, term, FIRST_DAY, format!("{prefix}{began_ms}"));
        tracing::info!(
            "a restored or promoted set deletes no expired message on its first day: raise fileReservedTime to keep them longer"
        );
    }
    now.now_ms < began_ms.saturating_add(DAY_MS)
}

/// Does not wait for the outcome, because the round may have to free a disk. The next round repeats a failed proposal.
fn store(set: &BrokerSet, term: u64, key: &str, value: String) {
    let command = Command::PutKv {
        namespace: RETENTION_NAMESPACE.to_owned(),
        key: key.to_owned(),
        value,
    };
    let entry = set.entry(term, Vec::new(), vec![command]);
    set.replica.propose(entry, drop);
}
