//! The console, the tools' tables and the metrics of messages that are in the tiered store only.

use raftmq_broker::config::MetricsExporter;
use raftmq_broker::{Config, Service};
use raftmq_bucket::Faults;
use raftmq_remoting::body::{ConsumeStats, TopicStatsTable};
use raftmq_remoting::codes::request;
use raftmq_remoting::json::from_slice;
use serde_json::{Value, json};

use crate::console::raw_http::Http;
use crate::console::{ask, change, console, get};
use crate::harness::{Client, Pull, eventually, records, send_back, with_console};
use crate::tiered::cold::ColdSet;
use crate::tiered::cold_lookups::position;
use crate::tiered::cold_pops::{broken, number, send};

/// The numbers of the messages that a search finds on all its pages.
async fn found(service: &Service, search: &str) -> Vec<i64> {
    let (mut numbers, mut after) = (Vec::new(), String::new());
    for _ in 0..1_000 {
        let page = get(service, &format!("{search}{after}")).await;
        assert_eq!(page["missing"], json!([]), "{page}");
        let rows = page["items"].as_array().unwrap().iter();
        numbers.extend(rows.map(|row| number(row["start"].as_str().unwrap())));
        let Some(next) = page["next"].as_str() else {
            assert_eq!(page["searched"]["complete"], true, "{page}");
            return numbers;
        };
        after = format!("&after={next}");
    }
    panic!("the search does not end: {numbers:?}");
}

async fn stored_ms(service: &Service, offset_id: &str) -> i64 {
    let message = get(
        service,
        &format!("/messages/broker-a/{}", position(offset_id)),
    )
    .await;
    message["stored"].as_str().unwrap().parse().unwrap()
}

async fn commit(client: &Client, offset: &str) {
    client.create_group("G").await;
    client.commit("G", "T", offset).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_console_browses_and_searches_cold_messages() {
    let cold = ColdSet::start_with(1, with_console).await;
    let (client, service) = (&cold.client(0), cold.service(0));
    let mut ids = send(client, 0..100, 1).await;
    tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    ids.extend(send(client, 100..150, 1).await);
    client.invoke(send_back(position(&ids[4]), "G", "-1")).await;
    cold.make_cold().await;
    send(client, 150..155, 1).await;

    let all = "/messages?topic=T&limit=40";
    assert_eq!(found(service, all).await, Vec::from_iter(0..155));
    assert_eq!(
        found(service, &format!("{all}&newest=true")).await,
        Vec::from_iter((0..155).rev())
    );
    assert_eq!(
        found(service, &format!("{all}&tag=ten")).await,
        Vec::from_iter((0..155).step_by(10))
    );
    let time = stored_ms(service, &ids[100]).await;
    assert_eq!(
        found(service, &format!("{all}&begin={time}")).await,
        Vec::from_iter(100..155)
    );
    let before = format!("{all}&newest=true&end={}", time - 1);
    assert_eq!(
        found(service, &before).await,
        Vec::from_iter((0..100).rev())
    );
    assert_eq!(found(service, "/messages?topic=T&key=k8").await, [8]);
    assert_eq!(
        found(service, &format!("/messages?id={}", ids[9])).await,
        [9]
    );
    assert_eq!(found(service, "/messages?id=ID4").await, [4, 4]);

    let path = format!("/messages/broker-a/{}", position(&ids[4]));
    let life = get(service, &format!("{path}/life")).await;
    assert_eq!(life["events"][1]["what"], "stored", "{life}");
    let request = format!("GET {path}/body");
    let mut body = Http::send(console(service), &request, "", "").await;
    let whole = format!("{:<1024}", 4);
    assert!(body.read_until(&whole).await.contains(&whole));

    commit(client, "155").await;
    let life = get(service, &format!("{path}/life")).await;
    assert!(life.to_string().contains("\"what\":\"dead\""), "{life}");
    let reset = json!({"topic": "T", "to": {"time": time.to_string()}});
    let preview = change(service, "POST /groups/G/reset?preview=true", reset).await;
    assert_eq!(preview["again"], "55", "{preview}");
}

#[tokio::test(flavor = "multi_thread")]
async fn views_show_offsets_while_the_bucket_fails_and_times_when_it_works() {
    fn with_metrics(config: &mut Config) {
        with_console(config);
        (config.metrics_exporter, config.http_port) = (MetricsExporter::Prom, 0);
    }
    let cold = ColdSet::start_with(1, with_metrics).await;
    let (client, service) = (&cold.client(0), cold.service(0));
    let ids = send(client, 0..20, 1).await;
    commit(client, "5").await;
    cold.make_cold().await;
    let tables = async || {
        let topic = client
            .ask(request::GET_TOPIC_STATS_INFO, &[("topic", "T")])
            .await;
        let topic: TopicStatsTable = from_slice(&topic.body.to_bytes()).unwrap();
        let (_, topic) = topic
            .offset_table
            .iter()
            .find(|(queue, _)| queue.queue_id == 0)
            .unwrap();
        let group = client
            .ask(request::GET_CONSUME_STATS, &[("consumerGroup", "G")])
            .await;
        let group: ConsumeStats = from_slice(&group.body.to_bytes()).unwrap();
        let (_, group) = group
            .offset_table
            .iter()
            .find(|(queue, _)| queue.queue_id == 0)
            .unwrap();
        assert_eq!(
            (topic.min_offset, topic.max_offset, group.consumer_offset),
            (0, 20, 5)
        );
        (topic.last_update_timestamp, group.last_timestamp)
    };

    let [failing, _] = broken();
    cold.bucket.set_faults(failing);
    let (_, metrics) = crate::http::get(service, "/metrics").await;
    let value = |name: &str| -> f64 {
        let line = metrics
            .lines()
            .find(|line| line.starts_with(name) && line.contains("\"T\""));
        line.unwrap().rsplit_once(' ').unwrap().1.parse().unwrap()
    };
    assert_eq!(value("rocketmq_consumer_lag_messages"), 15.0);
    assert!(value("rocketmq_consumer_lag_latency_milliseconds") > 0.0);
    assert_eq!(tables().await, (0, 0));
    for search in ["topic=T", "topic=T&key=k1"] {
        let page = get(service, &format!("/messages?{search}")).await;
        assert_eq!(page["searched"]["complete"], false, "{page}");
    }
    let one = format!("GET /messages/broker-a/{}", position(&ids[1]));
    assert_eq!(
        ask(console(service), &one, "", &Value::Null).await.code(),
        "busy"
    );

    cold.bucket.set_faults(Faults::default());
    eventually("the bucket is read again", async || {
        ask(console(service), &one, "", &Value::Null).await.status == 200
    })
    .await;
    let times = (
        stored_ms(service, &ids[19]).await,
        stored_ms(service, &ids[4]).await,
    );
    eventually("the tables have times", async || tables().await == times).await;
    let oldest = format!("\"oldest\":\"{}\"", stored_ms(service, &ids[0]).await);
    eventually("the topic's page has its oldest time", async || {
        get(service, "/topics/T")
            .await
            .to_string()
            .contains(&oldest)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cold_dead_letters_are_resent_once() {
    let cold = ColdSet::start_with(1, with_console).await;
    let (client, service) = (&cold.client(0), cold.service(0));
    let dead_letters = async |numbers| {
        for id in send(client, numbers, 1).await {
            client.invoke_ok(send_back(position(&id), "G", "-1")).await;
        }
    };
    dead_letters(0..60).await;
    cold.make_cold().await;
    dead_letters(60..62).await;
    assert_eq!(
        found(service, "/dead/G?limit=100").await,
        Vec::from_iter((0..62).rev())
    );

    let row = get(service, "/dead/G?key=k3").await["items"][0].take();
    let chosen = json!({"messages": [{"set": row["set"], "position": row["position"]}]});
    change(service, "POST /messages/resend", chosen).await;
    let by_key = change(
        service,
        "POST /dead/G/resend?preview=true",
        json!({"key": "k4"}),
    )
    .await;
    assert_eq!(by_key["messages"], "1");
    change(service, "POST /dead/G/resend", json!({})).await;
    let job = async || get(service, "/dead/G/resend").await["job"].take();
    eventually("the job is done", async || job().await["state"] == "done").await;
    assert_eq!(
        (&job().await["sent"], &job().await["skipped"]),
        (&json!("61"), &json!("0"))
    );
    let mut resent = Vec::new();
    while resent.len() < 62 {
        let pull = Pull::of("%RETRY%G").offset(resent.len() as i64);
        let pulled = records(&client.invoke(&pull).await);
        resent.extend(pulled.iter().map(|one| number(&one.body)));
    }
    assert_eq!(resent, [&[3, 0, 1, 2][..], &Vec::from_iter(4..62)].concat());

    // The marks do not pass to the dead letters of a new topic of this name.
    client
        .ask(request::DELETE_TOPIC_IN_BROKER, &[("topic", "%DLQ%G")])
        .await;
    dead_letters(100..170).await;
    cold.make_cold().await;
    let preview = change(service, "POST /dead/G/resend?preview=true", json!({})).await;
    assert_eq!(preview["messages"], "70", "{preview}");
}
