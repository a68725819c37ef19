//! The members of a set: its quorum, who can lead, and whether a process can be drained.

use raftmq_remoting::body::{KVTable, ProcessStatus, RaftReplica, RaftStatus, Sickness};
use raftmq_remoting::layout::majority_of;
use raftmq_remoting::{RemotingCommand, request_code};

use super::body_of;
use super::transport::{BrokerSet, Transport};
use crate::error::ClientError;

/// The voters of a set and how many of them are reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quorum {
    pub voters: usize,
    pub reachable: usize,
}

impl Quorum {
    /// The voters and the witness, without the one that is to be removed, if there is one. The witness leaves with a voter.
    pub fn of(status: &RaftStatus, without: Option<u64>) -> Self {
        let layout = status.layout();
        let voters = without.map_or_else(|| layout.voters(), |id| layout.voters_without(id));
        Self {
            voters: voters.size(),
            reachable: voters.count(|id| status.is_reachable(id)),
        }
    }

    /// Voters that may fail before writes stop; None: they have stopped.
    pub fn spare(self) -> Option<usize> {
        self.reachable.checked_sub(majority_of(self.voters))
    }

    /// [`Self::spare`] in words that follow "2 voters remain, ".
    pub fn outlook(self) -> String {
        match self.spare() {
            None => "no majority is reachable and nothing can be written".to_owned(),
            Some(0) => "one more failure stops writes".to_owned(),
            Some(1) => "one of them may fail".to_owned(),
            Some(n) => format!("{n} of them may fail"),
        }
    }
}

/// The replica that leads, as far as the reporting replica knows.
pub fn leader(set: &RaftStatus) -> Option<&RaftReplica> {
    set.replicas.iter().find(|r| r.node_id == set.leader_id)
}

/// The replica of that name. After the loss of a disk two have one name for a while: it is the newer one.
pub fn named<'a>(set: &'a RaftStatus, name: &str) -> Option<&'a RaftReplica> {
    let replicas = set.replicas.iter().filter(|r| r.name == name);
    replicas.max_by_key(|r| r.node_id)
}

/// The version to which the set can be raised: every member is reachable and knows it.
pub fn newer_version(set: &RaftStatus) -> Option<u32> {
    let known = |r: &RaftReplica| u32::try_from(r.newest_version).ok().filter(|_| r.reachable);
    let common = set.replicas.iter().map(known).min()?;
    common.filter(|version| *version > set.set_version)
}

/// Why this replica cannot become the leader at present. None: it can.
pub fn obstacle(replica: &RaftReplica) -> Option<String> {
    let why = match replica {
        r if !r.reachable => "is unreachable",
        r if !r.voter => "does not vote",
        r if !r.restriction.is_empty() => &format!("may not lead: {}", r.restriction),
        r if r.drained => "is drained",
        r if !r.in_sync => "is not in sync",
        _ => return None,
    };
    Some(format!("{} {why}", replica.name))
}

/// Why a rolling restart has to wait for this set. It waits for no member on which the set does not rely, such as a standby.
pub fn restart_obstacle(set: &RaftStatus) -> Option<String> {
    match set.witness.as_ref().filter(|witness| !witness.reachable) {
        Some(witness) => Some(format!("the witness at {} is unreachable", witness.addr)),
        None => unhealthy_replica(set),
    }
}

/// Why the restart of a witness has to wait for this set. The witness's own state does not count, because the restart may repair it.
pub fn witness_restart_obstacle(set: &RaftStatus) -> Option<String> {
    unhealthy_replica(set).filter(|_| {
        set.witness
            .as_ref()
            .is_some_and(|witness| witness.reachable)
    })
}

fn unhealthy_replica(set: &RaftStatus) -> Option<String> {
    if set.leader_id == 0 {
        return Some("it has no leader".to_owned());
    }
    let copies = set.layout().copies();
    set.replicas
        .iter()
        .filter(|one| copies.contains(one.node_id))
        .find_map(|one| {
            let why = match one {
                r if !r.reachable => "is unreachable",
                r if !r.restriction.is_empty() => &format!("may not vote: {}", r.restriction),
                r if r.voter && !r.in_sync => "is not in sync",
                _ => return None,
            };
            Some(format!("{} {why}", one.name))
        })
}

/// The status of each set that runs in a process.
pub async fn sets_of_process(
    transport: &dyn Transport,
    process: &ProcessStatus,
) -> Result<Vec<RaftStatus>, ClientError> {
    let mut all = Vec::new();
    for replica in &process.sets {
        if replica.stopped.is_empty() {
            let (name, addrs) = (replica.set.clone(), vec![replica.client_addr.clone()]);
            let cmd = RemotingCommand::request(request_code::RAFT_STATUS);
            let (addr, status) = transport.to_set(&BrokerSet { name, addrs }, cmd).await?;
            all.push(body_of(&addr, &status)?);
        }
    }
    Ok(all)
}

/// Returns the name of a sick voter that the set would need without the replica `name`.
///
/// # Errors
/// The set does not respond.
pub async fn needed_sick_voter(
    transport: &dyn Transport,
    set: &RaftStatus,
    name: &str,
) -> Result<Option<String>, ClientError> {
    let Some(own) = named(set, name).filter(|own| own.voter && own.reachable) else {
        return Ok(None);
    };
    let target = BrokerSet {
        name: set.set.clone(),
        addrs: vec![own.client_addr.clone()],
    };
    let cmd = RemotingCommand::request(request_code::GET_BROKER_RUNTIME_INFO);
    let (addr, response) = transport.to_set(&target, cmd).await?;
    let reasons = Sickness::from_table(&body_of::<KVTable>(&addr, &response)?.table).reasons;
    let sick = set
        .replicas
        .iter()
        .find(|one| one.node_id != own.node_id && reasons.contains_key(&one.node_id));
    let spare = Quorum::of(set, None).spare().unwrap_or_default();
    Ok(sick
        .filter(|sick| spare <= usize::from(sick.reachable))
        .map(|sick| sick.name.clone()))
}

/// Whether another voter is down, so that the set would lose its majority without the replica `name`.
pub fn is_needed_for_majority(set: &RaftStatus, name: &str) -> bool {
    let quorum = Quorum::of(set, None);
    named(set, name).is_some_and(|own| own.voter && own.reachable)
        && quorum.reachable < quorum.voters
        && quorum.spare() <= Some(0)
}

/// Why the process of this name must not be drained: in one of its sets no other replica could lead.
pub fn drain_refusal(sets: &[RaftStatus], process: &str) -> Option<String> {
    let no_successor = |set: &RaftStatus| {
        let own = named(set, process).filter(|own| own.voter)?;
        let voters = set.replicas.iter().filter(|r| r.voter);
        let others = voters.filter(|r| r.node_id != own.node_id);
        let obstacles: Vec<_> = others.map(obstacle).collect::<Option<_>>()?;
        Some(match obstacles.is_empty() {
            true => format!("\n{}: {process} is its only voter", set.set),
            false => format!("\n{}: {}", set.set, obstacles.join(", ")),
        })
    };
    let reasons: String = sets.iter().filter_map(no_successor).collect();
    (!reasons.is_empty())
        .then(|| format!("nothing was changed, because no other replica could lead:{reasons}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Voters n1 to n3, and the learner n4.
    fn set() -> RaftStatus {
        let replica = |node_id| RaftReplica {
            node_id,
            name: format!("n{node_id}"),
            reachable: true,
            voter: node_id < 4,
            in_sync: true,
            newest_version: 1,
            ..Default::default()
        };
        RaftStatus {
            set: "s".into(),
            voters: vec![1, 2, 3],
            replicas: (1..=4).map(replica).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn a_reachable_majority_is_needed() {
        for (voters, reachable, spare) in [
            (1, 1, Some(0)),
            (2, 2, Some(0)),
            (3, 3, Some(1)),
            (3, 2, Some(0)),
            (3, 1, None),
            (4, 4, Some(1)),
            (5, 5, Some(2)),
            (0, 0, None),
        ] {
            let quorum = Quorum { voters, reachable };
            assert_eq!(quorum.spare(), spare, "{quorum:?}");
        }
    }

    #[test]
    fn learners_and_the_removed_voter_do_not_count() {
        let mut status = set();
        status.replicas[1].reachable = false;
        let quorum = |voters, reachable| Quorum { voters, reachable };
        assert_eq!(Quorum::of(&status, None), quorum(3, 2));
        assert_eq!(Quorum::of(&status, Some(2)), quorum(2, 2));
        assert_eq!(Quorum::of(&status, Some(3)), quorum(2, 1));
        assert_eq!(Quorum::of(&status, Some(4)), quorum(3, 2));
    }

    #[test]
    fn a_version_can_be_raised_when_all_members_know_it() {
        let mut status = set();
        assert_eq!(newer_version(&status), Some(1));
        status.replicas[2].newest_version = 0;
        assert_eq!(newer_version(&status), None, "one is older");
        status.replicas[2].newest_version = 1;
        status.replicas[2].reachable = false;
        assert_eq!(newer_version(&status), None, "one is unreachable");
    }

    #[test]
    fn a_set_keeps_its_last_possible_leader() {
        let refusal = |set: &RaftStatus, name| {
            let refusal = drain_refusal(std::slice::from_ref(set), name)?;
            refusal.lines().nth(1).map(str::to_owned)
        };
        let mut set = set();
        set.replicas[1].reachable = false;
        assert_eq!(refusal(&set, "n1"), None, "n3 can lead");
        set.replicas[2].drained = true;
        let why = "s: n2 is unreachable, n3 is drained";
        assert_eq!(refusal(&set, "n1").as_deref(), Some(why));
        assert_eq!(refusal(&set, "n3"), None, "n1 can lead");
        assert_eq!(refusal(&set, "n4"), None, "a learner does not lead");
        set.replicas.truncate(1);
        let why = "s: n1 is its only voter";
        assert_eq!(refusal(&set, "n1").as_deref(), Some(why));
    }
}
