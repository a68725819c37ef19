//! The dead letters of a group in several sets.

use raftmq_broker::Config;
use raftmq_remoting::body::RegisterBrokerBody;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::RegisterBrokerRequestHeader;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::console::{ask, change, console, get};
use crate::free_port::free_port;
use crate::harness::{Client, Host, Names, Send, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn a_job_has_a_part_in_each_set_and_an_export_names_a_missing_one() {
    let names = Names::start().await;
    let name_servers = names.addr();
    let with_console = |port: u16| {
        let name_servers = name_servers.clone();
        move |config: &mut Config| {
            config.namesrv_addr.clone_from(&name_servers);
            config.console_port = port;
        }
    };
    let here = Host::start(&["a"], with_console(free_port())).await;
    let elsewhere = Host::start(&["b"], with_console(0)).await;
    let service = &here.services["a"];
    eventually("the console knows both sets", async || {
        get(service, "/sets").await["total"] == 2
    })
    .await;
    change(service, "PUT /groups/G", json!({})).await;
    change(service, "PUT /topics/T", json!({})).await;
    for (process, set) in [(&here, "a"), (&elsewhere, "b")] {
        let dead = Send::to("%DLQ%G").body(format!("dead in {set}"));
        process.admin(set).invoke_ok(&dead).await;
    }
    change(service, "POST /dead/G/resend", json!({"topic": "T"})).await;
    eventually("both parts are done", async || {
        let job = get(service, "/dead/G/resend").await["job"].take();
        job["state"] == "done" && job["sent"] == "2"
    })
    .await;

    let export = || async {
        let mut stream = TcpStream::connect(console(service)).await.unwrap();
        // HTTP/1.0 has no chunks.
        let head = "GET /api/v1/dead/G/export HTTP/1.0\r\nHost: localhost\r\n\r\n";
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        let lines = text.split_once("\r\n\r\n").unwrap().1.lines();
        let lines = lines.map(|line| serde_json::from_str(line).unwrap());
        lines.collect::<Vec<Value>>()
    };
    eventually("a whole export has messages only", async || {
        let lines = export().await;
        lines.len() == 2 && lines.iter().all(|line| line["resent"] == true)
    })
    .await;

    // A clean stop unregisters the set. After a crash the name server would still have an address of it.
    let crashed = RegisterBrokerRequestHeader {
        broker_name: "b".to_owned(),
        broker_addr: format!("127.0.0.1:{}", free_port()),
        cluster_name: service.set().config().cluster.clone(),
        ha_server_addr: String::new(),
        broker_id: 1,
        heartbeat_timeout_millis: None,
        enable_acting_master: None,
        compressed: false,
        body_crc32: 0,
    };
    let register = RemotingCommand::request_with(request::REGISTER_BROKER, &crashed);
    let body = RegisterBrokerBody {
        topic_config_serialize_wrapper: Default::default(),
        filter_server_list: Vec::new(),
    };
    let register = register.with_body(body.encode());
    let registered = Client::new(&name_servers);
    registered.invoke_ok(register).await;
    elsewhere.stop().await;
    let lines = export().await;
    let again = json!({"topic": "T", "includeResent": true});
    let refused = ask(console(service), "POST /dead/G/resend", "", &again).await;
    assert_eq!(lines.last().unwrap()["error"]["code"], "incomplete");
    assert_ne!(refused.status, 200);
    here.stop().await;
    names.shutdown().await;
}
