//! After a jump of queue offsets, running consumers skip no message that the set still has.

use raftmq_remoting::{RemotingClient, RemotingCommand, request_code, response_code};

use super::replaced_sets::{client, request, send, until_accepted};
use super::*;

struct Consumer {
    client: RemotingClient,
    addr: String,
    group: &'static str,
}

impl Consumer {
    fn new(machines: &LoopbackMachines, group: &'static str) -> Self {
        let (client, addr) = (client(), machines.addr(0));
        Self {
            client,
            addr,
            group,
        }
    }

    fn request(&self, code: i32, fields: &str) -> RemotingCommand {
        request(
            code,
            &format!("consumerGroup={} topic=T queueId=0 {fields}", self.group),
        )
    }

    async fn call(&self, request: RemotingCommand) -> RemotingCommand {
        self.client
            .invoke(&self.addr, request, PATIENCE)
            .await
            .unwrap()
    }

    async fn heartbeat(&self, kind: &str, model: &str) {
        let body = format!(
            r#"{{"clientID":"c","consumerDataSet":[{{"groupName":"{}","consumeType":"CONSUME_{kind}","messageModel":"{model}",
                "consumeFromWhere":"CONSUME_FROM_LAST_OFFSET","subscriptionDataSet":[{{"topic":"T","subString":"*"}}]}}]}}"#,
            self.group
        );
        assert_eq!(
            self.call(request(request_code::HEART_BEAT, "").with_body(body))
                .await
                .code,
            0
        );
    }

    /// Commits an offset, and returns the stored one.
    async fn commit(&self, offset: i64) -> Option<i64> {
        let commit = self.request(
            request_code::UPDATE_CONSUMER_OFFSET,
            &format!("commitOffset={offset}"),
        );
        let is_accepted = eventually("the group exists", async || {
            let response = self.call(commit.clone()).await;
            let is_refused = response
                .remark
                .is_some_and(|why| why.contains("resetOffsetByTime"));
            (response.code == 0 || is_refused).then_some(response.code == 0)
        })
        .await;
        let stored = self.offset(request_code::QUERY_CONSUMER_OFFSET).await;
        assert_eq!(is_accepted, stored == Some(offset));
        stored
    }

    async fn offset(&self, code: i32) -> Option<i64> {
        self.call(self.request(code, ""))
            .await
            .ext
            .get("offset")?
            .parse()
            .ok()
    }

    fn pull(&self, offset: i64) -> RemotingCommand {
        let fields = format!(
            "queueOffset={offset} maxMsgNums=1 sysFlag=4 commitOffset=0 suspendTimeoutMillis=0 subscription=* subVersion=0"
        );
        self.request(request_code::PULL_MESSAGE, &fields)
    }

    /// Pulls, and returns the offset to which the consumer is sent instead.
    async fn redirect(&self, offset: i64) -> Option<i64> {
        let response = self.call(self.pull(offset)).await;
        let next = response.ext.get("nextBeginOffset").unwrap().parse().ok();
        next.filter(|_| response.code == response_code::PULL_OFFSET_MOVED)
    }
}

async fn with_messages(count: usize, bytes: usize) -> LoopbackMachines {
    let mut machines = LoopbackMachines::with_name_server(
        1,
        &[
            "drainTimeout=0",
            "brokerName=a",
            "cleanResourceInterval=1000",
        ],
    );
    machines.start_as(0, &["--bootstrap"]);
    for _ in 0..count {
        until_accepted(&machines.addr(0), send(bytes)).await;
    }
    machines.status("a").await;
    machines
}

/// Restarts the broker as after a power cut, and sends a message. Returns the offset at which the queue has continued.
async fn jump(machines: &mut LoopbackMachines) -> i64 {
    // A new set reaches the version that can jump a moment after its start.
    machines.done("finalizeUpgrade -b a -y").await;
    machines.stop(0);
    let abort = "an earlier boot\nflushDiskType=ASYNC_FLUSH\n";
    std::fs::write(machines.store(0).join("abort"), abort).unwrap();
    machines.start_as(0, &["--bootstrap"]);
    let tool = Consumer::new(machines, "tool");
    until_accepted(&tool.addr, tool.request(request_code::GET_MAX_OFFSET, "")).await;
    let start = tool.offset(request_code::GET_MAX_OFFSET).await.unwrap();
    until_accepted(&tool.addr, send(1)).await;
    assert!(raftmq_remoting::offset_jump::is_after_jump(start));
    start
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_consumer_that_may_have_lost_retries_returns_to_the_stored_offset() {
    let mut machines = with_messages(20, 1).await;
    for (group, offset) in [
        ("running", 5),
        ("restarted", 5),
        ("done", 20),
        ("own", 5),
        ("all", 5),
        ("stubborn", 5),
    ] {
        let consumer = Consumer::new(&machines, group);
        consumer.heartbeat("PASSIVELY", "CLUSTERING").await;
        assert_eq!(consumer.commit(offset).await, Some(offset));
    }
    machines
        .until("topicList", |said| said.contains("%RETRY%stubborn"))
        .await;
    jump(&mut machines).await;

    // Its commit arrives before its heartbeat, and the first response to its pull is lost.
    let running = Consumer::new(&machines, "running");
    for _ in 0..2 {
        assert_eq!(running.commit(20).await, Some(5));
        assert_eq!(running.redirect(20).await, Some(5));
        running.heartbeat("PASSIVELY", "CLUSTERING").await;
    }
    assert_eq!(running.redirect(5).await, None);
    assert_eq!(running.redirect(12).await, None);
    assert_eq!(running.commit(12).await, Some(12));

    // Another member arrives later, with its offset from before the jump.
    let late = Consumer::new(&machines, "running");
    assert_eq!(late.commit(20).await, Some(12));
    assert_eq!(late.redirect(20).await, Some(12));

    let lost = Consumer::new(&machines, "lost");
    lost.heartbeat("PASSIVELY", "CLUSTERING").await;
    lost.commit(20).await;
    assert_eq!(lost.redirect(20).await, Some(0));

    let stubborn = Consumer::new(&machines, "stubborn");
    for expected in [Some(5), Some(5), Some(5), None] {
        assert_eq!(stubborn.redirect(20).await, expected);
    }
    for (group, kind, model, offset) in [
        ("restarted", "PASSIVELY", "CLUSTERING", 5),
        ("done", "PASSIVELY", "CLUSTERING", 23),
        ("own", "ACTIVELY", "CLUSTERING", 20),
        ("all", "PASSIVELY", "BROADCASTING", 20),
    ] {
        let consumer = Consumer::new(&machines, group);
        consumer.heartbeat(kind, model).await;
        assert_eq!(consumer.redirect(offset).await, None, "{group}");
        assert_eq!(consumer.commit(20).await, Some(20), "{group}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_before_the_first_heartbeat_earns_no_trust() {
    let mut machines = with_messages(20, 1).await;
    let start = jump(&mut machines).await;
    for (group, reached) in [("early", 20), ("fast", start + 1)] {
        let consumer = Consumer::new(&machines, group);
        assert_eq!(consumer.redirect(20).await, None);
        assert_eq!(consumer.redirect(reached).await, None);
        consumer.heartbeat("PASSIVELY", "CLUSTERING").await;
        assert_ne!(consumer.commit(reached).await, Some(reached));
        assert_eq!(consumer.redirect(reached).await, Some(0));
        assert_eq!(consumer.redirect(0).await, None);
        assert_eq!(consumer.commit(reached).await, Some(reached));
    }
}

/// A new group would get the whole queue while that has its first message.
async fn with_expired_messages() -> LoopbackMachines {
    let machines = with_messages(20, 128 << 10).await;
    machines
        .done("updateBrokerConfig -b a -k fileReservedTime -v 0")
        .await;
    let min = eventually("the first messages expire", async || {
        machines.done("deleteExpiredCommitLog -b a").await;
        let min = Consumer::new(&machines, "tool")
            .offset(request_code::GET_MIN_OFFSET)
            .await;
        min.filter(|min| *min > 0)
    })
    .await;
    machines
        .done("updateBrokerConfig -b a -k fileReservedTime -v 72")
        .await;
    assert!(min < 20);
    machines
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_began_at_the_end_returns_there_if_its_first_commit_is_lost() {
    let mut machines = with_expired_messages().await;
    let young = Consumer::new(&machines, "young");
    young.heartbeat("PASSIVELY", "CLUSTERING").await;
    assert_eq!(
        young.offset(request_code::QUERY_CONSUMER_OFFSET).await,
        None
    );
    machines
        .until("topicList", |said| said.contains("%RETRY%young"))
        .await;
    until_accepted(&young.addr, send(1)).await;
    jump(&mut machines).await;
    assert_eq!(
        Consumer::new(&machines, "young").redirect(21).await,
        Some(20)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_whose_creation_may_be_lost_reuses_no_offset() {
    let mut machines = with_messages(1, 1).await;
    let start = jump(&mut machines).await;
    machines.done("updateTopic -b a -t T -r 1 -w 2").await;
    let running = Consumer::new(&machines, "running");
    for (topic, queue) in [("T", "1"), ("CreatedBySend", "0")] {
        for _ in 0..3 {
            until_accepted(
                &running.addr,
                send(1).with_ext("b", topic).with_ext("e", queue),
            )
            .await;
        }
        machines.done("updateTopic -b a -t T -r 2 -w 2").await;
        let pull = running
            .pull(1)
            .with_ext("topic", topic)
            .with_ext("queueId", queue);
        let response = running.call(pull).await;
        assert_eq!(
            response.ext.get("nextBeginOffset"),
            Some(&*start.to_string()),
            "{topic}"
        );
        assert_eq!(
            response.ext.get("maxOffset"),
            Some(&*(start + 3).to_string()),
            "{topic}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_only_queue_keeps_its_messages_for_groups_after_a_jump() {
    let mut machines = with_messages(1, 1).await;
    let running = Consumer::new(&machines, "running");
    running.heartbeat("PASSIVELY", "CLUSTERING").await;
    running.commit(1).await;
    machines.done("updateTopic -b a -t T -r 1 -w 2").await;
    until_accepted(&running.addr, send(1).with_ext("e", "1")).await;
    jump(&mut machines).await;
    machines.done("updateTopic -b a -t T -r 2 -w 2").await;
    let running = Consumer::new(&machines, "running");
    let query = running
        .request(request_code::QUERY_CONSUMER_OFFSET, "")
        .with_ext("queueId", "1");
    assert_eq!(running.call(query).await.ext.get("offset"), Some("0"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pull_consumer_without_an_offset_starts_at_the_jump_instead_of_the_end() {
    let mut machines = with_expired_messages().await;
    let start = jump(&mut machines).await;
    for (group, offset, expected) in [("last", start + 1, Some(start)), ("earlier", 19, None)] {
        let consumer = Consumer::new(&machines, group);
        consumer.heartbeat("ACTIVELY", "CLUSTERING").await;
        assert_eq!(
            consumer.offset(request_code::QUERY_CONSUMER_OFFSET).await,
            None
        );
        assert_eq!(consumer.redirect(offset).await, expected, "{group}");
        assert_eq!(consumer.redirect(start).await, None);
        assert_eq!(consumer.redirect(start + 1).await, None);
    }
}
