//! Findings about the copies of a set's messages. They come from what the logs have, not from how full the disks are: a disk
//! that was short of space once may look healthy long before its replica has the messages again.

use raftmq_remoting::body::{RaftReplica, RaftStatus};

use super::{Finding, IT, Level};

const IN_SYNC: &str = "inSyncReplicas";
const MIN_IN_SYNC: &str = "minInSyncReplicas";
const REFUSED: &str = "are refused until more replicas are in sync";

fn names<'a>(replicas: impl Iterator<Item = &'a RaftReplica>) -> String {
    Vec::from_iter(replicas.map(|one| one.name.as_str())).join(", ")
}

/// The reachable replicas that have messages from before the log of `lacking`.
fn sources<'a>(
    set: &'a RaftStatus,
    lacking: &'a RaftReplica,
) -> impl Iterator<Item = &'a RaftReplica> {
    let start = lacking.log_start;
    let has_more = move |one: &&RaftReplica| {
        one.reachable && (0..start).contains(&one.log_start) && one.applied_position >= start
    };
    set.replicas.iter().filter(has_more)
}

/// A replica lacks messages that another one has. Consumers get them from there, but one more failure may lose them.
pub(super) fn lacks_messages(set: &RaftStatus, replica: &RaftReplica) -> Option<Finding> {
    let sources = names(sources(set, replica));
    if !replica.lacks_oldest_messages || sources.is_empty() {
        return None;
    }
    // The set does not rely on the copy of an ordinary learner.
    let level = match replica.standby || set.layout().copies().contains(replica.node_id) {
        true => Level::Warn,
        false => Level::Note,
    };
    let text = format!(
        "{IT} lacks the oldest messages, so they have one copy fewer (they are on {sources}): make room on its disk, and it \
         fetches them"
    );
    let finding = Finding::new(level, "messages", text).code("lacksMessages");
    Some(finding.arg("sources", sources))
}

/// No reachable replica has the oldest messages, and an unreachable one may have them. Their consumers wait for it.
pub(super) fn out_of_reach(set: &RaftStatus) -> Option<Finding> {
    let leader = set.replicas.iter().find(|r| r.node_id == set.leader_id)?;
    let silent = names(set.replicas.iter().filter(|one| !one.reachable));
    let is_served = sources(set, leader).any(|one| !one.lacks_oldest_messages);
    if !leader.lacks_oldest_messages || is_served || silent.is_empty() {
        return None;
    }
    let text = format!(
        "{IT}: no reachable replica has the oldest messages, so their consumers wait: start {silent}, or give these messages \
         up with `mqadmin removeReplica --accept-data-loss`"
    );
    let finding = Finding::new(Level::Fail, "messages", text).code("messagesOutOfReach");
    Some(finding.arg("silent", silent))
}

/// The next step for a set that has one voter and no slave, and acknowledges nothing without a second copy.
pub fn how_to_accept_one_copy(set: &RaftStatus) -> Option<String> {
    let (effect, keys) = match (set.send_rule().refused_below > 1, set.needs_second_copy) {
        _ if set.layout().copies().size() != 1 => return None,
        (false, false) => return None,
        (false, true) => (
            "get SLAVE_NOT_AVAILABLE until a second replica has them",
            &[IN_SYNC][..],
        ),
        (true, false) => (REFUSED, &[MIN_IN_SYNC][..]),
        (true, true) => (REFUSED, &[MIN_IN_SYNC, IN_SYNC][..]),
    };
    let commands = Vec::from_iter(keys.iter().map(|key| lower(set, key, 1))).join(" and ");
    Some(format!("sends {effect}; to accept one copy: {commands}"))
}

fn lower(set: &RaftStatus, key: &str, copies: usize) -> String {
    format!(
        "`mqadmin updateBrokerConfig -b {} -k {key} -v {copies}`",
        set.set
    )
}

/// The leader stores no message, because too few replicas are in sync.
pub(super) fn refuses_sends(set: &RaftStatus) -> Option<Finding> {
    let (in_sync, needed) = (
        set.replicas.iter().filter(|one| one.in_sync).count(),
        set.send_rule().refused_below,
    );
    (set.leader_id != 0 && (1..needed).contains(&in_sync)).then(|| {
        let text = format!(
            "{IT}: sends are refused, because {MIN_IN_SYNC} demands {needed} replicas in sync, and the set has {in_sync}: start more replicas, or run {}",
            lower(set, MIN_IN_SYNC, in_sync)
        );
        Finding::new(Level::Fail, "copies", text).code("tooFewInSync").arg("needed", needed)
    })
}

/// A master serves without a slave, although the set has one, has had one, or needs a second copy.
pub(super) fn one_disk(set: &RaftStatus) -> Option<Finding> {
    let slaves = set.replicas.iter().filter(|one| !one.voter);
    let has_slave = set.is_pair() && slaves.clone().any(|one| one.reachable);
    if set.leader_id == 0 || set.voters.len() != 1 || has_slave {
        return None;
    }
    let (code, step) = match how_to_accept_one_copy(set) {
        Some(step) => ("noSecondCopy", step),
        None if set.is_pair() => ("noSlave", format!("start {}", names(slaves))),
        // With learners, or with a number of voters to reach, the finding about too few voters says what to do.
        None if set.had_slave && set.replicas.len() == 1 && set.wanted_voters == 0 => {
            let step = format!(
                "start a slave, or, if one replica will do, `mqadmin updateBrokerConfig -b {} -k raftReplicas -v 1`",
                set.set
            );
            ("noSlave", step)
        }
        None => return None,
    };
    let text = format!("{IT}: new messages are on one disk only: {step}");
    Some(Finding::new(Level::Warn, "copies", text).code(code))
}
