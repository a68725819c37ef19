//! A pair without its master: the slave serves alone or is promoted, and the old master finds its successor
//! (`rescue/succession.rs`). A standby is promoted in the same way.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use raftmq_proto::raft as pb;
use raftmq_remoting::survey::{Step, Survey};

use crate::environment::blocking;
use crate::error::{ChangeError, RaftError};
use crate::members::founding::{generation, hello_request};
use crate::replica::Replica;
use crate::rescue::succession::{self, PROMOTED};
use crate::shared::Shared;
use crate::wire::dial::dial_patiently;

/// Longest wait for the other member of the pair.
const ANSWER: Duration = Duration::from_secs(2);

async fn hello(shared: &Shared, addr: &str) -> Option<pb::HelloResponse> {
    let ask = async {
        let connected = dial_patiently(&shared.environment.net, addr, ANSWER).await;
        connected.ok()?.hello(hello_request(shared)).await.ok()
    };
    let answer = tokio::time::timeout(ANSWER, ask).await.ok()??;
    Some(answer.into_inner())
}

impl Replica {
    /// Whether this replica is the slave of a pair, and has heard nothing from its master for an election timeout.
    pub fn is_slave_without_master(&self) -> bool {
        let (role, patience) = (self.role(), self.shared.options.election_max);
        role.is_slave()
            && !role.leads()
            && !role.removed
            && !self.shared.eligibility.has_heard_leader(patience)
            && self.shared.applied.newer().is_none()
    }

    /// Whether this replica has `raftStandby=true`, promoted or not. The membership lacks the mark just after a promotion.
    pub fn runs_as_standby(&self) -> bool {
        self.shared.options.policy.standby
    }

    /// Whether this replica runs as a standby, and has heard no leader for an election timeout. After an earlier promotion it
    /// may itself be a leader that has lost its majority.
    fn is_standby_without_leader(&self) -> bool {
        let (shared, patience) = (&self.shared, self.shared.options.election_max);
        shared.options.policy.standby
            && !self.is_serving()
            && !shared.eligibility.has_heard_leader(patience)
            && shared.applied.newer().is_none()
    }

    /// The end of the applied entries, byte position.
    pub fn applied_position(&self) -> u64 {
        let applied = self.shared.applied.applied();
        applied.map_or(0, |mark| mark.position)
    }

    /// Writes down which entries are applied. A slave that starts without its master learns of no commit, and serves only
    /// those. May block.
    pub fn save_applied(&self) {
        let mut machine = self.shared.store.machine.lock();
        if let Err(error) = machine.finish().and_then(|()| machine.save()) {
            tracing::debug!(%error, "the last applied entry is not saved");
        }
    }

    /// Surveys the members, and promotes this slave if that shows no loss.
    ///
    /// # Errors
    /// As [`Self::promote_slave_after`].
    pub fn promote_slave(&self, cluster_id: &str) -> BoxFuture<'static, Result<(), ChangeError>> {
        let (replica, cluster_id) = (self.clone(), cluster_id.to_owned());
        Box::pin(async move {
            let survey = replica.survey(replica.group_name(), Vec::new()).await?;
            replica
                .promote_slave_after(survey, &cluster_id, false)
                .await
        })
    }

    /// Decides that this slave or standby becomes the master of a successor set, at its next start. `survey` is its own, of just now.
    ///
    /// # Errors
    /// [`ChangeError::Refused`]: it is no slave of the set `cluster_id`, or the survey speaks against it.
    pub fn promote_slave_after(
        &self,
        survey: Survey,
        cluster_id: &str,
        accepts_loss: bool,
    ) -> BoxFuture<'static, Result<(), ChangeError>> {
        let (replica, cluster_id) = (self.clone(), cluster_id.to_owned());
        self.on_raft(async move {
            let refuse = |why: String| Err(ChangeError::Refused(why));
            let (shared, role) = (replica.shared.clone(), replica.role());
            let is_standby = shared.options.policy.standby;
            if !(role.is_slave() || is_standby) || role.removed {
                return refuse(format!("{} is not the slave of a pair", role.me.name));
            }
            if shared.store.log.bounds().1.is_none() {
                return refuse(format!("{} has not copied anything yet", role.me.name));
            }
            if replica.cluster_id().as_ref() != Some(&cluster_id) {
                return refuse(format!("{} belongs to another set now", role.me.name));
            }
            if let Some(why) = survey.refusal(Step::Promote, accepts_loss) {
                return refuse(why);
            }
            // The master may have come back while the survey waited for other copies.
            if !(replica.is_slave_without_master() || replica.is_standby_without_leader()) {
                return refuse("the master answers: try again, or stop it".to_owned());
            }
            tracing::warn!(
                accepts_loss,
                survey = survey.report(),
                "the survey allows the promotion of this slave"
            );
            let marked = blocking::run(move || {
                let (fs, dir) = (&shared.environment.storage.fs, &shared.options.store_dir);
                let why = "an operator has promoted this replica: the next start makes this store a set of its own";
                succession::mark(fs.as_ref(), &dir.join(PROMOTED), why)
            });
            match marked.await {
                Ok(Ok(())) => Ok(()),
                Ok(Err(error)) => Err(ChangeError::Unknown(error.to_string())),
                Err(error) => Err(ChangeError::Unknown(error.to_string())),
            }
        })
    }

    /// Whether this replica is the only voter of a pair, also before its core runs.
    pub fn is_master_of_pair(&self) -> bool {
        self.shared.is_pair_master.load(Ordering::Acquire)
    }

    /// Peer addresses of the other members. The directory knows them before the core runs.
    fn other_members(&self) -> Vec<String> {
        let identity = self.shared.identity.lock();
        let Some(belongs) = &identity.membership else {
            return Vec::new();
        };
        let others = belongs
            .members
            .iter()
            .filter(|(id, _)| *id != belongs.node_id);
        others.map(|(_, node)| node.peer_addr.clone()).collect()
    }

    /// Whether a set of the same name, with this id and generation, has replaced the set of this replica.
    pub fn is_replaced_by(&self, cluster_id: &str, its_generation: u64) -> bool {
        let is_other = |own: String| !cluster_id.is_empty() && own != cluster_id;
        self.cluster_id().is_some_and(is_other) && its_generation > generation(&self.shared)
    }

    /// The peer address of a slave of this master that belongs to a successor now. Takes [`ANSWER`] at most.
    pub fn promoted_slave(&self) -> BoxFuture<'static, Option<String>> {
        let replica = self.clone();
        let asked = self.controls.handle.spawn(async move {
            let addrs = replica.other_members();
            let answers = join_all(addrs.iter().map(|addr| hello(&replica.shared, addr))).await;
            addrs.into_iter().zip(answers).find_map(|(addr, answer)| {
                let answer = answer?;
                (replica.is_replaced_by(&answer.cluster_id, answer.generation)).then_some(addr)
            })
        });
        Box::pin(async { asked.await.ok()? })
    }

    /// Ends this master because its slave at `addr` belongs to a successor, and prevents its next start. Its log is kept.
    /// Returns the reason.
    pub fn stop_for_promoted_slave(&self, addr: &str) -> RaftError {
        let (shared, options) = (&self.shared, &self.shared.options);
        let why = succession::replaced(options, &format!("the former slave at {addr}"));
        self.stop_serving();
        let fs = shared.environment.storage.fs.as_ref();
        if let Err(error) = succession::mark_replaced(fs, &options.store_dir, &why) {
            tracing::warn!(%error, "the next start of this broker may not know of its successor");
        }
        shared.give_up(why.clone());
        RaftError::Hopeless(why)
    }

    /// Ends this master because a name server has a successor. Anybody may have registered there, so the next start asks
    /// again. Returns the reason.
    pub fn stop_for_registration(&self, name_server: &str) -> RaftError {
        let options = &self.shared.options;
        let why = format!(
            "this broker is no longer the master of {}: a newer set with this name is registered at the name server \
             {name_server}. If that is a mistake, stop that broker and start this one again. Otherwise move {} away, \
             which may have messages that the new master lacks, and start this broker again: it joins as the slave",
            options.set,
            options.store_dir.display()
        );
        self.stop_for(why)
    }

    /// Ends this master because a name server remembers that an operator has replaced its set. `erase` is the command that
    /// erases this memory. Returns the reason.
    pub fn stop_for_replacement(&self, name_server: &str, erase: &str) -> RaftError {
        let successor = format!("a newer set that was registered at the name server {name_server}");
        let why = succession::replaced(&self.shared.options, &successor);
        self.stop_for(format!(
            "{why}. If the newer set was started by mistake, stop it, empty its directory, run `{erase}`, and start this broker again"
        ))
    }

    fn stop_for(&self, why: String) -> RaftError {
        self.stop_serving();
        self.shared.give_up(why.clone());
        RaftError::Hopeless(why)
    }

    fn stop_serving(&self) {
        self.shared.proposer.stop();
        self.shared.lease.suspend(true);
    }
}
