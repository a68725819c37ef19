//! Replicas that never got the oldest part of the log, and what was still to be delivered from there.

use std::time::{Duration, Instant};

use raftmq_broker::{Config, Founding, Service};
use raftmq_remoting::codes::response;
use tempfile::TempDir;

use crate::free_port::free_port;
use crate::harness::{Client, Pull, Send, TestBroker, config, records, remark};
use crate::replicas::transfer;
use crate::retention::{SMALL, fill, range, small};
use crate::transactions::{half, send_half};

/// Delayed messages wait for long enough to be sent before a replica joins, and to be delivered after it leads.
fn slow_levels(config: &mut Config) {
    small(config);
    let levels = [("messageDelayLevel".to_owned(), "25s 1s".to_owned())];
    config.delay_levels = Config::from_map(levels.into()).unwrap().0.delay_levels;
}

/// Joining, handing over and delivery take their time.
async fn eventually<F: Future<Output = bool>>(what: &str, mut is_so: impl FnMut() -> F) {
    let end = Instant::now() + Duration::from_secs(90);
    while !is_so().await {
        assert!(Instant::now() < end, "{what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn send_delayed(client: &Client, topic: &str, level: &str, body: &str) {
    let delayed = Send::to(topic).properties(&[("DELAY", level)]).body(body);
    let answer = client.invoke(delayed.command()).await;
    assert_eq!(answer.code, response::SUCCESS, "{}", remark(&answer));
}

async fn delivered(client: &Client, topic: &str) -> Vec<String> {
    let answer = client.invoke(Pull::of(topic).command()).await;
    records(&answer).into_iter().map(|m| m.body).collect()
}

/// The second replica of a set of one, once it votes.
pub struct Second {
    pub service: Service,
    _dir: TempDir,
}

pub async fn second(first: &TestBroker) -> Second {
    let founder = first.service().set().replica.clone();
    // After a restart it tells the set first where it is now.
    let peer_addr = || founder.role().me.peer_addr.clone();
    eventually("the founder is found", || async {
        tokio::net::TcpStream::connect(peer_addr()).await.is_ok()
    })
    .await;
    let dir = TempDir::new().unwrap();
    let mut config = config(&dir);
    slow_levels(&mut config);
    config.raft_peers = format!("n0-{};n1-127.0.0.1:{}", peer_addr(), free_port());
    config.raft_self_id = "n1".to_owned();
    let service = Service::start(config, Founding::FromPeers).await.unwrap();
    eventually("it votes", || async {
        founder.add_voter("n1").await.is_ok()
    })
    .await;
    Second { service, _dir: dir }
}

/// Lets a replica lack the first part of its log, as if it had joined with a later state. Where it begins then.
async fn begin_later(service: &Service) -> u64 {
    let replica = &service.set().replica;
    eventually("the log could begin later", || async {
        replica.boundaries().len() >= 2
    })
    .await;
    let place = replica.boundaries()[1].position;
    replica.trim_alone(place);
    eventually("it begins later", || async {
        replica.log_range().0 as u64 == place
    })
    .await;
    place
}

pub async fn lead(from: &Service, to: &Service, name: &str) {
    transfer(from, name).await;
    eventually("the other one serves", || async { to.set().leads() }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_joins_behind_damage_delivers_what_was_delayed_before_it() {
    let mut first = TestBroker::start_with(slow_levels).await;
    send_delayed(&first.client, "Later", "1", "early").await;
    fill(&first.client, "T", 60).await;
    first.stop().await;
    // The third segment: one message of `T`.
    let segments = first.store_dir().join("commitlog").join("segments");
    let path = segments.join(format!("{:020}", 2 * SMALL));
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[30_000] ^= 1;
    std::fs::write(&path, bytes).unwrap();
    first.start_again().await;

    let second = second(&first).await;
    let began = second.service.set().replica.log_range().0 as u64;
    assert!(began > 2 * SMALL, "{began}");
    assert!(range(second.service.set()).0 > 0);
    lead(first.service(), &second.service, "n1").await;
    let client = Client::new(&second.service.addr().to_string());
    eventually("the delayed message comes", || async {
        delivered(&client, "Later").await == ["early"]
    })
    .await;
    client.close();
    second.service.stop().await.unwrap();
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_without_delayed_messages_hands_over_to_one_that_has_them() {
    let mut first = TestBroker::start_with(slow_levels).await;
    let second = second(&first).await;
    send_delayed(&first.client, "Later", "1", "early").await;
    fill(&first.client, "T", 60).await;
    let place = begin_later(&second.service).await;
    let late = second.service.set();
    transfer(first.service(), "n1").await;
    eventually("nothing pends where it has no log", || async {
        late.state().timers().before(place).unwrap().is_empty()
    })
    .await;
    eventually("the first one leads", || async {
        first.service().set().leads()
    })
    .await;
    eventually("the delayed message comes", || async {
        delivered(&first.client, "Later").await == ["early"]
    })
    .await;
    second.service.stop().await.unwrap();
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delayed_and_half_messages_that_no_replica_has_are_given_up_alone() {
    let first = TestBroker::start_with(slow_levels).await;
    let second = second(&first).await;
    send_half(&first.client, &half("T", "half")).await;
    for _ in 0..300 {
        send_delayed(&first.client, "Later", "1", "lost").await;
    }
    fill(&first.client, "T", 60).await;
    let place = begin_later(&second.service).await;
    // The only one that has them leaves the set.
    let leader = first.service().set().replica.clone();
    let last = second.service.set();
    eventually("the one that has them is removed", || async {
        // A leader hands over first, and the next one takes it out, unless it has given the leadership back meanwhile.
        let removed = last.replica.remove_replica("n0", true).await;
        removed.is_ok() || leader.remove_replica("n0", true).await.is_ok()
    })
    .await;
    eventually("the last one leads", || async { last.leads() }).await;
    eventually("nothing pends where there is no log", || async {
        let halves = last.state().transactions(0, 10).unwrap();
        let timers = last.state().timers().before(place).unwrap();
        timers.is_empty() && halves.iter().all(|half| half.position as u64 >= place)
    })
    .await;
    let client = Client::new(&second.service.addr().to_string());
    send_delayed(&client, "Soon", "2", "soon").await;
    eventually("others are delivered", || async {
        delivered(&client, "Soon").await == ["soon"]
    })
    .await;
    client.close();
    second.service.stop().await.unwrap();
}
