//! When a set will refuse sends for lack of disk space, and which retention would prevent that.

use std::collections::BTreeMap;

use raftmq_remoting::body::{DiskForecast, Sickness};
use raftmq_remoting::layout::majority_of;

use super::{FULL_SOON_MS, Finding, Level, SetState, duration};

/// Sends stop when the voters with room are no majority any more. One disk of three deletes its own copies instead. One of two
/// cannot do that, so the set goes on with a single copy.
pub(super) fn sends_stop(set: &SetState<'_>, views: &BTreeMap<u64, Sickness>) -> Option<Finding> {
    let (status, voters) = (set.status, &set.status.voters);
    let witnesses = usize::from(status.witness.is_some());
    let responding = voters.iter().filter(|id| views.contains_key(id)).count() + witnesses;
    let spare = responding.saturating_sub(majority_of(voters.len() + witnesses));
    about(set, views, (voters, spare), Effect::SendsStop).or_else(|| {
        let ids = status.replicas.iter().map(|replica| replica.node_id);
        let copies = Vec::from_iter(ids.filter(|id| status.layout().copies().contains(*id)));
        about(set, views, (&copies, 0), Effect::OneCopy).filter(|_| copies.len() == 2)
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    SendsStop,
    OneCopy,
}

/// The finding about the disk among `ids` that fills up after the `spare` ones.
fn about(
    set: &SetState<'_>,
    views: &BTreeMap<u64, Sickness>,
    (ids, spare): (&[u64], usize),
    effect: Effect,
) -> Option<Finding> {
    let name = &set.status.set;
    let forecast = |id: &u64| Some((*id, views.get(id)?.disk_forecast.as_ref()?));
    let mut disks = Vec::from_iter(ids.iter().filter_map(forecast));
    let is_full = |id: u64| set.stores.get(&id).is_some_and(|store| store.is_full);
    let full_in = |(id, disk): &(u64, &DiskForecast)| {
        if is_full(*id) {
            Some(0)
        } else {
            disk.full_in_ms
        }
    };
    disks.sort_by_key(|disk| {
        (
            full_in(disk).unwrap_or(FULL_SOON_MS).min(FULL_SOON_MS),
            !disk.1.is_low,
        )
    });
    let deciding = disks.get(spare)?;
    let (ms, disk) = (
        full_in(deciding).filter(|ms| *ms < FULL_SOON_MS),
        deciding.1,
    );

    let (level, state) = match ms {
        _ if effect == Effect::OneCopy && (ms.is_some() || disk.is_low) => {
            let replica = set
                .status
                .replicas
                .iter()
                .find(|one| one.node_id == deciding.0)?;
            let when = ms.map_or_else(String::new, |ms| {
                format!(" in {}", duration(ms.unsigned_abs() / 1000))
            });
            (
                Level::Warn,
                format!(
                    "the disk of {} runs out of space{when}, and new messages then have only one copy",
                    replica.name
                ),
            )
        }
        _ if is_full(deciding.0) => (
            Level::Fail,
            "sends are refused, because its disks are full".to_owned(),
        ),
        Some(ms) => (
            Level::Warn,
            format!(
                "sends will stop in {} at the present rate, because its disks fill up",
                duration(ms.unsigned_abs() / 1000)
            ),
        ),
        None if disk.is_low => (
            Level::Warn,
            "its disks are low on space, and sends stop when they are full".to_owned(),
        ),
        None => return None,
    };
    let mut groups = disk.losing_groups.join(", ");
    if disk.more_groups > 0 {
        groups += &format!(" and {} more", disk.more_groups);
    }
    let hours = disk.fitting_hours.unwrap_or(0);
    let command = format!("mqadmin updateBrokerConfig -b {name} -k fileReservedTime -v {hours}");
    let remedy = match disk.fitting_hours {
        None => "Free space or enlarge the disks".to_owned(),
        Some(_) if groups.is_empty() => format!(
            "A retention of {hours} h would fit, and delete no unconsumed message now: {command}"
        ),
        Some(_) => format!(
            "A retention of {hours} h would fit, but delete unconsumed messages of {groups}: {command}"
        ),
    };
    let code = match (level, ms, disk.fitting_hours) {
        (_, _, None) if effect == Effect::OneCopy => "secondDiskLow",
        _ if effect == Effect::OneCopy => "secondDiskLowFitting",
        (Level::Fail, _, None) => "sendsStopped",
        (Level::Fail, _, Some(_)) => "sendsStoppedFitting",
        (_, Some(_), None) => "sendsStop",
        (_, Some(_), Some(_)) => "sendsStopFitting",
        (_, None, None) => "disksLow",
        (_, None, Some(_)) => "disksLowFitting",
    };
    let finding = Finding::new(level, "retention", format!("{name}: {state}. {remedy}"));
    let finding = finding
        .code(code)
        .arg("ms", ms.unwrap_or(0))
        .arg("hours", hours);
    Some(
        finding
            .arg("groups", if groups.is_empty() { "-" } else { &groups })
            .arg("command", command),
    )
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::{RaftReplica, RaftStatus};

    use super::*;

    /// The finding for three voters, whose disks are full in so many hours. A negative number is a silent voter.
    fn text(hours: [Option<i64>; 3], groups: &[&str]) -> String {
        let status = RaftStatus {
            set: "s".into(),
            voters: vec![1, 2, 3],
            ..Default::default()
        };
        let view = |(id, hours): (u64, Option<i64>)| {
            let (mut view, mut disk) = (Sickness::default(), DiskForecast::default());
            disk.full_in_ms = hours.map(|hours| hours * 3_600_000);
            disk.fitting_hours = hours.map(|_| 40);
            disk.losing_groups = groups.iter().map(ToString::to_string).collect();
            view.disk_forecast = Some(disk);
            (hours.unwrap_or(0) >= 0).then(|| (id, Sickness::from_table(&view.to_table())))
        };
        let views = (1..).zip(hours).filter_map(view).collect();
        let set = SetState {
            status: &status,
            stores: BTreeMap::new(),
        };
        sends_stop(&set, &views).map_or_else(String::new, |finding| finding.text)
    }

    #[test]
    fn a_slave_that_runs_out_of_space_leaves_one_copy() {
        let replica = |node_id| RaftReplica {
            node_id,
            name: format!("n{node_id}"),
            voter: node_id == 1,
            slave: node_id == 2,
            ..Default::default()
        };
        let status = RaftStatus {
            set: "s".into(),
            voters: vec![1],
            replicas: vec![replica(1), replica(2)],
            ..Default::default()
        };
        let (mut view, mut disk) = (Sickness::default(), DiskForecast::default());
        disk.is_low = true;
        view.disk_forecast = Some(disk);
        let set = SetState {
            status: &status,
            stores: BTreeMap::new(),
        };
        let finding = sends_stop(&set, &[(1, Sickness::default()), (2, view)].into()).unwrap();
        assert!(
            finding
                .text
                .starts_with("s: the disk of n2 runs out of space, and"),
            "{}",
            finding.text
        );
    }

    #[test]
    fn sends_stop_with_the_disk_that_the_majority_needs() {
        assert_eq!(text([Some(3), None, None], &[]), "");
        assert_eq!(
            text([Some(9), None, Some(3)], &["G", "H"]),
            "s: sends will stop in 9 h at the present rate, because its disks fill up. A retention of 40 h would fit, but delete \
             unconsumed messages of G, H: mqadmin updateBrokerConfig -b s -k fileReservedTime -v 40"
        );
        let beside_silent = text([Some(3), None, Some(-1)], &[]);
        assert!(
            beside_silent.contains("in 3 h") && beside_silent.contains("no unconsumed"),
            "{beside_silent}"
        );
    }
}
