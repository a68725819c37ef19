//! Checks the second site: each set has the standby that it should have, and that standby could be promoted.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use raftmq_client::admin::health;
use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{RaftReplica, RaftStatus};

use super::{Finding, Level};
use crate::command::promotion_drill;
use crate::sets::told;
use crate::words::counted;

/// Returns the findings of all sets that serve.
pub async fn look(admin: &Admin, sets: &[RaftStatus]) -> Vec<Finding> {
    let serving = sets
        .iter()
        .filter(|set| health::spare_voters(set).is_some());
    join_all(serving.map(|set| of_set(admin, set)))
        .await
        .concat()
}

async fn of_set(admin: &Admin, set: &RaftStatus) -> Vec<Finding> {
    let (mut findings, mut expected) = (Vec::new(), None);
    for replica in &set.replicas {
        let mut found = Vec::new();
        // The check of the stores reports a replica that does not respond.
        if replica.reachable
            && let Ok(mut figures) = admin.runtime_info(&replica.client_addr).await
        {
            found.extend(lost_entries(&set.set, &figures));
            expected = expected.or(figures
                .remove("missingStandbyName")
                .zip(figures.remove("missingStandbyAddr")));
        }
        // The finding about a standby's long lag omits the cause.
        if replica.standby
            && !replica.voter
            && replica.reachable
            && replica.lag_ms > health::MAX_LAG_MS
            && !replica.restriction.is_empty()
        {
            found.push((Level::Warn, format!("reports that {}", replica.restriction)));
        }
        if replica.standby && replica.voter && set.voters.len() > 1 {
            let text = "still votes, so the return to the first site is not finished: start its remaining machines with --join";
            found.push((Level::Warn, text.to_owned()));
        }
        let has_stopped = !replica.reachable && !replica.restriction.is_empty();
        if replica.standby && !replica.voter && !has_stopped {
            let silent = |error| {
                vec![(
                    Level::Warn,
                    format!("could not be tested for a promotion: {}", told(&error)),
                )]
            };
            found.extend(drill(admin, set, replica).await.unwrap_or_else(silent));
        }
        findings.extend(found.into_iter().map(|(level, text)| {
            Finding::new(
                level,
                "standby",
                format!("{} of {} {text}", replica.name, set.set),
            )
        }));
    }
    if let Some((name, addr)) = expected.filter(|_| set.replicas.iter().all(|one| !one.standby)) {
        findings.push(missing(admin, set, &name, &addr).await);
    }
    findings
}

fn lost_entries(set: &str, figures: &BTreeMap<String, String>) -> Vec<(Level, String)> {
    let file = |(key, messages): (&String, &String)| {
        let path = key.strip_prefix("lostMessages_")?;
        Some(match messages.parse::<usize>().ok()? {
            0 => (
                Level::Note,
                format!(
                    "has saved entries that the first site has lost. They hold no message, so you can delete {path}"
                ),
            ),
            messages => (
                Level::Warn,
                format!(
                    "has saved {} that the first site has lost. To send them again, run `mqstore dump {path} --bodies base64 | \
                     mqadmin resendMessages -b {set}` on its machine, and then delete the file",
                    counted(messages, "message")
                ),
            ),
        })
    };
    figures.iter().filter_map(file).collect()
}

async fn drill(
    admin: &Admin,
    set: &RaftStatus,
    standby: &RaftReplica,
) -> Result<Vec<(Level, String)>, ClientError> {
    let addr = &standby.client_addr;
    // A survey would wait a minute for a process that hangs.
    admin.process_status(addr).await?;
    let survey = admin.survey(addr, &[]).await?;
    if survey.cluster_id != set.cluster_id {
        let text = "was promoted or belongs to another set, so both sites may accept messages: stop one of them";
        return Ok(vec![(Level::Fail, text.to_owned())]);
    }
    let mut drill = promotion_drill::run(admin, addr, &survey, Some(set), false).await?;
    // These keys are compared among all replicas.
    drill
        .differences
        .retain(|(key, _)| !standby.settings.contains_key(key));
    let obstacles = drill
        .obstacles
        .iter()
        .map(|why| format!("could not be promoted: {why}"));
    let warnings = obstacles
        .chain(drill.other_settings())
        .map(|text| (Level::Warn, text));
    // The operator has chosen this guarantee.
    let note = drill.one_copy_step.iter().map(|step| {
        (
            Level::Note,
            format!("would be the only copy after a promotion, so {step}"),
        )
    });
    Ok(warnings.chain(note).collect())
}

async fn missing(admin: &Admin, set: &RaftStatus, name: &str, addr: &str) -> Finding {
    let (level, step) = match outdated_directory(admin, set, addr).await {
        Some(dir) => (
            Level::Fail,
            format!(
                "Its copy belongs to an earlier generation, and may have messages that the recovery has lost: stop it, move {dir} \
                 away, and start it again"
            ),
        ),
        None => (
            Level::Warn,
            format!(
                "Start it, open the peer ports in both directions, and read its log. If it is retired, remove --standby from the \
                 brokers' lines, and after a recovery run `mqadmin removeReplica -b {} -r {name}`",
                set.set
            ),
        ),
    };
    let text = format!(
        "{}: the standby at {addr} is no member, and copies nothing. {step}",
        set.set
    );
    Finding::new(level, "standby", text)
}

/// Returns the directory in which the process at `addr` has an earlier generation of the set, if that has no leader.
async fn outdated_directory(admin: &Admin, set: &RaftStatus, addr: &str) -> Option<String> {
    let process = admin.process_status(addr).await.ok()?;
    let addr = &process
        .sets
        .iter()
        .find(|one| one.set == set.set)?
        .client_addr;
    let own = admin.raft_status(addr).await.ok()?;
    let is_other = !own.cluster_id.is_empty() && own.cluster_id != set.cluster_id;
    let dir = admin
        .broker_config(addr)
        .await
        .ok()?
        .remove("storePathRootDir");
    dir.filter(|_| is_other && own.term < set.term && own.leader_id == 0)
}
