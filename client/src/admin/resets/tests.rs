use parking_lot::Mutex;
use raftmq_remoting::json;

use super::*;
use crate::admin::{Call, Response};

/// A set whose queues end at 100.
#[derive(Default)]
struct Set {
    consumers: Option<ConsumerConnection>,
    config: SubscriptionGroupConfig,
    /// The group's offsets at each read. Further reads fail.
    reads: Mutex<Vec<Vec<i64>>>,
}

fn by_queue<T>(values: Vec<T>) -> impl Iterator<Item = (MessageQueue, T)> {
    let queues = (0..).map(|id| MessageQueue::new("T", "a", id));
    queues.zip(values)
}

fn with_body(body: &impl serde::Serialize) -> RemotingCommand {
    RemotingCommand::request(0).with_body(json::to_bytes(body))
}

impl Set {
    fn respond(&self, code: i32) -> Result<RemotingCommand, ClientError> {
        let mut reads = self.reads.lock();
        match (code, &self.consumers) {
            (request_code::GET_CONSUMER_CONNECTION_LIST, Some(all)) => Ok(with_body(all)),
            (request_code::GET_CONSUMER_CONNECTION_LIST, None) => Err(ClientError::Broker {
                addr: "a".to_owned(),
                code: response_code::CONSUMER_NOT_ONLINE,
                remark: String::new(),
            }),
            (request_code::GET_SUBSCRIPTIONGROUP_CONFIG, _) => Ok(with_body(&self.config)),
            _ if reads.is_empty() => Err(ClientError::Closed),
            _ => {
                let wrapper = |consumer_offset| OffsetWrapper {
                    broker_offset: 100,
                    consumer_offset,
                    ..OffsetWrapper::default()
                };
                let offsets = by_queue(reads.remove(0));
                Ok(with_body(&ConsumeStats {
                    offset_table: offsets.map(|(queue, at)| (queue, wrapper(at))).collect(),
                    ..ConsumeStats::default()
                }))
            }
        }
    }

    fn with_consumers(reads: Vec<Vec<i64>>) -> Self {
        Self {
            consumers: Some(ConsumerConnection::default()),
            reads: Mutex::new(reads),
            ..Self::default()
        }
    }

    async fn reset(&self, targets: Vec<i64>) -> ReadBack {
        let sets = [BrokerSet::alone("a")];
        let watch = Watch::start(self, &sets, "G", "T").await;
        let offset_table = by_queue(targets).collect();
        let responses = Responses {
            accepted: vec![Response {
                name: "a".to_owned(),
                addr: "a".to_owned(),
                cmd: with_body(&ResetOffsetBody { offset_table }),
            }],
            failed: Vec::new(),
        };
        watch.read_back_after(&responses, Duration::ZERO).await
    }
}

impl Transport for Set {
    fn to_set<'a>(&'a self, set: &'a BrokerSet, cmd: RemotingCommand) -> Call<'a> {
        Box::pin(async move { Ok((set.name.clone(), self.respond(cmd.code)?)) })
    }

    fn to_name_servers(&self, _: &RemotingCommand) -> Vec<(String, Call<'_>)> {
        Vec::new()
    }
}

#[tokio::test]
async fn only_an_offset_that_went_back_is_called_undone() {
    for (before, target, at_once, now, expected) in [
        (10, 100, 100, 10, Some(Outcome::Undone)),
        (10, 100, 10, 10, Some(Outcome::NotReached)),
        (10, 100, 10, 100, None),
        (10, 101, 101, 100, None),
        (90, 0, 0, 90, Some(Outcome::Returned)),
        (90, 0, 0, 100, Some(Outcome::Returned)),
        (90, 0, 0, 40, None),
        // The group has consumed messages that came after the reset.
        (90, 0, 0, 101, None),
    ] {
        let set = Set::with_consumers(vec![vec![before], vec![at_once], vec![now]]);
        let read = set.reset(vec![target]).await;
        let outcome = read.findings.first().map(|finding| finding.outcome);
        assert_eq!(outcome, expected, "{before}, {target}, {at_once}, {now}");
        assert!(read.unread.is_empty());
    }
}

#[tokio::test]
async fn queues_with_the_same_outcome_are_one_finding() {
    let old = vec![90, 10, 20];
    let set = Set::with_consumers(vec![old.clone(), vec![50; 3], old]);
    let findings = set.reset(vec![50; 3]).await.findings;
    assert_eq!(findings.len(), 2);
    assert_eq!(
        findings[0].to_string(),
        "The reset was undone in 2 queues: queue 1 of a was reset from 10 to 50, and is at 10 after 6 s. \
         Stop the consumers, and repeat the reset."
    );
}

#[tokio::test]
async fn offsets_are_read_only_where_a_commit_could_change_them() {
    let mut broadcasting = Set::with_consumers(Vec::new());
    let (key, value) = groups::BROADCAST;
    broadcasting
        .config
        .attributes
        .insert(key.to_owned(), value.to_owned());
    let unmoved = Set::with_consumers(vec![vec![0]]);
    for set in [Set::default(), broadcasting, unmoved] {
        let read = set.reset(vec![0]).await;
        assert!(read.findings.is_empty() && read.unread.is_empty());
    }
    let failing = Set::with_consumers(vec![vec![5]]);
    assert_eq!(failing.reset(vec![0]).await.unread.len(), 1);
}
