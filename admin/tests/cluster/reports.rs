//! Commands about all groups and topics, with a broker that gives reports and with one that does not.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use raftmq_client::Admin;
use raftmq_remoting::body::{MessageQueue, SubscriptionGroupConfig};
use raftmq_remoting::{
    ClientOptions, Handler, RemotingClient, RemotingCommand, Request, Server, ServerOptions,
    request_code, response_code,
};

use crate::harness::Cluster;
use crate::pseudo_terminal::at_terminal;

/// With 1 000 queues each, their reports have two parts.
const GROUPS: usize = 32;

#[derive(Default)]
struct Switches {
    is_rocketmq: AtomicBool,
    is_slow: AtomicBool,
    is_busy: AtomicBool,
    requests: AtomicUsize,
    addr: OnceLock<String>,
}

/// Stands before the name server and the broker, and gives its own address for the broker's.
#[derive(Clone)]
struct Relay {
    names: String,
    broker: String,
    client: RemotingClient,
    switches: Arc<Switches>,
}

impl Relay {
    async fn start(cluster: &Cluster) -> (Server, Arc<Switches>) {
        let switches = Arc::<Switches>::default();
        let relay = Self {
            names: cluster.names_addr(),
            broker: cluster.addr(),
            client: RemotingClient::new(ClientOptions::default(), None),
            switches: switches.clone(),
        };
        let options = ServerOptions::new(([127, 0, 0, 1], 0).into());
        let server = Server::bind(options, Arc::new(relay)).await.unwrap();
        switches.addr.set(server.local_addr().to_string()).unwrap();
        (server, switches)
    }

    async fn pass(&self, mut cmd: RemotingCommand) -> RemotingCommand {
        self.switches.requests.fetch_add(1, Relaxed);
        if self.switches.is_slow.swap(false, Relaxed) {
            tokio::time::sleep(Duration::from_millis(1_100)).await;
        }
        if cmd.code == request_code::ADMIN_QUESTION && self.switches.is_busy.load(Relaxed) {
            return RemotingCommand::response(response_code::SYSTEM_BUSY).with_remark("too busy");
        }
        if self.switches.is_rocketmq.load(Relaxed) {
            if cmd.code == request_code::ADMIN_QUESTION {
                return RemotingCommand::response(response_code::REQUEST_CODE_NOT_SUPPORTED);
            }
            for field in ["part", "topicSeq", "maxTopicNum", "groupSeq", "maxGroupNum"] {
                cmd.ext.remove(field);
            }
        }
        let to = match cmd.code {
            request_code::GET_BROKER_CLUSTER_INFO => &self.names,
            _ => &self.broker,
        };
        let response = self
            .client
            .invoke(to, cmd, Duration::from_secs(60))
            .await
            .unwrap();
        let body = String::from_utf8(response.body.to_bytes().into()).unwrap();
        response.with_body(body.replace(&self.broker, self.switches.addr.get().unwrap()))
    }
}

impl Handler for Relay {
    fn handle(&self, request: Request) {
        let (relay, (cmd, replier)) = (self.clone(), request.split());
        tokio::spawn(async move { replier.reply(relay.pass(cmd).await) });
    }
}

/// Most groups have an offset beyond the end of a queue. `g0` is online as long as the result lives, and `g1` has left its topic.
async fn fill(cluster: &Cluster) -> Admin {
    cluster.topic("orders", 10).await;
    cluster.topic("unread", 0).await;
    cluster.out("updateTopic -c DefaultCluster -t orders -r 1000 -w 1000");
    let (admin, addr) = (Admin::new(cluster.names_addr()).unwrap(), cluster.addr());
    let queue = MessageQueue::new("orders", "broker-a", 0);
    for n in 0..GROUPS {
        let group = SubscriptionGroupConfig {
            group_name: format!("g{n}"),
            ..Default::default()
        };
        admin.create_group_at(&addr, &group).await.unwrap();
        admin
            .put_consumer_offset(&group.group_name, &queue, n as i64)
            .await
            .unwrap();
    }
    let consumers = [("g0", "orders"), ("g1", "unread")].map(|(group, topic)| {
        let subscription = serde_json::json!({"topic": topic, "subString": "*"});
        serde_json::json!({"groupName": group, "subscriptionDataSet": [subscription]})
    });
    let body = serde_json::json!({"clientID": "c", "consumerDataSet": consumers});
    let heartbeat = RemotingCommand::request(request_code::HEART_BEAT).with_body(body.to_string());
    admin.call(&addr, heartbeat).await.unwrap();
    admin
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_few_requests_give_what_rocketmq_gives_group_by_group() {
    let cluster = Cluster::start().await;
    let _online = fill(&cluster).await;
    let (relay, switches) = Relay::start(&cluster).await;
    for (args, expected) in [
        ("consumerProgress", "g31 0 OFFLINE 0 -21"),
        ("topicList -c", "unread g1"),
        ("statsAll", "orders g2 8"),
        (
            "brokerConsumeStats -b broker-a",
            "orders g31 broker-a 1 5 0 5",
        ),
    ] {
        let run = |is_rocketmq| {
            switches.is_rocketmq.store(is_rocketmq, Relaxed);
            switches.requests.store(0, Relaxed);
            let ran = cluster.run(&format!("{args} -n {}", relay.local_addr()));
            assert_eq!(ran.err, "", "{args}");
            Vec::from_iter(ran.out.split_whitespace()).join(" ")
        };
        let new = run(false);
        assert!(new.contains(expected), "{args}: {new}");
        assert!(switches.requests.load(Relaxed) < GROUPS / 2, "{args}");
        // Rates and the use of the disk may change between two runs.
        assert!(
            (0..5).any(|_| run(true) == run(false)),
            "{new}\n{}",
            run(true)
        );
    }
    let check = cluster.run("check -l 1").out;
    let finding = "g0 has a lag of 10 messages, and 1 consumer is connected";
    assert!(check.contains(finding), "{check}");
    switches.is_busy.store(true, Relaxed);
    let busy = cluster.run(&format!("consumerProgress -n {}", relay.local_addr()));
    assert!(
        busy.err.contains("too busy"),
        "it is not taken for RocketMQ"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_report_shows_its_progress_at_a_terminal_only() {
    let cluster = Cluster::start().await;
    let _online = fill(&cluster).await;
    let (relay, switches) = Relay::start(&cluster).await;
    let addr = relay.local_addr();
    let args = format!("consumerProgress -n {addr}");
    switches.is_slow.store(true, Relaxed);
    let piped = cluster.out(&args);
    switches.is_slow.store(true, Relaxed);
    assert_eq!(
        at_terminal(cluster.command(&args)),
        format!("\r\x1b[Kreading the lags of {addr}: 50 %\r\x1b[K{piped}")
    );
    cluster.stop().await;
}
