//! A dead letter that is confirmed is stored.

use raftmq_proto::rocketmq::{
    ChangeInvisibleDurationRequest, Code, ForwardMessageToDeadLetterQueueRequest,
};

use crate::grpc::grpc_client::{Client, message, named, own, seconds};
use crate::harness::TestBroker;

/// A client renews the invisible time while it gives up on the message. Both requests claim it.
#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_is_stored_while_its_invisible_time_is_changed() {
    const ROUNDS: i64 = 40;
    let mut broker = TestBroker::start().await;
    broker.create_group("G").await;
    let mut client = Client::new(&broker.addr(), "c").await;
    for round in 0..ROUNDS {
        let id = format!("{round:02}");
        client.send(message("T", &id, "dead")).await;
        let (_, got) = client.receive("T", 30).await;
        let receipt_handle = own(&got[0]).receipt_handle().to_owned();
        let renew = client.ask(ChangeInvisibleDurationRequest {
            group: Some(named("G")),
            topic: Some(named("T")),
            receipt_handle: receipt_handle.clone(),
            invisible_duration: Some(seconds(3600)),
            ..Default::default()
        });
        let give_up = client.ask(ForwardMessageToDeadLetterQueueRequest {
            group: Some(named("G")),
            topic: Some(named("T")),
            receipt_handle,
            message_id: id,
            ..Default::default()
        });
        let (mut one, mut other) = (client.stub.clone(), client.stub.clone());
        let (_, response) = tokio::join!(
            one.change_invisible_duration(renew),
            other.forward_message_to_dead_letter_queue(give_up)
        );
        let status = response.unwrap().into_inner().status.unwrap();
        assert_eq!(status.code(), Code::Ok);
        let stored = broker.service().set().queue_range("%DLQ%G", 0).1;
        assert_eq!(stored, round + 1);
    }
    broker.stop().await;
}
