//! The slave of a pair becomes the master: with the old master's help, or as a successor set without it.

use raftmq_broker::{Config, Founding, Service};
use raftmq_raft::RaftError;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::{SetClaimHeader, extra, set_memory};
use raftmq_remoting::offset_jump::MIN_JUMP;
use serde_json::json;
use tokio::time::timeout;

use crate::console::change;
use crate::harness::{
    Client, Pair, Pull, ResponseExt, Send, TIMEOUT, eventually, pop_all, records, send_back,
    with_console,
};
use crate::pairs::lone_slave::{
    MASTER, SLAVE, alone, applied, handed_over, next_offset, offset, quick, quick_async, send,
    serves,
};

pub async fn ask_to_promote(pair: &Pair, n: usize) -> RemotingCommand {
    let id = pair.set(n).replica.cluster_id().unwrap();
    let ext = [(extra::SUCCESSOR_OF, id.as_str())];
    let client = pair.client(n);
    client.ask(request::RAFT_TRANSFER_LEADER, &ext).await
}

/// Promotes the slave, and starts it again as its process would.
pub async fn promote(pair: &mut Pair) {
    ask_to_promote(pair, SLAVE).await.assert_ok();
    pair.service(SLAVE).promoted().await;
    pair.stop_one(SLAVE).await;
    pair.start_one(SLAVE).await;
    serves(pair, SLAVE).await;
}

/// The end of queue 0 of `T`.
fn end(pair: &Pair, n: usize) -> i64 {
    pair.set(n).queue_range("T", 0).1
}

/// A pair whose slave has been promoted without the last message, and has registered. Both are stopped.
async fn promoted_and_stopped() -> Pair {
    let mut pair = Pair::start_with(quick_async).await;
    send(&pair.client(MASTER), "T", &["a"]).await;
    applied(&pair, SLAVE, "T", 1).await;
    pair.stop_one(SLAVE).await;
    send(&pair.client(MASTER), "T", &["only at the master"]).await;
    applied(&pair, MASTER, "T", 2).await;
    pair.stop_one(MASTER).await;
    pair.start_one(SLAVE).await;
    alone(&pair).await;
    promote(&mut pair).await;
    registered(&pair, SLAVE).await;
    pair.stop_one(SLAVE).await;
    pair
}

/// The name server's response about the set.
async fn member_group(pair: &Pair) -> RemotingCommand {
    let config = pair.config(MASTER);
    let ext = [
        ("clusterName", config.cluster.as_str()),
        ("brokerName", &config.name),
    ];
    let client = Client::new(&config.namesrv_addr);
    client.ask(request::GET_BROKER_MEMBER_GROUP, &ext).await
}

async fn registered(pair: &Pair, n: usize) {
    let id = pair.set(n).replica.cluster_id().unwrap();
    eventually("the master is registered", async || {
        let master = member_group(pair).await.header::<SetClaimHeader>();
        master.is_ok_and(|master| master.set_id == id)
    })
    .await;
}

/// Sends until the response has this code: the master notices a change of its slave a moment later.
async fn send_until(client: &Client, code: i32) {
    client.until_code(Send::to("other"), code).await;
}

/// Why the old master does not start. If the successor answers late, it starts and ends a moment later.
async fn refused_start(config: Config) -> String {
    let service = match Service::start(config, Founding::FromPeers).await {
        Ok(service) => service,
        Err(error) => return error.to_string(),
    };
    let why = timeout(TIMEOUT, service.failed()).await.expect("it ends");
    service.stop().await.unwrap();
    why.to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_has_read_lost_messages_skips_no_message_of_the_successor() {
    let mut pair = Pair::start_with(quick_async).await;
    let master = pair.client(MASTER);
    send(&master, "T", &["a", "b"]).await;
    for (group, offset) in [("CG", 1), ("idle", 2), ("at-slave", 0)] {
        master.create_group(group).await;
        master.commit(group, "T", offset).await;
    }
    send(&master, "other", &["last"]).await;
    applied(&pair, SLAVE, "other", 1).await;
    pair.stop_one(SLAVE).await;
    send(&master, "T", &["lost 1", "lost 2", "lost 3"]).await;
    applied(&pair, MASTER, "T", 5).await;
    let ahead = next_offset(&master.pull("T", 0).await);
    assert_eq!(ahead, 5);
    pair.stop_one(MASTER).await;
    pair.start_one(SLAVE).await;
    alone(&pair).await;
    pair.client(SLAVE).commit("at-slave", "T", ahead).await;
    promote(&mut pair).await;

    let (successor, first) = (pair.client(SLAVE), end(&pair, SLAVE));
    assert!(first >= MIN_JUMP);
    handed_over(&pair).await;
    for (group, expected) in [("CG", 1), ("idle", 2), ("at-slave", first)] {
        assert_eq!(
            offset(&successor, group, "T").await,
            Some(expected),
            "{group}"
        );
    }
    let answer = successor.pull("T", ahead).await;
    assert_eq!(
        (answer.code, next_offset(&answer)),
        (response::PULL_RETRY_IMMEDIATELY, first)
    );
    let new = ["n1", "n2", "n3", "n4"];
    send(&successor, "T", &new).await;
    let to_empty_queue = Send::to("T").queue(1).body("n5").command();
    successor.invoke_ok(to_empty_queue).await;
    successor.commit("CG", "T", ahead).await;

    pair.stop_one(SLAVE).await;
    pair.start_one(SLAVE).await;
    serves(&pair, SLAVE).await;
    let successor = pair.client(SLAVE);
    let answer = successor.pull("T", ahead).await;
    assert_eq!(answer.bodies(), new);
    let answer = successor.pull("T", 0).await;
    assert_eq!(answer.bodies(), ["a", "b", "n1", "n2", "n3", "n4"]);
    let of_empty_queue = Pull::of("T").queue(1).offset(7).command();
    let answer = successor.invoke(of_empty_queue).await;
    assert_eq!(
        (answer.code, next_offset(&answer)),
        (response::PULL_RETRY_IMMEDIATELY, first)
    );
    let popped = pop_all(&successor, 7).await;
    assert_eq!(popped.len(), 7);
    // A new group begins with the first message of a queue that was empty, as it would without the gap.
    let ext = [("consumerGroup", "new"), ("topic", "T"), ("queueId", "1")];
    let answer = successor.ask(request::QUERY_CONSUMER_OFFSET, &ext).await;
    assert_eq!(answer.ext.get("offset"), Some(first.to_string().as_str()));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_master_keeps_its_directory_and_joins_the_successor_with_an_empty_one() {
    let mut pair = Pair::start_with(quick).await;
    send(&pair.client(MASTER), "T", &["a"]).await;
    let answer = ask_to_promote(&pair, SLAVE).await;
    answer.assert_remark_has("the master answers");
    let answer = ask_to_promote(&pair, MASTER).await;
    answer.assert_remark_has("not the slave");
    pair.stop_one(MASTER).await;
    promote(&mut pair).await;

    // Only the slave can tell it.
    let mut config = pair.config(MASTER);
    config.namesrv_addr.clear();
    let why = refused_start(config).await;
    assert!(why.contains("the former slave at"), "{why}");
    // It remembers that while the successor is down.
    pair.stop_one(SLAVE).await;
    let why = refused_start(pair.config(MASTER)).await;
    assert!(why.contains("is no longer the master of"), "{why}");
    let kept = std::path::Path::new(&pair.config(MASTER).store_dir).join("commitlog");
    assert!(kept.exists());

    pair.start_one(SLAVE).await;
    serves(&pair, SLAVE).await;
    pair.services[MASTER].wipe().await;
    pair.start_as(MASTER, pair.config(MASTER), Founding::FromPeers)
        .await;
    applied(&pair, MASTER, "T", end(&pair, SLAVE)).await;
    // The entry that makes it a member follows the messages.
    eventually("it is the slave", async || {
        pair.set(MASTER).replica.role().is_slave()
    })
    .await;
    let successor = pair.client(SLAVE);
    send_until(&successor, response::SUCCESS).await;
    // SYNC_MASTER, which the successor's own settings do not say.
    pair.stop_one(MASTER).await;
    send_until(&successor, response::SLAVE_NOT_AVAILABLE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_master_stops_when_a_name_server_has_its_successor() {
    let mut pair = Pair::start_with(quick_async).await;
    send(&pair.client(MASTER), "T", &["a"]).await;
    applied(&pair, SLAVE, "T", 1).await;
    pair.stop_one(MASTER).await;
    // The promotion takes effect at the slave's next start.
    ask_to_promote(&pair, SLAVE).await.assert_ok();
    pair.stop_one(SLAVE).await;
    pair.start_one(MASTER).await;
    serves(&pair, MASTER).await;

    // At a peer port of which the old master knows nothing.
    let mut config = pair.config(SLAVE);
    config.listen_port = 0;
    pair.start_as(SLAVE, config, Founding::FromPeers).await;
    let ended = timeout(TIMEOUT, pair.service(MASTER).failed()).await;
    let RaftError::Hopeless(why) = ended.expect("it ends") else {
        panic!("a restart would not help");
    };
    assert!(why.contains("registered at the name server"), "{why}");
    assert!(!pair.set(MASTER).replica.is_serving());

    // Each start asks again, and the registration changes nothing in the directory.
    pair.stop_one(MASTER).await;
    let why = refused_start(pair.config(MASTER)).await;
    assert!(why.contains("registered at the name server"), "{why}");
    pair.stop_one(SLAVE).await;
    let mut config = pair.config(MASTER);
    config.namesrv_addr.clear();
    pair.start_as(MASTER, config, Founding::FromPeers).await;
    serves(&pair, MASTER).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_old_master_does_not_serve_while_its_successor_is_down() {
    let mut pair = promoted_and_stopped().await;
    let why = refused_start(pair.config(MASTER)).await;
    let config = pair.config(MASTER);
    let erase = format!(
        "mqadmin deleteKvConfig -n '{}' -s {} -k {}",
        config.namesrv_addr,
        set_memory::NAMESPACE,
        config.name
    );
    assert!(why.contains(&erase), "{why}");
    // With an empty directory it would create no set either.
    let memory = member_group(&pair).await;
    let memory = memory.ext.get(extra::SET_MEMORY);
    assert_eq!(memory, Some(set_memory::REPLICATED));

    let ext = [("namespace", set_memory::NAMESPACE), ("key", &config.name)];
    let name_server = Client::new(&config.namesrv_addr);
    name_server.ask_ok(request::DELETE_KV_CONFIG, &ext).await;
    pair.start_one(MASTER).await;
    registered(&pair, MASTER).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn going_back_to_the_old_master_starts_a_generation_that_replaces_the_successor() {
    let mut pair = promoted_and_stopped().await;
    pair.start_one(SLAVE).await;
    serves(&pair, SLAVE).await;
    send(&pair.client(SLAVE), "T", &["lost 1", "lost 2"]).await;
    let ahead = end(&pair, SLAVE);
    let marker = std::path::Path::new(&pair.config(MASTER).store_dir).join("replaced");
    let mut config = pair.config(MASTER);
    config.namesrv_addr.clear();
    refused_start(config).await;
    pair.stop_one(SLAVE).await;

    // The rank of a generation and the offsets of its jump follow the time.
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    std::fs::remove_file(marker).unwrap();
    pair.start_one(MASTER).await;
    registered(&pair, MASTER).await;
    let master = pair.client(MASTER);
    send(&master, "T", &["n1", "n2"]).await;
    // The consumer has never seen what only the old master had.
    let moved = master.pull("T", ahead).await;
    // An ASYNC_MASTER acknowledges before it applies.
    eventually("the consumer gets every message", async || {
        let pull = Pull::of("T").offset(next_offset(&moved));
        master.invoke(&pull).await.bodies() == ["a", "only at the master", "n1", "n2"]
    })
    .await;

    pair.stop_one(MASTER).await;
    pair.start_one(SLAVE).await;
    send_until(&pair.client(SLAVE), response::SERVICE_NOT_AVAILABLE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn master_and_slave_swap_their_roles_for_good() {
    let mut pair = Pair::start_with(quick).await;
    let swap_to = async |pair: &Pair, n: usize| {
        let name = pair.set(n).replica.role().me.name.clone();
        let (client, ext) = (pair.client(n), [("replica", name.as_str())]);
        // A busy machine may refuse it for the slave's lag.
        eventually("the roles are swapped", async || {
            client.ask(request::RAFT_TRANSFER_LEADER, &ext).await.code == response::SUCCESS
        })
        .await;
        serves(pair, n).await;
        let other = &pair.service(1 - n).set().replica;
        eventually("the other is the slave", async || other.role().is_slave()).await;
        // A new master serves before its slave has responded, and does not wait for it meanwhile.
        send_until(&pair.client(n), response::SUCCESS).await;
    };
    send(&pair.client(MASTER), "T", &["a"]).await;
    swap_to(&pair, SLAVE).await;
    send(&pair.client(MASTER), "T", &["b"]).await;

    pair.stop_one(MASTER).await;
    pair.stop_one(SLAVE).await;
    pair.start_one(SLAVE).await;
    send_until(&pair.client(SLAVE), response::SLAVE_NOT_AVAILABLE).await;
    pair.start_one(MASTER).await;
    send_until(&pair.client(SLAVE), response::SUCCESS).await;

    swap_to(&pair, MASTER).await;
    let master = pair.client(MASTER);
    send(&master, "T", &["c"]).await;
    let answer = master.pull("T", 0).await;
    assert_eq!(
        (answer.bodies().concat(), next_offset(&answer)),
        ("abc".to_owned(), 3)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_gap_of_a_successor_counts_as_no_dead_letters() {
    let mut pair = Pair::start_with(|config| {
        quick(config);
        with_console(config);
    })
    .await;
    let master = pair.client(MASTER);
    send(&master, "T", &["bad"]).await;
    let position = records(&master.pull("T", 0).await)[0].physical_offset;
    for group in ["G", "unread"] {
        master.create_group(group).await;
        master.invoke_ok(send_back(position, group, "-1")).await;
    }
    master.commit("G", "%DLQ%G", 0).await;
    send(&master, "T", &["last"]).await;
    applied(&pair, SLAVE, "T", 2).await;
    pair.stop_one(MASTER).await;
    promote(&mut pair).await;

    let successor = pair.service(SLAVE);
    let range = |topic| successor.set().queue_range(topic, 0);
    let jumped = (0, end(&pair, SLAVE));
    assert_eq!((range("%DLQ%unread"), range("%DLQ%G")), (jumped, jumped));
    let preview = change(successor, "POST /dead/G/resend?preview=true", json!({})).await;
    assert_eq!(preview["messages"], "1");
}
