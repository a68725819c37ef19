//! A disk that is too full, or damaged: what is refused, and what goes on.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use raftmq_remoting::codes::{request, response};

use crate::harness::{
    Pull, ResponseExt, SMALL, Send, TestBroker, command, eventually, records, small,
    timers_are_done,
};
use crate::retention::{fill, range};

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_refuses_messages_and_recovers() {
    let broker = TestBroker::start().await;
    broker.send("T", "before").await;
    let delayed = Send::to("T").properties(&[("DELAY", "1")]).body("later");
    broker.invoke_ok(&delayed).await;
    // The next look at the disk, which has room, takes it back: tried until a send falls in between.
    let refused = eventually("a send is refused", async || {
        broker.service().set().replica.set_full(true);
        let answer = broker.invoke(Send::to("T")).await;
        (answer.code == response::SERVICE_NOT_AVAILABLE).then_some(answer)
    });
    refused.await.assert_remark_has("disk is full");
    assert_eq!(
        broker.pull("T", 0).await.code,
        response::SUCCESS,
        "reads go on"
    );
    eventually("messages are taken again", async || {
        broker.invoke(Send::to("T").body("after")).await.code == response::SUCCESS
    })
    .await;
    eventually("the delayed message has come", async || {
        let all = records(&broker.pull("T", 0).await);
        all.iter().any(|m| m.body == "later")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_above_the_warning_level_takes_no_messages_but_all_else() {
    // There is no disk of which less than a hundredth is used.
    let broker = TestBroker::start_with(|c| c.disk_warning = 1).await;
    broker
        .until_code(Send::to("T"), response::SERVICE_NOT_AVAILABLE)
        .await;
    let oneway = Send::to("T").command();
    broker.oneway(oneway).await;
    // The broker measures the disk once a second, and nothing shows that it has done so.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    let answer = broker.invoke(Send::to("T")).await;
    assert_eq!(
        answer.code,
        response::SERVICE_NOT_AVAILABLE,
        "still, after the next look"
    );
    broker.create_group("G").await;
    let commit = [
        ("consumerGroup", "G"),
        ("topic", "T"),
        ("queueId", "0"),
        ("commitOffset", "0"),
    ];
    broker
        .invoke_ok(command(request::UPDATE_CONSUMER_OFFSET, &commit))
        .await;
    let table = broker.runtime_info().await;
    assert_eq!(table.table["diskFull"], "true");
    assert!(table.table["commitLogDiskRatio"].parse::<f64>().unwrap() >= 0.01);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_is_emptied_though_delayed_messages_hold_it() {
    let mut broker = TestBroker::start_with(small).await;
    let delayed = Send::to("Later")
        .properties(&[("DELAY", "3")])
        .body("later");
    broker.invoke_ok(&delayed).await;
    fill(&broker.client, "T", 40).await;
    broker.stop().await;
    broker.replica.change = Arc::new(|config| {
        small(config);
        (config.disk_warning, config.clean_forcibly) = (1, true);
    });
    broker.start_again().await;
    eventually("the log begins later", async || {
        let broker = broker.service().set();
        broker.replica.log_range().0 > SMALL as i64 && range(broker).0 > 0
    })
    .await;
    let answer = broker.invoke(Send::to("T")).await;
    assert_eq!(
        answer.code,
        response::SERVICE_NOT_AVAILABLE,
        "messages are still refused"
    );
    broker.stop().await;
    broker.replica.change = Arc::new(small);
    broker.start_again().await;
    let bodies = broker.bodies("Later", 0, 1).await;
    assert_eq!(bodies, ["later"]);
    timers_are_done(broker.service()).await;
    assert_eq!(records(&broker.pull("Later", 0).await).len(), 1);
    broker.stop().await;
}

/// A byte of the oldest segment is another one.
fn damage(dir: &Path) {
    let log = dir.join("commitlog/segments");
    let mut files: Vec<_> = std::fs::read_dir(&log)
        .unwrap()
        .map(|f| f.unwrap().path())
        .filter(|f| f.extension().is_none())
        .collect();
    files.sort();
    let file = std::fs::File::options()
        .write(true)
        .read(true)
        .open(&files[0])
        .unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, SMALL / 2).unwrap();
    file.write_all_at(&[!byte[0]], SMALL / 2).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_message_is_an_error_and_not_the_end() {
    let mut broker = TestBroker::start_with(small).await;
    fill(&broker.client, "T", 40).await;
    broker.stop().await;
    damage(&broker.store_dir());
    broker.start_again().await;
    let mut codes = Vec::new();
    for offset in 0..40 {
        let pull = Pull::of("T").offset(offset).with("maxMsgNums", "1");
        let answer = broker.invoke(&pull).await;
        if answer.code == response::SYSTEM_ERROR {
            answer.assert_remark_has("cannot read the queue");
        }
        codes.push(answer.code);
    }
    assert!(codes.contains(&response::SYSTEM_ERROR), "{codes:?}");
    assert!(
        codes
            .iter()
            .all(|c| matches!(*c, response::SUCCESS | response::SYSTEM_ERROR)),
        "{codes:?}"
    );
    assert!(
        codes.iter().filter(|c| **c == response::SUCCESS).count() >= 30,
        "{codes:?}"
    );
    let sent = broker.send("T", "next").await;
    assert_eq!(sent.ext.get("queueOffset"), Some("40"));
    assert_eq!(broker.bodies("T", 40, 1).await, ["next"]);
    broker.stop().await;
}
