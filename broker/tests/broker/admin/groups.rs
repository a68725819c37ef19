use raftmq_remoting::body::{SubscriptionGroupConfig, SubscriptionGroupWrapper};
use raftmq_remoting::codes::{request, response};

use crate::harness::{Pull, ResponseExt, TestBroker, eventually, remark, send_back};

async fn groups(broker: &TestBroker) -> SubscriptionGroupWrapper {
    broker
        .ask(request::GET_ALL_SUBSCRIPTIONGROUP_CONFIG, &[])
        .await
        .json()
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_are_created_changed_listed_and_deleted() {
    let broker = TestBroker::start().await;
    assert!(
        groups(&broker)
            .await
            .subscription_group_table
            .contains_key("TOOLS_CONSUMER"),
        "made at the start"
    );
    let put = r#"{"groupName":"G","retryMaxTimes":3,"retryQueueNums":2}"#;
    broker
        .ask_with_ok(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, &[], put)
        .await;
    let answer = broker
        .ask(request::GET_SUBSCRIPTIONGROUP_CONFIG, &[("group", "G")])
        .await;
    let config: SubscriptionGroupConfig = answer.json();
    assert_eq!((config.retry_max_times, config.retry_queue_nums), (3, 2));
    let list = r#"{"groupConfigList":[{"groupName":"G1"},{"groupName":"G2"}]}"#;
    broker
        .ask_with_ok(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST, &[], list)
        .await;
    let table = groups(&broker).await.subscription_group_table;
    assert!(table.contains_key("G1") && table.contains_key("G2"));
    let delete = [("groupName", "G1"), ("cleanOffset", "true")];
    broker
        .ask_ok(request::DELETE_SUBSCRIPTIONGROUP, &delete)
        .await;
    assert!(
        !groups(&broker)
            .await
            .subscription_group_table
            .contains_key("G1")
    );
    assert_eq!(
        broker
            .ask(request::DELETE_SUBSCRIPTIONGROUP, &delete)
            .await
            .code,
        response::SUCCESS,
        "gone is gone"
    );
    broker
        .ask(request::DELETE_SUBSCRIPTIONGROUP, &[])
        .await
        .assert_code(response::SYSTEM_ERROR);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_is_created_when_it_is_used() {
    let broker = TestBroker::start().await;
    broker.send("T", "x").await;
    broker.invoke_ok(Pull::of("T").group("Fresh")).await;
    eventually("the group exists", async || {
        groups(&broker)
            .await
            .subscription_group_table
            .contains_key("Fresh")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_auto_creation_a_group_must_exist() {
    let broker = TestBroker::start_with(|c| c.auto_create_group = false).await;
    broker.send("T", "x").await;
    let answer = broker.pull("T", 0).await;
    answer.assert_code(response::SUBSCRIPTION_GROUP_NOT_EXIST);
    let answer = broker
        .ask(request::GET_SUBSCRIPTIONGROUP_CONFIG, &[("group", "Nope")])
        .await;
    answer.assert_code(response::SUBSCRIPTION_GROUP_NOT_EXIST);
    broker
        .invoke(send_back(0, "Nope", "0"))
        .await
        .assert_code(response::SUBSCRIPTION_GROUP_NOT_EXIST);
    let pull = Pull::of("T").group("TOOLS_CONSUMER");
    broker.invoke_ok(&pull).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_groups_are_refused() {
    let broker = TestBroker::start().await;
    let long = format!(r#"{{"groupName":"{}"}}"#, "g".repeat(121));
    for (body, code) in [
        ("", response::SYSTEM_ERROR),
        ("x", response::SYSTEM_ERROR),
        ("{}", response::INVALID_PARAMETER),
        (r#"{"groupName":"a b"}"#, response::INVALID_PARAMETER),
        (long.as_str(), response::INVALID_PARAMETER),
        (
            r#"{"groupName":"G","retryQueueNums":-1}"#,
            response::INVALID_PARAMETER,
        ),
        (
            r#"{"groupName":"G","attributes":{"+foo":"bar"}}"#,
            response::SYSTEM_ERROR,
        ),
    ] {
        let answer = broker
            .ask_with(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, &[], body)
            .await;
        assert_eq!(answer.code, code, "{body}: {}", remark(&answer));
    }
}
