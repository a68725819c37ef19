//! Sets of different clusters in one process keep their messages apart.

use raftmq_broker_core::set::topics::fifo_sets::FifoSets;
use raftmq_store::Command;

use super::*;

/// `a` and `b` are one cluster, and `c` belongs to another one.
fn by_cluster_name(config: &mut Config) {
    if config.name == "c" {
        config.cluster = "Test".to_owned();
    }
}

async fn assert_c_gets_nothing(process: &Host) {
    assert!(!homes(process, "a").await.contains('c'));
    let mut client = Client::new(&process.addr("a"), "c").await;
    for n in 0..24 {
        let mut grouped = message("F", &format!("id-{n}"), "x");
        let own = grouped.system_properties.as_mut().unwrap();
        own.message_group = Some(format!("group-{n}"));
        let sent = client.send(grouped).await;
        assert_eq!(sent.status.unwrap().code(), Code::Ok);
    }
    let in_order = |set| (0..8).map(move |id| process.services[set].set().queue_range("F", id).1);
    assert!(total(process, "b") > 0 && in_order("b").sum::<i64>() > 0);
    assert_eq!((total(process, "c"), in_order("c").sum::<i64>()), (0, 0));
}

async fn with_topics(change: impl Change) -> Host {
    let process = Host::start(&SETS, change).await;
    for name in SETS {
        put(&process.admin(name), &[WINDOW]).await;
        topic(&process.admin(name), "F", "FIFO").await.assert_ok();
    }
    process
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_with_another_cluster_name_gets_no_message() {
    let process = with_topics(by_cluster_name).await;
    assert_c_gets_nothing(&process).await;
    let route = process.admin("a").route("T").await;
    assert_eq!(route.unwrap().broker_datas.len(), 2);

    // Older programs have stored such lists.
    let a = process.services["a"].set();
    let lists = [("homeSets", "T"), ("fifoSets", "F")].map(|(namespace, key)| Command::PutKv {
        namespace: namespace.to_owned(),
        key: key.to_owned(),
        value: json!({"partners": SETS, "sets": SETS}).to_string(),
    });
    let stored = a.proposed(a.commands(lists.into(), a.own_deadline())).await;
    stored.unwrap().unwrap();
    assert_c_gets_nothing(&process).await;
    eventually("the stored list is corrected", async || {
        !FifoSets::stored(a, "F").unwrap().sets.contains("c")
    })
    .await;
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_set_with_other_name_servers_gets_no_message() {
    let names = [Names::start().await, Names::start().await];
    let ports = [0, 1].map(|n| names[n].local_addr().port());
    let process = with_topics(move |config| {
        config.namesrv_addr = format!("127.0.0.1:{}", ports[usize::from(config.name == "c")]);
    })
    .await;
    assert_c_gets_nothing(&process).await;
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_topic_gets_no_consumer_offsets_from_another_cluster() {
    let process = Host::start(&SETS, by_cluster_name).await;
    let c = process.admin("c");
    put(&c, &[]).await;
    c.create_group("G").await;
    c.commit("G", "T", 0).await;
    put(&process.admin("a"), &[]).await;
    let state = process.services["a"].set().state();
    assert_eq!(state.offset("G", "T", 0), None);
    process.stop().await;
}
