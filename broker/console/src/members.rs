//! Questions to the clients of a group, and its producers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use raftmq_broker_core::admin::views::group_view::AskGroup;
use raftmq_broker_core::admin::views::topic_view::{AskProducers, ProducerSeen};
use raftmq_broker_core::admin::views::values::{Big, answers};
use raftmq_remoting::body::ConsumerRunningInfo;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::GetConsumerRunningInfoRequestHeader;
use raftmq_remoting::json;
use serde_json::Value;

use super::asked::{Asked, List, MissingSet, Reply};
use super::changes::CHANGE_TIME;
use super::each::ask_each;
use super::messages::SetAndPosition;
use super::reply::Problem;
use super::sets::{At, SetLine};
use super::{ANSWER, SLOW_ANSWER, messages};

/// Consumers that one request asks for their queues.
const MAX_ASKED: usize = 64;

answers! {
    /// A queue, and the consumer that says it has it.
    pub struct AssignedQueue {
        topic: String,
        set: String,
        /// -1: it shares all queues of the set with the other consumers (POP).
        queue: i32,
        client_id: String,
    }

    /// Which consumer has which queue. Consumers that use POP over gRPC have none: they share all queues.
    pub struct Assignment {
        queues: Vec<AssignedQueue>,
        /// Client IDs of the consumers whose queues are not known.
        unanswered: Vec<String>,
        missing: Vec<MissingSet>,
    }

    /// What a consumer says of itself.
    pub struct Running {
        properties: BTreeMap<String, String>,
        queues: Vec<RunningQueue>,
        stats: Vec<RunningSpeed>,
        stack: Option<String>,
    }

    /// A queue of a consumer.
    pub struct RunningQueue {
        topic: String,
        set: String,
        queue: i32,
        /// The next message to commit.
        offset: Option<Big>,
        /// Messages in the client's memory.
        cached: Option<Big>,
        locked: Option<bool>,
    }

    /// How fast a consumer is in a topic.
    pub struct RunningSpeed {
        topic: String,
        pulled_per_second: f64,
        consumed_per_second: f64,
        failed_per_second: f64,
        ms_per_message: f64,
    }

    /// How a consumer has processed a message.
    pub struct Consumed {
        result: String,
        message: String,
        took: Big,
    }
}

/// The names of the group and of the client in a path.
fn names(asked: &Asked) -> (String, String) {
    let name = |nth: usize| asked.names.get(nth).cloned().unwrap_or_default();
    (name(0), name(1))
}

/// Sends a request for a client to a set that knows it.
async fn ask(asked: &Asked, request: RemotingCommand) -> Result<ConsumerRunningInfo, Problem> {
    let mut last = Problem::not_found("no set knows this client");
    for line in asked.console.lines().await {
        match line
            .invoke(&asked.viewer, request.clone(), CHANGE_TIME)
            .await
        {
            Ok(answer) => {
                let read = json::from_slice(&answer.body.to_bytes());
                return read.map_err(|e| {
                    Problem::refused(format!("the client's response cannot be read: {e}"))
                });
            }
            Err(problem) => last = problem,
        }
    }
    Err(last)
}

/// GET /groups/{group}/assignment
///
/// Consumers that pull divide the queues among themselves, so only they know the result.
pub async fn assignment(asked: Asked) -> Result<Reply, Problem> {
    let (asked, group) = (&asked, asked.name());
    let question = &AskGroup {
        group: group.to_owned(),
    };
    let of_set = |set: Arc<SetLine>| async move { set.ask_led(&asked.viewer, question).await };
    let sets = ask_each(&asked.console.lines().await, of_set).await;
    let (sets, missing) = sets.unless(Problem::is_forbidden)?;
    let members = sets.iter().flat_map(|(_, group)| &group.members);
    let members = members.filter(|member| member.protocol != "grpc");
    let ids: BTreeSet<&String> = members.map(|member| &member.client_id).collect();
    let mut questions = Vec::new();
    for id in ids.iter().take(MAX_ASKED) {
        let header = GetConsumerRunningInfoRequestHeader {
            consumer_group: group.to_owned(),
            client_id: (*id).clone(),
            jstack_enable: false,
        };
        let request = RemotingCommand::request_with(request::GET_CONSUMER_RUNNING_INFO, &header);
        questions.push(tokio::time::timeout(SLOW_ANSWER, ask(asked, request)));
    }
    let mut responses = join_all(questions).await.into_iter();
    let (mut queues, mut unanswered) = (Vec::new(), Vec::new());
    for id in ids {
        let Some(Ok(Ok(info))) = responses.next() else {
            unanswered.push(id.clone());
            continue;
        };
        let own = info.mq_table.0.iter().chain(&info.mq_pop_table.0);
        // Clients go on listing a queue that they have given up for a while.
        let own = own.filter(|(_, state)| state["droped"] != true);
        queues.extend(own.map(|(queue, _)| AssignedQueue {
            topic: queue.topic.clone(),
            set: queue.broker_name.clone(),
            queue: queue.queue_id,
            client_id: id.clone(),
        }));
    }
    Reply::json(&Assignment {
        queues,
        unanswered,
        missing,
    })
}

/// GET /groups/{group}/members/{clientId}/running
pub async fn running(asked: Asked) -> Result<Reply, Problem> {
    let (consumer_group, client_id) = names(&asked);
    let header = GetConsumerRunningInfoRequestHeader {
        consumer_group,
        client_id,
        jstack_enable: asked.query.flag("stack"),
    };
    let code = request::GET_CONSUMER_RUNNING_INFO;
    let told = ask(&asked, RemotingCommand::request_with(code, &header)).await?;
    let queues = told.mq_table.0.iter().chain(&told.mq_pop_table.0);
    let queues = queues.map(|(queue, state)| RunningQueue {
        topic: queue.topic.clone(),
        set: queue.broker_name.clone(),
        queue: queue.queue_id,
        offset: state["commitOffset"].as_i64().map(Big),
        cached: state["cachedMsgCount"].as_i64().map(Big),
        locked: state["locked"].as_bool(),
    });
    let stats = told.status_table.iter().map(|(topic, state)| {
        let number = |name: &str| state[name].as_f64().unwrap_or_default();
        RunningSpeed {
            topic: topic.clone(),
            pulled_per_second: number("pullTPS"),
            consumed_per_second: number("consumeOKTPS"),
            failed_per_second: number("consumeFailedTPS"),
            ms_per_message: number("consumeRT"),
        }
    });
    Reply::json(&Running {
        queues: queues.collect(),
        stats: stats.collect(),
        properties: told.properties.clone(),
        stack: told.jstack.clone(),
    })
}

/// POST /groups/{group}/members/{clientId}/consume
pub async fn consume(mut asked: Asked) -> Result<Reply, Problem> {
    let message: SetAndPosition = asked.json()?;
    let (group, client_id) = names(&asked);
    asked.names = vec![message.set.clone(), message.position.0.to_string()];
    let stored = messages::read(&asked, false).await?;
    let request = RemotingCommand::request(request::CONSUME_MESSAGE_DIRECTLY)
        .with_ext("consumerGroup", &group)
        .with_ext("clientId", &client_id)
        .with_ext("msgId", &stored.base.offset_id)
        .with_ext("topic", &stored.base.topic);
    let line = asked.console.line(&message.set).await;
    let line = line.ok_or_else(|| Problem::not_found("the set is not known"))?;
    let answer = line.invoke(&asked.viewer, request, CHANGE_TIME).await?;
    let told: Value = json::from_slice(&answer.body.to_bytes())
        .map_err(|e| Problem::refused(format!("the client's response cannot be read: {e}")))?;
    let text = |name: &str| told[name].as_str().unwrap_or_default().to_owned();
    Reply::json(&Consumed {
        result: text("consumeResult"),
        message: text("remark"),
        took: Big(told["spentTimeMills"].as_i64().unwrap_or_default()),
    })
}

/// GET /producers
pub async fn producers(asked: Asked) -> Result<Reply, Problem> {
    let viewer = &asked.viewer;
    let ask = |line: Arc<SetLine>| async move {
        line.ask(viewer, At::Here, &AskProducers {}, ANSWER).await
    };
    let told = ask_each(&asked.console.lines().await, ask).await;
    let (all, missing) = told.parts();
    let mut all: Vec<ProducerSeen> = all.into_iter().flat_map(|(_, told)| told).collect();
    let part = asked.query.part_of_name();
    all.retain(|one| part.is_in(&one.group) || part.is_in(&one.client_id));
    let key = |one: &ProducerSeen| (one.group.clone(), one.client_id.clone());
    all.sort_by_key(key);
    all.dedup_by_key(|one| key(one));
    Reply::json(&List::part(all, &asked.query, missing)?)
}
