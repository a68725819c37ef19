//! `check`: a sentence for each checked thing, and an exit status for monitoring.
//!
//! It checks name servers ([`names`]), the [`health`] of each set, how the sets differ ([`differences`]), the lag of
//! consumers ([`groups`]), and what they lose by it ([`unconsumed`]). The checks are functions of the responses, so that tests run them without a cluster.

mod access;
mod differences;
mod external_ports;
mod failure_domains;
pub mod groups;
mod names;
mod next_step;
mod retentions;
mod routes;
mod standby;
mod unconsumed;

use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

use raftmq_client::Admin;
use raftmq_client::admin::health::{self, SetState, StoreState};
pub use raftmq_client::admin::health::{Finding, Level};
use raftmq_client::admin::{members, removal};
use raftmq_remoting::body::{RaftReplica, RaftStatus, Sickness, TieredStatus};
use raftmq_remoting::header::set_memory::{NAMESPACE, UNKNOWN_CLUSTER};

use self::next_step::Stopped;
use crate::output;
use crate::sets::{self, told};

/// Largest lag of a consumer group that is no finding, in messages.
const MOST_LAG: i64 = 10_000;

#[derive(clap::Args)]
#[command(
    after_help = "Exit status: 0 when all is OK, 1 with a WARN, 2 with a FAIL (and for wrong usage)."
)]
pub struct Args {
    /// Checks only the sets of this cluster; by default all clusters are checked
    #[arg(short = 'c', long = "clusterName", value_name = "CLUSTER")]
    cluster: Option<String>,
    /// Requires this broker set to exist, even if no name server lists it any more; may be repeated
    #[arg(short = 'b', long = "brokerName", value_name = "SET")]
    expected: Vec<String>,
    /// Reports a consumer group whose lag exceeds this many messages
    #[arg(
        short = 'l',
        long = "lag",
        value_name = "MESSAGES",
        default_value_t = MOST_LAG
    )]
    lag: i64,
}

/// The exit status is the worst result, also when no server answers.
///
/// # Errors
/// Nothing can be printed.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<ExitCode> {
    let (mut findings, stopped, statuses) = look(admin, args).await;
    // These come last, where an operator looks first. `top` has no time for them.
    findings.extend(standby::look(admin, &statuses).await);
    for (set, cause) in &stopped {
        findings.extend(next_step::look(admin, set, cause).await);
    }
    output::show(&findings, |findings| render(findings))?;
    let levels = findings.iter().map(|finding| finding.status);
    Ok(match levels.max().unwrap_or_default() {
        Level::Ok | Level::Note => ExitCode::SUCCESS,
        Level::Warn => ExitCode::from(1),
        Level::Fail => ExitCode::from(2),
    })
}

/// A refusal says nothing about the health of a server, so no advice on recovery may follow from it.
fn refused(level: Level, subject: &str, remedy: &str) -> Finding {
    Finding::new(
        level,
        "access",
        format!("{subject} was not checked, because {remedy}"),
    )
}

fn is_refusal(finding: &Finding) -> bool {
    finding.check == "access"
}

pub fn render(findings: &[Finding]) -> String {
    let line = |finding: &Finding| {
        let status = match finding.status {
            Level::Ok | Level::Note => "OK",
            Level::Warn => "WARN",
            Level::Fail => "FAIL",
        };
        format!("{status:<4}  {}\n", finding.text)
    };
    findings.iter().map(line).collect()
}

/// The findings of `check` without options.
pub async fn all(admin: &Admin, cluster: Option<&str>) -> Vec<Finding> {
    let args = Args {
        cluster: cluster.map(str::to_owned),
        expected: Vec::new(),
        lag: MOST_LAG,
    };
    look(admin, &args).await.0
}

/// Returns the findings, the sets that cannot serve, and the status of each set that has one.
async fn look(
    admin: &Admin,
    args: &Args,
) -> (Vec<Finding>, Vec<(String, Stopped)>, Vec<RaftStatus>) {
    let (mut findings, info) = names::look(admin, args.cluster.as_deref()).await;
    if info.is_none() && findings.iter().any(is_refusal) {
        return (findings, Vec::new(), Vec::new());
    }
    let (has_name_server, info) = (info.is_some(), info.unwrap_or_default());
    let mut stopped = Vec::new();
    let is_there = |name: &String| info.broker_addr_table.contains_key(name);
    let mut expected = BTreeSet::from_iter(args.expected.iter().cloned());
    let registered = sets::of_cluster(&info, None).unwrap_or_default();
    for (name, cluster) in removal::missing_sets(admin, args.cluster.as_deref(), &registered).await
    {
        if cluster != UNKNOWN_CLUSTER {
            expected.insert(name);
        } else if !expected.contains(&name) {
            let text = format!(
                "a name server remembers a set {name}, and no broker of it is registered. If it was retired: mqadmin deleteKvConfig -s {NAMESPACE} -k {name}"
            );
            findings.push(Finding::new(Level::Ok, "leader", text));
        }
    }
    for name in expected.iter().filter(|name| !is_there(name)) {
        let text = format!("{name} is missing: no broker of it is registered");
        findings.push(Finding::new(Level::Fail, "leader", text));
        match has_name_server {
            true if info.replaced_by.contains_key(name) || findings.iter().any(is_refusal) => {}
            true => stopped.push((name.clone(), Stopped::Silent)),
            false => stopped.push((name.clone(), Stopped::NoNameServer)),
        }
    }
    for (name, successor) in info.replaced_by.iter().filter(|(name, _)| !is_there(name)) {
        stopped.push((name.clone(), Stopped::SuccessorDown(successor.clone())));
    }
    if info.broker_addr_table.is_empty() {
        return (findings, stopped, Vec::new());
    }
    let sets = match sets::of_cluster(&info, args.cluster.as_deref()) {
        Ok(sets) => sets,
        Err(e) => {
            findings.push(Finding::new(Level::Fail, "leader", e.to_string()));
            return (findings, stopped, Vec::new());
        }
    };
    let (mut statuses, mut leaders) = (Vec::new(), Vec::new());
    for set in sets {
        match sets::status(&set.addrs, async |addr| admin.raft_status(addr).await).await {
            Ok(status) => {
                if health::spare_voters(&status).is_none() {
                    stopped.push((set.name.clone(), Stopped::NoMajority(set.addrs)));
                }
                let leader = members::leader(&status);
                leaders.extend(leader.map(|leader| (set.name, leader.client_addr.clone())));
                statuses.push(status);
            }
            Err(e) => {
                if let Some(remedy) = admin.refusal(&format!("{e:#}")).await {
                    findings.push(refused(Level::Fail, &set.name, &remedy));
                    continue;
                }
                findings.push(health::unavailable(&set.name, &format!("{e:#}")));
                stopped.push((set.name, Stopped::Silent));
            }
        }
    }
    for names in info
        .cluster_addr_table
        .values()
        .filter(|names| names.len() > 1)
    {
        let led = leaders.iter().filter(|(set, _)| names.contains(set));
        let led = Vec::from_iter(led.map(|(_, addr)| sets::BrokerSet::alone(addr)));
        for name in removal::removed_sets(admin, &led)
            .await
            .keys()
            .filter(|name| names.contains(*name))
        {
            let text = format!(
                "{name} was removed, but a broker of it runs: repeat mqadmin removeSet {name}"
            );
            findings.push(Finding::new(Level::Warn, "sets", text));
            stopped.retain(|(set, _)| set != name);
        }
    }
    let (mut states, mut views) = (Vec::new(), Vec::new());
    for status in &statuses {
        let (state, of_replicas) = with_stores(admin, status, &mut findings).await;
        states.push(state);
        views.push(of_replicas);
    }
    probe_buckets(admin, &mut states).await;
    findings.extend(health::judge_with_sickness(&states, &views));
    findings.extend(failure_domains::look(admin, &statuses).await);
    findings.extend(external_ports::look(admin, &info, args.cluster.as_deref()).await);
    let has_bucket = |state: &&SetState<'_>| state.stores.values().any(|one| one.tiered.is_some());
    let with_bucket = states.iter().filter(has_bucket);
    let with_bucket = Vec::from_iter(with_bucket.map(|state| state.status.set.as_str()));
    findings.extend(differences::look(admin, &info, &leaders, &with_bucket).await);
    findings.extend(unconsumed::look(admin, &statuses).await);
    if !leaders.is_empty() || !findings.iter().any(is_refusal) {
        findings.extend(groups::look(admin, &leaders, args.lag).await);
    }
    (findings, stopped, statuses)
}

/// Repeats a broker's warnings about its settings, as advice. The sets of a process have the same ones, which appear once.
fn settings_warnings(
    set: &str,
    replica: &RaftReplica,
    info: &BTreeMap<String, String>,
    findings: &mut Vec<Finding>,
) {
    let machine = Some((replica.name.clone(), replica.peer_addr.clone()));
    let is_warning = |(key, _): &(&String, &String)| key.starts_with("settingsWarning_");
    for (_, warning) in info.iter().filter(is_warning) {
        let is_same = |one: &&mut Finding| one.machine == machine && one.text.ends_with(warning);
        match findings.iter_mut().find(is_same) {
            Some(same) => same.text = same.text.replacen(": ", &format!(", {set}: "), 1),
            None => {
                let text = format!("{} of {set}: {warning}", replica.name);
                findings.push(Finding {
                    machine: machine.clone(),
                    ..Finding::new(Level::Note, "settings", text)
                });
            }
        }
    }
}

fn unconfirmed_move(set: &str) -> Finding {
    let text = format!(
        "{set}: the set has moved to new addresses and may be a copy, so it would not use a bucket. If its replicas at the old \
         addresses are gone for good, run `mqadmin confirmMove -b {set}`"
    );
    Finding::new(Level::Note, "addresses", text)
}

/// Reads the logs and disks of the reachable replicas from their runtime figures. Each failure is a finding.
async fn with_stores<'a>(
    admin: &Admin,
    status: &'a RaftStatus,
    findings: &mut Vec<Finding>,
) -> (SetState<'a>, BTreeMap<u64, Sickness>) {
    let (mut stores, mut views) = (BTreeMap::new(), BTreeMap::new());
    for replica in status.replicas.iter().filter(|replica| replica.reachable) {
        let addr = &replica.client_addr;
        match tokio::try_join!(admin.runtime_info(addr), admin.broker_config(addr)) {
            Ok((info, config)) => {
                let number = |value: Option<&String>| value?.parse::<f64>().ok();
                let store = StoreState {
                    damaged_ranges: number(info.get("storeDamagedRanges")).map(|n| n as u32),
                    used_percent: number(info.get("commitLogDiskRatio")).map(|used| used * 100.0),
                    clean_percent: number(config.get("diskSpaceCleanForciblyRatio")).filter(|_| {
                        config
                            .get("cleanFileForciblyEnable")
                            .is_some_and(|on| on == "true")
                    }),
                    is_full: info.get("diskFull").is_some_and(|full| full == "true"),
                    full_in_ms: None,
                    tiered: TieredStatus::from_table(&info),
                    is_probed: false,
                };
                // With a bucket, the pause is a warning.
                if info.contains_key("unconfirmedMove") && store.tiered.is_none() {
                    findings.push(unconfirmed_move(&status.set));
                }
                stores.insert(replica.node_id, store);
                views.insert(replica.node_id, Sickness::from_table(&info));
                findings.extend(external_ports::listen_error(addr, &info));
                settings_warnings(&status.set, replica, &info, findings);
            }
            Err(e) => {
                if let Some(remedy) = admin.refusal(&told(&e)).await {
                    findings.push(refused(
                        Level::Warn,
                        &format!("{} of {}", replica.name, status.set),
                        &remedy,
                    ));
                    continue;
                }
                let text = format!(
                    "{} of {} does not respond: {}",
                    replica.name,
                    status.set,
                    told(&e)
                );
                findings.push(Finding::new(Level::Warn, "replica", text));
            }
        }
    }
    // A sick replica may be wrong about who is reachable.
    let source = status
        .replicas
        .iter()
        .find(|replica| replica.name == status.answered_by);
    if source.is_some_and(|source| {
        views
            .values()
            .any(|view| view.reasons.contains_key(&source.node_id))
    }) {
        for replica in status.replicas.iter().filter(|replica| !replica.reachable) {
            if let Ok(info) = admin.runtime_info(&replica.client_addr).await {
                views.insert(replica.node_id, Sickness::from_table(&info));
            }
        }
    }
    (SetState { status, stores }, views)
}

/// Makes each replica with a tiered store probe it. A replica that stops responding keeps the status that it has reported.
async fn probe_buckets(admin: &Admin, states: &mut [SetState<'_>]) {
    let (mut addrs, mut stores) = (Vec::new(), Vec::new());
    for state in states {
        let replicas = &state.status.replicas;
        for (id, store) in &mut state.stores {
            let replica = replicas.iter().find(|replica| replica.node_id == *id);
            if let Some(replica) = replica.filter(|_| store.tiered.is_some()) {
                addrs.push(replica.client_addr.clone());
                stores.push(store);
            }
        }
    }
    let probed = admin.probe_tiered_stores(&addrs).await;
    for (store, status) in stores.into_iter().zip(probed) {
        if let Ok(status) = status {
            (store.tiered, store.is_probed) = (status, true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_stand_in_front() {
        let findings = [
            Finding::new(Level::Ok, "leader", "n0 leads broker-a".into()),
            Finding::new(Level::Fail, "leader", "broker-b has no leader".into()),
        ];
        assert_eq!(
            render(&findings),
            "OK    n0 leads broker-a\nFAIL  broker-b has no leader\n"
        );
        assert_eq!(
            serde_json::to_string(&findings[0]).unwrap(),
            r#"{"status":"OK","check":"leader","text":"n0 leads broker-a"}"#
        );
        assert!(Level::Ok < Level::Warn && Level::Warn < Level::Fail);
    }
}
