//! The round trips between the replicas and the fsyncs of their logs, as the brokers have measured them. No level can be faster.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use raftmq_benches::modes::table::Table;
use raftmq_benches::page::number;
use raftmq_client::Admin;
use raftmq_remoting::body::KVTable;
use raftmq_remoting::{RemotingCommand, json, request_code};
use serde::Serialize;

use super::cluster::Cluster;

/// With this field in the request, the runtime information has the two kinds of keys below.
const TIMINGS: &str = "timings";
const FSYNC: &str = "fsyncMicros";
/// The client address of the follower follows.
const ROUND_TRIP: &str = "roundTripMicros_";

/// The runtime information of each replica that responded, by address.
pub type Snapshot = BTreeMap<String, BTreeMap<String, String>>;

/// A replica that fails here is missing. The check before the next load reports it.
pub async fn snapshot(cluster: &Cluster) -> Snapshot {
    let addrs = cluster.sets.iter().flat_map(|set| &set.replicas);
    let tables = join_all(addrs.clone().map(|addr| runtime_info(&cluster.admin, addr))).await;
    let all = addrs.cloned().zip(tables);
    all.filter_map(|(addr, table)| Some((addr, table?.table)))
        .collect()
}

async fn runtime_info(admin: &Admin, addr: &str) -> Option<KVTable> {
    let request = RemotingCommand::request(request_code::GET_BROKER_RUNTIME_INFO);
    let response = admin.call(addr, request.with_ext(TIMINGS, "true")).await;
    json::from_slice(&response.ok()?.body.to_bytes()).ok()
}

/// Times in milliseconds, by the address of a replica. A broker reports a few dozen times for a load.
#[derive(Default)]
pub struct Timings {
    /// From its leader.
    round_trips: BTreeMap<String, Vec<f64>>,
    fsyncs: BTreeMap<String, Vec<f64>>,
}

impl Timings {
    /// Adds the times that were measured between two snapshots.
    pub fn add(&mut self, before: &Snapshot, after: &Snapshot) {
        for (addr, table) in after {
            let Some(earlier) = before.get(addr) else {
                continue;
            };
            for (key, text) in table {
                let (all, replica) = match key.strip_prefix(ROUND_TRIP) {
                    Some(follower) => (&mut self.round_trips, follower),
                    None if key == FSYNC => (&mut self.fsyncs, addr.as_str()),
                    None => continue,
                };
                let times = all.entry(replica.to_owned()).or_default();
                times.extend(new_times(earlier.get(key), text).unwrap_or_default());
            }
        }
    }

    pub fn of_replicas(&self, cluster: &Cluster) -> Vec<Replica> {
        let mut replicas = Vec::new();
        for set in &cluster.sets {
            replicas.extend(set.replicas.iter().map(|addr| Replica {
                set: set.name.clone(),
                addr: addr.clone(),
                is_standby: set.standbys.contains(addr),
                is_reported: self.fsyncs.contains_key(addr),
                round_trip: self.round_trips.get(addr).and_then(|ms| Times::of(ms)),
                fsync: self.fsyncs.get(addr).and_then(|ms| Times::of(ms)),
            }));
        }
        replicas
    }
}

/// Both texts are `COUNT:MICROS,MICROS,…`, with the newest time first.
fn new_times(before: Option<&String>, after: &str) -> Option<Vec<f64>> {
    let count = |text: &str| text.split_once(':')?.0.parse::<usize>().ok();
    // A restart lowers the count.
    let new = count(after)?.checked_sub(before.map_or(Some(0), |text| count(text))?)?;
    let micros = after.split_once(':')?.1.split(',').take(new);
    micros
        .map(|us| Some(f64::from(us.parse::<u32>().ok()?) / 1000.0))
        .collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Times {
    pub count: usize,
    pub lowest_ms: f64,
    pub median_ms: f64,
}

impl Times {
    fn of(ms: &[f64]) -> Option<Self> {
        let mut sorted = ms.to_vec();
        sorted.sort_by(f64::total_cmp);
        Some(Self {
            count: sorted.len(),
            lowest_ms: *sorted.first()?,
            median_ms: sorted[sorted.len() / 2],
        })
    }
}

#[derive(Default, Serialize)]
pub struct Replica {
    pub set: String,
    pub addr: String,
    pub is_standby: bool,
    pub is_reported: bool,
    /// None for a leader.
    pub round_trip: Option<Times>,
    pub fsync: Option<Times>,
}

pub fn table(replicas: &[Replica]) -> Table {
    let row = |replica: &Replica| {
        let cell = |times: Option<Times>| match times {
            Some(times) => format!(
                "{} (lowest {}, {} samples)",
                number(times.median_ms),
                number(times.lowest_ms),
                times.count
            ),
            None if replica.is_reported => "-".to_owned(),
            None => "not reported".to_owned(),
        };
        let standby = if replica.is_standby { " (standby)" } else { "" };
        let name = format!("{} {}{standby}", replica.set, replica.addr);
        vec![name, cell(replica.round_trip), cell(replica.fsync)]
    };
    let titles = ["replica", "round trip from its master", "fsync of its log"];
    let mut rows = vec![titles.map(str::to_owned).into()];
    rows.extend(replicas.iter().map(row));
    Table {
        heading: "The floor, measured by the brokers at the lowest rate: median, ms",
        rows,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_times_between_two_snapshots_count() {
        let snapshot = |fsyncs: &str, round_trips: &str| {
            let rows = [(FSYNC, fsyncs), ("roundTripMicros_b:1", round_trips)];
            let table = rows.map(|(key, text)| (key.to_owned(), text.to_owned()));
            Snapshot::from([("a:1".into(), table.into()), ("old:1".into(), [].into())])
        };
        let mut timings = Timings::default();
        let before = snapshot("0:", "100:9000,9000");
        timings.add(&before, &snapshot("0:", "102:1500,1000,9000,9000"));
        timings.add(&before, &snapshot("900:250,500", "1:7000"));
        timings.add(&Snapshot::new(), &before);
        assert_eq!(timings.round_trips, [("b:1".into(), vec![1.5, 1.0])].into());
        assert_eq!(timings.fsyncs, [("a:1".into(), vec![0.25, 0.5])].into());
    }
}
