//! A leader without its lease may be replaced already. It confirms no write, and still reports what it knows.

use futures_util::future::join_all;
use raftmq_proto::rocketmq::{Code, EndTransactionRequest};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;

use crate::grpc::grpc_client::{self, named};
use crate::harness::{Client, Cluster, Send, command, eventually};

/// Writes that store no entry.
fn writes() -> Vec<RemotingCommand> {
    let with_body = |code, body: &str| command(code, &[]).with_body(body.as_bytes().to_vec());
    let unlock = r#"{"consumerGroup":"G","clientId":"c","mqSet":[{"topic":"T","brokerName":"broker-a","queueId":0}]}"#;
    let undecided = [
        ("producerGroup", "PG"),
        ("tranStateTableOffset", "0"),
        ("commitLogOffset", "0"),
        ("commitOrRollback", "0"),
        ("fromTransactionCheck", "false"),
        ("msgId", "M"),
    ];
    vec![
        with_body(request::UNLOCK_BATCH_MQ, unlock),
        with_body(
            request::UPDATE_AND_CREATE_TOPIC_LIST,
            r#"{"topicConfigList":[]}"#,
        ),
        with_body(
            request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST,
            r#"{"groupConfigList":[]}"#,
        ),
        with_body(request::UPDATE_BROKER_CONFIG, ""),
        command(request::DELETE_EXPIRED_COMMITLOG, &[]),
        command(request::END_TRANSACTION, &undecided),
        command(request::ATTACH, &[("action", "release")]),
        command(request::RAFT_FINALIZE_UPGRADE, &[]),
    ]
}

/// The response code of each request, and that of a gRPC producer's undecided transaction.
async fn codes(client: &Client, addr: &str) -> (Vec<i32>, Code) {
    let remoting = join_all(writes().into_iter().map(|write| client.invoke(write)));
    let grpc = async {
        let mut client = grpc_client::Client::new(addr, "c").await;
        let undecided = client.ask(EndTransactionRequest {
            topic: Some(named("T")),
            transaction_id: "0-0-M".to_owned(),
            ..Default::default()
        });
        let response = client.stub.end_transaction(undecided).await.unwrap();
        response.into_inner().status.unwrap().code()
    };
    let (responses, grpc) = tokio::join!(remoting, grpc);
    (responses.iter().map(|one| one.code).collect(), grpc)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cut_off_leader_confirms_no_write_and_still_reports() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.wait_for_leader().await;
    let addr = cluster.addr(leader);
    let client = cluster.client(leader);
    client.invoke_ok(Send::to("T")).await;
    let all = |code| vec![code; writes().len()];
    assert_eq!(
        codes(&client, &addr).await,
        (all(response::SUCCESS), Code::Ok)
    );

    let leader = cluster.wait_for_leader().await;
    for follower in (0..3).filter(|n| *n != leader) {
        cluster.stop_one(follower).await;
    }
    let (client, service) = (cluster.client(leader), cluster.service(leader));
    let replica = &service.set().replica;
    eventually("the lease runs out", async || !replica.is_serving()).await;
    // An operator needs these most when the majority is gone.
    for code in [request::GET_TOPIC_CONFIG, request::RAFT_STATUS] {
        assert_eq!(
            client.ask(code, &[("topic", "T")]).await.code,
            response::SUCCESS,
            "{code}"
        );
    }
    assert_eq!(
        codes(&client, &service.addr().to_string()).await,
        (
            all(response::SERVICE_NOT_AVAILABLE),
            Code::InternalServerError
        )
    );
    cluster.stop().await;
}
