//! Changes of sets: who leads, who belongs to a set, and emptying a machine.

use raftmq_broker_core::admin::views::values::{Text, requests};
use raftmq_client::admin::members::{self, Quorum};
use raftmq_remoting::body::{ProcessStatus, RaftReplica, RaftStatus};
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::{
    RaftAddReplicaRequestHeader, RaftDrainRequestHeader, RaftRemoveReplicaRequestHeader,
    RaftTransferLeaderRequestHeader,
};
use raftmq_remoting::json;
use std::sync::Arc;
use std::time::Duration;

use super::ANSWER;
use super::asked::{Asked, Reply};
use super::changes::{self, ChangedValue, difference};
use super::cluster::status;
use super::reply::Problem;
use super::sets::SetLine;

/// Time for a change of a set's members or of its leader.
const CHANGE_TIME: Duration = Duration::from_secs(20);

requests! {
    #[serde(deny_unknown_fields)]
    pub struct To {
        to: Option<String>,
    }

    pub struct Name {
        name: String,
    }

    #[serde(deny_unknown_fields)]
    pub struct Drain {
        #[serde(default)]
        undo: bool,
    }
}

/// The set that a path names, and its state.
async fn set(asked: &Asked) -> Result<(Arc<SetLine>, RaftStatus), Problem> {
    let name = asked.name();
    let line = asked.console.line(name).await;
    let line = line.ok_or_else(|| Problem::not_found(format!("no set {name} is known")))?;
    let status = status(&line, &asked.viewer).await?;
    Ok((line, status))
}

fn find<'a>(status: &'a RaftStatus, replica: &str) -> Result<&'a RaftReplica, Problem> {
    let found = members::named(status, replica);
    found.ok_or_else(|| Problem::not_found(format!("{} has no replica {replica}", status.set)))
}

/// Makes a change, or says what it would do.
async fn make(
    asked: &Asked,
    line: &SetLine,
    (change, warnings): (Option<ChangedValue>, Vec<Text>),
    request: RemotingCommand,
) -> Result<Reply, Problem> {
    if asked.is_preview() {
        return changes::preview(change.into_iter().collect(), warnings);
    }
    line.invoke(&asked.viewer, request, CHANGE_TIME).await?;
    changes::done(None, warnings)
}

/// POST /sets/{set}/transfer
pub async fn transfer(asked: Asked) -> Result<Reply, Problem> {
    let wanted: To = asked.json()?;
    let (line, status) = set(&asked).await?;
    let mut warnings = Vec::new();
    let to = match &wanted.to {
        Some(to) => {
            let replica = find(&status, to)?;
            if !replica.in_sync {
                let sentence =
                    "{replica} is not in sync: the transfer waits until it has caught up.";
                warnings.push(Text::new("notInSync", &[("replica", to)], sentence));
            }
            to.clone()
        }
        None => "the best one".to_owned(),
    };
    let from = Some(status.leader_name.clone()).filter(|name| !name.is_empty());
    let change = difference(&line.name, "leader", from, Some(to));
    let header = RaftTransferLeaderRequestHeader {
        replica: wanted.to.unwrap_or_default(),
    };
    let request = RemotingCommand::request_with(request::RAFT_TRANSFER_LEADER, &header);
    make(&asked, &line, (change, warnings), request).await
}

/// POST /sets/{set}/replicas
pub async fn add(asked: Asked) -> Result<Reply, Problem> {
    let Name { name } = asked.json()?;
    let (line, status) = set(&asked).await?;
    let voters = status.voters.len();
    let change = difference(
        &line.name,
        "voters",
        Some(voters.to_string()),
        Some((voters + 1).to_string()),
    );
    let mut warnings = Vec::new();
    if voters % 2 == 1 {
        let sentence =
            "With {voters} voters the set tolerates no more failures than with one fewer.";
        warnings.push(Text::new(
            "evenVoters",
            &[("set", &line.name), ("voters", &(voters + 1))],
            sentence,
        ));
    }
    let header = RaftAddReplicaRequestHeader { replica: name };
    let request = RemotingCommand::request_with(request::RAFT_ADD_REPLICA, &header);
    make(&asked, &line, (change, warnings), request).await
}

/// DELETE /sets/{set}/replicas/{replica}
pub async fn remove(asked: Asked) -> Result<Reply, Problem> {
    let (line, status) = set(&asked).await?;
    let name = asked.names.get(1).cloned().unwrap_or_default();
    let replica = find(&status, &name)?;
    let force = asked.query.flag("force");
    let change = difference(&line.name, "replica", Some(name.clone()), None);
    let left = Quorum::of(&status, Some(replica.node_id));
    let (voters, up) = (left.voters, left.reachable);
    let mut warnings = Vec::new();
    if replica.voter && left.spare().unwrap_or_default() == 0 {
        let sentence = "Then {up} of {voters} voters are up: one more failure stops {set}.";
        let args: &[(&str, &dyn std::fmt::Display)] =
            &[("up", &up), ("voters", &voters), ("set", &line.name)];
        warnings.push(Text::new("noReserve", args, sentence));
    }
    warnings.extend(sick_voter_warning(&asked, &status, &name).await);
    let header = RaftRemoveReplicaRequestHeader {
        replica: name,
        force,
    };
    let request = RemotingCommand::request_with(request::RAFT_REMOVE_REPLICA, &header);
    make(&asked, &line, (change, warnings), request).await
}

/// A failed query must not prevent the repair of a set, so it gives no warning.
async fn sick_voter_warning(asked: &Asked, set: &RaftStatus, name: &str) -> Option<Text> {
    let sick = members::needed_sick_voter(asked, set, name).await.ok()??;
    let sentence = "Without this replica, {set} depends on {sick}, which is sick.";
    Some(Text::new(
        "dependsOnSick",
        &[("set", &set.set), ("sick", &sick)],
        sentence,
    ))
}

/// POST /sets/{set}/finalizeUpgrade
pub async fn finalize(asked: Asked) -> Result<Reply, Problem> {
    let (line, status) = set(&asked).await?;
    let newest = members::newer_version(&status).unwrap_or(status.set_version);
    let change = difference(
        &line.name,
        "version",
        Some(status.set_version.to_string()),
        Some(newest.to_string()),
    );
    let sentence = "Older programs cannot join {set} afterwards.";
    let warning = Text::new("noWayBack", &[("set", &line.name)], sentence);
    let request = RemotingCommand::request(request::RAFT_FINALIZE_UPGRADE);
    make(&asked, &line, (change, vec![warning]), request).await
}

/// POST /replicas/{set}/{replica}/drain
pub async fn drain(asked: Asked) -> Result<Reply, Problem> {
    let Drain { undo } = asked.json()?;
    let (line, status) = set(&asked).await?;
    let name = asked.names.get(1).cloned().unwrap_or_default();
    let replica = find(&status, &name)?;
    let question = RemotingCommand::request(request::PROCESS_STATUS);
    let told = line
        .invoke_at(replica, &asked.viewer, question, ANSWER)
        .await?;
    let process: ProcessStatus = json::from_slice(&told.body.to_bytes())
        .map_err(|e| Problem::refused(format!("the process cannot be understood: {e}")))?;
    let sets = members::sets_of_process(&asked, &process).await?;
    if !undo && let Some(refusal) = members::drain_refusal(&sets, &process.name) {
        return Err(Problem::refused(refusal));
    }
    let mut warnings = Vec::new();
    for set in sets.iter().filter(|_| !undo) {
        if members::is_needed_for_majority(set, &process.name) {
            let sentence = "Without this replica, {set} loses its majority.";
            warnings.push(Text::new(
                "neededForMajority",
                &[("set", &set.set)],
                sentence,
            ));
        }
        warnings.extend(sick_voter_warning(&asked, set, &process.name).await);
    }
    if asked.is_preview() {
        let led = sets
            .iter()
            .filter(|set| !undo && set.leader_name == process.name);
        let (from, to) = (
            Some(process.name.clone()),
            Some("another replica".to_owned()),
        );
        let changes =
            led.filter_map(|set| difference(&set.set, "leader", from.clone(), to.clone()));
        let (from, to) = (replica.drained.to_string(), (!undo).to_string());
        let drained = difference(&line.name, "drained", Some(from), Some(to));
        return changes::preview(changes.chain(drained).collect(), warnings);
    }
    let request =
        RemotingCommand::request_with(request::RAFT_DRAIN, &RaftDrainRequestHeader { undo });
    for set in &sets {
        if let Some(line) = asked.console.line(&set.set).await
            && let Some(own) = members::named(set, &process.name)
        {
            line.invoke_at(own, &asked.viewer, request.clone(), CHANGE_TIME)
                .await?;
        }
    }
    let path = format!(
        "/replicas/{}/{}/drain",
        super::encoded(&status.set),
        super::encoded(&name)
    );
    let back = changes::Undo::new("POST", path, serde_json::json!({"undo": !undo}));
    changes::done(Some(back), warnings)
}
