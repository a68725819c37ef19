//! One of the sets of a run: what its replicas show, and what its clients have asked and know.

use std::collections::BTreeMap;

use raftmq_store::pops::PopId;

use super::{Check, MAY_BE_BEHIND, PendingRequest};
use crate::sim::host::{Host, HostAction, ReplicaView, SetOptions};
use crate::sim::oracle::Oracle;

/// See the module's text.
pub struct SimulatedSet {
    /// The state of each replica after its last turn.
    pub looks: Vec<Option<ReplicaView>>,
    pub oracle: Oracle,
    /// What each replica does at its next turn.
    pub acts: Vec<Vec<HostAction>>,
    /// Popped messages that are not acknowledged.
    pub held: Vec<PopId>,
    /// Requests without an answer, by number.
    pub asked: BTreeMap<u64, PendingRequest>,
    pub next_value: u64,
    /// Hosts that the operator keeps out of service. The end of a fault does not start them.
    pub off: Vec<bool>,
}

impl SimulatedSet {
    pub fn new(common: &SetOptions) -> Self {
        let replicas = common.hosts();
        let is_off = |host: usize| host >= common.replicas && common.standby() != Some(host);
        Self {
            off: (0..replicas).map(is_off).collect(),
            looks: vec![None; replicas],
            oracle: match common.is_pair {
                true => Oracle::of_pair(),
                false => Oracle::new(replicas),
            },
            acts: (0..replicas).map(|_| Vec::new()).collect(),
            held: Vec::new(),
            asked: BTreeMap::new(),
            next_value: 1,
        }
    }

    /// The replica that serves clients.
    pub fn serving(&self) -> Option<usize> {
        let serves = |look: &Option<ReplicaView>| look.as_ref().is_some_and(|l| l.serving);
        self.looks.iter().position(serves)
    }

    /// The leader of the newest term.
    pub fn leading(&self) -> Option<usize> {
        let leads = |l: &Option<ReplicaView>| l.as_ref().and_then(|l| l.leads_in);
        (0..self.looks.len())
            .filter(|host| leads(&self.looks[*host]).is_some())
            .max_by_key(|host| leads(&self.looks[*host]))
    }

    /// Why the set is not well; None when it is.
    pub fn unwell(&self) -> Option<String> {
        let Some(leader) = self.serving() else {
            return Some("nobody serves".to_owned());
        };
        let lead = self.looks[leader].as_ref()?;
        if lead.ahead_ms < -MAY_BE_BEHIND {
            return Some(format!(
                "n{leader} goes by a time of the past: {} ms",
                lead.ahead_ms
            ));
        }
        if !self.oracle.log.pending.is_empty() {
            return Some("timers or transactions are pending".to_owned());
        }
        let in_service = self
            .looks
            .iter()
            .enumerate()
            .filter(|(host, _)| !self.off[*host]);
        for (host, look) in in_service {
            let Some(look) = look else {
                return Some(format!("n{host} is down"));
            };
            if let Some(why) = &look.restriction {
                return Some(format!("n{host} may not vote: {why}"));
            }
            if look.serving && host != leader {
                return Some(format!("n{host} and n{leader} both serve"));
            }
            let applied = |look: &ReplicaView| look.applied.map(|a| a.index);
            if applied(look) != applied(lead) || look.last != lead.last {
                return Some(format!(
                    "n{host} has {:?} and applied {:?}, n{leader} has {:?} and applied {:?}",
                    look.last,
                    applied(look),
                    lead.last,
                    applied(lead)
                ));
            }
            if !self.oracle.same_log(host, leader) {
                return Some(format!("n{host} and n{leader} have different logs"));
            }
        }
        None
    }

    /// A replica must not serve while another one leads in a later term. Its lease forbids that.
    pub fn one_serves(&self, paused: &[bool]) -> Check {
        let awake = (0..self.looks.len()).filter(|host| !paused[*host]);
        let looks = awake.filter_map(|host| Some((host, self.looks[host].as_ref()?)));
        let leading: Vec<_> = looks.filter(|(_, look)| look.leads_in.is_some()).collect();
        let newest = leading.iter().max_by_key(|(_, look)| look.leads_in);
        let Some((newest, lead)) = newest else {
            return Ok(());
        };
        match leading
            .iter()
            .find(|(host, look)| look.serving && host != newest)
        {
            Some((host, look)) => Err(format!(
                "two masters: n{host} serves in term {:?}, n{newest} leads in {:?}",
                look.leads_in, lead.leads_in
            )),
            None => Ok(()),
        }
    }

    /// At the end: what this set promised is there on every replica. `number`: its own.
    pub fn check_end(&self, number: usize, hosts: &[Host]) -> Check {
        let mut hosts = hosts.iter().enumerate();
        hosts.try_for_each(|(host, machine)| match machine.replica(number) {
            Some(replica) => self.oracle.check_end(host, replica),
            None => Ok(()),
        })
    }
}
