//! Changes through the console's JSON API: what they do, their previews, and who is refused.

use std::net::SocketAddr;

use raftmq_broker::Config;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use serde_json::{Value, json};

use crate::clients::answering::{Answering, NEW};
use crate::console::{ask, change, console, get};
use crate::free_port::free_port;
use crate::harness::{
    Cluster, Replica, Send, TestBroker, eventually, records, with_console, with_users,
};

/// `root:rootpass` and `alice:alicepass`.
const ROOT: &str = "Authorization: Basic cm9vdDpyb290cGFzcw==\r\n";
const ALICE: &str = "Authorization: Basic YWxpY2U6YWxpY2VwYXNz\r\n";

fn with_recalls(config: &mut Config) {
    with_console(config);
    config.recall = true;
}

fn with_everything(config: &mut Config) {
    with_users(config);
    with_recalls(config);
}

/// What a request is refused with.
async fn refused(addr: SocketAddr, who: &str, what: &str, body: &Value) -> (u16, String) {
    let answer = ask(addr, what, who, body).await;
    (answer.status, answer.code().to_owned())
}

/// A consumer that tells about itself and processes messages.
fn tells(cmd: &RemotingCommand) -> Option<RemotingCommand> {
    let answer = RemotingCommand::response(response::SUCCESS);
    match cmd.code {
        request::GET_CONSUMER_RUNNING_INFO => Some(answer.with_body(
            r#"{"jstack":"main","properties":{"threads":"20"},
                "mqTable":{{"brokerName":"broker-a","queueId":1,"topic":"T"}:{"commitOffset":7,"cachedMsgCount":3,"locked":true}},
                "statusTable":{"T":{"consumeRT":2.5,"consumeOKTPS":10}}}"#,
        )),
        request::CONSUME_MESSAGE_DIRECTLY => Some(
            answer.with_body(r#"{"consumeResult":"CR_SUCCESS","remark":"well","spentTimeMills":5}"#),
        ),
        _ => None,
    }
}

async fn voters(cluster: &Cluster, n: usize) -> Value {
    get(cluster.service(n), "/sets/broker-a").await["voters"].clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn leaders_and_members_of_a_set_are_changed() {
    let mut cluster = Cluster::start_with(with_console).await;
    let leader = cluster.wait_for_leader().await;
    let (next, gone) = ((leader + 1) % 3, (leader + 2) % 3);
    let addr = console(cluster.service(next));
    let nobody = "";

    let to_next = json!({"to": format!("n{next}")});
    let preview = "POST /sets/broker-a/transfer?preview=true";
    let preview = change(cluster.service(next), preview, to_next.clone()).await;
    assert_eq!(preview["changes"][0]["to"], to_next["to"], "{preview}");
    assert!(cluster.set(leader).leads(), "only a preview");
    // On a busy machine the target may answer late, and then the transfer is refused.
    eventually("the transfer is accepted", async || {
        let answer = ask(addr, "POST /sets/broker-a/transfer", nobody, &to_next).await;
        assert!(matches!(answer.status, 200 | 409), "{}", answer.json);
        answer.status == 200
    })
    .await;
    eventually("the other replica leads", async || {
        cluster.set(next).leads()
    })
    .await;
    for (body, status) in [(json!({"to": "n9"}), 404), (json!({"to": 5}), 400)] {
        let what = "POST /sets/broker-a/transfer";
        assert_eq!(refused(addr, nobody, what, &body).await.0, status, "{body}");
    }

    // The machine of the new leader is emptied, and then serves again.
    let drain = format!("POST /replicas/broker-a/n{next}/drain");
    eventually("another replica is in sync", async || {
        let preview = format!("{drain}?preview=true");
        ask(addr, &preview, nobody, &json!({})).await.status == 200
    })
    .await;
    let done = change(cluster.service(next), &drain, json!({})).await;
    eventually("it hands over", async || !cluster.set(next).leads()).await;
    let drained = async |wanted: bool| {
        let set = get(cluster.service(next), "/sets/broker-a").await;
        let replicas = set["replicas"].as_array().unwrap().iter();
        let name = format!("n{next}");
        replicas
            .filter(|one| one["name"] == name)
            .any(|one| one["drained"] == wanted)
    };
    eventually("it is shown as drained", || drained(true)).await;
    change(cluster.service(next), &drain, done["undo"]["body"].clone()).await;
    eventually("it may lead again", || drained(false)).await;

    // A machine is lost, and another one takes its place.
    cluster.stop_one(gone).await;
    let remove = format!("DELETE /sets/broker-a/replicas/n{gone}");
    let preview = format!("{remove}?preview=true");
    let preview = change(cluster.service(next), &preview, json!({})).await;
    assert_eq!(preview["warnings"][0]["code"], "noReserve", "{preview}");
    assert_eq!(voters(&cluster, next).await, 3);
    eventually("the lost one is removed", async || {
        let _ = ask(addr, &remove, nobody, &json!({})).await;
        voters(&cluster, next).await == 2
    })
    .await;
    let unknown = json!({"name": "n9"});
    let add = "POST /sets/broker-a/replicas";
    assert_eq!(refused(addr, nobody, add, &unknown).await.0, 409);
    let peers = [leader, next].map(|n| {
        let role = cluster.set(n).replica.role();
        format!("n{n}-{}", role.me.peer_addr)
    });
    let peers = format!("{};n7-127.0.0.1:{}", peers.join(";"), free_port());
    let mut new = Replica::join(move |config| {
        (config.raft_peers, config.raft_self_id) = (peers.clone(), "n7".to_owned());
    })
    .await;
    eventually("the new one votes", async || {
        let added = ask(addr, add, nobody, &json!({"name": "n7"})).await;
        added.status == 200 && voters(&cluster, next).await == 3
    })
    .await;
    new.stop().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_are_changed_and_set_back() {
    let mut broker = TestBroker::start_with(with_console).await;
    let service = broker.service();
    let value = || async {
        let list = get(service, "/settings?q=defaultQueryMaxNum").await;
        list["items"][0].clone()
    };
    let before = value().await;
    let wanted = json!({"set": "*", "values": {"defaultQueryMaxNum": "7"}});
    let preview = change(service, "PUT /settings?preview=true", wanted.clone()).await;
    assert_eq!(preview["changes"][0]["to"], "7", "{preview}");
    assert_eq!(value().await, before, "only a preview");
    let done = change(service, "PUT /settings", wanted).await;
    let now = value().await;
    assert_eq!(
        (&now["value"], &now["source"]),
        (&json!("7"), &json!("set"))
    );
    change(service, "PUT /settings", done["undo"]["body"].clone()).await;
    assert_eq!(value().await, before);
    let history = get(service, "/settings/defaultQueryMaxNum/history").await;
    let values: Vec<&Value> = history["items"].as_array().unwrap().iter().collect();
    let values: Vec<&Value> = values.iter().map(|one| &one["value"]).collect();
    assert_eq!(values, [&Value::Null, &json!("7")], "{history}");
    assert_eq!(history["items"][1]["from"], "127.0.0.1");

    let addr = console(service);
    for (set, key, value, status) in [
        ("broker-a", "defaultQueryMaxNum", "many", 400),
        ("broker-a", "noSuchSetting", "1", 404),
        ("broker-z", "defaultQueryMaxNum", "1", 404),
        ("broker-a", "defaultQueryMaxNum", "1\nlistenPort=1", 400),
    ] {
        let body = json!({"set": set, "values": {key: value}});
        let refused = refused(addr, "", "PUT /settings", &body).await;
        assert_eq!(refused.0, status, "{body} {refused:?}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_message_is_recalled() {
    let mut broker = TestBroker::start_with(with_recalls).await;
    let at = (machine_ms() + 3_600_000).to_string();
    let later = Send::to("T").properties(&[("UNIQ_KEY", "m1"), ("TIMER_DELIVER_MS", &at)]);
    broker.invoke_ok(&later).await;
    broker.send("T", "now").await;
    let service = broker.service();
    let timers = async || get(service, "/pending/timers").await["items"].clone();
    eventually("it waits", async || timers().await[0]["target"] == "T").await;
    let position = timers().await[0]["position"].clone();
    let recall = format!(
        "DELETE /pending/timers/broker-a/{}",
        position.as_str().unwrap()
    );
    let preview = change(service, &format!("{recall}?preview=true"), json!({})).await;
    assert_eq!(preview["changes"][0]["from"], "m1", "{preview}");
    assert_eq!(
        timers().await.as_array().map(Vec::len),
        Some(1),
        "only a preview"
    );
    change(service, &recall, json!({})).await;
    assert_eq!(timers().await, json!([]));

    let found = get(service, "/messages?topic=T").await;
    let usual = found["items"][0]["position"].as_str().unwrap().to_owned();
    let recall = format!("DELETE /pending/timers/broker-a/{usual}");
    let answer = refused(console(service), "", &recall, &json!({})).await;
    assert_eq!(answer, (409, "refused".to_owned()), "it was not delayed");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_tells_about_itself_and_gets_a_message() {
    let mut broker = TestBroker::start_with(with_console).await;
    broker.send("T", "again").await;
    let mut consumer = Answering::start(&broker.addr(), "c1", NEW, tells).await;
    let service = broker.service();
    let running = get(service, "/groups/G/members/c1/running?stack=true").await;
    assert_eq!(
        (&running["stack"], &running["properties"]["threads"]),
        (&json!("main"), &json!("20"))
    );
    let queue = json!({"topic": "T", "set": "broker-a", "queue": 1, "offset": "7", "cached": "3", "locked": true});
    assert_eq!(running["queues"], json!([queue]));
    assert_eq!(running["stats"][0]["msPerMessage"], 2.5);
    let asked = consumer.asked(request::GET_CONSUMER_RUNNING_INFO).await;
    assert_eq!(asked.ext.get("jstackEnable"), Some("true"));

    let found = get(service, "/messages?topic=T").await;
    let message = json!({"set": "broker-a", "position": found["items"][0]["position"]});
    let consume = "POST /groups/G/members/c1/consume";
    let consumed = change(service, consume, message.clone()).await;
    let wanted = json!({"result": "CR_SUCCESS", "message": "well", "took": "5"});
    assert_eq!(consumed, wanted);

    let addr = console(service);
    let other = "GET /groups/G/members/c2/running";
    assert_eq!(refused(addr, "", other, &Value::Null).await.0, 409);
    let other = "POST /groups/G/members/c2/consume";
    assert_eq!(refused(addr, "", other, &message).await.0, 409);
    for (body, status) in [
        (json!({}), 400),
        (json!({"set": "broker-a", "position": "1"}), 404),
    ] {
        assert_eq!(refused(addr, "", consume, &body).await.0, status, "{body}");
    }
    broker.stop().await;
}

/// A dead letter of the group `billing` with this body.
async fn dead_letter(broker: &TestBroker, body: &str) {
    broker.send("Orders", body).await;
    let pulled = broker.pull("Orders", 0).await;
    let position = records(&pulled)[0].physical_offset.to_string();
    let fields = [
        ("offset", position.as_str()),
        ("group", "billing"),
        ("delayLevel", "-1"),
    ];
    eventually("the consumer gives it up", async || {
        let back = broker.ask(request::CONSUMER_SEND_MSG_BACK, &fields);
        back.await.code == response::SUCCESS
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_exported_as_lines() {
    let mut broker = TestBroker::start_with(with_console).await;
    let service = broker.service();
    change(service, "PUT /groups/billing", json!({"maxRetries": 0})).await;
    dead_letter(&broker, "bad").await;
    eventually("the file has the message", async || {
        let file = get(service, "/dead/billing/export").await;
        file["body"]["content"] == "YmFk" && file["topic"] == "%DLQ%billing"
    })
    .await;
    let addr = console(service);
    let wrong = "GET /dead/billing/export?begin=yesterday";
    assert_eq!(refused(addr, "", wrong, &Value::Null).await.0, 400);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn users_and_policies_have_previews_and_a_way_back() {
    let mut broker = TestBroker::start_with(with_everything).await;
    crate::access::root(&broker.addr()).await;
    let addr = console(broker.service());
    let ask = async |what: &str, body: Value| {
        let answer = ask(addr, what, ROOT, &body).await;
        assert_eq!(answer.status, 200, "{what} {body}: {}", answer.json);
        answer.json
    };
    let names = async || {
        let users = ask("GET /users", Value::Null).await;
        let users = users["items"].as_array().unwrap().clone();
        users
            .iter()
            .map(|one| one["name"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    let alice = json!({"password": "alicepass"});
    let preview = ask("PUT /users/alice?preview=true", alice.clone()).await;
    assert_eq!(preview["changes"][0]["to"], "alice", "{preview}");
    assert!(!preview.to_string().contains("alicepass"), "{preview}");
    assert_eq!(names().await, ["root"], "only a preview");
    let done = ask("PUT /users/alice", alice.clone()).await;
    assert_eq!(done["undo"]["method"], "DELETE");
    let done = ask("PUT /users/alice", json!({"enabled": false})).await;
    ask("PUT /users/alice", done["undo"]["body"].clone()).await;
    let users = ask("GET /users?q=alice", Value::Null).await;
    assert_eq!(users["items"][0]["enabled"], true, "{users}");

    let pub_only = json!({"resource": "Topic:T", "actions": ["Pub"], "decision": "Allow"});
    let preview = ask("PUT /policies/alice?preview=true", pub_only.clone()).await;
    assert_eq!(preview["changes"][0]["to"], "Allow Pub", "{preview}");
    let policies = async || ask("GET /policies", Value::Null).await["items"].clone();
    assert_eq!(policies().await, json!([]), "only a preview");
    ask("PUT /policies/alice", pub_only).await;
    let kept = policies().await;
    let all = json!({"resource": "Topic:T", "actions": ["Pub", "Sub"], "decision": "Deny"});
    let done = ask("PUT /policies/alice", all).await;
    assert_ne!(policies().await, kept);
    ask("PUT /policies/alice", done["undo"]["body"].clone()).await;
    assert_eq!(policies().await, kept);
    let delete = "DELETE /policies/alice?resource=Topic:T";
    let preview = ask(&format!("{delete}&preview=true"), json!({})).await;
    assert_eq!(preview["changes"][0]["from"], "Allow Pub", "{preview}");
    assert_eq!(policies().await, kept, "only a preview");
    let preview = ask("DELETE /users/alice?preview=true", json!({})).await;
    assert_eq!(preview["warnings"][0]["code"], "losesPolicies", "{preview}");
    ask(delete, json!({})).await;
    assert_eq!(policies().await, json!([]));
    ask("DELETE /users/alice", json!({})).await;
    assert_eq!(names().await, ["root"]);

    for (what, body, status) in [
        ("PUT /users/bob?preview=true", json!({}), 400),
        (
            "PUT /users/bob",
            json!({"password": "x", "type": "Emperor"}),
            400,
        ),
        (
            "PUT /policies/bob?preview=true",
            json!({"resource": "T", "actions": ["Pub"], "decision": "Allow"}),
            400,
        ),
        (
            "PUT /policies/bob?preview=true",
            json!({"resource": "Topic:T", "actions": ["Fly"], "decision": "Allow"}),
            400,
        ),
        (
            "PUT /policies/bob?preview=true",
            json!({"resource": "Topic:T", "actions": ["Pub"], "decision": "Allow"}),
            404,
        ),
    ] {
        assert_eq!(
            refused(addr, ROOT, what, &body).await.0,
            status,
            "{what} {body}"
        );
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_without_rights_changes_nothing() {
    let mut broker = TestBroker::start_with(with_everything).await;
    let root = crate::access::root(&broker.addr()).await;
    crate::access::user(&root, "alice").await;
    root.send("T", "one").await;
    let addr = console(broker.service());
    let found = ask(addr, "GET /messages?topic=T", ROOT, &Value::Null).await;
    let position = found.json["items"][0]["position"].as_str().unwrap();
    let message = json!({"set": "broker-a", "position": position});
    let recall = format!("DELETE /pending/timers/broker-a/{position}");
    for (what, body) in [
        ("POST /sets/broker-a/transfer", json!({"to": "n0"})),
        ("POST /sets/broker-a/replicas", json!({"name": "n1"})),
        ("DELETE /sets/broker-a/replicas/n0", json!({})),
        ("POST /sets/broker-a/finalizeUpgrade", json!({})),
        ("POST /replicas/broker-a/n0/drain", json!({})),
        (
            "PUT /settings",
            json!({"set": "*", "values": {"defaultQueryMaxNum": "7"}}),
        ),
        (recall.as_str(), json!({})),
        ("GET /groups/G/members/c1/running", Value::Null),
        ("POST /groups/G/members/c1/consume", message),
        ("GET /dead/G/export", Value::Null),
        ("PUT /users/eve", json!({"password": "x"})),
        (
            "PUT /policies/alice",
            json!({"resource": "*", "actions": ["All"], "decision": "Allow"}),
        ),
        ("DELETE /policies/alice", json!({})),
        ("DELETE /users/root", json!({})),
        ("PUT /groups/G", json!({})),
        ("POST /groups/G/reset", json!({"topic": "T", "to": "end"})),
        ("DELETE /topics/T", json!({})),
    ] {
        let forbidden = (403, "forbidden".to_owned());
        assert_eq!(refused(addr, ALICE, what, &body).await, forbidden, "{what}");
        let nobody = (401, "notLoggedIn".to_owned());
        assert_eq!(refused(addr, "", what, &body).await, nobody, "{what}");
    }
    broker.stop().await;
}

/// The one replica that runs has an old state, in which the changes seem to be made already.
#[tokio::test(flavor = "multi_thread")]
async fn a_change_is_not_confirmed_without_a_leader() {
    let mut cluster = Cluster::start_with(with_console).await;
    let leader = cluster.wait_for_leader().await;
    let changes = [
        ("PUT /topics/T", json!({"perm": "R"})),
        ("PUT /groups/G", json!({})),
    ];
    for (what, body) in &changes {
        change(cluster.service(leader), what, body.clone()).await;
    }
    for follower in (0..3).filter(|n| *n != leader) {
        cluster.stop_one(follower).await;
    }
    let alone = cluster.service(leader);
    eventually("the lease runs out", async || {
        !alone.set().replica.is_serving()
    })
    .await;
    let asked = changes
        .iter()
        .map(|(what, body)| ask(console(alone), what, "", body));
    for answer in futures_util::future::join_all(asked).await {
        assert!(answer.status >= 500, "{}", answer.json);
    }
    cluster.stop().await;
}
