//! A change and its undo touch only the sets and fields that they name.

use serde_json::{Value, json};

use crate::console::{ask, change, console, get};
use crate::free_port::free_port;
use crate::harness::{Host, TestBroker, eventually, with_console, with_users};

const SETS: [&str; 3] = ["a", "b", "c"];
/// `root:rootpass`.
const ROOT: &str = "Authorization: Basic cm9vdDpyb290cGFzcw==\r\n";

struct Sets(Host);

impl Sets {
    async fn start() -> Self {
        let port = free_port();
        let host = Host::start(&SETS, move |config| config.console_port = port).await;
        eventually("all sets have a leader", async || {
            let sets = get(&host.services["a"], "/sets").await;
            let sets = sets["items"].as_array().unwrap().iter();
            sets.filter(|set| set["leader"].is_string()).count() == SETS.len()
        })
        .await;
        Self(host)
    }

    async fn change(&self, what: &str, body: Value) -> Value {
        change(&self.0.services["a"], what, body).await
    }

    async fn undo(&self, done: &Value) -> Value {
        let [method, path] = ["method", "path"].map(|part| done["undo"][part].as_str().unwrap());
        let body = done["undo"]["body"].clone();
        self.change(&format!("{method} {path}"), body).await
    }

    /// The read and write queues of `T` in each set.
    fn queues(&self) -> [Option<(i32, i32)>; 3] {
        SETS.map(|set| {
            let topic = self.0.services[set].set().state().topic("T")?;
            Some((topic.read_queue_nums, topic.write_queue_nums))
        })
    }

    /// The retries and the retry queues of `G` in each set.
    fn retries(&self) -> [Option<(i32, i32)>; 3] {
        SETS.map(|set| {
            let group = self.0.services[set].set().state().group("G")?;
            Some((group.retry_max_times, group.retry_queue_nums))
        })
    }

    async fn wait_for_hours(&self, hours: [u32; 3]) {
        let of = |set| self.0.services[set].set().config().file_reserved_hours;
        eventually("the sets have these hours", async || SETS.map(of) == hours).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_gives_each_set_its_own_setting_back() {
    let sets = Sets::start().await;
    let usual = sets.0.services["b"].set().config().file_reserved_hours;
    let hours = |set: &str, value: &str| json!({"set": set, "values": {"fileReservedTime": value}});
    sets.change("PUT /settings", hours("a", "720")).await;
    sets.wait_for_hours([720, usual, usual]).await;
    let done = sets.change("PUT /settings", hours("*", "100")).await;
    sets.wait_for_hours([100; 3]).await;
    let undone = sets.undo(&done).await;
    sets.wait_for_hours([720, usual, usual]).await;
    sets.undo(&undone).await;
    sets.wait_for_hours([100; 3]).await;

    let empty = hours("a", " ");
    let preview = sets.change("PUT /settings?preview=true", empty).await;
    assert_eq!(preview["changes"][0]["to"], usual.to_string(), "{preview}");
    sets.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_undo_of_a_topic_keeps_other_sets_and_fields() {
    let sets = Sets::start().await;
    let put = async |body| sets.change("PUT /topics/T", body).await;
    put(json!({"sets": ["a"], "writeQueues": 4})).await;
    let spread = put(json!({"sets": ["b"]})).await;
    sets.undo(&spread).await;
    assert_eq!(sets.queues(), [Some((4, 4)), None, None]);

    put(json!({"sets": ["b"], "writeQueues": 2})).await;
    let raised = put(json!({"sets": ["a"], "writeQueues": 3})).await;
    put(json!({"sets": ["a"], "readQueues": 9})).await;
    sets.undo(&raised).await;
    assert_eq!(sets.queues(), [Some((9, 4)), Some((2, 2)), None]);

    let unified = put(json!({"existingOnly": true, "writeQueues": 1})).await;
    assert_eq!(sets.queues(), [Some((9, 1)), Some((2, 1)), None]);
    assert!(unified["undo"].is_null(), "{unified}");
    let (addr, body) = (
        console(&sets.0.services["a"]),
        json!({"existingOnly": true}),
    );
    assert_eq!(ask(addr, "PUT /topics/U", "", &body).await.status, 404);
    sets.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_undo_of_a_group_keeps_other_sets_and_fields() {
    let sets = Sets::start().await;
    let put = async |body| sets.change("PUT /groups/G", body).await;
    put(json!({"sets": ["a"], "maxRetries": 3})).await;
    let spread = put(json!({"sets": ["b"], "maxRetries": 5})).await;
    assert!(spread["undo"].is_null(), "it would delete all: {spread}");
    let raised = put(json!({"sets": ["a"], "maxRetries": 7})).await;
    put(json!({"sets": ["a"], "retryQueues": 2})).await;
    sets.undo(&raised).await;
    assert_eq!(sets.retries(), [Some((3, 2)), Some((5, 1)), None]);
    sets.0.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_preview_names_only_the_attributes_that_change() {
    let mut broker = TestBroker::start_with(with_console).await;
    let service = broker.service();
    let fifo = json!({"type": "FIFO", "duplicateWindow": 30});
    change(service, "PUT /topics/T", fifo).await;
    let wanted = json!({"attributes": {"+reserve.time": "5", "-duplicate.window": ""}});
    let preview = change(service, "PUT /topics/T?preview=true", wanted.clone()).await;
    let changes = json!([
        {"set": "broker-a", "what": "duplicate.window", "from": "30", "to": null},
        {"set": "broker-a", "what": "reserve.time", "from": null, "to": "5"},
    ]);
    assert_eq!(preview["changes"], changes);
    change(service, "PUT /topics/T", wanted).await;
    let attributes = json!(service.set().state().topic("T").unwrap().attributes);
    assert_eq!(
        attributes,
        json!({"message.type": "FIFO", "reserve.time": "5"})
    );
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn users_and_policies_keep_what_a_change_does_not_name() {
    let mut broker = TestBroker::start_with(|config| {
        with_users(config);
        with_console(config);
    })
    .await;
    let root = crate::access::root(&broker.addr()).await;
    crate::access::user(&root, "alice").await;
    let (addr, put) = (console(broker.service()), "PUT /users/alice");
    let only_if_new = format!("{ROOT}If-None-Match: *\r\n");
    for put in [put, &format!("{put}?preview=true")] {
        let refused = ask(addr, put, &only_if_new, &json!({"password": "other"})).await;
        assert_eq!((refused.status, refused.code()), (412, "exists"), "{put}");
    }
    let done = ask(addr, put, ROOT, &json!({"enabled": false})).await.json;
    assert_eq!(done["undo"]["body"], json!({"enabled": true}));

    // A default entry stays when a custom one for its resource comes and goes.
    let entry = json!({"resource": "Topic:T", "actions": ["Sub"], "decision": "Allow"});
    let default = json!({"policyType": "Default", "entries": [entry]});
    let acl = json!({"subject": "User:alice", "policies": [default]}).to_string();
    let code = raftmq_remoting::codes::request::AUTH_UPDATE_ACL;
    root.ask_with_ok(code, &[("subject", "User:alice")], acl)
        .await;
    let custom = json!({"resource": "Topic:T", "actions": ["Pub"], "decision": "Allow"});
    let done = ask(addr, "PUT /policies/alice", ROOT, &custom).await.json;
    assert_eq!(done["undo"]["method"], "DELETE", "{done}");
    let delete = "DELETE /policies/alice?resource=Topic:T&preview=true";
    let preview = ask(addr, delete, ROOT, &json!({})).await.json;
    let gone = json!([{"set": "broker-a", "what": "Topic:T", "from": "Allow Pub", "to": null}]);
    assert_eq!(preview["changes"], gone);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_ends_the_session_that_it_replaces() {
    let mut broker = TestBroker::start_with(|config| {
        with_users(config);
        with_console(config);
    })
    .await;
    crate::access::root(&broker.addr()).await;
    let addr = console(broker.service());
    let login = async |cookie: &str| {
        let root = json!({"user": "root", "password": "rootpass"});
        let answer = ask(addr, "POST /login", cookie, &root).await;
        let cookie = answer.header("set-cookie").unwrap().split(';').next();
        format!("Cookie: {}\r\n", cookie.unwrap())
    };
    let first = login("").await;
    let second = login(&first).await;
    for (cookie, user) in [(first, Value::Null), (second, json!("root"))] {
        let me = ask(addr, "GET /me", &cookie, &Value::Null).await;
        assert_eq!(me.json["user"], user);
    }
    broker.stop().await;
}
