//! ADMIN_QUESTION (7020): typed questions of the console about this set, with parameters and answers in JSON.
//!
//! The field `question` names one. With `at=leader` a follower forwards the question. Otherwise it answers with what it knows.

use std::sync::Arc;

use bytes::Bytes;
use raftmq_broker_core::access::RequestName;
use raftmq_broker_core::access::policy::{Action, Resource, ResourceKind};
use raftmq_broker_core::access::records::READ;
use raftmq_broker_core::admin::audit::{self, AskAudit};
use raftmq_broker_core::admin::messages::{self, AskBrowse, AskKeyed, AskMessage};
use raftmq_broker_core::admin::offsets::{self, AskReset};
use raftmq_broker_core::admin::replica::{self, AskCourse, AskReplica};
use raftmq_broker_core::admin::views::board::AskBoard;
use raftmq_broker_core::admin::views::browse::browse;
use raftmq_broker_core::admin::views::details::{self, AskDetails};
use raftmq_broker_core::admin::views::group_view::{self, AskGroup, AskMemberLags};
use raftmq_broker_core::admin::views::lags::{AskLags, AskUnconsumed};
use raftmq_broker_core::admin::views::life::{self, AskLife};
use raftmq_broker_core::admin::views::pending::{
    self, AskFlying, AskHalves, AskPending, AskTimers,
};
use raftmq_broker_core::admin::views::question::{self, Question};
use raftmq_broker_core::admin::views::removal::{self, AskBacklog, AskRemoval};
use raftmq_broker_core::admin::views::reports::{self, AskGroupProgress, AskTopicUsage};
use raftmq_broker_core::admin::views::settings_view::{self, AskSettings};
use raftmq_broker_core::admin::views::topic_view::{self, AskProducers, AskTopic};
use raftmq_broker_core::admin::visible::Visible;
use raftmq_broker_core::failure::{Failure, Reason, Refusal};
use raftmq_broker_core::set::read::lookup::Lookup;
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_remoting::parts::Part;

use super::call::Call;
use super::large_answers::DiskUse;
use super::reads::in_passes;
use super::response::{self, Response};
use super::{Door, forward, lists};

/// What a user must be allowed to read.
enum Reads<'a> {
    Cluster,
    Topic(&'a str),
    /// Messages of the topic.
    Messages(&'a str),
    Group(&'a str),
    GroupAndTopic(&'a str, &'a str),
    /// Known only with the answer, so the code that computes it checks the permission.
    ByAnswer,
}

pub(super) fn disk_use(call: &Call) -> DiskUse {
    match call.cmd.ext.get(question::NAME).unwrap_or_default() {
        AskKeyed::NAME | AskBrowse::NAME | AskMessage::NAME | AskLife::NAME | AskReset::NAME => {
            DiskUse::Search
        }
        AskDetails::NAME
        | AskGroup::NAME
        | AskMemberLags::NAME
        | AskTopic::NAME
        | AskUnconsumed::NAME
        | AskBacklog::NAME
        | AskPending::NAME
        | AskTimers::NAME
        | AskHalves::NAME
        | AskFlying::NAME => DiskUse::Statistics,
        _ => DiskUse::None,
    }
}

/// ADMIN_QUESTION.
pub fn ask(door: &Arc<Door>, call: Call, local: LocalState) {
    if call.cmd.ext.get(question::AT) == Some(question::LEADER) {
        if !door.set.leads() {
            return forward::to_leader(door, call);
        }
        // Without its lease this replica may be replaced already, and its state old.
        if !door.set.replica.is_serving() {
            return door.failed(call, Failure::NoLease);
        }
    }
    let pass = move |door: &Arc<Door>, call, lookup: &Lookup| pass(door, call, local, lookup);
    in_passes(door, call, Box::new(pass));
}

/// Returns the call if its lookup needs the bucket.
fn pass(door: &Arc<Door>, call: Call, local: LocalState, lookup: &Lookup) -> Option<Call> {
    let request = RequestName::Code(call.cmd.code);
    let rights = &door.access.rights_in(request, &call.requester);
    let (call, part) = lists::part(door, call)?;
    let call = (call, local, lookup, part);
    let name = call.0.cmd.ext.get(question::NAME).unwrap_or_default();
    match name {
        AskReplica::NAME => answer::<AskReplica>(
            door,
            call,
            |_| Reads::Cluster,
            |door, _| {
                // Only this question reaches followers, which need the history when one of them leads.
                door.lags.note_viewer();
                Ok(written(&replica::facts(
                    &door.set,
                    &door.clients,
                    &door.attach,
                    &door.access,
                    &door.oldest,
                )))
            },
        ),
        AskCourse::NAME => answer::<AskCourse>(
            door,
            call,
            |_| Reads::Cluster,
            |door, _| Ok(written(&replica::course(&door.set))),
        ),
        AskBoard::NAME => answer::<AskBoard>(
            door,
            call,
            |_| Reads::ByAnswer,
            |door, _| {
                door.lags.note_viewer();
                let whole = door.boards.answer(&door.offsets, part);
                let visible = Visible::to(&door.set, rights).map(|visible| visible.board(&whole));
                Ok(visible.unwrap_or(whole))
            },
        ),
        AskGroupProgress::NAME => answer::<AskGroupProgress>(
            door,
            call,
            |_| Reads::Cluster,
            |door, _| {
                let rows = reports::group_progress(&door.offsets, &door.clients, part);
                Ok(written(&rows))
            },
        ),
        AskTopicUsage::NAME => answer::<AskTopicUsage>(
            door,
            call,
            |_| Reads::Cluster,
            |door, _| {
                let rows = reports::topic_usage(&door.offsets, &door.clients, part);
                Ok(written(&rows))
            },
        ),
        AskDetails::NAME => answer::<AskDetails>(
            door,
            call,
            |_| Reads::ByAnswer,
            |door, asked| {
                if let Some(visible) = Visible::to(&door.set, rights) {
                    visible.permit_details(&asked)?;
                }
                Ok(written(&details::details(lookup, &door.offsets, &asked)))
            },
        ),
        AskGroup::NAME => answer::<AskGroup>(
            door,
            call,
            |asked| Reads::Group(&asked.group),
            |door, asked| {
                let (offsets, clients) = (&door.offsets, &door.clients);
                Ok(written(&group_view::here(
                    lookup,
                    offsets,
                    clients,
                    &door.locks,
                    &asked.group,
                )))
            },
        ),
        AskMemberLags::NAME => answer::<AskMemberLags>(
            door,
            call,
            |question| Reads::Group(&question.group),
            |door, question| {
                let lags = group_view::member_lags(&door.set, &door.clients, &question);
                Ok(written(&lags))
            },
        ),
        AskLags::NAME => answer::<AskLags>(
            door,
            call,
            |asked| match (&asked.group, &asked.topic) {
                (Some(group), _) => Reads::Group(group),
                (None, Some(topic)) => Reads::Topic(topic),
                (None, None) => Reads::Cluster,
            },
            |door, asked| Ok(written(&door.lags.course(&asked))),
        ),
        AskUnconsumed::NAME => answer::<AskUnconsumed>(
            door,
            call,
            |_| Reads::Cluster,
            |door, _| {
                let deletions = door.retention.unconsumed(&door.clients, lookup);
                Ok(written(&door.pops.report(deletions)))
            },
        ),
        AskTopic::NAME => answer::<AskTopic>(
            door,
            call,
            |asked| Reads::Topic(&asked.topic),
            |door, asked| {
                Ok(written(&topic_view::here(
                    lookup,
                    &door.offsets,
                    &door.clients,
                    &asked.topic,
                )))
            },
        ),
        AskKeyed::NAME => answer::<AskKeyed>(
            door,
            call,
            |asked| {
                asked
                    .topic
                    .as_deref()
                    .map_or(Reads::Cluster, Reads::Messages)
            },
            |_, asked| Ok(written(&messages::keyed(lookup, rights, &asked)?)),
        ),
        AskBrowse::NAME => answer::<AskBrowse>(
            door,
            call,
            |asked| Reads::Messages(&asked.topic),
            |_, asked| Ok(written(&browse(lookup, &asked)?)),
        ),
        AskMessage::NAME => answer::<AskMessage>(
            door,
            call,
            |_| Reads::ByAnswer,
            |_, asked| Ok(written(&messages::one(lookup, rights, &asked)?)),
        ),
        AskReset::NAME => answer::<AskReset>(
            door,
            call,
            |asked| Reads::GroupAndTopic(&asked.group, &asked.topic),
            |_, asked| Ok(written(&offsets::targets(lookup, &asked)?)),
        ),
        AskProducers::NAME => answer::<AskProducers>(
            door,
            call,
            |_| Reads::Cluster,
            |door, _| Ok(written(&topic_view::producers(&door.clients))),
        ),
        AskAudit::NAME => answer::<AskAudit>(
            door,
            call,
            |_| Reads::Cluster,
            |door, _| {
                Ok(written(&audit::latest(
                    &door.access,
                    &door.set.config().name,
                )))
            },
        ),
        AskPending::NAME => answer::<AskPending>(
            door,
            call,
            |_| Reads::Cluster,
            |door, _| Ok(written(&pending::here(&door.set))),
        ),
        AskRemoval::NAME => answer::<AskRemoval>(
            door,
            call,
            |_| Reads::Cluster,
            |door, _| Ok(written(&removal::state(&door.set))),
        ),
        AskBacklog::NAME => answer::<AskBacklog>(
            door,
            call,
            |_| Reads::Cluster,
            |door, question| {
                Ok(written(&removal::backlog(
                    &door.set,
                    &door.clients,
                    question,
                )?))
            },
        ),
        AskTimers::NAME => answer::<AskTimers>(
            door,
            call,
            |_| Reads::Cluster,
            |door, asked| {
                let mut rows = pending::timers(&door.set, &asked)?;
                for row in &mut rows {
                    row.base.redact(rights, &row.target);
                }
                Ok(written(&rows))
            },
        ),
        AskHalves::NAME => answer::<AskHalves>(
            door,
            call,
            |_| Reads::Cluster,
            |door, asked| {
                let mut rows = pending::halves(&door.set, &asked)?;
                for row in &mut rows {
                    row.base.redact(rights, &row.target);
                }
                Ok(written(&rows))
            },
        ),
        AskFlying::NAME => answer::<AskFlying>(
            door,
            call,
            |_| Reads::Cluster,
            |_, asked| Ok(written(&pending::flying(lookup, &asked))),
        ),
        AskSettings::NAME => answer::<AskSettings>(
            door,
            call,
            |_| Reads::Cluster,
            |door, _| Ok(written(&settings_view::all(&door.set))),
        ),
        AskLife::NAME => answer::<AskLife>(
            door,
            call,
            |_| Reads::ByAnswer,
            |door, asked| {
                Ok(written(&life::life(
                    lookup,
                    &door.offsets,
                    &door.clients,
                    rights,
                    &asked,
                )?))
            },
        ),
        _ => {
            let remark = format!("this broker does not know the question {name:?}");
            match permitted(door, &call.0, Reads::Cluster) {
                Ok(()) => call.0.error(response::REQUEST_CODE_NOT_SUPPORTED, remark),
                Err(refusal) => door.deny(call.0, refusal),
            }
            None
        }
    }
}

/// Checks the permission, computes the answer and sends it. Runs on a thread that may block.
fn answer<Q: Question>(
    door: &Arc<Door>,
    (call, local, lookup, part): (Call, LocalState, &Lookup, Part),
    reads: impl FnOnce(&Q) -> Reads<'_>,
    compute: impl FnOnce(&Arc<Door>, Q) -> Result<Bytes, Failure>,
) -> Option<Call> {
    let asked: Q = match serde_json::from_slice(&call.cmd.body.to_bytes()) {
        Ok(asked) => asked,
        Err(e) => {
            let remark = format!("the question {} cannot be read: {e}", Q::NAME);
            call.error(response::INVALID_PARAMETER, remark);
            return None;
        }
    };
    if let Err(refusal) = permitted(door, &call, reads(&asked)) {
        door.deny(call, refusal);
        return None;
    }
    match compute(door, asked) {
        _ if lookup.needs_bucket() => return Some(call),
        Ok(body) => call.reply(lists::with_part(Response::success(local), part).with_body(body)),
        Err(Failure::Refused(refusal)) if refusal.reason == Reason::NoPermission => {
            door.deny(call, refusal);
        }
        Err(failure) => door.failed(call, failure),
    }
    None
}

/// Whether the user may read this.
fn permitted(door: &Arc<Door>, call: &Call, reads: Reads<'_>) -> Result<(), Refusal> {
    let actions = &[Action::Get];
    match reads {
        Reads::Topic(topic) => door.permit(call, Resource::topic(topic), actions),
        Reads::Messages(topic) => door.permit(call, Resource::topic(topic), READ),
        Reads::GroupAndTopic(group, topic) => {
            door.permit(call, Resource::group(group), actions)?;
            let is_group = |name: &str| door.set.state().group(name).is_some();
            let topic = Resource::consumed_by(group, topic, is_group);
            // A reset itself needs `Update`.
            door.permit(call, topic, actions)
                .or_else(|_| door.permit(call, topic, &[Action::Update]))
        }
        Reads::ByAnswer => Ok(()),
        Reads::Group(group) => door.permit(call, Resource::group(group), actions),
        Reads::Cluster => {
            let name = &door.set.config().cluster;
            let kind = ResourceKind::Cluster;
            door.permit(call, Resource { kind, name }, actions)
        }
    }
}

fn written<T: serde::Serialize>(answer: &T) -> Bytes {
    // Names and numbers can always be written.
    serde_json::to_vec(answer).unwrap_or_default().into()
}
