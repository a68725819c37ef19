//! Which replica leads, and who the members are, as this replica knows it. One task follows openraft's metrics and
//! publishes a [`Role`]. All other code watches the role and not the metrics: the core is blocked while their lock is
//! held.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::{RaftMetrics, RaftServerMetrics};
use openraft::type_config::alias::WatchReceiverOf;
use raftmq_remoting::layout::{Layout, ListedReplica, MemberKind};
use raftmq_store::commitlog::CommitLog;
use tokio::sync::watch;

use crate::environment::clock;
use crate::environment::heartbeats::{Heartbeats, Leading};
use crate::error::ChangeError;
use crate::lease::Lease;
use crate::log::Raft;
use crate::log::applied::AppliedView;
use crate::log::pending_jump::PendingJump;
use crate::log::types::{LogId, TypeConfig, Vote, replicas, voting_replicas, witness};
use crate::options::{Member, WitnessNode};

/// A term made from the clock grows by so much each second: more elections a second are impossible.
pub const TERMS_A_SECOND: u64 = 1 << 20;

/// This replica's view of its set.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Role {
    /// The current term.
    pub term: u64,
    /// This replica; its node id is 0 before the set is founded.
    pub me: Member,
    /// The known leader, which may be this replica.
    pub leader: Option<Member>,
    /// This replica leads, and the first entry of its term is applied: its reads are up to date. No jump of queue offsets is
    /// pending.
    pub serving: bool,
    /// All replicas, learners included, by node id.
    pub members: Vec<Member>,
    /// Node ids of the replicas that vote. While the membership changes: of the old and the new ones.
    pub voters: Vec<u64>,
    /// The further voter of a set with two replicas. With it, a committed entry may be on one of them only.
    pub witness: Option<WitnessNode>,
    /// The membership is final, committed, and applied here. While it changes, the set needs a majority of the old
    /// voters, too. Then `voters` alone does not tell whether a replica may be stopped.
    pub settled: bool,
    /// This replica was removed from the set.
    pub removed: bool,
    pub(crate) state_is_leader: bool,
    /// The old and the new voters, while the membership changes.
    pub(crate) joint: Option<[BTreeSet<u64>; 2]>,
}

impl Role {
    /// Whether this replica is the leader. It may not be serving yet.
    pub fn leads(&self) -> bool {
        self.state_is_leader
    }

    /// 0 for a set that was founded empty. A set that `mqstore` makes from another one or from a backup has a higher one than
    /// its predecessor, because its first term comes from the clock (`rescue/alone.rs`).
    pub fn generation(&self) -> u64 {
        self.term / TERMS_A_SECOND
    }

    /// The kind and the machine of each member.
    pub fn layout(&self) -> Layout<'_> {
        let replicas = self.members.iter().map(|one| ListedReplica {
            node_id: one.node_id,
            peer_addr: &one.peer_addr,
            votes: self.voters.contains(&one.node_id),
            slave: one.slave,
            standby: one.standby,
        });
        let witness = self
            .witness
            .as_ref()
            .map(|one| (one.node_id, one.addr.as_str()));
        Layout::new(replicas, witness).with_joint(self.joint.as_ref())
    }

    /// The members on whose copies the set relies.
    pub fn copies(&self) -> impl Iterator<Item = &Member> {
        let copies = self.layout().copies();
        self.members
            .iter()
            .filter(move |one| copies.contains(one.node_id))
    }

    /// The node ids of all voters, the witness included.
    pub fn voters_with_witness(&self) -> Vec<u64> {
        self.layout().voters().ids().to_vec()
    }

    /// Whether a member is a standby that has not been promoted.
    pub fn is_standby(&self, member: &Member) -> bool {
        member.standby && !self.voters.contains(&member.node_id)
    }

    /// Whether this replica came back with an empty directory, and its former self still has the vote.
    pub fn awaits_vote(&self) -> bool {
        let votes = |member: &Member| self.voters.contains(&member.node_id);
        let mut same_name = self.members.iter().filter(|m| m.name == self.me.name);
        !votes(&self.me) && !self.me.standby && same_name.any(votes)
    }

    /// Whether the membership lacks this replica, as it does while a new replica copies the log up to the entry that has added
    /// it. Those members may belong to another cluster now, such as the one from whose backup this set was restored.
    pub fn has_former_members(&self) -> bool {
        let is_me = |member: &Member| member.node_id == self.me.node_id;
        !self.members.is_empty() && !self.members.iter().any(is_me)
    }

    /// The members to which clients may be sent, and which may become voters.
    pub fn members_without_standbys(&self) -> impl Iterator<Item = &Member> + Clone {
        self.members.iter().filter(|m| !self.is_standby(m))
    }

    /// Whether a member runs with `brokerRole=SLAVE`.
    pub fn has_slaves(&self) -> bool {
        self.members.iter().any(|m| m.slave)
    }

    /// Whether the set is RocketMQ's pair: one voter, the master, whose learners are its slaves.
    pub fn is_pair(&self) -> bool {
        self.has_slaves() && self.layout().is_pair()
    }

    /// The learners of a pair. After a promotion, one of them may have a master's settings.
    pub fn slaves(&self) -> impl Iterator<Item = &Member> {
        let layout = self.layout();
        self.members
            .iter()
            .filter(move |m| layout.kind(m.node_id) == Some(MemberKind::Slave))
    }

    /// Whether this replica is a learner of a pair.
    pub fn is_slave(&self) -> bool {
        self.slaves().any(|m| m.node_id == self.me.node_id)
    }

    /// Whether this replica is the only voter of a pair.
    pub fn is_pair_master(&self) -> bool {
        self.is_pair() && self.voters == [self.me.node_id]
    }

    /// Whether this replica leads only to finish a change that takes its vote, as after an interrupted swap or removal. It has no lease,
    /// because its successor waits for no promise: an only voter elects itself, and openraft tells one of several to campaign.
    pub(crate) fn is_leaving_leader(&self) -> bool {
        let me = &self.me.node_id;
        let keeps_vote = match &self.joint {
            Some([_, new]) => new.contains(me),
            None => self.voters.contains(me),
        };
        self.state_is_leader && !keeps_vote
    }

    /// In a set with slaves, the member with the master's settings.
    pub fn configured_master(&self) -> Option<&Member> {
        let others = self.members.iter().filter(|m| !m.slave);
        let first = others.min_by_key(|m| &m.name)?;
        self.member(&first.name).filter(|_| self.has_slaves())
    }

    /// A member by node id or name. Of two with one name, the newer one.
    pub fn member(&self, replica: &str) -> Option<&Member> {
        let id: Option<u64> = replica.parse().ok();
        let by_id = self.members.iter().find(|m| Some(m.node_id) == id);
        let named = self.members.iter().filter(|m| m.name == replica);
        by_id.or_else(|| named.max_by_key(|m| m.node_id))
    }

    /// As [`Role::member`], for an operator.
    ///
    /// # Errors
    /// [`ChangeError::Refused`]: there is no such replica.
    pub fn find(&self, replica: &str) -> Result<&Member, ChangeError> {
        let missing = || ChangeError::Refused(format!("there is no replica {replica} in this set"));
        self.member(replica).ok_or_else(missing)
    }

    fn of(
        metrics: &RaftMetrics<TypeConfig>,
        me: &Member,
        view: &AppliedView,
        jump: &PendingJump,
    ) -> Self {
        let membership = metrics.membership_config.membership();
        let members: Vec<Member> = replicas(membership)
            .map(|(id, node)| Member::new(*id, node))
            .collect();
        let leader = metrics
            .current_leader
            .and_then(|id| members.iter().find(|m| m.node_id == id).cloned());
        let leads = metrics.state == ServerState::Leader;
        // Not openraft's figure: on a full disk openraft counts entries as applied that wait for room.
        let applied = view.applied();
        let may_serve = view.newer().is_none() && !jump.is_pending();
        let me = members
            .iter()
            .find(|m| m.node_id == me.node_id)
            .unwrap_or(me)
            .clone();
        Role {
            joint: <&[_; 2]>::try_from(&membership.get_joint_config()[..])
                .ok()
                .cloned(),
            term: metrics.current_term,
            me,
            leader,
            serving: leads && may_serve && applied.is_some_and(|a| a.term == metrics.current_term),
            voters: voting_replicas(membership).collect(),
            witness: witness(membership),
            settled: membership.get_joint_config().len() <= 1
                && applied.map(|a| a.index)
                    >= metrics.membership_config.log_id().map(|id| id.index),
            members,
            removed: false,
            state_is_leader: leads,
        }
    }
}

/// What happens next with the leadership of a set, if no operator changes it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HandOver {
    /// The replica that gets it. `None`: it stays where it is for now.
    pub to: Option<Member>,
    /// The reason, for an operator.
    pub why: String,
}

impl HandOver {
    /// Leadership stays.
    pub fn none(why: impl Into<String>) -> Self {
        let why = why.into();
        Self { to: None, why }
    }
}

/// How often the lease and the applied position are checked. openraft's metrics change several times for each entry: to
/// wait for every change would cost more than the entry.
const LOOK: Duration = Duration::from_millis(30);
/// The same on a follower, which is notified of a new role, and on an only voter, whose lease does not end.
const LOOK_NOW_AND_THEN: Duration = Duration::from_millis(200);
/// The same while a new leader waits for its first entry to be applied.
const LOOK_CLOSELY: Duration = Duration::from_millis(2);

/// openraft notifies before it updates the metrics. After a notification they are read often for so long.
const SETTLES: Duration = Duration::from_millis(50);

/// Notices that the leader's disk hangs. Then it sends no heartbeats, so that another replica is elected.
struct DiskWatch {
    log: CommitLog,
    /// After a longer write the leader gives up.
    patience: Duration,
    given_up: bool,
}

impl DiskWatch {
    /// Returns how long the present write has taken.
    fn look(&mut self, role: &Role) -> Duration {
        let stuck = self.log.progress().stuck_for();
        let give_up = stuck >= self.patience && role.leads() && role.voters != [role.me.node_id];
        if give_up && !self.given_up {
            tracing::error!(
                stuck_ms = stuck.as_millis() as u64,
                "leadership is given up: the disk hangs"
            );
            self.given_up = true;
        } else if self.given_up && stuck < self.patience {
            self.given_up = false;
        }
        stuck
    }
}

/// The heartbeats of this replica, on the timer of its process.
pub struct OwnHeartbeats {
    timer: Arc<Heartbeats>,
    every: Duration,
    /// Present while this replica sends some.
    leading: Option<Leading>,
}

impl OwnHeartbeats {
    /// Heartbeats at this interval.
    pub fn new(timer: Arc<Heartbeats>, every: Duration) -> Self {
        Self {
            timer,
            every,
            leading: None,
        }
    }

    /// Begins or ends them.
    fn set(&mut self, raft: &Raft, role: &Role, disk: &DiskWatch) {
        let sends = role.leads() && role.members.len() > 1 && !disk.given_up;
        if sends && self.leading.is_none() {
            let raft = raft.clone();
            let beat = move || {
                // The queue of the core is full only when the core hangs.
                let _ = raft.trigger().heartbeat().now_or_never();
            };
            self.leading = Some(self.timer.lead(self.every, Box::new(beat)));
        } else if !sends {
            self.leading = None;
        }
    }
}

/// When a majority last acknowledged this leader.
fn acknowledged(seen: &RaftMetrics<TypeConfig>, lease: &Lease, me: u64) -> Option<Instant> {
    let now = clock::now();
    let voters = seen.membership_config.membership().get_joint_config();
    lease.acks.majority(seen.current_term, voters, me, now)
}

/// What [`follow`] reads and sets.
pub struct Followed {
    pub me: Member,
    pub lease: Arc<Lease>,
    pub log: CommitLog,
    pub view: Arc<AppliedView>,
    pub jump: Arc<PendingJump>,
    pub heartbeats: OwnHeartbeats,
}

/// Publishes the role until the core ends. Returns why it ended.
pub async fn follow(
    raft: Raft,
    followed: Followed,
    publish: watch::Sender<Arc<Role>>,
    mut seen_members: impl FnMut(&Role),
) -> String {
    let Followed {
        me,
        lease,
        log,
        view,
        jump,
        mut heartbeats,
    } = followed;
    let metrics = raft.metrics();
    let mut disk = DiskWatch {
        log,
        patience: lease.length() * 2,
        given_up: false,
    };
    let mut server = raft.server_metrics();
    let mut known = role_inputs(&server.borrow_watched());
    let mut noticed = clock::now();
    loop {
        let (role, acknowledged, running) = {
            let seen = metrics.borrow_watched();
            let acknowledged = acknowledged(&seen, &lease, me.node_id);
            (
                Role::of(&seen, &me, &view, &jump),
                acknowledged,
                seen.running_state.clone(),
            )
        };
        if let Err(fatal) = running {
            lease.drop_now();
            return fatal.to_string();
        }
        let stuck = disk.look(&role);
        heartbeats.set(&raft, &role, &disk);
        match acknowledged {
            _ if !role.leads() || stuck >= lease.length() => lease.drop_now(),
            _ if role.voters == [me.node_id] => lease.alone(),
            _ if role.is_leaving_leader() => lease.drop_now(),
            Some(at) => lease.renew(at),
            None => lease.drop_now(),
        }
        let look = match (role.leads(), role.serving) {
            (true, false) => LOOK_CLOSELY,
            _ if clock::since(noticed) < SETTLES => LOOK_CLOSELY,
            (true, true) if role.voters != [me.node_id] => LOOK,
            _ => LOOK_NOW_AND_THEN,
        };
        let before = publish.borrow().clone();
        let role = Role {
            removed: before.removed,
            ..role
        };
        if *before != role {
            log_change(&before, &role);
            let news = before.members != role.members
                || before.voters != role.voters
                || before.witness != role.witness;
            publish.send_modify(|published| {
                let removed = published.removed;
                *published = Arc::new(Role { removed, ..role });
            });
            if news {
                let role = publish.borrow().clone();
                seen_members(&role);
            }
        }
        tokio::select! {
            changed = next_role_inputs(&mut server, &mut known) => {
                if changed.is_none() {
                    lease.drop_now();
                    return "the Raft core has ended".to_owned();
                }
                noticed = clock::now();
            }
            () = tokio::time::sleep(look) => {}
        }
    }
}

/// The vote, the state, and the effective and the committed membership.
type RoleInputs = (Vote, ServerState, [Option<LogId>; 2]);

fn role_inputs(server: &RaftServerMetrics<TypeConfig>) -> RoleInputs {
    let memberships = [
        &server.membership_config,
        &server.committed_membership_config,
    ];
    (server.vote, server.state, memberships.map(|m| *m.log_id()))
}

/// Waits until the inputs differ from `known`. A follower's server metrics also change with every request of its leader. `None`: the
/// core has ended.
async fn next_role_inputs(
    server: &mut WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    known: &mut RoleInputs,
) -> Option<()> {
    loop {
        server.changed().await.ok()?;
        let inputs = role_inputs(&server.borrow_watched());
        if std::mem::replace(known, inputs) != inputs {
            return Some(());
        }
    }
}

/// Logs one line for each event.
fn log_change(before: &Role, now: &Role) {
    let name = |role: &Role| {
        role.leader
            .as_ref()
            .map_or("nobody".to_owned(), |l| l.name.clone())
    };
    match (before.leads(), now.leads()) {
        (false, true) => tracing::info!(term = now.term, "elected leader"),
        (true, false) => {
            let why = match now.term > before.term {
                true => "a newer term",
                false => "it stepped down",
            };
            tracing::warn!(
                term = now.term,
                leader = name(now),
                why,
                "no longer the leader"
            )
        }
        _ if name(before) != name(now) => {
            tracing::info!(term = now.term, leader = name(now), "leader changed")
        }
        _ => {}
    }
    if now.serving && !before.serving {
        tracing::info!(term = now.term, "serving");
    }
    let names = |role: &Role, voters: bool| -> Vec<String> {
        let of_kind = |m: &&Member| role.voters.contains(&m.node_id) == voters;
        role.members
            .iter()
            .filter(of_kind)
            .map(|m| format!("{}#{}", m.name, m.node_id))
            .collect()
    };
    if (&before.members, &before.voters) != (&now.members, &now.voters) {
        tracing::info!(voters = ?names(now, true), learners = ?names(now, false), "members of the set");
    }
    if before.witness != now.witness {
        let addr = now.witness.as_ref().map_or("none", |witness| &witness.addr);
        tracing::info!(addr, "witness of the set");
    }
    if before.is_pair() && now.voters.len() >= 3 {
        tracing::info!(
            "the slaves are voters now, and the set elects its master: the table for three replicas in docs/durability.md holds from now on"
        );
    }
}
