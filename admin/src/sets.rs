//! Broker sets: their addresses, and which of them to ask.
//!
//! Every replica reports the state, so after a failure the next address is asked. A change is sent to the next address only if it surely did not
//! reach the first one: made twice, it could be another change.

use anyhow::{Context, bail};
use raftmq_client::ClientError;
pub use raftmq_client::admin::BrokerSet;
use raftmq_client::admin::health;
use raftmq_remoting::body::{ClusterInfo, RaftStatus};
use raftmq_remoting::response_code;

/// The sets of a cluster, or of all clusters.
///
/// # Errors
/// There is no such cluster.
pub fn of_cluster(info: &ClusterInfo, cluster: Option<&str>) -> anyhow::Result<Vec<BrokerSet>> {
    if let Some(wanted) = cluster
        && !info.cluster_addr_table.contains_key(wanted)
    {
        let known: Vec<_> = info.cluster_addr_table.keys().map(String::as_str).collect();
        bail!("no cluster {wanted}; there is {}", listed(&known));
    }
    let clusters = info
        .cluster_addr_table
        .iter()
        .filter(|(name, _)| cluster.is_none_or(|wanted| wanted == *name));
    clusters
        .flat_map(|(_, sets)| sets)
        .map(|set| named(info, set))
        .collect()
}

/// The set of that name.
///
/// # Errors
/// No broker of that name is registered.
pub fn named(info: &ClusterInfo, name: &str) -> anyhow::Result<BrokerSet> {
    let Some(set) = info.broker_addr_table.get(name) else {
        let known: Vec<_> = info.broker_addr_table.keys().map(String::as_str).collect();
        bail!(
            "no broker set {name} is registered; there is {}",
            listed(&known)
        );
    };
    Ok(set.clone().into())
}

/// `a, b, c`, or `none`.
pub fn listed(names: &[&str]) -> String {
    match names {
        [] => "none".to_owned(),
        _ => names.join(", "),
    }
}

/// The state of a set from the first replica whose leader has a majority, else from the first that knows a leader, else from the
/// first that answers.
///
/// # Errors
/// None of them answers.
pub async fn status(
    addrs: &[String],
    ask: impl AsyncFn(&str) -> Result<RaftStatus, ClientError>,
) -> anyhow::Result<RaftStatus> {
    let (mut addrs, mut next) = (addrs.to_vec(), 0);
    let (mut best, mut failures) = (None::<RaftStatus>, Vec::new());
    while let Some(addr) = addrs.get(next).cloned() {
        next += 1;
        match ask(&addr).await {
            // A member's address may belong to another set by now.
            Ok(status) if best.as_ref().is_some_and(|best| best.set != status.set) => {}
            Ok(status) if health::spare_voters(&status).is_some() => return Ok(status),
            Ok(status) if best.is_none() => {
                // It may be cut off from a working majority, together with the name server that has listed it.
                let voters = status.replicas.iter().filter(|one| one.voter);
                for voter in voters.filter(|one| one.name != status.answered_by) {
                    if !addrs.contains(&voter.client_addr) {
                        addrs.push(voter.client_addr.clone());
                    }
                }
                best = Some(status);
            }
            Ok(status) if status.leader_id == 0 => {}
            Ok(status) => best = best.filter(|best| best.leader_id != 0).or(Some(status)),
            Err(e) => failures.push(format!("{addr}: {}", told(&e))),
        }
    }
    best.with_context(|| format!("no replica answers ({})", failures.join("; ")))
}

/// Asks the first address that can be reached. Returns the address, too.
///
/// # Errors
/// The error of that broker, or [`ClientError::NotSent`] if no address can be reached.
pub async fn reach<T>(
    addrs: &[String],
    ask: impl AsyncFn(&str) -> Result<T, ClientError>,
) -> Result<(&str, T), ClientError> {
    let mut unreachable = Vec::new();
    for addr in addrs {
        match ask(addr).await {
            Err(ClientError::NotSent { why }) => unreachable.push(why),
            answer => return answer.map(|found| (addr.as_str(), found)),
        }
    }
    Err(BrokerSet::not_reached(&unreachable))
}

/// Sends a change to the first address that takes it.
///
/// # Errors
/// The change is refused, its outcome is unknown, or no address can be reached.
pub async fn change(
    addrs: &[String],
    send: impl AsyncFn(&str) -> Result<RaftStatus, ClientError>,
) -> anyhow::Result<RaftStatus> {
    match reach(addrs, send).await {
        Ok((_, status)) => Ok(status),
        Err(ClientError::NotSent { why }) => bail!("nothing was changed: {why}"),
        Err(e) => bail!("{}", told(&e)),
    }
}

/// Ends a command that has asked several sets.
///
/// # Errors
/// There are failures. The error has a line for each.
pub fn none_failed(failures: &[String]) -> anyhow::Result<()> {
    match failures {
        [] => Ok(()),
        _ => bail!("{}", failures.join("\n")),
    }
}

/// A failure in the words of an operator.
pub fn told(e: &ClientError) -> String {
    match e.code() {
        Some(response_code::REQUEST_CODE_NOT_SUPPORTED) => {
            "not a RaftMQ broker, or an older one".to_owned()
        }
        _ => e.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use raftmq_remoting::body::{BrokerData, RaftReplica};

    use super::*;

    fn info() -> ClusterInfo {
        let mut info = ClusterInfo::default();
        for (cluster, set, addrs) in [
            ("C", "a", &[(3, "a3:1"), (0, "a0:1")][..]),
            ("C", "b", &[(2, "b2:1")]),
            ("D", "c", &[]),
        ] {
            let addrs = addrs.iter().map(|(id, addr)| (*id, (*addr).to_owned()));
            let data = BrokerData {
                broker_name: set.into(),
                cluster: cluster.into(),
                broker_addrs: addrs.collect(),
                ..Default::default()
            };
            info.broker_addr_table.insert(set.into(), data);
            let sets = info.cluster_addr_table.entry(cluster.into()).or_default();
            sets.insert(set.into());
        }
        info
    }

    #[test]
    fn sets_are_found_and_their_master_comes_first() {
        let names = |cluster| -> Vec<String> {
            let sets = of_cluster(&info(), cluster).unwrap();
            sets.into_iter().map(|s| s.name).collect()
        };
        assert_eq!(names(None), ["a", "b", "c"]);
        assert_eq!(names(Some("C")), ["a", "b"]);
        assert_eq!(named(&info(), "a").unwrap().addrs, ["a0:1", "a3:1"]);
        assert_eq!(
            of_cluster(&info(), Some("E")).unwrap_err().to_string(),
            "no cluster E; there is C, D"
        );
        assert_eq!(
            named(&ClusterInfo::default(), "a").unwrap_err().to_string(),
            "no broker set a is registered; there is none"
        );
    }

    #[tokio::test]
    async fn a_replica_that_knows_a_leader_is_preferred() {
        let asked = async |answers: &[Option<u64>]| {
            let addrs: Vec<_> = (0..answers.len()).map(|i| i.to_string()).collect();
            let found = status(&addrs, async |addr| {
                let leader = answers[addr.parse::<usize>().unwrap()];
                let dead = ClientError::NotSent { why: "dead".into() };
                Ok(RaftStatus {
                    leader_id: leader.ok_or(dead)?,
                    answered_by: addr.to_owned(),
                    ..Default::default()
                })
            });
            found
                .await
                .map(|s| s.answered_by)
                .map_err(|e| e.to_string())
        };
        assert_eq!(
            asked(&[None, Some(0), Some(7), Some(7)]).await.unwrap(),
            "2"
        );
        assert_eq!(asked(&[None, Some(0), Some(0)]).await.unwrap(), "1");
        assert_eq!(
            asked(&[None, None]).await.unwrap_err(),
            "no replica answers (0: not sent: dead; 1: not sent: dead)"
        );
    }

    #[tokio::test]
    async fn a_cut_off_leader_does_not_hide_the_majority() {
        let listed = ["1".to_owned()];
        let found = status(&listed, async |addr| {
            let replica = |node_id: u64| RaftReplica {
                node_id,
                name: node_id.to_string(),
                client_addr: node_id.to_string(),
                voter: true,
                reachable: (node_id == 1) == (addr == "1"),
                ..Default::default()
            };
            Ok(RaftStatus {
                leader_id: if addr == "1" { 1 } else { 2 },
                answered_by: addr.to_owned(),
                voters: vec![1, 2, 3],
                replicas: (1..=3).map(replica).collect(),
                ..Default::default()
            })
        });
        assert_eq!(found.await.unwrap().leader_id, 2);
    }

    #[tokio::test]
    async fn a_change_goes_to_another_address_only_when_it_was_not_sent() {
        let addrs = ["x:1", "y:1", "z:1"].map(str::to_owned);
        let asked = RefCell::new(String::new());
        let outcome = async |second: ClientError| {
            asked.borrow_mut().clear();
            let done = change(&addrs, async |addr| {
                asked.borrow_mut().push_str(&addr[..1]);
                match addr {
                    "x:1" => Err(ClientError::NotSent { why: "x".into() }),
                    "y:1" => Err(second.clone()),
                    _ => Ok(RaftStatus::default()),
                }
            });
            (done.await.is_ok(), asked.borrow().clone())
        };
        let not_sent = ClientError::NotSent { why: "y".into() };
        assert_eq!(outcome(not_sent).await, (true, "xyz".to_owned()));
        let unknown = ClientError::Unknown { why: "y".into() };
        assert_eq!(outcome(unknown).await, (false, "xy".to_owned()));
    }
}
