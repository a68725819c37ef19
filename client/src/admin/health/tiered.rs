//! The health of a set's tiered store. A set without one has no finding here.

use std::net::IpAddr;

use raftmq_remoting::body::TieredStatus;

use super::{Finding, IT, Level, SetState, StoreState, counted, duration};
use crate::admin::shell::quoted;

/// A backup is old after this time, or after so many upload intervals if that is longer.
const OLD_BACKUP_MS: u64 = 60_000;
const OLD_BACKUP_INTERVALS: u64 = 6;
/// A failed read is reported this long. A consumer that waits for an object asks again every few seconds.
const RECENT_READ_MS: u64 = 60_000;

fn time(ms: u64) -> String {
    duration(ms / 1000)
}

fn size(bytes: u64) -> String {
    match bytes {
        ..0x10_0000 => format!("{} KiB", bytes.div_ceil(1 << 10)),
        0x10_0000..0x4000_0000 => format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20)),
        _ => format!("{:.1} GiB", bytes as f64 / f64::from(1 << 30)),
    }
}

/// Returns the findings that concern the settings or the process of one replica.
pub(super) fn of_replica(store: &StoreState, leads: bool) -> Vec<Finding> {
    let Some(status) = store.tiered.as_ref().filter(|one| !one.url.is_empty()) else {
        return Vec::new();
    };
    // A set that has moved writes no test object, and its leader's finding says so.
    let is_paused = !status.probe_error.is_empty() && status.probe_error == status.problem;
    let probe = (store.is_probed && !is_paused).then(|| probe(status));
    let found = [probe, reads(status), endpoint(status).filter(|_| leads)];
    found.into_iter().flatten().collect()
}

fn probe(status: &TieredStatus) -> Finding {
    let url = &status.url;
    let why = match &status.probe_error[..] {
        _ if status.probe_running => "it does not respond",
        "" => {
            let text = format!("{IT} can write, read, list and delete objects in {url}");
            return Finding::new(Level::Ok, "bucket", text);
        }
        error => error,
    };
    let fix = match url.starts_with("file:") {
        true => "the mount and its permissions",
        false => "tieredStoreEndpoint, the keys and their permissions",
    };
    let text = format!("{IT} cannot use {url}: {why}; check {fix}");
    Finding::new(Level::Warn, "bucket", text)
}

fn reads(status: &TieredStatus) -> Option<Finding> {
    let found = |level, text: String| Finding::new(level, "bucket", format!("{IT} {text}"));
    let why = &status.read_error;
    let is_recent = (status.read_error_age_ms).is_some_and(|age| age < RECENT_READ_MS);
    Some(match (is_recent, status.read_error_is_loss) {
        (true, true) => {
            let text = format!(
                "misses cold messages, and their consumers wait: {why}; put the object back, or move the groups past it with mqadmin resetOffsetByTime"
            );
            found(Level::Fail, text).code("coldLost").arg("why", why)
        }
        (true, false) => {
            let text = format!(
                "cannot read cold messages, and their consumers wait: {why}; check the bucket"
            );
            found(Level::Warn, text).code("coldReads").arg("why", why)
        }
        _ if status.read_losses > 0 => found(
            Level::Note,
            "has found cold objects lost or damaged since its start: its log names them".into(),
        ),
        _ => return None,
    })
}

/// Only the leader uploads, so the endpoints of the other replicas get no finding of their own.
fn endpoint(status: &TieredStatus) -> Option<Finding> {
    let endpoint = &status.endpoint;
    let authority = endpoint.strip_prefix("http://")?.split('/').next()?;
    let host = match authority.strip_prefix('[') {
        Some(rest) => rest.split(']').next()?,
        None => authority.split(':').next()?,
    };
    if host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()) {
        return None;
    }
    let text = format!(
        "{IT} sends messages and users to {endpoint} without encryption: give tieredStoreEndpoint an https:// address"
    );
    let finding = Finding::new(Level::Warn, "encryption", text).code("plainEndpoint");
    Some(finding.arg("endpoint", endpoint))
}

/// Returns the findings about the whole set, which come from its leader.
pub(super) fn of_set(state: &SetState<'_>) -> Vec<Finding> {
    let Some(leader) = state.stores.get(&state.status.leader_id) else {
        return Vec::new();
    };
    let Some(status) = &leader.tiered else {
        let has_url = state.stores.values().any(|store| store.tiered.is_some());
        let why = format!(
            "the replica {} has no tieredStoreUrl",
            state.status.leader_name
        );
        return Vec::from_iter(has_url.then(|| unused(&why)));
    };
    let mut all = Vec::from_iter(passwords(status));
    let why = &status.problem;
    if status.attached_url.is_empty() {
        all.push(match &why[..] {
            "" => unused("the replicas have not read the probe yet"),
            why => unused(why),
        });
        return all;
    }
    if !why.is_empty() {
        let text =
            format!("{IT}: the tiered store cannot be used, so the disks may fill up: {why}");
        let finding = Finding::new(Level::Warn, "bucket", text).code("storeProblem");
        all.push(finding.arg("why", why));
    }
    let failures = failures(status);
    let has_trouble = |store| of_replica(store, false).iter().any(Finding::is_wrong);
    let is_failing =
        !why.is_empty() || !failures.is_empty() || state.stores.values().any(has_trouble);
    // The age of the backup is only what the leader last knew, so it is no good news while the bucket fails.
    all.extend(backup(status).filter(|finding| finding.is_wrong() || !is_failing));
    all.extend(holes(status));
    all.extend(failures);
    all.extend(backlog(status));
    all.extend(room(status, leader.is_probed, &state.status.set));
    all.extend(backup_objects(status, &state.status.set));
    all.extend(retention(status, &state.status.set));
    all
}

fn unused(why: &str) -> Finding {
    let text = format!("{IT}: no backup, and the tiered store is not in use: {why}");
    let finding = Finding::new(Level::Warn, "bucket", text).code("storeUnused");
    finding.arg("why", why)
}

fn passwords(status: &TieredStatus) -> Option<Finding> {
    let users = status.unencrypted_passwords.filter(|users| *users > 0)?;
    let text = format!(
        "{IT}: the backup puts the passwords of {} into the bucket without encryption: give all replicas an authenticationKeyFile, then change the passwords",
        counted(users, "user")
    );
    let finding = Finding::new(Level::Warn, "encryption", text).code("plainPasswords");
    Some(finding.arg("users", users))
}

fn backup(status: &TieredStatus) -> Option<Finding> {
    let found = |level, text: String| Finding::new(level, "backup", format!("{IT}: {text}"));
    let (ms, url) = (status.backup_age_ms?, &status.attached_url);
    let interval_ms = status.upload_interval_ms.unwrap_or_default();
    let is_old = ms > OLD_BACKUP_MS.max(interval_ms.saturating_mul(OLD_BACKUP_INTERVALS));
    let pending = size(status.backup_pending_bytes.unwrap_or_default());
    let fix = "check the bucket and the network to it";
    let range = status.restorable_from_ms.zip(status.restorable_until_ms);
    Some(match (range, is_old) {
        (Some((from, until)), false) => {
            let (age, span) = (time(ms), time(until.abs_diff(from)));
            let text = format!("the backup in {url} is {age} old, and reaches back {span}");
            found(Level::Ok, text)
        }
        (None, false) => found(Level::Note, format!("the backup in {url} has just begun")),
        (Some(_), true) => {
            let age = time(ms);
            let text = format!("the backup is {age} old, and lacks {pending}: {fix}");
            found(Level::Warn, text).code("backupOld").arg("ms", ms)
        }
        (None, true) => {
            let age = time(ms);
            let text = format!("for {age} no backup in {url} is known to be restorable: {fix}");
            found(Level::Warn, text).code("backupMissing").arg("ms", ms)
        }
    })
}

/// Nothing can fill a hole, so it is a warning only while it is recent.
fn holes(status: &TieredStatus) -> Option<Finding> {
    let (ms, bytes) = (status.hole_age_ms?, status.hole_bytes?);
    let level = match ms < TieredStatus::RECENT_HOLE_MS {
        true => Level::Warn,
        false => Level::Note,
    };
    let text = format!(
        "{IT}: the history has a gap: {} of the log were lost before their upload, the last {} ago; send these messages again if you need them, and see cleanFileForciblyEnable",
        size(bytes),
        time(ms)
    );
    let finding = Finding::new(level, "gap", text).code("gap");
    Some(finding.arg("size", size(bytes)).arg("ms", ms))
}

fn failures(status: &TieredStatus) -> Vec<Finding> {
    let found = |check, what: &str, why: &String, fix: &str| {
        let text = format!("{IT}: {what}: {why}; {fix}");
        (!why.is_empty()).then(|| Finding::new(Level::Warn, check, text).arg("why", why))
    };
    let write = "fix that before the disks fill up";
    let delete = "check that the keys may read, list and delete";
    let backup = "the log is not backed up";
    let upkeep = "the backup is not verified or cleaned up";
    let tiering = "segments are not uploaded";
    let expiry = "messages do not expire";
    let deletion = "expired objects are not deleted";
    let all = [
        found("backup", backup, &status.backup_error, write).map(|f| f.code("backupFails")),
        found("backup", upkeep, &status.upkeep_error, delete).map(|f| f.code("upkeepFails")),
        found("tiering", tiering, &status.tiering_error, write).map(|f| f.code("tieringFails")),
        found("retention", expiry, &status.expiry_error, delete).map(|f| f.code("expiryFails")),
        found("retention", deletion, &status.deletion_error, delete)
            .map(|f| f.code("deletionFails")),
    ];
    all.into_iter().flatten().collect()
}

fn uploads_fail(status: &TieredStatus) -> bool {
    !status.backup_error.is_empty() || !status.tiering_error.is_empty()
}

fn backlog(status: &TieredStatus) -> Option<Finding> {
    (status.uploads_fall_behind).filter(|grows| *grows && !uploads_fail(status))?;
    let waiting = size(status.untiered_bytes.unwrap_or_default());
    let text = format!(
        "{IT}: segments are sealed faster than they are uploaded, and {waiting} wait: the disks will fill up; check the bucket and the network to it"
    );
    let finding = Finding::new(Level::Warn, "tiering", text).code("uploadsBehind");
    Some(finding.arg("size", waiting))
}

/// Servers report a full bucket in different ways, so every failed write gets this advice.
fn room(status: &TieredStatus, is_probed: bool, set: &str) -> Option<Finding> {
    // An idle set uploads nothing. One that has paused writes no test object, and repeats its problem.
    let probe_fails =
        is_probed && !status.probe_error.is_empty() && status.probe_error != status.problem;
    if !uploads_fail(status) && !probe_fails {
        return None;
    }
    let command = format!("`mqadmin freeBucket -b {set}`");
    let advice = match status.dropped_objects.unwrap_or_default() {
        0 => format!(
            "enlarge it or shorten tieredStoreBackupReservedTime; or delete a topic or shorten a retention, and then run {command}"
        ),
        count => format!(
            "{command} deletes {} that only restores need",
            counted(count, "object")
        ),
    };
    let text = format!("{IT}: if the bucket is full, {advice}");
    Some(Finding::new(Level::Note, "bucket", text))
}

fn backup_objects(status: &TieredStatus, set: &str) -> Vec<Finding> {
    let found = |level, text: &str| Finding::new(level, "backup", format!("{IT}: {text}"));
    let mut all = Vec::new();
    if status.backup_lacks_oldest == Some(true) {
        let text = "the backup lacks the oldest messages, which the leader does not have: let the replica with the longest log lead";
        all.push(found(Level::Warn, text).code("backupPartial"));
    }
    if status.backup_losses.is_some_and(|losses| losses > 0) {
        let text = "objects of the backup were lost or damaged: `mqstore restore URL --verify` shows what can be restored; look for a lifecycle rule that deletes them";
        let age_ms = status.backup_loss_age_ms;
        all.push(
            match age_ms.is_some_and(|ms| ms < TieredStatus::RECENT_HOLE_MS) {
                true => found(Level::Warn, text).code("backupLoss"),
                false => found(Level::Note, text),
            },
        );
    }
    if !status.adoptable.is_empty() {
        let text = format!(
            "the bucket has objects of the sets from which this one descends, which are kept; only if those sets are gone for good, let this one delete them when their messages have expired: `mqadmin updateBrokerConfig -b {set} -k tieredStoreAdopt -v {}`",
            status.adoptable
        );
        all.push(found(Level::Note, &text));
    }
    let (ids, url) = (&status.unrelated_ids, &status.attached_url);
    if status.may_need_restore == Some(true) {
        let text = format!(
            "the set has begun beside the backup of another set with its name, and does not have its messages (cluster id {ids}): if it replaces that set, stop it and restore; `mqstore restore {url} --list` shows the backups"
        );
        all.push(
            found(Level::Warn, &text)
                .code("notRestored")
                .arg("ids", ids),
        );
    } else if !ids.is_empty() {
        let text = format!(
            "the bucket has objects of other sets with this name, which are kept (cluster id {ids}); `mqstore restore {url} --list` shows their backups"
        );
        all.push(found(Level::Note, &text));
    }
    all
}

fn retention(status: &TieredStatus, set: &str) -> Vec<Finding> {
    let found = |level, text: &str| Finding::new(level, "retention", format!("{IT}: {text}"));
    let mut all = Vec::new();
    let silent = &status.expiry_waits_for;
    if !silent.is_empty() {
        let text = format!(
            "nothing expires until these replicas run with the tieredStoreUrl, or are removed: {silent}"
        );
        let finding = found(Level::Warn, &text).code("expiryWaits");
        all.push(finding.arg("silent", silent));
    }
    if status.retention_differs == Some(true) {
        let text = "the replicas have different retention times, and the longest count: give them the same fileReservedTime, tieredStoreFileReservedTime and tieredStoreBackupReservedTime";
        all.push(found(Level::Warn, text).code("retentionDiffers"));
    }
    for (topic, hours) in &status.ignored_topics {
        let text = format!(
            "the reserve.time of {topic} is shorter than the default, and not in effect until it is set again: `mqadmin updateTopic -b {set} -t {} -a +reserve.time={hours}`",
            quoted(topic)
        );
        all.push(found(Level::Note, &text));
    }
    let ignored = status.ignored_reserve_times.unwrap_or_default();
    if let more @ 1.. = ignored.saturating_sub(status.ignored_topics.len() as u64) {
        let more = counted(more, "more topic");
        let text = format!("the reserve.time of {more} is not in effect: check again after these");
        all.push(found(Level::Note, &text));
    }
    all
}
