//! Refusals that the console makes by itself, from the policies of the sets in this process.
//!
//! They protect nothing: every set checks every request. They give the status 403 where the refusals of the sets would look
//! like an outage, an empty list or a missing topic.

use raftmq_broker_core::access::policy::{Action, Resource, ResourceKind};
use raftmq_broker_core::access::{RequestName, Requester};
use raftmq_remoting::codes::request;

use super::Console;
use super::reply::Problem;
use super::sessions::Viewer;

/// The routes that add up what all sets say about the whole cluster, and leave out a set that says nothing.
pub const ABOUT_THE_CLUSTER: [&str; 7] = [
    "/audit",
    "/elections",
    "/history",
    "/overview",
    "/producers",
    "/sets",
    "/settings/{key}/history",
];

impl Console {
    /// Checks that the viewer may see the state of the cluster.
    pub fn permit_cluster(&self, viewer: &Viewer) -> Result<(), Problem> {
        let Some(own) = self.own.doors().into_iter().next() else {
            return Ok(());
        };
        let (kind, name) = (ResourceKind::Cluster, own.set.config().cluster.clone());
        let cluster = Resource { kind, name: &name };
        self.permit(viewer, request::RAFT_STATUS, cluster, Action::Get)
    }

    /// Checks that the viewer may send to a topic.
    pub fn permit_sending(&self, viewer: &Viewer, topic: &str) -> Result<(), Problem> {
        let topic = Resource::topic(topic);
        // A retry topic counts as its group.
        let action = match topic.kind {
            ResourceKind::Group => Action::Sub,
            _ => Action::Pub,
        };
        self.permit(viewer, request::SEND_MESSAGE_V2, topic, action)
    }

    /// Refuses what every set of this process would refuse, and records that in the audit log.
    fn permit(
        &self,
        viewer: &Viewer,
        code: i32,
        resource: Resource<'_>,
        action: Action,
    ) -> Result<(), Problem> {
        let requester = Requester {
            user: viewer.name().map(Into::into),
            from: viewer.from.ip(),
        };
        let mut refused = None;
        for own in self.own.doors() {
            let request = RequestName::Code(code);
            match own.access.permit(request, &requester, resource, &[action]) {
                Ok(()) => return Ok(()),
                Err(refusal) => refused = Some((own, refusal.remark)),
            }
        }
        let Some((own, why)) = refused else {
            return Ok(());
        };
        let name = request::name(code).unwrap_or_default();
        own.access.audit.refused(&requester, name, &why);
        Err(Problem::forbidden(why))
    }
}
