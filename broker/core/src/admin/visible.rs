//! The topics and groups that a user sees in lists without a permission for the cluster: those that the user may read,
//! consume or send to.

use bytes::Bytes;

use super::views::board::Board;
use super::views::details::AskDetails;
use crate::access::Rights;
use crate::access::policy::{Action, Resource, ResourceKind};
use crate::failure::Refusal;
use crate::names::{DLQ_PREFIX, RETRY_PREFIX};
use crate::set::BrokerSet;

/// See the module's text.
pub struct Visible<'a> {
    set: &'a BrokerSet,
    rights: &'a Rights,
}

impl<'a> Visible<'a> {
    /// None: the user sees everything.
    pub fn to(set: &'a BrokerSet, rights: &'a Rights) -> Option<Self> {
        let (kind, name) = (ResourceKind::Cluster, &set.config().cluster);
        let sees_all = rights.permit(Resource { kind, name }, &[Action::Get]);
        sees_all.is_err().then_some(Self { set, rights })
    }

    /// Each action is checked by itself, because a policy that denies one would hide the others.
    fn permit(&self, resource: Resource<'_>) -> Result<(), Refusal> {
        let may = |action| self.rights.permit(resource, &[action]);
        may(Action::Get)
            .or_else(|_| may(Action::Sub))
            .or_else(|_| may(Action::Pub))
    }

    fn has_group(&self, group: &str) -> bool {
        self.permit(Resource::group(group)).is_ok()
    }

    /// A group's retry and dead letter topics count, too: its lag and its number of dead letters come from them.
    fn permit_topic(&self, topic: &str) -> Result<(), Refusal> {
        let is_group = |name: &str| self.set.state().group(name).is_some();
        let dead = topic.strip_prefix(DLQ_PREFIX);
        let retry = topic.strip_prefix(RETRY_PREFIX).unwrap_or_default();
        let mut groups = retry.match_indices(['_', '+']).map(|(at, _)| &retry[..at]);
        let is_retried_by = |group: &str| {
            let retried = Resource::consumed_by(group, topic, is_group);
            self.has_group(group) && self.permit(retried).is_ok()
        };
        match dead.is_some_and(|group| self.has_group(group)) || groups.any(is_retried_by) {
            true => Ok(()),
            false => self.permit(Resource::topic(topic)),
        }
    }

    /// The visible part of a [`Board`]. Both are JSON.
    pub fn board(&self, whole: &[u8]) -> Bytes {
        let mut board: Board = serde_json::from_slice(whole).unwrap_or_default();
        let has_topic = |topic: &str| self.permit_topic(topic).is_ok();
        board.is_filtered = true;
        board.topics.retain(|topic| has_topic(&topic.name));
        board.groups.retain(|group| self.has_group(&group.name));
        for group in &mut board.groups {
            group.topics.retain(|(topic, _)| has_topic(topic));
        }
        // Names and numbers can always be written.
        serde_json::to_vec(&board).unwrap_or_default().into()
    }

    /// # Errors
    /// The question names a topic or a group that is not visible.
    pub fn permit_details(&self, asked: &AskDetails) -> Result<(), Refusal> {
        let (mut topics, mut groups) = (asked.topics.iter(), asked.groups.iter());
        topics.try_for_each(|topic| self.permit_topic(topic))?;
        groups.try_for_each(|group| self.permit(Resource::group(group)))
    }
}
