//! The requests of the remoting protocol that this broker serves: [`REQUESTS`] has one row for each, with everything that depends on
//! the request code.
//!
//! To serve another request, write its handler and add its row. Dispatching, permissions, forwarding and `docs/permissions.md` follow
//! from the row. A request without a row is answered with REQUEST_CODE_NOT_SUPPORTED (3).

use std::sync::Arc;

use raftmq_broker_core::access::policy::Action;
use raftmq_broker_core::set::write::evidence::{LocalState, ServedLocally};
use raftmq_remoting::codes::request::*;

use super::call::Call;
use super::large_answers::DiskUse;
use super::permission::{Field, Permission};
use super::{
    Door, assignment, attach, client_calls, clients, consumers, free_bucket, groups, ha_status,
    leader_users, lists, locks, members, messages, name_server_changes, offsets, pop, process,
    pull, questions, queues, removed_sets, reply, resend, route, runtime_info, send, settings,
    sharing, stats, topics, transactions, users,
};

/// Reads the request, asks a service and answers.
pub type Handler = fn(&Arc<Door>, Call);

/// The replica that runs the handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunsOn {
    /// The replica that the client asks. The handler itself may forward the request to the leader.
    Any,
    /// The leader. The other replicas forward the request to it.
    Leader,
    /// As [`RunsOn::Leader`], but the slave of a pair runs it while its master is gone: consumers need it to pull there.
    Acting,
}

/// What happens when a replica has forwarded the request and lost the leader's answer. The leader may have executed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LostAnswer {
    /// It tells the client that the outcome is unknown. This is right for every write whose order matters: a repeated write could
    /// undo what another client has written in the meantime.
    Once,
    /// It sends the request again, because executing it twice, or later, does no harm.
    Repeat,
}

/// How large the answer is, and how long it may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnswerSize {
    Small,
    /// Much larger than the request, like a list of all topics. Few such requests run at a time: [`super::large_answers`].
    Large,
    /// Messages, for which a consumer may wait. The second port does not serve such requests, so that consumers cannot crowd out
    /// producers there.
    Poll,
}

/// All facts about one request code.
pub struct RequestRow {
    pub code: i32,
    pub handler: Handler,
    pub runs_on: RunsOn,
    pub lost_answer: LostAnswer,
    pub answer: AnswerSize,
    pub permission: Permission,
}

const fn row(
    code: i32,
    handler: Handler,
    runs_on: RunsOn,
    lost_answer: LostAnswer,
    answer: AnswerSize,
    permission: Permission,
) -> RequestRow {
    RequestRow {
        code,
        handler,
        runs_on,
        lost_answer,
        answer,
        permission,
    }
}

/// Private, so that only a row of this table gives a handler [`LocalState`].
struct LocalRow;

impl ServedLocally for LocalRow {}

/// A row whose handler may respond from local state. The handler of a plain [`row`] can respond with success only after an entry
/// is stored, or under the lease.
macro_rules! local {
    ($code:expr, $handler:path, $($rest:expr),*) => {
        row($code, |door, call| $handler(door, call, LocalState::of(&LocalRow)), $($rest),*)
    };
}

use Action::{Create, Delete, Get, Pub, Sub, Update};
use AnswerSize::{Large, Poll, Small};
use Field::{Group, Topic, Topics};
use LostAnswer::{Once, Repeat};
use Permission::{AnyUser, ByHandler, Cluster, Named, Replica};
use RunsOn::{Acting, Any, Leader};

const GROUP: Field = Group("consumerGroup");
const TOPIC: Field = Topic("topic");

/// Every supported request, by ascending code.
#[rustfmt::skip]
pub const REQUESTS: &[RequestRow] = &[
    row(SEND_MESSAGE,                             send::send,                 Leader, Once,   Small, Named(&[TOPIC], &[Pub])),
    // Followers may serve pulls themselves. They forward the others, and all pops, with a deadline of their own.
    local!(PULL_MESSAGE,                          pull::pull,                 Any,    Repeat, Poll,  Named(&[GROUP, TOPIC], &[Sub])),
    row(QUERY_MESSAGE,                            messages::query,            Leader, Repeat, Small, Named(&[TOPIC], &[Sub, Get])),
    row(QUERY_CONSUMER_OFFSET,                    offsets::query,             Acting, Repeat, Small, Named(&[GROUP, TOPIC], &[Sub, Get])),
    row(UPDATE_CONSUMER_OFFSET,                   offsets::update,            Acting, Once,   Small, Named(&[GROUP, TOPIC], &[Sub, Update])),
    row(UPDATE_AND_CREATE_TOPIC,                  topics::put,                Leader, Once,   Small, Named(&[TOPIC], &[Create])),
    row(UPDATE_AND_CREATE_TOPIC_LIST,             topics::put_list,           Leader, Once,   Small, ByHandler(&[Create], "each topic of the body")),
    local!(GET_ALL_TOPIC_CONFIG,                  lists::topics,              Any,    Once,   Large, Cluster(&[Get])),
    row(UPDATE_BROKER_CONFIG,                     settings::update,           Leader, Once,   Small, Cluster(&[Update])),
    local!(GET_BROKER_CONFIG,                     settings::get,              Any,    Once,   Small, Cluster(&[Get])),
    local!(GET_BROKER_RUNTIME_INFO,               runtime_info::get,          Any,    Once,   Small, Cluster(&[Get])),
    row(SEARCH_OFFSET_BY_TIMESTAMP,               offsets::search,            Acting, Repeat, Small, Named(&[TOPIC], &[Sub, Get])),
    row(GET_MAX_OFFSET,                           offsets::max,               Acting, Repeat, Small, Named(&[TOPIC], &[Sub, Get])),
    row(GET_MIN_OFFSET,                           offsets::min,               Acting, Repeat, Small, Named(&[TOPIC], &[Sub, Get])),
    row(GET_EARLIEST_MSG_STORETIME,               offsets::earliest,          Leader, Repeat, Small, Named(&[TOPIC], &[Sub, Get])),
    local!(VIEW_MESSAGE_BY_ID,                    messages::view,             Leader, Repeat, Small, ByHandler(&[Sub, Get], "the message's topic")),
    local!(HEART_BEAT,                            clients::heartbeat,         Any,    Once,   Small, ByHandler(&[Sub], "each consumer group and topic of the body")),
    local!(UNREGISTER_CLIENT,                     clients::unregister,        Any,    Once,   Small, AnyUser),
    row(CONSUMER_SEND_MSG_BACK,                   consumers::give_back,       Leader, Once,   Small, ByHandler(&[Sub], "the group and the message's topic")),
    row(END_TRANSACTION,                          transactions::end,          Leader, Once,   Small, ByHandler(&[Pub], "the message's topic")),
    // The leader knows all members of a group. A replica that has just started does not.
    local!(GET_CONSUMER_LIST_BY_GROUP,            clients::consumer_list,     Acting, Repeat, Small, Named(&[GROUP], &[Sub, Get])),
    row(LOCK_BATCH_MQ,                            locks::lock,                Leader, Repeat, Small, ByHandler(&[Sub], "each consumer group and topic of the body")),
    row(UNLOCK_BATCH_MQ,                          locks::unlock,              Leader, Repeat, Small, ByHandler(&[Sub], "each consumer group and topic of the body")),
    local!(GET_ALL_CONSUMER_OFFSET,               consumers::all_offsets,     Any,    Once,   Large, Cluster(&[Get])),
    local!(CHECK_CLIENT_CONFIG,                   clients::check_config,      Any,    Once,   Small, AnyUser),
    local!(GET_ROUTEINFO_BY_TOPIC,                route::topic,               Any,    Once,   Small, Named(&[TOPIC], &[Pub, Sub, Get])),
    row(UPDATE_AND_CREATE_SUBSCRIPTIONGROUP,      groups::put,                Leader, Once,   Small, ByHandler(&[Create, Update], "each group of the body")),
    local!(GET_ALL_SUBSCRIPTIONGROUP_CONFIG,      lists::groups,              Any,    Once,   Large, Cluster(&[Get])),
    local!(GET_TOPIC_STATS_INFO,                  stats::topic_stats,         Leader, Repeat, Large, Named(&[TOPIC], &[Get])),
    local!(GET_CONSUMER_CONNECTION_LIST,          clients::consumers,         Any,    Once,   Large, Named(&[GROUP], &[Get])),
    local!(GET_PRODUCER_CONNECTION_LIST,          clients::producers,         Any,    Once,   Large, Cluster(&[Get])),
    row(DELETE_SUBSCRIPTIONGROUP,                 groups::delete,             Leader, Once,   Small, Named(&[Group("groupName")], &[Delete])),
    local!(GET_CONSUME_STATS,                     stats::consume_stats,       Leader, Repeat, Large, Named(&[GROUP, TOPIC, Topics("topicList")], &[Get])),
    row(DELETE_TOPIC_IN_BROKER,                   topics::delete,             Leader, Once,   Small, Named(&[TOPIC], &[Delete])),
    row(INVOKE_BROKER_TO_RESET_OFFSET,            offsets::reset,             Leader, Once,   Large, Named(&[Group("group"), TOPIC], &[Update])),
    local!(INVOKE_BROKER_TO_GET_CONSUMER_STATUS,  client_calls::status,       Any,    Once,   Large, Named(&[Group("group"), TOPIC], &[Get])),
    row(UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST, groups::put_list,           Leader, Once,   Small, ByHandler(&[Create, Update], "each group of the body")),
    local!(QUERY_TOPIC_CONSUME_BY_WHO,            stats::consumed_by,         Any,    Once,   Large, Named(&[TOPIC], &[Get])),
    local!(QUERY_CONSUME_TIME_SPAN,               consumers::time_span,       Leader, Repeat, Large, Named(&[Group("group"), TOPIC], &[Get])),
    local!(GET_SYSTEM_TOPIC_LIST_FROM_BROKER,     topics::system_topics,      Any,    Once,   Large, Cluster(&[Get])),
    local!(CLEAN_EXPIRED_CONSUMEQUEUE,            nothing_to_do,              Any,    Once,   Small, Cluster(&[Update])),
    local!(GET_CONSUMER_RUNNING_INFO,             client_calls::running_info, Any,    Once,   Small, Named(&[GROUP], &[Get])),
    row(QUERY_CORRECTION_OFFSET,                  consumers::correction,      Leader, Repeat, Large, Named(&[Group("compareGroup"), TOPIC], &[Get])),
    local!(CONSUME_MESSAGE_DIRECTLY,              client_calls::consume,      Any,    Once,   Small, Named(&[GROUP, TOPIC], &[Sub])),
    row(SEND_MESSAGE_V2,                          send::send,                 Leader, Once,   Small, Named(&[Topic("b")], &[Pub])),
    row(CLONE_GROUP_OFFSET,                       consumers::clone_offsets,   Leader, Once,   Large, Named(&[Group("srcGroup"), Group("destGroup"), TOPIC], &[Update])),
    local!(VIEW_BROKER_STATS_DATA,                stats::view_stats,          Any,    Once,   Small, Cluster(&[Get])),
    local!(CLEAN_UNUSED_TOPIC,                    nothing_to_do,              Any,    Once,   Small, Cluster(&[Update])),
    local!(GET_BROKER_CONSUME_STATS,              consumers::broker_stats,    Leader, Repeat, Large, Cluster(&[Get])),
    row(SEND_BATCH_MESSAGE,                       send::send,                 Leader, Once,   Small, Named(&[Topic("b")], &[Pub])),
    local!(QUERY_CONSUME_QUEUE,                   queues::query,              Any,    Once,   Large, Named(&[GROUP, TOPIC], &[Get])),
    row(RESUME_CHECK_HALF_MESSAGE,                transactions::resume,       Leader, Once,   Small, Named(&[TOPIC], &[Update])),
    // Success means that the waiting client has the reply, whether or not a copy is stored.
    local!(SEND_REPLY_MESSAGE,                    reply::reply,               Leader, Once,   Small, ByHandler(&[Pub], "the topic, unless it is the cluster's topic for replies")),
    local!(SEND_REPLY_MESSAGE_V2,                 reply::reply,               Leader, Once,   Small, ByHandler(&[Pub], "the topic, unless it is the cluster's topic for replies")),
    local!(GET_ALL_PRODUCER_INFO,                 clients::all_producers,     Any,    Once,   Large, Cluster(&[Get])),
    row(DELETE_EXPIRED_COMMITLOG,                 messages::delete_expired,   Leader, Repeat, Small, Cluster(&[Update])),
    local!(QUERY_TOPICS_BY_CONSUMER,              consumers::topics,          Any,    Once,   Large, Named(&[Group("group")], &[Get])),
    local!(QUERY_SUBSCRIPTION_BY_CONSUMER,        consumers::subscription,    Any,    Once,   Small, Named(&[Group("group"), TOPIC], &[Get])),
    local!(GET_TOPIC_CONFIG,                      topics::get,                Any,    Once,   Small, Named(&[TOPIC], &[Get])),
    local!(GET_SUBSCRIPTIONGROUP_CONFIG,          groups::get,                Any,    Once,   Small, Named(&[Group("group")], &[Get])),
    local!(LITE_PULL_MESSAGE,                     pull::pull,                 Any,    Repeat, Poll,  Named(&[GROUP, TOPIC], &[Sub])),
    row(RECALL_MESSAGE,                           send::recall,               Leader, Once,   Small, Named(&[TOPIC], &[Pub])),
    local!(QUERY_ASSIGNMENT,                      assignment::query,          Acting, Repeat, Small, ByHandler(&[Sub], "each consumer group and topic of the body")),
    row(SET_MESSAGE_REQUEST_MODE,                 assignment::set_mode,       Leader, Once,   Small, ByHandler(&[Update], "the group and topic of the body")),
    local!(GET_ALL_MESSAGE_REQUEST_MODE,          assignment::all_modes,      Any,    Once,   Small, Cluster(&[Get])),
    local!(ADD_BROKER,                            process::add,               Any,    Once,   Small, Cluster(&[Update])),
    local!(REMOVE_BROKER,                         process::remove,            Any,    Once,   Small, Cluster(&[Update])),
    local!(GET_BROKER_HA_STATUS,                  ha_status::status,          Any,    Once,   Small, Cluster(&[Get])),
    row(AUTH_CREATE_USER,                         users::create,              Leader, Once,   Small, Cluster(&[Update])),
    row(AUTH_UPDATE_USER,                         users::update,              Leader, Once,   Small, Cluster(&[Update])),
    row(AUTH_DELETE_USER,                         users::delete,              Leader, Once,   Small, Cluster(&[Update])),
    local!(AUTH_GET_USER,                         users::get,                 Leader, Repeat, Small, Cluster(&[Get])),
    local!(AUTH_LIST_USER,                        users::list,                Leader, Repeat, Small, Cluster(&[Get])),
    row(AUTH_CREATE_ACL,                          users::put_policies,        Leader, Once,   Small, Cluster(&[Update])),
    row(AUTH_UPDATE_ACL,                          users::put_policies,        Leader, Once,   Small, Cluster(&[Update])),
    row(AUTH_DELETE_ACL,                          users::delete_policies,     Leader, Once,   Small, Cluster(&[Update])),
    local!(AUTH_GET_ACL,                          users::get_policies,        Leader, Repeat, Small, Cluster(&[Get])),
    local!(AUTH_LIST_ACL,                         users::list_policies,       Leader, Repeat, Small, Cluster(&[Get])),
    row(DELETE_TOPIC_IN_BROKER_LIST,              topics::delete_list,        Leader, Once,   Small, ByHandler(&[Delete], "each topic of the body")),
    row(DELETE_SUBSCRIPTION_GROUP_LIST,           groups::delete_list,        Leader, Once,   Small, ByHandler(&[Delete], "each group of the body")),
    local!(RAFT_STATUS,                           members::status,            Any,    Once,   Small, Cluster(&[Get])),
    // Forwarded with a deadline of their own.
    row(RAFT_TRANSFER_LEADER,                     members::transfer,          Any,    Once,   Small, Cluster(&[Update])),
    row(RAFT_ADD_REPLICA,                         members::add,               Any,    Once,   Small, Cluster(&[Update])),
    row(RAFT_REMOVE_REPLICA,                      members::remove,            Any,    Once,   Small, Cluster(&[Update])),
    row(RAFT_FINALIZE_UPGRADE,                    members::finalize,          Any,    Once,   Small, Cluster(&[Update])),
    local!(AUTH_EXPLAIN,                          users::explain,             Leader, Repeat, Small, Cluster(&[Get])),
    local!(PROCESS_STATUS,                        process::status,            Any,    Once,   Small, Cluster(&[Get])),
    local!(RAFT_DRAIN,                            members::drain,             Any,    Once,   Small, Cluster(&[Update])),
    local!(ATTACH_STATUS,                         attach::status,             Leader, Repeat, Small, Cluster(&[Get])),
    row(ATTACH,                                   attach::change,             Leader, Once,   Small, Cluster(&[Update])),
    row(FREE_BUCKET,                              free_bucket::serve,         Leader, Once,   Small, Cluster(&[Update])),
    row(RECORD_REMOVED_SET,                       removed_sets::record,       Leader, Once,   Small, Cluster(&[Update])),
    local!(STOP_REMOVED_SET,                      removed_sets::stop,         Any,    Once,   Small, Cluster(&[Update])),
    local!(AUTHORIZE_NAMESRV_CHANGE,              name_server_changes::authorize, Any, Once,  Small, Cluster(&[Update])),
    local!(ADMIN_QUESTION,                        questions::ask,             Any,    Repeat, Large, ByHandler(&[Get], "what the question is about")),
    local!(RECENT_LOG,                            process::recent_log,        Any,    Once,   Large, Cluster(&[Get])),
    // The handler also checks the dead letter topic, and the topic of the copies.
    row(RESEND_DEAD_LETTERS,                      resend::serve,              Leader, Once,   Small, Named(&[GROUP], &[Sub, Get])),
    local!(SHARE_CLIENTS,                         sharing::take,              Any,    Once,   Small, Replica),
    local!(QUERY_TOPIC_GROUPS,                    topics::groups,             Any,    Once,   Small, Replica),
    local!(QUERY_STORED_USERS,                    leader_users::serve,        Any,    Once,   Small, Replica),
    row(POP_MESSAGE,                              pop::pop,                   Any,    Repeat, Poll,  Named(&[GROUP, TOPIC], &[Sub])),
    row(ACK_MESSAGE,                              pop::ack,                   Leader, Repeat, Small, Named(&[GROUP, TOPIC], &[Sub])),
    row(PEEK_MESSAGE,                             pop::peek,                  Any,    Repeat, Poll,  Named(&[GROUP, TOPIC], &[Sub])),
    row(CHANGE_MESSAGE_INVISIBLETIME,             pop::change,                Leader, Once,   Small, Named(&[GROUP, TOPIC], &[Sub])),
    local!(NOTIFICATION,                          pop::notification,          Any,    Repeat, Poll,  Named(&[GROUP, TOPIC], &[Sub])),
    local!(POLLING_INFO,                          pop::polling_info,          Leader, Repeat, Small, Named(&[GROUP, TOPIC], &[Get])),
    local!(POP_ROLLBACK,                          nothing_to_do,              Any,    Once,   Small, Cluster(&[Update])),
    row(BATCH_ACK_MESSAGE,                        pop::batch_ack,             Leader, Repeat, Small, ByHandler(&[Sub], "each consumer group and topic of the body")),
];

/// Classifies a request with a large response.
pub(super) fn disk_use(call: &Call) -> DiskUse {
    match call.cmd.code {
        ADMIN_QUESTION => questions::disk_use(call),
        INVOKE_BROKER_TO_RESET_OFFSET | QUERY_CONSUME_QUEUE => DiskUse::Search,
        GET_TOPIC_STATS_INFO
        | GET_CONSUME_STATS
        | QUERY_CONSUME_TIME_SPAN
        | GET_BROKER_CONSUME_STATS => DiskUse::Statistics,
        _ => DiskUse::None,
    }
}

/// Whether the response shows consumer offsets, and so waits for the commits before it. QUERY_CONSUMER_OFFSET and the requests
/// that change offsets wait by themselves, and fail if they cannot.
pub fn shows_offsets(code: i32) -> bool {
    matches!(
        code,
        GET_ALL_CONSUMER_OFFSET
            | GET_CONSUME_STATS
            | QUERY_TOPIC_CONSUME_BY_WHO
            | QUERY_CONSUME_TIME_SPAN
            | QUERY_CORRECTION_OFFSET
            | GET_BROKER_CONSUME_STATS
            | QUERY_TOPICS_BY_CONSUMER
            | ADMIN_QUESTION
    )
}

/// The row of a request code.
pub fn find(code: i32) -> Option<&'static RequestRow> {
    REQUESTS
        .binary_search_by_key(&code, |row| row.code)
        .ok()
        .map(|i| &REQUESTS[i])
}

/// Answers requests to clean up. This broker cleans up by itself: it deletes consume queues with the log and with their topic, and it has
/// one store for messages in flight, not two.
fn nothing_to_do(_: &Arc<Door>, call: Call, local: LocalState) {
    call.ok(local);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_has_consistent_facts() {
        assert!(REQUESTS.windows(2).all(|rows| rows[0].code < rows[1].code));
        for row in REQUESTS {
            let name = name(row.code).unwrap_or_else(|| panic!("{} has no name", row.code));
            let asks_for_nothing = match row.permission {
                AnyUser | Replica => false,
                Cluster(actions) => actions.is_empty(),
                Named(fields, actions) => fields.is_empty() || actions.is_empty(),
                ByHandler(actions, of) => actions.is_empty() || of.is_empty(),
            };
            assert!(!asks_for_nothing, "{name} needs no permission");
            // Polls are forwarded by their handlers, with a deadline of their own, and repeated: a lost message is delivered again.
            if row.answer == Poll {
                assert_eq!((row.runs_on, row.lost_answer), (Any, Repeat), "{name}");
            }
            assert!(find(row.code).is_some_and(|found| found.code == row.code));
        }
        assert!(find(9999).is_none());
        assert!(find(-1).is_none());
    }

    /// A replica lost the answer to a commit of the offset 4, and repeated the commit after another client's commit of 0 was
    /// acknowledged: the group's offset was 4 again. When a repetition came too late, the client was told that nothing was stored.
    #[test]
    fn no_write_is_repeated_after_a_lost_answer() {
        let writes = [
            SEND_MESSAGE,
            SEND_MESSAGE_V2,
            SEND_BATCH_MESSAGE,
            CONSUMER_SEND_MSG_BACK,
            END_TRANSACTION,
            RECALL_MESSAGE,
            UPDATE_CONSUMER_OFFSET,
            UPDATE_AND_CREATE_TOPIC,
            UPDATE_AND_CREATE_TOPIC_LIST,
            DELETE_TOPIC_IN_BROKER,
            DELETE_TOPIC_IN_BROKER_LIST,
            DELETE_SUBSCRIPTION_GROUP_LIST,
            UPDATE_AND_CREATE_SUBSCRIPTIONGROUP,
            UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST,
            DELETE_SUBSCRIPTIONGROUP,
            UPDATE_BROKER_CONFIG,
            INVOKE_BROKER_TO_RESET_OFFSET,
            CLONE_GROUP_OFFSET,
            SEND_REPLY_MESSAGE,
            SEND_REPLY_MESSAGE_V2,
            AUTH_CREATE_USER,
            AUTH_UPDATE_USER,
            AUTH_DELETE_USER,
            AUTH_CREATE_ACL,
            AUTH_UPDATE_ACL,
            AUTH_DELETE_ACL,
        ];
        for code in writes {
            let row = find(code).map(|row| (row.runs_on, row.lost_answer));
            assert!(matches!(row, Some((Leader | Acting, Once))), "{code}");
        }
    }
}
