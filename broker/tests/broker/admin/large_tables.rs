//! Sets with many topics, groups or queues: pages of their tables, and the console.

use std::collections::BTreeSet;
use std::sync::Arc;

use raftmq_broker_core::admin::views::lags::AskLags;
use raftmq_broker_core::set::BrokerSet;
use raftmq_broker_core::set::topics::creation::{MAX_TOPICS_OF_SET, default_group, plain_topic};
use raftmq_client::Admin;
use raftmq_remoting::codes::{request, response};
use raftmq_store::{Command, OffsetCommit};
use serde_json::Value;

use crate::console::get;
use crate::harness::{ResponseExt, Send, TestBroker, eventually, with_console};

async fn apply(set: &Arc<BrokerSet>, commands: impl Iterator<Item = Command>) {
    let mut commands = commands.peekable();
    while commands.peek().is_some() {
        let proposal = set.commands(commands.by_ref().take(500).collect(), set.own_deadline());
        set.proposed(proposal).await.unwrap().unwrap();
    }
}

/// Creates the topics `t0`, `t1`, ….
pub async fn add_topics(set: &Arc<BrokerSet>, count: usize) {
    let configs = (0..count).map(|n| plain_topic(&format!("t{n}"), 1, 6));
    apply(
        set,
        configs.map(|config| Command::PutTopic { config, now_ms: 1 }),
    )
    .await;
}

/// Creates the groups `g0`, `g1`, … with this offset in the first queue of `T`.
pub async fn add_groups(set: &Arc<BrokerSet>, count: usize, offset: i64) {
    let commands = (0..count).flat_map(|n| {
        let (group, topic) = (format!("g{n}"), "T".to_owned());
        let config = default_group(&group);
        let offsets = vec![OffsetCommit {
            group,
            topic,
            queue_id: 0,
            offset,
        }];
        [
            Command::PutGroup { config, now_ms: 1 },
            Command::CommitOffsets { offsets },
        ]
    });
    apply(set, commands).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn javas_way_of_paging_gets_every_row_while_the_table_changes() {
    let broker = TestBroker::start().await;
    let set = broker.service().set();
    for (code, [first, max, total, table]) in [
        (
            request::GET_ALL_TOPIC_CONFIG,
            [
                "topicSeq",
                "maxTopicNum",
                "totalTopicNum",
                "topicConfigTable",
            ],
        ),
        (
            request::GET_ALL_SUBSCRIPTIONGROUP_CONFIG,
            [
                "groupSeq",
                "maxGroupNum",
                "totalGroupNum",
                "subscriptionGroupTable",
            ],
        ),
    ] {
        let names =
            |body: &Value| BTreeSet::from_iter(body[table].as_object().unwrap().keys().cloned());
        let all = names(&broker.ask_ok(code, &[]).await.json());
        let (mut read, mut version) = (BTreeSet::new(), String::new());
        while read.len() < all.len() - 1 {
            let position = read.len().to_string();
            let page = broker
                .ask_ok(
                    code,
                    &[(first, &position), (max, "1"), ("dataVersion", &version)],
                )
                .await;
            assert_eq!(page.ext.get(total), Some(&*all.len().to_string()));
            let body: Value = page.json();
            assert!(names(&body).len() <= 2 && names(&body).is_disjoint(&read));
            assert!(version.is_empty() || body["dataVersion"] == version.parse::<Value>().unwrap());
            version = body["dataVersion"].to_string();
            read.extend(names(&body));
            add_topics(set, read.len()).await;
            add_groups(set, read.len(), 0).await;
        }
        assert_eq!(read, all);
        let forgotten = [
            (first, "3"),
            (max, "1"),
            ("dataVersion", r#"{"counter":-1}"#),
        ];
        assert_eq!(
            names(&broker.ask_ok(code, &forgotten).await.json()).first(),
            all.first()
        );
        let beyond = [(first, "99999"), ("dataVersion", &version)];
        assert!(names(&broker.ask_ok(code, &beyond).await.json()).is_empty());
        for invalid in [(first, "-1"), (max, "x"), ("dataVersion", "{")] {
            assert_eq!(
                broker.ask(code, &[invalid]).await.code,
                response::INVALID_PARAMETER
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_admin_client_joins_the_pages() {
    let broker = TestBroker::start().await;
    let (set, addr) = (broker.service().set(), broker.addr());
    add_topics(set, 2_100).await;
    add_groups(set, 2_100, 0).await;
    let admin = Admin::new(&addr).unwrap();
    assert_eq!(
        admin.topics_at(&addr).await.unwrap().len(),
        set.state().topic_count()
    );
    assert_eq!(
        admin.groups_at(&addr).await.unwrap().len(),
        set.state().group_count()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_joins_the_parts_of_a_large_set_which_samples_only_for_a_viewer() {
    let broker = TestBroker::start_with(with_console).await;
    let (service, set) = (broker.service(), broker.service().set());
    broker
        .put_topic(
            "T",
            &[("readQueueNums", "1000"), ("writeQueueNums", "1000")],
        )
        .await;
    broker.send("T", "x").await;
    add_groups(set, 70, 0).await;
    let question = |fields| broker.ask_with(request::ADMIN_QUESTION, fields, "{}");
    let first = question(&[("question", "groupProgress"), ("part", "0")]).await;
    assert_eq!(first.ext.get("parts"), Some("3"));
    let invalid = question(&[("question", "board"), ("part", "0"), ("parts", "0")]).await;
    assert_eq!(invalid.code, response::INVALID_PARAMETER);

    let (lags, clients) = (&service.door().lags, &service.door().clients);
    lags.sample(set, clients);
    broker.send("T", "x").await;
    eventually("both are applied", async || set.queue_range("T", 0).1 == 2).await;
    assert_eq!(get(service, "/groups").await["total"], 70);
    assert_eq!(get(service, "/topics").await["items"][0]["lag"], "140");
    lags.sample(set, clients);
    let course = lags.course(&AskLags {
        group: None,
        topic: None,
    });
    let sampled = Vec::from_iter(course.iter().filter_map(|point| point.lag));
    assert!(
        !sampled.contains(&70) && sampled.contains(&140),
        "{sampled:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_table_refuses_new_topics_and_serves_the_others() {
    let broker = TestBroker::start().await;
    let set = broker.service().set();
    broker.send("T", "before").await;
    add_topics(set, MAX_TOPICS_OF_SET - set.state().topic_count()).await;
    let addr = broker.service().addr().to_string();
    let admin = Admin::new(&addr).unwrap();
    let put = async |name| admin.create_topic_at(&addr, &plain_topic(name, 2, 6)).await;
    let refusal = "at most 390000 topics";
    assert!(put("new").await.unwrap_err().to_string().contains(refusal));
    broker
        .invoke(Send::to("new"))
        .await
        .assert_remark_has(refusal);
    put("t0").await.unwrap();
    broker.send("T", "after").await;
}
