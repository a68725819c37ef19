//! A process reports the settings of a set that it does not hold from that set.

use super::*;

/// Two processes. Only the second one has the FIFO topic T and the ordered group G.
async fn check(change: fn(&mut Config)) {
    let server = Names::start().await;
    let settings = {
        let name_servers = server.addr();
        move |config: &mut Config| {
            config.namesrv_addr = name_servers.clone();
            change(config);
        }
    };
    let entry = Host::start(&["a"], settings.clone()).await;
    let holder = Host::start(&["b"], settings).await;
    let admin = holder.admin("b");
    topic(&admin, "T", "FIFO").await.assert_ok();
    let group = r#"{"groupName":"G","consumeMessageOrderly":true,"retryMaxTimes":4}"#;
    admin
        .ask_with_ok(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, &[], group)
        .await;
    server.until_routed("T").await;

    let mut client = Client::new(&entry.addr("a"), "c").await;
    let queue = route(&mut client, "T").await.remove("b").unwrap();
    assert_eq!(queue.accept_message_types, [i32::from(MessageType::Fifo)]);

    let request = client.ask(QueryAssignmentRequest {
        topic: Some(named("T")),
        group: Some(named("G")),
        endpoints: Some(balancer()),
    });
    let assigned = client
        .stub
        .query_assignment(request)
        .await
        .unwrap()
        .into_inner();
    let ids = assigned
        .assignments
        .iter()
        .map(|one| one.message_queue.as_ref().unwrap().id);
    assert_eq!(Vec::from_iter(ids), [0, 1]);

    let Command::Settings(settings) = client.present(consumer("T")).await.hear().await else {
        panic!("settings come first");
    };
    assert!(matches!(settings.pub_sub, Some(PubSub::Subscription(own)) if own.fifo()));
    assert_eq!(settings.backoff_policy.unwrap().max_attempts, 5);

    holder.stop().await;
    entry.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_type_of_a_topic_and_the_order_of_a_group_come_from_their_set() {
    check(|_| {}).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_same_holds_with_a_peer_secret() {
    check(with_secret).await;
}

/// Creates the FIFO topic T and the ordered group G.
async fn create_ordered(host: &Host, set: &str) {
    topic(&host.admin(set), "T", "FIFO").await.assert_ok();
    let group = r#"{"groupName":"G","consumeMessageOrderly":true}"#;
    let code = request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP;
    host.admin(set).ask_with_ok(code, &[], group).await;
}

fn assert_ordered(first: Command) {
    let Command::Settings(settings) = first else {
        panic!("settings come first");
    };
    assert!(matches!(settings.pub_sub, Some(PubSub::Subscription(own)) if own.fifo()));
}

/// Java's push consumer chooses between ordered and concurrent listeners once, by its first settings.
#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_gets_no_settings_while_the_set_of_its_topic_is_silent() {
    let server = Names::start().await;
    let name_servers = server.addr();
    let settings = move |config: &mut Config| {
        config.namesrv_addr = name_servers.clone();
        with_secret(config);
    };
    let entry = Host::start(&["a"], settings.clone()).await;
    let common = settings.clone();
    let without_group = Host::start(&["c"], move |config: &mut Config| {
        common(config);
        config.auto_create_group = false;
    })
    .await;
    let peer_port = free_port();
    let at_fixed_port = move |config: &mut Config| {
        settings(config);
        config.peer_port = peer_port;
    };
    let mut holder = Host::start(&["b"], at_fixed_port).await;
    create_ordered(&holder, "b").await;
    super::spread_topics::create_without_sets(&without_group, "c", "T").await;
    eventually("both sets are routed", async || {
        let route = server.routes().route("T", false);
        route.is_some_and(|route| route.queue_datas.len() == 2)
    })
    .await;
    let mut client = Client::new(&entry.addr("a"), "c").await;
    queues(&mut client, "T").await;

    // A set on a silent machine stays in the routes, unlike one that stops.
    let addr = format!("127.0.0.1:{}", free_port());
    let fields = [
        ("brokerName", "b"),
        ("brokerAddr", &addr),
        ("clusterName", "DefaultCluster"),
        ("haServerAddr", ""),
        ("brokerId", "1"),
    ];
    let registered = server.client();
    registered.ask_ok(request::REGISTER_BROKER, &fields).await;
    holder.stop_one("b").await;
    let mut stream = client.present(consumer("T")).await;
    let early = tokio::time::timeout(Duration::from_secs(2), stream.hear()).await;
    assert!(early.is_err(), "{early:?}");

    holder.start_one("b").await;
    assert_ordered(stream.hear().await);
    holder.stop().await;
    without_group.stop().await;
    entry.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_gets_no_settings_while_the_route_of_its_topic_is_unknown() {
    let port = free_port();
    let server = Names::start_at(port).await;
    let settings = move |config: &mut Config| {
        config.namesrv_addr = format!("127.0.0.1:{port}");
        with_secret(config);
    };
    let entry = Host::start(&["a"], settings).await;
    let holder = Host::start(&["b"], settings).await;
    create_ordered(&holder, "b").await;
    let dir = server.shutdown().await;
    let mut client = Client::new(&entry.addr("a"), "c").await;
    let mut stream = client.present(consumer("T")).await;
    let early = tokio::time::timeout(Duration::from_secs(2), stream.hear()).await;
    assert!(early.is_err(), "{early:?}");

    let _server = Names::start_in(dir, port).await;
    assert_ordered(stream.hear().await);
    holder.stop().await;
    entry.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_call_opens_the_streams_to_other_processes_again() {
    let server = Names::start().await;
    let name_servers = server.addr();
    let settings = move |config: &mut Config| {
        config.namesrv_addr = name_servers.clone();
        with_secret(config);
    };
    let entry = Host::start(&["a"], settings.clone()).await;
    let holder = Host::start(&["b"], settings).await;
    create_ordered(&holder, "b").await;
    server.until_routed("T").await;
    let mut client = Client::new(&entry.addr("a"), "c").await;
    queues(&mut client, "T").await;
    let _stream = client.present(consumer("T")).await;
    let other = &holder.services["b"];
    let opened_ms = || {
        let connected = other.door().clients.consumer("G", "c");
        connected.map(|connected| connected.line.opened_ms())
    };
    eventually("the set has a stream", async || opened_ms().is_some()).await;
    let before = opened_ms();
    client.auto_renew = true;
    topic(&entry.admin("a"), "U", "NORMAL").await.assert_ok();
    client.cancel_a_receive("U").await;
    eventually("the stream is new", async || opened_ms() > before).await;
    holder.stop().await;
    entry.stop().await;
}
