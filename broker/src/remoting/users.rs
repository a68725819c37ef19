//! Users and their policies: AUTH_CREATE_USER to AUTH_LIST_ACL (3001 to 3010).

use std::sync::Arc;

use raftmq_broker_core::access::{Access, Requester};
use raftmq_broker_core::failure::{Failure, Reason, Refusal};
use raftmq_broker_core::set::write::evidence::{Confirmed, LocalState};
use raftmq_broker_core::task::boxed;
use raftmq_remoting::body::{AclInfo, UserInfo};
use raftmq_remoting::header::{
    AclRequestHeader, ExplainAccessRequestHeader, ListAclsRequestHeader, ListUsersRequestHeader,
    UserRequestHeader,
};

use super::Door;
use super::call::Call;
use super::response::{self, Response};

/// Runs a change and answers with its result.
fn change<F>(
    door: &Arc<Door>,
    call: Call,
    change: impl FnOnce(Arc<Access>, Requester) -> F + Send + 'static,
) where
    F: Future<Output = Result<Confirmed, Failure>> + Send + 'static,
{
    let door = door.clone();
    let doing = change(door.access.clone(), call.requester.clone());
    door.set.runtime.clone().spawn(boxed(async move {
        let done = doing.await;
        door.finish(call, done);
    }));
}

/// The user's name in the header. None: there is none, and the client was told so.
fn named(call: Call) -> Option<(Call, String)> {
    let header: UserRequestHeader = match call.cmd.header() {
        Ok(header) => header,
        Err(e) => {
            call.bad_header(e);
            return None;
        }
    };
    match header.username.filter(|name| !name.trim().is_empty()) {
        Some(name) => Some((call, name)),
        None => {
            call.error(response::INVALID_PARAMETER, "The username is blank");
            None
        }
    }
}

/// AUTH_CREATE_USER.
pub fn create(door: &Arc<Door>, call: Call) {
    if let Some((call, name)) = named(call)
        && let Some((call, user)) = call.body::<UserInfo>("user")
    {
        let username = Some(name);
        let user = UserInfo { username, ..user };
        change(door, call, |access, by| async move {
            access.create_user(&by, user).await
        });
    }
}

/// AUTH_UPDATE_USER.
pub fn update(door: &Arc<Door>, call: Call) {
    if let Some((call, name)) = named(call)
        && let Some((call, user)) = call.body::<UserInfo>("user")
    {
        let username = Some(name);
        let user = UserInfo { username, ..user };
        change(door, call, |access, by| async move {
            access.update_user(&by, user).await
        });
    }
}

/// AUTH_DELETE_USER.
pub fn delete(door: &Arc<Door>, call: Call) {
    if let Some((call, name)) = named(call) {
        change(door, call, |access, by| async move {
            access.delete_user(&by, &name).await
        });
    }
}

/// AUTH_GET_USER. The answer has no body when there is no such user.
pub fn get(door: &Arc<Door>, call: Call, local: LocalState) {
    if let Some((call, name)) = named(call) {
        match door.access.user(&call.requester, &name) {
            Some(user) => call.found(local, &user),
            None => call.ok(local),
        }
    }
}

/// AUTH_LIST_USER.
pub fn list(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: ListUsersRequestHeader = header!(call);
    let filter = header.filter.unwrap_or_default();
    let users = door.access.users(&call.requester, filter.trim());
    answer_list(call, local, users);
}

/// Java's tools cannot read an empty list, so the answer has no body then.
fn answer_list<T: serde::Serialize>(call: Call, local: LocalState, all: Vec<T>) {
    match all.is_empty() {
        true => call.reply(Response::success(local)),
        false => call.found(local, &all),
    }
}

/// AUTH_CREATE_ACL and AUTH_UPDATE_ACL. Both do the same.
pub fn put_policies(door: &Arc<Door>, call: Call) {
    let header: AclRequestHeader = header!(call);
    if call.cmd.body.is_empty() {
        let remark = "The body of acl is null";
        return door.failed(call, Refusal::new(Reason::Other, remark).into());
    }
    if let Some((call, info)) = call.body::<AclInfo>("acl") {
        change(door, call, |access, _| async move {
            access.put_policies(header.subject.as_deref(), info).await
        });
    }
}

/// AUTH_DELETE_ACL.
pub fn delete_policies(door: &Arc<Door>, call: Call) {
    let header: AclRequestHeader = header!(call);
    change(door, call, |access, _| async move {
        let (subject, kind) = (header.subject.as_deref(), header.policy_type.as_deref());
        let resource = header.resource.as_deref();
        access.delete_policies(subject, kind, resource).await
    });
}

/// AUTH_GET_ACL. The answer has no body when the user has no policies.
pub fn get_policies(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: AclRequestHeader = header!(call);
    match door.access.policies(header.subject.as_deref()) {
        Ok(Some(info)) => call.found(local, &info),
        Ok(None) => call.ok(local),
        Err(refusal) => door.failed(call, refusal.into()),
    }
}

/// AUTH_EXPLAIN.
pub fn explain(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: ExplainAccessRequestHeader = header!(call);
    let source = header.source_ip.as_deref();
    let (name, resource) = (&header.username, &header.resource);
    match door.access.explain(name, resource, &header.action, source) {
        Ok(explained) => call.found(local, &explained),
        Err(refusal) => door.failed(call, refusal.into()),
    }
}

/// AUTH_LIST_ACL.
pub fn list_policies(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: ListAclsRequestHeader = header!(call);
    let subject = header.subject_filter.unwrap_or_default();
    let resource = header.resource_filter.unwrap_or_default();
    let all = door.access.all_policies(subject.trim(), resource.trim());
    answer_list(call, local, all);
}
