//! The routes of the JSON API: one table for the server and for `/api/v1/openapi.json`.

mod openapi;

use std::pin::Pin;

use hyper::Method;
use raftmq_broker_core::admin::audit::AuditView;
use raftmq_broker_core::admin::messages::MessageView;
use raftmq_broker_core::admin::views::life::Life;
use raftmq_broker_core::admin::views::pending::{FlyingRow, HalfRow, TimerRow};
use raftmq_broker_core::admin::views::settings_view::SettingView;
use raftmq_broker_core::admin::views::topic_view::ProducerSeen;
use raftmq_broker_core::admin::views::values::{Schemas, Shape};
use serde_json::Value;

use super::asked::{Asked, List, Query, Reply, decoded};
use super::changes::{Done, Preview};
use super::reply::Problem;
use super::{
    access, access_changes, cluster, cluster_changes, dead, group_changes, groups, history,
    members, messages, pending, resend, sending, session, settings, topic_changes, topics,
};
pub use openapi::openapi;

/// All routes begin with this.
pub const BASE: &str = "/api/v1";

type Served = Pin<Box<dyn Future<Output = Result<Reply, Problem>> + Send>>;

type Describe = fn(&mut Schemas) -> Value;

/// See the module's text.
pub struct Route {
    pub method: Method,
    /// Behind [`BASE`]. `{name}` stands for any text without `/`.
    pub path: &'static str,
    /// What it does, for programmers.
    pub does: &'static str,
    /// Parameters behind `?`, each with its meaning.
    pub parameters: &'static [(&'static str, &'static str)],
    /// The parameters that it needs.
    pub required: &'static [&'static str],
    /// Describe the body, the answer, and the answer with `preview=true`.
    pub body: Option<Describe>,
    pub answer: Describe,
    pub preview: Describe,
    pub content_type: &'static str,
    /// With `If-None-Match: *` it only creates.
    pub creates: bool,
    pub serve: fn(Asked) -> Served,
    /// Everybody may use it, also without a session.
    pub is_open: bool,
}

impl Route {
    const fn body<T: Shape>(mut self) -> Self {
        self.body = Some(T::shape);
        self
    }

    const fn preview<T: Shape>(mut self) -> Self {
        self.preview = T::shape;
        self
    }

    const fn requires(mut self, parameters: &'static [&'static str]) -> Self {
        self.required = parameters;
        self
    }

    const fn content_type(mut self, content_type: &'static str) -> Self {
        self.content_type = content_type;
        self
    }

    const fn creates(mut self) -> Self {
        self.creates = true;
        self
    }

    /// Refuses parameters that this route does not have. A change must not ignore `preview=true`.
    pub fn check_parameters(&self, query: &Query) -> Result<(), Problem> {
        let is_known = |name: &str| self.parameters.iter().any(|(known, _)| *known == name);
        match query.names().find(|name| !is_known(name)) {
            Some(name) => Err(Problem::bad(format!(
                "{} {} has no parameter {name}",
                self.method, self.path
            ))),
            None => Ok(()),
        }
    }
}

macro_rules! route {
    ($method:ident $path:literal, $answer:ty, $serve:path, $does:literal $(, $name:literal: $meaning:literal)*) => {
        route!(false, $method $path, $answer, $serve, $does $(, $name: $meaning)*)
    };
    (open $method:ident $path:literal, $answer:ty, $serve:path, $does:literal) => {
        route!(true, $method $path, $answer, $serve, $does)
    };
    ($is_open:literal, $method:ident $path:literal, $answer:ty, $serve:path, $does:literal $(, $name:literal: $meaning:literal)*) => {
        Route {
            method: Method::$method,
            path: $path,
            does: $does,
            parameters: &[$(($name, $meaning)),*],
            required: &[],
            body: None,
            answer: <$answer as Shape>::shape,
            preview: Preview::shape,
            content_type: openapi::JSON,
            creates: false,
            serve: |asked| Box::pin($serve(asked)),
            is_open: $is_open,
        }
    };
}

/// Every route.
#[rustfmt::skip]
pub static ROUTES: &[Route] = &[
    route!(open GET "/me", session::Me, session::me, "Who uses the console, and what that user may do."),
    route!(open POST "/login", session::Me, session::login, "Starts a session.")
        .body::<session::Login>(),
    route!(open POST "/logout", session::Me, session::logout, "Ends the session."),
    route!(GET "/overview", cluster::Overview, cluster::overview, "What is wrong, and what one more failure would cost."),
    route!(GET "/history", history::History, history::last_hour, "Messages a second in the last hour."),
    route!(GET "/sets", List<cluster::SetView>, cluster::sets, "All broker sets with their replicas."),
    route!(GET "/sets/{set}", cluster::SetView, cluster::set, "One broker set."),
    route!(GET "/elections", List<raftmq_broker_core::admin::replica::LeaderElected>, cluster::elections, "Changes of leaders, the newest first.",
        "set": "only of this set"),
    route!(POST "/sets/{set}/transfer", Done, cluster_changes::transfer, "Makes another replica the leader.", "preview": "true: changes nothing")
        .body::<cluster_changes::To>(),
    route!(POST "/sets/{set}/replicas", Done, cluster_changes::add, "Makes a replica a voter.", "preview": "true: changes nothing")
        .body::<cluster_changes::Name>(),
    route!(DELETE "/sets/{set}/replicas/{replica}", Done, cluster_changes::remove, "Removes a replica.", "force": "true: also if it does not respond",
        "preview": "true: changes nothing"),
    route!(POST "/sets/{set}/finalizeUpgrade", Done, cluster_changes::finalize, "Finalizes an upgrade.", "preview": "true: changes nothing"),
    route!(POST "/replicas/{set}/{replica}/drain", Done, cluster_changes::drain, "Moves leadership away from a process.",
        "preview": "true: changes nothing")
        .body::<cluster_changes::Drain>(),
    route!(GET "/producers", List<ProducerSeen>, members::producers, "Producers.", "q": "part of the group or the client id",
        "offset": "rows to skip", "limit": "rows in the response"),
    route!(GET "/groups/{group}/assignment", members::Assignment, members::assignment, "Which consumer has which queue."),
    route!(GET "/groups/{group}/members/{clientId}/running", members::Running, members::running, "The running information of a consumer.",
        "stack": "true: with its threads"),
    route!(POST "/groups/{group}/members/{clientId}/consume", members::Consumed, members::consume, "Lets a consumer process a message now.")
        .body::<messages::SetAndPosition>(),
    route!(GET "/topics", List<topics::TopicRow>, topics::list, "Topics.",
        "q": "part of the name", "kind": "normal, retry, dead, system or all", "type": "a message type", "group": "only topics of this group",
        "sort": "name, inPerSecond, outPerSecond, messages, queues, groups or lag", "desc": "true: from the highest", "offset": "rows to skip",
        "limit": "rows in the response"),
    route!(GET "/topics/{topic}", topics::TopicView, topics::one, "One topic: its queues, groups, route and settings."),
    route!(GET "/groups", List<groups::GroupRow>, groups::list, "Consumer groups.",
        "q": "part of the name", "topic": "only groups of this topic", "state": "lagging, idle, dead or system",
        "sort": "name, lag, members, inFlight, drainPerSecond, consumedPerSecond or dead", "desc": "true: from the highest",
        "offset": "rows to skip", "limit": "rows in the response"),
    route!(PUT "/topics/{topic}", Done, topic_changes::put, "Creates or changes a topic.", "preview": "true: changes nothing")
        .body::<topic_changes::Wanted>().creates(),
    route!(DELETE "/topics/{topic}", Done, topic_changes::delete, "Deletes a topic.", "set": "only in this set", "preview": "true: changes nothing"),
    route!(PUT "/groups/{group}", Done, group_changes::put, "Creates or changes a group.", "preview": "true: changes nothing")
        .body::<group_changes::Wanted>().creates(),
    route!(DELETE "/groups/{group}", Done, group_changes::delete, "Deletes a group.", "offsets": "true: its progress, too",
        "preview": "true: changes nothing"),
    route!(POST "/groups/{group}/reset", Done, group_changes::reset, "Resets the consumer offsets of a group.", "preview": "true: changes nothing")
        .body::<group_changes::Reset>().preview::<group_changes::ResetPreview>(),
    route!(GET "/users", List<access::UserView>, access::users, "Users.", "q": "part of the name"),
    route!(PUT "/users/{user}", Done, access_changes::put_user, "Creates or changes a user.",
        "preview": "true: changes nothing")
        .body::<access_changes::WantedUser>().creates(),
    route!(DELETE "/users/{user}", Done, access_changes::delete_user, "Deletes a user with all policies.", "preview": "true: changes nothing"),
    route!(GET "/policies", List<access::PolicyView>, access::policies, "What users may do.", "user": "only of this user", "q": "part of user or resource"),
    route!(PUT "/policies/{user}", Done, access_changes::put_policy,
        "Adds or replaces a policy.", "preview": "true: changes nothing")
        .body::<access_changes::WantedPolicy>(),
    route!(DELETE "/policies/{user}", Done, access_changes::delete_policy, "Removes policies.",
        "resource": "only that for this resource", "preview": "true: changes nothing"),
    route!(GET "/may", access::MayView, access::may, "Whether a user may do something, and which policy decides.",
        "user": "a user name", "resource": "Topic:orders", "action": "Pub, Sub, Create, …", "from": "an address")
        .requires(&["user", "resource", "action"]),
    route!(GET "/audit", List<AuditView>, access::audit, "Refused requests and permitted changes.",
        "user": "only of this user", "decision": "allowed or refused"),
    route!(GET "/settings", List<SettingView>, settings::list, "Settings, and where they come from.",
        "set": "the first one without it", "q": "part of the name or its explanation", "changed": "true: only those that differ from the default",
        "offset": "rows to skip", "limit": "rows in the response"),
    route!(GET "/settings/{key}/history", List<settings::SettingChange>, settings::history, "Changes of a setting while the set ran.",
        "set": "only in this set", "offset": "rows to skip", "limit": "rows in the response"),
    route!(GET "/groups/{group}/history", history::LagHistory, history::of_group, "The lag of a group in the last hours."),
    route!(GET "/topics/{topic}/history", history::LagHistory, history::of_topic, "The lag of a topic's groups in the last hours."),
    route!(PUT "/settings", Done, settings::put, "Changes settings for all replicas.", "preview": "true: changes nothing")
        .body::<settings::Wanted>(),
    route!(GET "/pending", pending::PendingView, pending::summary, "Numbers of delayed, half and in-flight messages."),
    route!(GET "/pending/timers", pending::Rows<TimerRow>, pending::timers, "Delayed messages, the next ones first.",
        "topic": "only for this topic", "after": "next of an earlier response", "limit": "rows in the response"),
    route!(GET "/pending/half", pending::Rows<HalfRow>, pending::halves, "Half messages, the oldest first.",
        "after": "next of an earlier response", "limit": "rows in the response"),
    route!(GET "/pending/inflight", List<FlyingRow>, pending::flying, "Messages that clients have taken and not acknowledged.",
        "group": "only of this group", "topic": "only of this topic", "sort": "taken, back or group", "desc": "true: from the highest",
        "offset": "rows to skip", "limit": "rows in the response"),
    route!(DELETE "/pending/timers/{set}/{position}", Done, pending::take_back, "Recalls a delayed message.",
        "preview": "true: changes nothing"),
    route!(GET "/dead", List<dead::DeadRow>, dead::list, "Groups with dead letters.", "q": "part of the name", "sort": "messages or group",
        "desc": "true: from the highest", "offset": "rows to skip", "limit": "rows in the response"),
    route!(GET "/dead/{group}/export", MessageView, dead::export,
        "All dead letters of a group as a file, one JSON object a line. If it is incomplete, its last line is an Error.",
        "begin": "ms since 1970", "end": "ms since 1970")
        .content_type("application/x-ndjson"),
    route!(POST "/dead/{group}/resend", resend::ResendStatus, resend::start, "Starts a job that resends dead letters, the oldest first.",
        "preview": "true: changes nothing")
        .body::<resend::NewJob>().preview::<resend::ResendPreview>(),
    route!(GET "/dead/{group}/resend", resend::ResendStatus, resend::status, "The latest resend job, and which dead letters were resent."),
    route!(DELETE "/dead/{group}/resend", resend::ResendStatus, resend::cancel, "Cancels the resend job."),
    route!(POST "/messages", sending::Sent, sending::one, "Sends a message.")
        .body::<sending::Wanted>(),
    route!(POST "/messages/resend", sending::Again, sending::again, "Resends messages.")
        .body::<sending::WantedAgain>(),
    route!(GET "/messages", messages::Found, messages::search, "Finds messages by message ID, key, offset or time.",
        "topic": "needed, except with id", "id": "a unique id, or an offset message id", "key": "a key", "set": "with queue and from: a set",
        "queue": "only this queue", "from": "an offset", "begin": "ms since 1970", "end": "ms since 1970", "tag": "a||b", "sql": "a SQL92 filter",
        "newest": "true: from the newest on", "limit": "messages in the response", "after": "next of an earlier response"),
    route!(GET "/messages/tail", messages::Found, messages::tail, "The messages that have come since the last request.",
        "topic": "a topic", "tag": "a||b", "sql": "a SQL92 filter", "after": "next of the last response", "limit": "messages of each queue")
        .requires(&["topic"]),
    route!(GET "/messages/{set}/{position}", MessageView, messages::one, "One message."),
    route!(GET "/messages/{set}/{position}/life", Life, messages::life, "What has happened to a message."),
    route!(GET "/messages/{set}/{position}/body", String, messages::body, "The whole body, as a file.")
        .content_type("application/octet-stream"),
    route!(GET "/dead/{group}", messages::Found, messages::dead, "Dead letters of a group, the newest first.",
        "id": "a unique id", "key": "a key", "begin": "ms since 1970", "end": "ms since 1970", "after": "next of an earlier response",
        "limit": "messages in the response"),
    route!(GET "/groups/{group}", groups::GroupView, groups::one, "One group: its consumers, queues, retries and events."),
];

/// The route of a request, and the names in its path.
pub fn find(method: &Method, path: &str) -> Result<(&'static Route, Vec<String>), Problem> {
    let mut others = false;
    for route in ROUTES {
        let Some(names) = matches(route.path, path) else {
            continue;
        };
        if route.method == *method || *method == Method::HEAD && route.method == Method::GET {
            let names = names.into_iter().map(decoded);
            return Ok((route, names.collect::<Result<_, _>>()?));
        }
        others = true;
    }
    match others {
        true => Err(Problem::bad_method()),
        false => Err(Problem::not_found(format!("there is no {BASE}{path}"))),
    }
}

/// The parts of a path that stand for `{…}` in a pattern. None: it does not match.
fn matches<'a>(pattern: &str, path: &'a str) -> Option<Vec<&'a str>> {
    let (mut wanted, mut told) = (pattern.split('/'), path.split('/'));
    let mut names = Vec::new();
    loop {
        match (wanted.next(), told.next()) {
            (None, None) => return Some(names),
            (Some(part), Some(text)) if part.starts_with('{') && !text.is_empty() => {
                names.push(text);
            }
            (Some(part), Some(text)) if part == text => {}
            _ => return None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_finds_its_route() {
        let found = |method: Method, path: &str| {
            find(&method, path).map(|(route, names)| (route.path, names.join(",")))
        };
        let route = found(Method::GET, "/sets/broker%2Da").unwrap();
        assert_eq!(route, ("/sets/{set}", "broker-a".to_owned()));
        assert_eq!(found(Method::HEAD, "/sets").unwrap().0, "/sets");
        assert_eq!(
            found(Method::DELETE, "/sets").unwrap_err().code,
            "badMethod"
        );
        for none in ["", "/", "/sets/", "/sets/a/b/c/d", "/Sets"] {
            assert_eq!(
                found(Method::GET, none).unwrap_err().code,
                "notFound",
                "{none}"
            );
        }
    }
}
