mod deleted_topics;
mod large_tables;
mod member_name_servers;
mod name_server_restarts;
mod name_servers;
mod second_sets;

use crate::harness::{Names, TestBroker, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn the_master_is_registered_with_its_topics() {
    let server = Names::start().await;
    let (addr, client) = (server.addr(), server.client());
    let mut broker = TestBroker::start_with(move |c| c.namesrv_addr = addr.clone()).await;
    server.until_routed("TBW102").await;
    let data = client.route("TBW102").await.unwrap();
    assert_eq!(data.broker_datas[0].broker_addrs[&0], broker.addr());
    assert_eq!(data.broker_datas[0].broker_name, "broker-a");
    // A new topic is announced at once, not with the next period.
    broker.send("Brand-new", "x").await;
    server.until_routed("Brand-new").await;
    assert_eq!(
        client.route("Brand-new").await.unwrap().queue_datas[0].write_queue_nums,
        4
    );
    broker.stop().await;
    eventually("the broker is gone", async || {
        client.route("TBW102").await.is_none()
    })
    .await;
    server.shutdown().await;
}
