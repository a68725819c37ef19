//! Pops that begin while earlier ones are not committed. The tests hold commits back by stopping both followers inside a long
//! lease.

use raftmq_broker::Config;
use raftmq_remoting::RemotingCommand;
use raftmq_remoting::codes::{request, response};
use tokio::task::JoinHandle;

use crate::harness::{Client, Cluster, Got, Send, eventually, got, pop};

/// A leader with messages "0", "1", … in one queue. Group G has popped and acknowledged "0".
pub struct HeldSet {
    pub cluster: Cluster,
    pub leader: usize,
    pub client: Client,
}

/// The lease outlasts the test.
pub fn long_lease(config: &mut Config) {
    (config.election_min_ms, config.election_max_ms) = (100_000, 120_000);
    config.ack_timeout_ms = 60_000;
}

impl HeldSet {
    pub async fn start(change: fn(&mut Config), messages: usize) -> Self {
        let cluster = Cluster::start_with(change).await;
        let leader = cluster.wait_for_leader().await;
        let client = cluster.client(leader);
        for n in 0..messages {
            let send = Send::to("T").queue(0).body(n.to_string());
            client.invoke_ok(&send).await;
            if n == 0 {
                // This pop gives the group its first offset in every queue.
                got(&client.invoke(pop(&[])).await)[0].ack(&client).await;
            }
        }
        Self {
            cluster,
            leader,
            client,
        }
    }

    pub fn followers(&self) -> [usize; 2] {
        [(self.leader + 1) % 3, (self.leader + 2) % 3]
    }

    pub async fn hold_commits(&mut self) {
        for follower in self.followers() {
            self.cluster.stop_one(follower).await;
        }
    }

    pub async fn release_commits(&mut self) {
        for follower in self.followers() {
            self.cluster.start_one(follower).await;
        }
    }

    pub fn ask(&self, request: RemotingCommand) -> JoinHandle<RemotingCommand> {
        let client = self.cluster.client(self.leader);
        tokio::spawn(async move { client.invoke(request).await })
    }

    async fn peek(&self) -> Vec<Got> {
        let fields = [
            ("consumerGroup", "G"),
            ("topic", "T"),
            ("queueId", "0"),
            ("maxMsgNums", "1"),
        ];
        got(&self.client.ask(request::PEEK_MESSAGE, &fields).await)
    }

    /// Waits until a peek shows this message as the next one.
    pub async fn next_is(&self, body: &str) {
        let is_next = async || bodies(&self.peek().await) == [body];
        eventually("a peek shows the next message", is_next).await;
    }

    /// The group's applied offset at the leader, and its messages in flight.
    pub fn applied(&self) -> (Option<i64>, usize) {
        let state = self.cluster.service(self.leader).set().state();
        (state.offset("G", "T", 0), state.popped().messages())
    }
}

pub fn pop_one(own: &[(&str, &str)]) -> RemotingCommand {
    pop(&[&[("maxMsgNums", "1"), ("pollTime", "60000")], own].concat())
}

pub fn bodies(all: &[Got]) -> Vec<&str> {
    all.iter().map(|one| one.message.body.as_str()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn rounds_overlap_and_are_answered_after_their_commit() {
    let mut set = HeldSet::start(long_lease, 5).await;
    set.hold_commits().await;
    let mut pops = Vec::new();
    for next in ["2", "3", "4"] {
        pops.push(set.ask(pop_one(&[])));
        set.next_is(next).await;
    }
    assert!(!pops.iter().any(JoinHandle::is_finished));
    assert_eq!(set.applied(), (Some(1), 0));
    set.release_commits().await;
    for (pop, body) in pops.into_iter().zip(["1", "2", "3"]) {
        assert_eq!(bodies(&got(&pop.await.unwrap())), [body]);
    }
    assert_eq!(set.applied(), (Some(4), 3));
    set.cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn uncommitted_pops_count_for_the_limit_of_messages_in_flight() {
    let change = |config: &mut Config| {
        long_lease(config);
        config.pop_inflight_threshold = 2;
    };
    let mut set = HeldSet::start(change, 5).await;
    set.hold_commits().await;
    let first = set.ask(pop_one(&[]));
    set.next_is("2").await;
    let second = set.ask(pop_one(&[]));
    let is_blocked = async || set.peek().await.is_empty();
    eventually("the queue hands out nothing", is_blocked).await;
    set.release_commits().await;
    assert_eq!(bodies(&got(&first.await.unwrap())), ["1"]);
    assert_eq!(bodies(&got(&second.await.unwrap())), ["2"]);
    assert_eq!(set.applied(), (Some(3), 2));
    set.cluster.stop().await;
}

/// The entry of the first pop times out and is committed later. Its message is in flight then, and the next pop goes on behind it.
#[tokio::test(flavor = "multi_thread")]
async fn a_round_with_an_unknown_outcome_keeps_its_messages() {
    let change = |config: &mut Config| {
        long_lease(config);
        config.ack_timeout_ms = 20_000;
    };
    let mut set = HeldSet::start(change, 3).await;
    set.hold_commits().await;
    let answer = set.client.invoke(pop_one(&[])).await;
    assert_ne!(answer.code, response::SUCCESS);
    set.next_is("2").await;
    set.release_commits().await;
    eventually("it is applied", async || set.applied() == (Some(2), 1)).await;
    assert_eq!(bodies(&got(&set.client.invoke(pop_one(&[])).await)), ["2"]);
    set.cluster.stop().await;
}
