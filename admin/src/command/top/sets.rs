//! Each set in a line: its leader and voters, the furthest follower, the load, the fullest disk.

use std::collections::BTreeMap;

use raftmq_client::Admin;
use raftmq_client::admin::members::{Quorum, leader};
use raftmq_remoting::body::RaftStatus;
use serde::Serialize;

use crate::brokers;
use crate::sets;

pub const HEADINGS: [&str; 8] = [
    "#Set",
    "#Leader",
    "#Voters",
    "#Behind(ms)",
    "#In/s",
    "#Out/s",
    "#Delayed",
    "#Disk",
];

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct OfSet {
    pub set: String,
    /// Empty: there is none, or none is known.
    pub leader: String,
    #[serde(skip)]
    pub leader_addr: Option<String>,
    voters: Option<usize>,
    reachable_voters: Option<usize>,
    /// Of the follower that is furthest behind.
    lag_ms: Option<i64>,
    /// Messages a second, in the last ten.
    in_tps: Option<f64>,
    out_tps: Option<f64>,
    /// Messages that wait for their time.
    delayed: Option<u64>,
    /// Used share of the fullest disk, 0 to 1.
    disk_used: Option<f64>,
}

/// All sets that are registered. None: no name server answers, which `check` says.
pub async fn look(admin: &Admin, cluster: Option<&str>) -> Vec<OfSet> {
    let registered = brokers::registered(admin, cluster).await;
    let mut all = Vec::new();
    for set in registered.unwrap_or_default() {
        let ask = async |addr: &str| admin.raft_status(addr).await;
        let mut found = match sets::status(&set.addrs, ask).await {
            Ok(status) => OfSet::of(&status),
            Err(_) => OfSet::default(),
        };
        found.set = set.name;
        for addr in &set.addrs {
            if let Ok(info) = admin.runtime_info(addr).await {
                let leads = found.leader_addr.as_ref() == Some(addr);
                found.add(&info, leads);
            }
        }
        all.push(found);
    }
    all
}

impl OfSet {
    fn of(status: &RaftStatus) -> Self {
        let quorum = Quorum::of(status, None);
        let lags = status.replicas.iter().map(|r| r.lag_ms);
        Self {
            leader: status.leader_name.clone(),
            leader_addr: leader(status).map(|leader| leader.client_addr.clone()),
            voters: Some(quorum.voters),
            reachable_voters: Some(quorum.reachable),
            lag_ms: lags.filter(|ms| *ms >= 0).max(),
            ..Self::default()
        }
    }

    /// Adds the figures of one replica.
    fn add(&mut self, info: &BTreeMap<String, String>, leads: bool) {
        let number = |key: &str| -> Option<f64> {
            // Rates are those of 10 s, 60 s and 600 s.
            info.get(key)?.split(' ').next()?.parse().ok()
        };
        let add = |sum: &mut Option<f64>, more: Option<f64>| {
            *sum = match (*sum, more) {
                (Some(sum), Some(more)) => Some(sum + more),
                (sum, more) => sum.or(more),
            };
        };
        if let Some(used) = number("commitLogDiskRatio") {
            self.disk_used = Some(self.disk_used.map_or(used, |known| known.max(used)));
        }
        // Followers serve consumers, too.
        add(&mut self.out_tps, number("getTransferredTps"));
        if leads {
            self.in_tps = number("putTps");
            self.delayed = number("timerCongestNum").map(|count| count as u64);
        }
    }

    pub fn row(&self) -> [String; 8] {
        let known = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        let rate = |rate: Option<f64>| known(rate.map(|rate| format!("{rate:.0}")));
        let voters = self.reachable_voters.zip(self.voters);
        [
            self.set.clone(),
            known(Some(self.leader.clone()).filter(|name| !name.is_empty())),
            known(voters.map(|(reachable, all)| format!("{reachable} of {all}"))),
            known(self.lag_ms.map(|ms| ms.to_string())),
            rate(self.in_tps),
            rate(self.out_tps),
            known(self.delayed.map(|count| count.to_string())),
            known(self.disk_used.map(|used| format!("{:.0}%", used * 100.0))),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_known_is_no_0() {
        let mut set = OfSet {
            set: "a".into(),
            ..Default::default()
        };
        assert_eq!(set.row(), ["a", "-", "-", "-", "-", "-", "-", "-"]);
        let info = |pairs: &[(&str, &str)]| {
            let pairs = pairs
                .iter()
                .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
            pairs.collect::<BTreeMap<_, _>>()
        };
        let follower = info(&[
            ("commitLogDiskRatio", "0.81"),
            ("getTransferredTps", "5.0 1.0"),
        ]);
        let leader = info(&[
            ("commitLogDiskRatio", "0.4"),
            ("getTransferredTps", "7.4 1.0"),
            ("putTps", "12.0 0 0"),
        ]);
        set.add(&follower, false);
        set.add(&leader, true);
        assert_eq!(set.row(), ["a", "-", "-", "-", "12", "12", "-", "81%"]);
    }
}
