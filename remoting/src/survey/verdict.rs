//! Decides from a survey whether a copy may go on alone, and what an operator should do next.

use super::text::names;
use super::{CopyState, LogCopy, Survey};
use crate::layout::{Layout, ListedReplica, MemberKind, majority_of};

/// A survey does not have the node id of the witness.
const WITNESS_ID: u64 = u64::MAX;
const ACCEPT: &str = "--accept-data-loss";

/// A step that makes [`Survey::own`] a new set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// `mqadmin electMaster` for a slave without its master, or `mqadmin promoteStandby`.
    Promote,
    /// `mqstore recover-alone`.
    RecoverAlone,
}

impl Survey {
    /// Why the step must not be taken, and what to do instead. `accepts_loss` overrides everything but a set that can still
    /// serve, because then two sets with one name would accept messages, and a copy that would not start.
    pub fn refusal(&self, step: Step, accepts_loss: bool) -> Option<String> {
        if let Some(why) = self.why_set_lives() {
            return Some(why);
        }
        if !self.own.cannot_restart.is_empty() {
            let LogCopy {
                name,
                cannot_restart,
                ..
            } = &self.own;
            return Some(format!(
                "restart {name} with other settings first: {cannot_restart}"
            ));
        }
        let why = self.why_lossy(step).filter(|_| !accepts_loss)?;
        let own = &self.own.name;
        Some(format!(
            "{why}. To go on with {own} all the same, add {ACCEPT}"
        ))
    }

    /// The one thing to do for a set that cannot serve. A survey cannot tell whether a silent member is lost for good, so
    /// starting it comes first.
    pub fn next_step(&self) -> String {
        if let Some(why) = self.why_replaced() {
            return why;
        }
        let (voters, majority) = (self.voters(), self.majority());
        let answering = voters.iter().filter(|voter| voter.answers());
        let (in_doubt, sure): (Vec<&LogCopy>, Vec<&LogCopy>) =
            answering.partition(|voter| voter.in_doubt);
        let enough = self
            .can_elect(&sure)
            .then(|| "enough voters answer".to_owned());
        if let Some(why) = self.why_led().or(enough) {
            return format!(
                "{why}: run this check again, and if it still fails, check the network between the peer ports and read \
                 the brokers' logs"
            );
        }
        let running = sure.len() + in_doubt.len();
        // The master of a pair waits for its slaves as other voters wait for each other.
        let is_awaited = |copy: &&LogCopy| {
            !copy.answers() && (copy.voter || running >= majority && self.is_slave(copy))
        };
        let awaited: Vec<&LogCopy> = self.others.iter().filter(is_awaited).collect();
        let (needed, command) = match running >= majority {
            true if awaited.is_empty() => {
                return "wait: all members answer, and the one with the most complete log will lead".to_owned();
            }
            true => {
                let who = names(&in_doubt, "and");
                let restart = format!("restart {who} once with `mqbroker {ACCEPT}`");
                (awaited.len(), restart)
            }
            false => (majority - running, self.way_on_with(self.best())),
        };
        let mut silent = awaited;
        silent.retain(|copy| copy.is_unmeasured());
        let who = match needed {
            _ if silent.len() < needed => return command,
            _ if silent.len() == needed => names(&silent, "and"),
            1 => names(&silent, "or"),
            _ => format!("{needed} of {}", names(&silent, "and")),
        };
        let witness = self.witness.as_ref().filter(|witness| !witness.responds);
        let or_witness = witness.map_or_else(String::new, |witness| {
            format!(", or the witness at {} with its directory", witness.place)
        });
        format!("start {who}{or_witness}. Only if that is impossible for good, {command}")
    }

    /// Whether the signs of a leader may be left over from a failure a moment ago: it is heard and does not answer, or it holds
    /// its lease and no majority answers. Such a survey is worth repeating.
    pub fn leader_may_be_gone(&self) -> bool {
        let answering = self.copies().filter(|copy| copy.voter && copy.answers());
        let is_minority = answering.count() < self.majority();
        let has_witness = self.witness.as_ref().is_some_and(|w| w.has_leader);
        self.follower_of_silent_leader().is_some()
            || self.witness_of_silent_leader().is_some()
            || is_minority && !has_witness && self.copies().any(|copy| copy.voter && copy.serves)
    }

    fn voters(&self) -> Vec<&LogCopy> {
        self.copies().filter(|copy| copy.voter).collect()
    }

    fn majority(&self) -> usize {
        majority_of(self.layout().voters().size())
    }

    fn layout(&self) -> Layout<'_> {
        let members = self.copies().filter(|copy| copy.voter || copy.node_id != 0);
        let replicas = members.map(|copy| ListedReplica {
            node_id: copy.node_id,
            peer_addr: &copy.place,
            votes: copy.voter,
            slave: copy.slave,
            standby: copy.standby,
        });
        Layout::new(
            replicas,
            self.witness
                .as_ref()
                .map(|one| (WITNESS_ID, one.place.as_str())),
        )
    }

    /// Whether these voters are a majority. The witness votes for one that it lists.
    fn can_elect(&self, voters: &[&LogCopy]) -> bool {
        let gets_witness =
            |voter: &&LogCopy| !voter.in_doubt && self.sync_state_set().contains(&voter.node_id);
        voters.len() + usize::from(voters.iter().any(gets_witness)) >= self.majority()
    }

    fn is_slave(&self, copy: &LogCopy) -> bool {
        self.layout().kind(copy.node_id) == Some(MemberKind::Slave)
    }

    /// The evidence that the set has a leader.
    pub(super) fn why_led(&self) -> Option<String> {
        if let Some(leader) = self.copies().find(|copy| copy.serves) {
            let (name, place) = (&leader.name, &leader.place);
            return Some(format!("{name} leads {} and answers at {place}", self.set));
        }
        let follower = self
            .follower_of_silent_leader()
            .map(|copy| copy.name.as_str());
        let who = follower.or(self.witness_of_silent_leader().map(|_| "the witness"))?;
        Some(format!(
            "{who} hears a leader of {} that does not answer here",
            self.set
        ))
    }

    fn why_set_lives(&self) -> Option<String> {
        let mut running = self.voters();
        running.retain(|voter| voter.answers());
        if self.why_replaced().is_some() {
            // This copy cannot be started instead.
            running.retain(|voter| !self.is_own(voter));
        }
        if let [master] = running[..]
            && self.is_slave(&self.own)
        {
            let place = &master.place;
            return Some(format!(
                "the master answers at {place}: try again, or stop it"
            ));
        }
        if let Some(why) = self.why_led() {
            return Some(format!("{why}: try again, or stop the leader"));
        }
        let mut others = self.others.iter();
        let other = others.find(|copy| copy.answers() && !copy.is_backup)?;
        self.can_elect(&running).then(|| {
            format!(
                "{} answers at {}, and a majority of the voters is left ({}): start them instead. If one of them \
                 cannot run, stop the other members first",
                other.name,
                other.place,
                names(&running, "and")
            )
        })
    }

    fn why_replaced(&self) -> Option<String> {
        let mut others = self.others.iter();
        let successor = others.find(|copy| copy.state == CopyState::Successor)?;
        Some(format!(
            "a newer set at {} has replaced this one: if it still runs, move the directory of {} away, and it joins that set. \
             Otherwise this may be the last copy",
            successor.place, self.own.name
        ))
    }

    fn why_lossy(&self, step: Step) -> Option<String> {
        if let Some(why) = self.why_replaced() {
            return Some(why);
        }
        // A broker has the secret of its set. An operator may have forgotten it, and then the whole set may be running.
        let is_unreadable = |copy: &&LogCopy| copy.state == CopyState::Unreadable;
        if let Some(copy) = self.others.iter().find(is_unreadable)
            && step == Step::RecoverAlone
        {
            return Some(format!(
                "somebody listens at {} and cannot be asked who it is ({}): if the set has a secret, give \
                 --peer-secret-file",
                copy.place, copy.why
            ));
        }
        let loss = self.measured_losses().join(". ");
        match self.best() {
            _ if loss.is_empty() => self.missed_witness().map(|witness| {
                format!(
                    "only the witness at {} knows whether {} has all acknowledged messages: start it first",
                    witness.place, self.own.name
                )
            }),
            best if self.is_own(best) => Some(loss),
            best => Some(format!("{loss}. Instead, {}", self.way_on_with(best))),
        }
    }

    /// The command that makes a new set of this copy.
    fn way_on_with(&self, copy: &LogCopy) -> String {
        let set = &self.set;
        if copy.is_backup {
            return format!(
                "stop the brokers of {set}, set their directories aside, and run `mqstore restore {} DIR --set {set} \
                 --cluster-id {} --replace`",
                copy.place, self.cluster_id
            );
        }
        let may_be_stale = self.misses_replicas_in_sync()
            || self.missed_witness().is_some()
            || copy.standby && (copy.was_far_behind || !copy.bucket_problem.is_empty());
        let accept = match self.missing_bytes(copy) > 0 || may_be_stale {
            false => String::new(),
            true => format!(" {ACCEPT}"),
        };
        if copy.standby {
            return format!("run `mqadmin promoteStandby{accept}`");
        }
        if self.is_slave(copy) {
            let id = match copy.broker_id {
                Some(id) => id.to_string(),
                None => format!("<brokerId of {}>", copy.name),
            };
            return format!("run `mqadmin electMaster --brokerName {set} -b {id}{accept}`");
        }
        let dir = match copy.store_dir.as_str() {
            "" => &format!("DIR --set {set}"),
            dir => dir,
        };
        let secret = match self.has_secret {
            true => " --peer-secret-file FILE",
            false => "",
        };
        format!(
            "stop {} and run `mqstore recover-alone {dir}{secret}{accept}` on its machine",
            copy.name
        )
    }
}
