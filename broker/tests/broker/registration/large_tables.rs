//! Tests the registrations of a set with many topics.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_broker::Config;
use raftmq_remoting::body::RegisterBrokerBody;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::header::extra::PARTIAL_TOPICS;
use raftmq_remoting::{Handler, RemotingCommand, Request, Server, ServerOptions};

use crate::admin::large_tables::add_topics;
use crate::harness::{Change, Cluster, TestBroker, eventually};

const TOPICS: usize = 600;

#[derive(Clone)]
struct Registration {
    addr: String,
    is_master: bool,
    is_partial: bool,
    /// With their permissions.
    topics: Vec<(String, i32)>,
}

/// A name server that only records registrations.
#[derive(Default)]
struct Recorder {
    takes_partial: AtomicBool,
    is_busy: AtomicBool,
    seen: Mutex<Vec<Registration>>,
}

impl Handler for Recorder {
    fn handle(&self, request: Request) {
        let cmd = &request.cmd;
        let (is_partial, takes_partial) = (
            cmd.ext.contains(PARTIAL_TOPICS),
            self.takes_partial.load(Relaxed),
        );
        if cmd.code != request::REGISTER_BROKER {
            return request.reply(RemotingCommand::response(
                response::REQUEST_CODE_NOT_SUPPORTED,
            ));
        }
        let body = RegisterBrokerBody::decode(&cmd.body.to_bytes(), cmd.version).unwrap();
        let topics = body.topic_config_serialize_wrapper.topic_config_table;
        self.seen.lock().push(Registration {
            addr: cmd.ext.get("brokerAddr").unwrap().to_owned(),
            is_master: cmd.ext.get("brokerId") == Some("0"),
            is_partial,
            topics: topics
                .into_values()
                .map(|t| (t.topic_name, t.perm))
                .collect(),
        });
        request.reply(match (takes_partial, is_partial) {
            _ if self.is_busy.load(Relaxed) => RemotingCommand::response(response::SYSTEM_BUSY),
            (true, _) => {
                RemotingCommand::response(response::SUCCESS).with_ext(PARTIAL_TOPICS, "true")
            }
            (false, true) => RemotingCommand::response(response::SYSTEM_ERROR),
            (false, false) => RemotingCommand::response(response::SUCCESS),
        });
    }
}

impl Recorder {
    async fn start(period_ms: u64) -> (Server, Arc<Self>, impl Change) {
        let recorder = Arc::new(Self {
            takes_partial: true.into(),
            ..Self::default()
        });
        let options = ServerOptions::new(([127, 0, 0, 1], 0).into());
        let server = Server::bind(options, recorder.clone()).await.unwrap();
        let addr = server.local_addr();
        let settings = move |config: &mut Config| {
            config.namesrv_addr = addr.to_string();
            config.register_period_ms = period_ms;
        };
        (server, recorder, settings)
    }

    async fn first(&self, is_wanted: impl Fn(&Registration) -> bool) -> Registration {
        let find = async || self.seen.lock().iter().find(|one| is_wanted(one)).cloned();
        eventually("such a registration", find).await
    }

    async fn first_with(&self, topic: &str) -> Registration {
        self.first(|one| one.topics.iter().any(|(name, _)| name == topic))
            .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_changes_are_registered_while_the_name_server_takes_them() {
    let (_server, names, settings) = Recorder::start(3_600_000).await;
    let broker = TestBroker::start_with(settings).await;
    add_topics(broker.service().set(), TOPICS).await;
    names.first_with("t599").await;
    broker.put_topic("first", &[]).await;
    names.first_with("first").await;
    broker.put_topic("second", &[]).await;
    let second = names.first_with("second").await;
    assert!(second.is_partial && second.topics.len() <= 2);

    broker.configure("brokerPermission=4").await;
    names
        .first(|one| one.topics.contains(&("t0".to_owned(), 4)))
        .await;

    names.takes_partial.store(false, Relaxed);
    broker.put_topic("refused", &[]).await;
    names
        .first(|one| !one.is_partial && one.topics.contains(&("refused".to_owned(), 4)))
        .await;
    broker.put_topic("last", &[]).await;
    assert!(names.first_with("last").await.topics.len() > TOPICS);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_whole_table_is_registered_again_after_the_period() {
    let (_server, names, settings) = Recorder::start(300).await;
    let broker = TestBroker::start_with(settings).await;
    add_topics(broker.service().set(), TOPICS).await;
    names.first_with("t599").await;
    names.seen.lock().clear();
    assert!(names.first(|one| !one.is_partial).await.topics.len() > TOPICS);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_registers_no_topics_and_a_new_leader_its_address_first() {
    let (_server, names, settings) = Recorder::start(3_600_000).await;
    let cluster = Cluster::start_with(settings).await;
    let leader = cluster.wait_for_leader().await;
    add_topics(cluster.set(leader), TOPICS).await;
    let next = (leader + 1) % 3;
    let addr = cluster.addr(next);
    assert!(
        names
            .first(|one| one.addr == addr && !one.is_master)
            .await
            .topics
            .is_empty()
    );
    names.seen.lock().clear();
    cluster.lead(next).await;
    let first = names.first(|one| one.addr == addr && one.is_master).await;
    assert!(first.is_partial && first.topics.is_empty());
    names
        .first(|one| one.addr == addr && one.topics.len() > TOPICS)
        .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_server_that_refuses_does_not_get_the_table_again_for_each_change() {
    let (_server, names, settings) = Recorder::start(3_600_000).await;
    let broker = TestBroker::start_with(settings).await;
    add_topics(broker.service().set(), 20_000).await;
    names.first_with("t19999").await;
    names.is_busy.store(true, Relaxed);
    names.seen.lock().clear();
    let began = Instant::now();
    for number in (0..).take_while(|_| began.elapsed() < Duration::from_secs(3)) {
        broker.put_topic(&format!("new{number}"), &[]).await;
    }
    let whole = names.seen.lock().iter().filter(|r| !r.is_partial).count();
    // Such a table pauses for 300 ms.
    assert!(
        whole as u128 <= began.elapsed().as_millis() / 300 + 2,
        "{whole}"
    );
}
