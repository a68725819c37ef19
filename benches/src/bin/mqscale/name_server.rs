//! One name server with many simulated brokers. They form sets of three, and each registers all topics.

use std::cell::Cell;
use std::net::Ipv4Addr;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use raftmq_benches::scale::Goal::{AtMost, NoGoal};
use raftmq_remoting::body::{BrokerData, RegisterBrokerBody};
use raftmq_remoting::header::RegisterBrokerRequestHeader;
use raftmq_remoting::message::body_crc;
use raftmq_remoting::version::CURRENT_VERSION;
use raftmq_remoting::{RemotingCommand, request_code};
use raftmq_testbed::proc_stat::anonymous_memory;
use raftmq_testbed::system::free_port::free_port;
use tokio::time::{Instant, sleep_until};

use crate::Result;
use crate::client::{Client, TIMEOUT, ensure, retry};
use crate::cluster::Cluster;
use crate::report::{Report, within};
use crate::requests::{self, QUEUES, topic};
use crate::steady::{SteadySends, p99_ms};

const TOPICS: usize = 10_000;
const REPLICAS: usize = 3;
/// The default of `registerNameServerPeriod`. One period is measured.
const PERIOD: Duration = Duration::from_secs(30);
const ROUTE_QUERIES: usize = 3_000;
const ELECTIONS: usize = 7;

struct Brokers<'a> {
    client: &'a Client,
    /// The registration in each of two terms.
    bodies: [Bytes; 2],
    /// The term of each set, which is also the number of its leading replica.
    terms: Vec<Cell<usize>>,
    /// Nobody listens there.
    port: u16,
}

pub async fn measure(cluster: &Cluster, size: usize, report: &Report) -> Result {
    let (client, sets) = (&cluster.client, size.div_ceil(REPLICAS));
    let name_server = &client.name_servers[0];
    let brokers = Brokers {
        client,
        bodies: [0, 1].map(registration),
        terms: vec![Cell::new(0); sets],
        port: free_port(),
    };
    let first = async {
        for broker in 0..sets * REPLICAS {
            brokers.register(broker).await?;
        }
        let route = client.route_at(name_server, &topic(TOPICS - 1)).await?;
        ensure(route.queue_datas.len() == sets, "a route lacks a set")
    };
    report
        .step("all brokers register, one after the other", first)
        .await?;

    let steady = SteadySends::start(cluster).await?;
    let (registrations, routes, elections) = tokio::join!(
        spread(sets * REPLICAS, |broker| brokers.register(broker)),
        spread(ROUTE_QUERIES, |n| client.call_at(
            name_server,
            0,
            requests::route(&topic(n * TOPICS / ROUTE_QUERIES))
        )),
        spread(ELECTIONS.min(sets), |set| within(
            report.limit,
            brokers.elect(set)
        )),
    );
    report.figure(
        "p99 of a registration",
        "ms",
        NoGoal,
        p99_ms(&registrations),
    );
    report.figure("p99 of a route", "ms", AtMost(50.0), p99_ms(&routes));
    report.figure(
        "a new leader is in the routes, slowest",
        "ms",
        AtMost(1000.0),
        p99_ms(&elections),
    );
    let memory = cluster
        .name_server
        .as_ref()
        .and_then(|process| anonymous_memory(process.pid()?));
    let memory = memory
        .map(|bytes| (bytes >> 20) as f64)
        .ok_or_else(|| "it has ended".into());
    report.figure("anonymous memory of the name server", "MiB", NoGoal, memory);
    steady
        .finish(cluster, report, "registrations", NoGoal)
        .await
}

/// Starts `count` calls evenly over the period. Returns the latency of each from its due time; None if it failed.
async fn spread<T, F: Future<Output = Result<T>>>(
    count: usize,
    call: impl Fn(usize) -> F,
) -> Vec<Option<Duration>> {
    let (began, call) = (Instant::now(), &call);
    let calls = (0..count).map(|n| async move {
        let due = began + PERIOD * (n + 1) as u32 / (count + 1) as u32;
        sleep_until(due).await;
        call(n).await.ok().map(|_| due.elapsed())
    });
    join_all(calls).await
}

fn registration(term: i64) -> Bytes {
    let mut body = RegisterBrokerBody::default();
    let table = &mut body.topic_config_serialize_wrapper;
    table.data_version.state_version = term + 1;
    let configs = (0..TOPICS).map(|n| (topic(n), requests::topic_config(&topic(n), QUEUES)));
    table.topic_config_table = configs.collect();
    body.encode_compressed(CURRENT_VERSION)
}

impl Brokers<'_> {
    fn addr(&self, broker: usize) -> String {
        let host = Ipv4Addr::from_bits(Ipv4Addr::LOCALHOST.to_bits() + broker as u32);
        format!("{host}:{}", self.port)
    }

    async fn register(&self, broker: usize) -> Result {
        let (set, replica) = (broker / REPLICAS, broker % REPLICAS);
        let term = self.terms[set].get();
        let header = RegisterBrokerRequestHeader {
            broker_name: format!("simulated-{set}"),
            broker_addr: self.addr(broker),
            cluster_name: "Simulated".to_owned(),
            ha_server_addr: self.addr(broker),
            broker_id: if replica == term {
                0
            } else {
                replica as i64 + 1
            },
            compressed: true,
            body_crc32: body_crc(&self.bodies[term]) as i32,
            ..Default::default()
        };
        let request = RemotingCommand::request_with(request_code::REGISTER_BROKER, &header)
            .with_body(self.bodies[term].clone());
        self.client
            .call_at(&self.client.name_servers[0], broker + 1, request)
            .await
            .map(drop)
    }

    /// Registers a set's second replica as its leader, and waits until a route has it.
    async fn elect(&self, set: usize) -> Result {
        let leader = set * REPLICAS + 1;
        self.terms[set].set(1);
        retry(TIMEOUT, || self.register(leader)).await?;
        let leads = |set: &BrokerData| set.broker_addrs.get(&0) == Some(&self.addr(leader));
        retry(TIMEOUT, || async {
            let route = self
                .client
                .route_at(&self.client.name_servers[0], &topic(0))
                .await?;
            ensure(
                route.broker_datas.iter().any(leads),
                "the route has the old leader",
            )
        })
        .await
    }
}
