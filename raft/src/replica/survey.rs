//! A running replica surveys its set.

use futures_util::future::BoxFuture;
use raftmq_remoting::survey::{CopyState, LogCopy, LogEnd, Survey};

use crate::error::ChangeError;
use crate::members::standby;
use crate::members::status::own_status;
use crate::replica::Replica;
use crate::rescue::survey::{Registered, Response, Surveyor};
use crate::service::base_snapshot;
use crate::shared::Shared;

impl Replica {
    /// The last entry of this replica's log.
    pub fn log_end(&self) -> LogEnd {
        log_end(&self.shared)
    }

    /// Notes whether a name server remembers a successor of this set, for surveys, backups and the admission of replicas.
    pub fn note_successor(&self, addr: Option<String>) {
        *self.shared.replaced_by.lock() = addr;
    }

    /// Makes the queue offsets jump before this replica serves as the leader again. It waits for the disk.
    pub fn require_offset_jump(&self) {
        self.shared.eligibility.require_jump();
    }

    /// Queries all members of the set `name`, and the brokers that the name servers list for it. The backup is not included.
    ///
    /// # Errors
    /// This replica belongs to no set, or stops.
    pub fn survey(
        &self,
        name: &str,
        registered: Vec<Registered>,
    ) -> BoxFuture<'static, Result<Survey, ChangeError>> {
        let (shared, name) = (self.shared.clone(), name.to_owned());
        self.on_raft(async move {
            let net = &shared.environment.net;
            let mut survey = surveyor(&shared, &name, &registered)?.survey_on(net).await;
            let is_silent = |copy: &LogCopy| copy.state == CopyState::Silent;
            if survey.own.standby && survey.others.iter().all(is_silent) {
                // The wait for a lost site takes longer than the signs of its leader last, and need not be repeated.
                let now = surveyor(&shared, &name, &registered)?.own;
                survey.own = LogCopy {
                    broker_id: survey.own.broker_id,
                    voter: survey.own.voter,
                    ..now
                };
            }
            if survey.leader_may_be_gone() {
                // A leader that has just died counts as heard for so long, and a lease ends sooner.
                tokio::time::sleep(shared.options.election_max * 2).await;
                survey = surveyor(&shared, &name, &registered)?.survey_on(net).await;
            }
            if let Some(addr) = shared.replaced_by.lock().as_ref() {
                survey.note_successor(addr);
            }
            Ok(survey)
        })
    }
}

fn log_end(shared: &Shared) -> LogEnd {
    let (term, index) = shared.eligibility.last_entry().unwrap_or_default();
    LogEnd { term, index }
}

/// Describes this replica with the same responses that the other members give.
fn surveyor(
    shared: &Shared,
    name: &str,
    registered: &[Registered],
) -> Result<Surveyor, ChangeError> {
    let without_set = || ChangeError::Refused("this replica belongs to no set yet".to_owned());
    let head = base_snapshot::head(shared, shared.store.snapshots.base().as_ref());
    let head = head.ok_or_else(without_set)?;
    let (group, cluster_id) = (head.set.clone(), head.cluster_id.clone());
    let copy = LogCopy {
        place: shared.told_peer_addr.lock().clone(),
        client_addr: shared.options.client_advertise.clone(),
        state: CopyState::Answers,
        end: Some(log_end(shared)),
        in_doubt: shared.eligibility.is_quarantined(),
        standby: shared.options.policy.standby,
        was_far_behind: standby::was_far_behind(shared),
        ..LogCopy::default()
    };
    let members = Vec::new();
    let mut own = Response { copy, members }.with_head(head);
    if let Some((raft, call)) = shared.core.get() {
        own = own.with_standing(&own_status(shared, raft, call.from));
    }
    Ok(Surveyor {
        set: name.to_owned(),
        group,
        cluster_id,
        own: own.copy,
        members: own.members,
        registered: registered.to_vec(),
        witness: shared.role.borrow().witness.clone(),
    })
}
