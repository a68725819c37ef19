//! Name servers learn of a deleted topic from its set, without a request of the administrator.

use crate::admin::large_tables::add_topics;
use crate::harness::{Names, TestBroker, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn a_name_server_forgets_a_deleted_topic_of_a_small_or_large_table() {
    let names = Names::start().await;
    let (addr, client) = (names.addr(), names.client());
    let broker = TestBroker::start_with(move |config| {
        config.namesrv_addr = addr.clone();
        config.register_period_ms = 3_600_000;
    })
    .await;
    for others in [2, 600] {
        add_topics(broker.service().set(), others).await;
        for topic in ["T", "%RETRY%G"] {
            broker.put_topic(topic, &[]).await;
            names.until_routed(topic).await;
            broker.delete_topic(topic).await;
            eventually("it has no route", async || {
                client.route(topic).await.is_none()
            })
            .await;
            assert!(client.route("t1").await.is_some());
        }
    }
}
