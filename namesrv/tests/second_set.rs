//! Two sets want one name.

mod support;

use std::time::{Duration, Instant};

use raftmq_remoting::body::ClusterInfo;
use raftmq_remoting::header::{SetClaimHeader, extra};
use raftmq_remoting::{RemotingCommand, json, request_code};
use support::{PATIENCE, client, field, registration, send, start, table};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

#[tokio::test(flavor = "multi_thread")]
async fn a_set_that_does_not_answer_loses_its_name() {
    let fixture = start("").await;
    let master = |addr, set_id: &str, founded_ms| {
        let claim = SetClaimHeader {
            set_id: set_id.to_owned(),
            has_leader: true,
            generation: 0,
            has_messages: false,
            founded_ms,
            members: 1,
        };
        let body = table(1, &["T1", "T2"]).encode();
        registration("b", 0, addr)
            .with_header(&claim)
            .with_body(body)
    };
    // The old master registers through a relay, which then keeps the connection and passes nothing on.
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut kept = TcpStream::connect(fixture.server.local_addr())
        .await
        .unwrap();
    let (old_client, relay_addr) = (client(), relay.local_addr().unwrap());
    let relays = async {
        let (mut from_old, _) = relay.accept().await.unwrap();
        tokio::io::copy_bidirectional(&mut from_old, &mut kept).await
    };
    tokio::select! {
        answer = send(&old_client, relay_addr, master("old:1", "old", 1)) => assert_eq!(answer.code, 0),
        ended = relays => panic!("{ended:?}"),
    }

    let refusal = fixture.call(master("new:1", "new", 2)).await;
    assert_eq!(field(&refusal, extra::NAME_HELD_BY), Some("old:1"));
    let end = Instant::now() + PATIENCE;
    while fixture.call(master("new:1", "new", 2)).await.code != 0 {
        assert!(Instant::now() < end, "the silent set keeps the name");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let route = fixture.route("T1").await.unwrap();
    assert_eq!(route.broker_datas[0].broker_addrs[&0], "new:1");
    let _ = kept.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_broker_is_listed_until_it_has_joined_its_successor() {
    let fixture = start("").await;
    let broker = |addr, set_id: &str| {
        let claim = SetClaimHeader {
            set_id: set_id.to_owned(),
            ..SetClaimHeader::default()
        };
        let body = table(1, &["T1", "T2"]).encode();
        registration("b", 0, addr)
            .with_header(&claim)
            .with_body(body)
    };
    let refused = async || {
        let request = RemotingCommand::request(request_code::GET_BROKER_CLUSTER_INFO);
        let body = fixture.call(request).await.body.to_bytes();
        let info: ClusterInfo = json::from_slice(&body).unwrap();
        let addrs = Vec::from_iter(info.refused_brokers.into_values().flatten());
        (addrs, info.replaced_by.get("b").cloned())
    };
    let successor = broker("new:1", "new").with_ext(extra::REPLACED_SETS, "old");
    assert_eq!(fixture.call(successor).await.code, 0);
    assert_ne!(fixture.call(broker("old:1", "old")).await.code, 0);
    let listed = (vec!["old:1".to_owned()], Some("new:1".to_owned()));
    assert_eq!(refused().await, listed);
    assert_eq!(fixture.call(broker("old:1", "new")).await.code, 0);
    assert_eq!(refused().await, (Vec::new(), None));
}
