//! UPDATE_BROKER_CONFIG: what an administrator changes at run time belongs to the set.

use std::time::{Duration, Instant};

use raftmq_broker::config::AckQuorum;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;

use crate::harness::{
    Client, Cluster, Names, Pull, ResponseExt, Send, TestBroker, eventually, remark, text,
};

async fn update(client: &Client, body: &str) -> RemotingCommand {
    client
        .ask_with(request::UPDATE_BROKER_CONFIG, &[], body)
        .await
}

async fn set(client: &Client, body: &str) {
    let answer = update(client, body).await;
    assert_eq!(
        answer.code,
        response::SUCCESS,
        "{body}: {}",
        remark(&answer)
    );
    assert!(answer.body.to_bytes().is_empty());
}

async fn shown(client: &Client) -> String {
    text(&client.ask(request::GET_BROKER_CONFIG, &[]).await)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_setting_is_in_force_at_once_and_after_a_restart() {
    let mut broker = TestBroker::start().await;
    set(
        &broker.client,
        "brokerRole=ASYNC_MASTER\nmaxMessageSize=2048\n",
    )
    .await;
    assert!(
        shown(&broker.client)
            .await
            .contains("brokerRole=ASYNC_MASTER\n")
    );
    let large = Send::to("T").body(vec![b'x'; 2049]).command();
    let answer = broker.invoke(large.clone()).await;
    answer.assert_code(response::MESSAGE_ILLEGAL);

    broker.restart().await;
    let config = broker.service().set().config();
    assert_eq!(
        (config.ack(), config.max_message_size),
        (AckQuorum::Leader, 2048)
    );
    drop(config);
    set(&broker.client, "brokerRole=\nmaxMessageSize=").await;
    let after = shown(&broker.client).await;
    assert!(after.contains("brokerRole=SYNC_MASTER\n"), "{after}");
    assert!(after.contains("maxMessageSize=4194304\n"), "{after}");
    broker.invoke_ok(large).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_is_taken_whole_or_not_at_all() {
    let mut broker = TestBroker::start().await;
    let answer = update(&broker.client, "ackQuorum=all\nlistenPort=1").await;
    answer.assert_code(response::INVALID_PARAMETER);
    answer.assert_remark_has("listenPort needs a restart");
    let answer = update(&broker.client, "ackQuorum=all\nackQourum=all").await;
    answer.assert_is(
        response::INVALID_PARAMETER,
        "unknown setting ackQourum; did you mean ackQuorum?",
    );
    let answer = update(&broker.client, "ackQuorum=most").await;
    answer.assert_remark_has("leader, majority or all");
    let answer = update(&broker.client, "configBlackList=x").await;
    answer.assert_code(response::NO_PERMISSION);
    assert!(shown(&broker.client).await.contains("ackQuorum=role\n"));
    set(&broker.client, "").await;
    set(&broker.client, "ackQuorum=all\nminInSyncReplicas=2").await;
    let now = shown(&broker.client).await;
    assert!(now.contains("ackQuorum=all\n") && now.contains("minInSyncReplicas=2\n"));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_belong_to_the_set_and_survive_a_failover() {
    let mut cluster = Cluster::start().await;
    let leader = cluster.wait_for_leader().await;
    // A replica that does not lead passes it on; the others' own are not touched.
    set(
        &cluster.client((leader + 1) % 3),
        "brokerRole=ASYNC_MASTER\ninSyncReplicas=2",
    )
    .await;
    let level = |n: usize| cluster.set(n).config().ack();
    assert_eq!(level(leader), AckQuorum::Leader, "in force when answered");
    eventually("every replica has it", async || {
        (0..3).all(|n| level(n) == AckQuorum::Leader)
    })
    .await;

    cluster.stop_one(leader).await;
    let next = cluster.wait_for_leader().await;
    assert_ne!(next, leader);
    assert_eq!(cluster.set(next).config().ack(), AckQuorum::Leader);
    set(&cluster.client(next), "brokerRole=").await;
    assert_eq!(cluster.set(next).config().ack(), AckQuorum::Majority);
    // One that was away learns of it.
    cluster.start_one(leader).await;
    let returned = cluster.set(leader);
    eventually("the returned replica has it", async || {
        returned.config().ack() == AckQuorum::Majority && returned.config().in_sync == 2
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_permission_is_shown_by_the_name_servers() {
    let name_server = Names::start().await;
    let (addr, routes) = (name_server.addr(), name_server.client());
    let mut broker = TestBroker::start_with(move |c| c.namesrv_addr = addr.clone()).await;
    broker.send("T", "x").await;

    let perm = async || Some(routes.route("T").await?.queue_datas.first()?.perm);
    eventually("the route is there", async || perm().await == Some(6)).await;
    set(&broker.client, "brokerPermission=4").await;
    assert_eq!(perm().await, Some(4), "shown when answered");
    broker
        .send("T", "by a client that has not read it yet")
        .await;
    set(&broker.client, "brokerPermission=").await;
    assert_eq!(perm().await, Some(6));
    broker.send("T", "y").await;
    broker.stop().await;
    name_server.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_settings_apply_to_the_next_request() {
    let broker = TestBroker::start().await;
    broker.send("T", "x").await;
    let code = async |command: RemotingCommand| broker.invoke(command).await.code;
    let half = Send::to("T").properties(&[("TRAN_MSG", "true"), ("PGROUP", "PG")]);
    assert_eq!(code(half.command()).await, response::SUCCESS);
    let timer = Send::to("T").properties(&[("TIMER_DELAY_SEC", "100")]);
    assert_eq!(code(timer.command()).await, response::SUCCESS);
    let sql = Pull::of("T").with("expressionType", "SQL92");
    let sql = sql
        .with("subscription", "a is null")
        .with("subVersion", "1");
    assert_eq!(code(sql.command()).await, response::SYSTEM_ERROR);

    set(
        &broker.client,
        "rejectTransactionMessage=true\ntimerMaxDelaySec=99\nenablePropertyFilter=true\n\
         transactionTimeOut=1000\ntransactionCheckMax=3\ntransactionCheckInterval=1000\n\
         recallMessageEnable=true\nallowRecallWhenBrokerNotWriteable=false\n\
         enableMixedMessageType=true\nsendThreadPoolQueueCapacity=1000",
    )
    .await;
    let answer = broker.invoke(&half).await;
    let forbidden = "the broker[127.0.0.1] sending transaction message is forbidden";
    answer.assert_is(response::NO_PERMISSION, forbidden);
    assert_eq!(
        code(Send::to("T").command()).await,
        response::SUCCESS,
        "others are taken"
    );
    assert_eq!(code(timer.command()).await, response::MESSAGE_ILLEGAL);
    assert_eq!(code(sql.command()).await, response::SUCCESS);

    set(&broker.client, "timerWheelEnable=false\ntimerMaxDelaySec=").await;
    assert_eq!(code(timer.command()).await, response::SYSTEM_ERROR);
    set(
        &broker.client,
        "timerWheelEnable=\nrejectTransactionMessage=",
    )
    .await;
    assert_eq!(code(timer.command()).await, response::SUCCESS);
    assert_eq!(code(half.command()).await, response::SUCCESS);
}

#[tokio::test(flavor = "multi_thread")]
async fn timers_of_arbitrary_times_can_be_allowed_later() {
    let broker = TestBroker::start_with(|config| config.timer_wheel = false).await;
    broker.send("T", "x").await;
    let timer = Send::to("T").properties(&[("TIMER_DELAY_MS", "300")]);
    let timer = timer.body("later").command();
    broker
        .invoke(timer.clone())
        .await
        .assert_code(response::SYSTEM_ERROR);
    set(&broker.client, "timerWheelEnable=true").await;
    broker.invoke_ok(timer).await;
    assert_eq!(broker.bodies("T", 1, 1).await, ["later"]);
    let state = broker.service().set().state().clone();
    eventually("the topic of timers is made", async || {
        state.topic("rmq_sys_wheel_timer").is_some()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_beyond_a_quota_waits_or_is_refused() {
    let mut broker = TestBroker::start().await;
    let client = broker.another_client();
    let client = &client;
    for _ in 0..40 {
        broker.send("T", "x").await;
    }
    assert_ne!(
        update(client, "quotas=Topic:T=many").await.code,
        response::SUCCESS
    );
    set(client, "quotas=Topic:T=10/s;Group:*=16/s").await;
    let began = Instant::now();
    for _ in 0..17 {
        broker.send("T", "x").await;
    }
    let took = began.elapsed();
    assert!(took >= Duration::from_millis(500), "{took:?}");
    // Two seconds' worth at once; who comes next pays for it.
    let pull = || client.pull("T", 0);
    let began = Instant::now();
    pull().await.assert_ok();
    pull().await.assert_ok();
    let took = began.elapsed();
    assert!(took >= Duration::from_millis(800), "{took:?}");

    set(client, "quotas=Topic:T=1/s,refuse").await;
    let mut refused = None;
    for _ in 0..4 {
        let answer = client.invoke(Send::to("T")).await;
        refused = refused.or((answer.code != response::SUCCESS).then_some(answer));
    }
    let refused = refused.expect("a refusal");
    refused.assert_code(response::SYSTEM_BUSY);
    refused.assert_remark_has("the quota of Topic:T");

    set(client, "quotas=Topic:T=0inFlight;Client:*=3connections").await;
    let refused = client.invoke(Send::to("T")).await;
    refused.assert_code(response::SYSTEM_BUSY);
    refused.assert_remark_has("the quota of Topic:T");
    broker.send("other", "x").await;
    // Two are open already.
    let (third, fourth) = (broker.another_client(), broker.another_client());
    assert!(third.reaches().await && !fourth.reaches().await);
    drop(third);
    eventually("a place is free", async || fourth.reaches().await).await;
    set(client, "quotas=").await;
    broker.send("T", "x").await;
    broker.stop().await;
}
