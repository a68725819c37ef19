//! Name servers that the settings do not list by address, and those that move.

use std::sync::Arc;

use parking_lot::Mutex;
use raftmq_broker::{Config, Founding, Service};
use raftmq_namesrv::NameServer;
use raftmq_remoting::codes::{request, response};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::harness::{Client, Send, config, eventually, remark};
use crate::registration::{name_server, route};

async fn start(dir: &TempDir, change: impl FnOnce(&mut Config)) -> Service {
    let mut config = config(dir);
    change(&mut config);
    let started = Service::start(config, Founding::Bootstrap).await;
    started.expect("the broker starts")
}

async fn is_registered(server: &NameServer) {
    let client = Client::new(&format!("127.0.0.1:{}", server.local_addr().port()));
    eventually("the broker is registered", || async {
        route(&client, "TBW102").await.is_some()
    })
    .await;
}

/// Answers as RocketMQ's address servers do, on loopback.
async fn address_server(says: Arc<Mutex<String>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = vec![0; 4096];
            let read = stream.read(&mut request).await.unwrap_or(0);
            let known = request[..read].starts_with(b"GET /rocketmq/ours HTTP/1.1\r\n");
            let (status, body) = match known {
                true => ("200 OK", says.lock().clone()),
                false => ("404 Not Found", String::new()),
            };
            let length = body.len();
            let answer = format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n\r\n{body}");
            let _ = stream.write_all(answer.as_bytes()).await;
        }
    });
    addr.to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_address_server_names_them_and_is_asked_again() {
    let dirs = [
        TempDir::new().unwrap(),
        TempDir::new().unwrap(),
        TempDir::new().unwrap(),
    ];
    let (first, second) = (name_server(&dirs[0]).await, name_server(&dirs[1]).await);
    let line = |server: &NameServer| format!("127.0.0.1:{}\n", server.local_addr().port());
    let says = Arc::new(Mutex::new(String::new()));
    let asked = address_server(says.clone()).await;
    let broker = start(&dirs[2], |c| {
        c.ask_address_server = true;
        c.ask_address_server_ms = 100;
        c.address_server = asked;
        c.address_server_group = "ours".to_owned();
    })
    .await;
    // Nobody is named yet.
    *says.lock() = line(&first);
    is_registered(&first).await;
    *says.lock() = line(&second);
    is_registered(&second).await;
    assert_eq!(broker.set().name_servers(), [line(&second).trim()]);
    // An answer that makes no sense, or none, changes nothing.
    *says.lock() = "<html>sorry</html>".to_owned();
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    assert_eq!(broker.set().name_servers(), [line(&second).trim()]);
    broker.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_stands_for_all_its_addresses() {
    let dirs = [TempDir::new().unwrap(), TempDir::new().unwrap()];
    let server = name_server(&dirs[0]).await;
    let port = server.local_addr().port();
    let broker = start(&dirs[1], |c| {
        c.look_up_name_servers = true;
        c.namesrv_addr = format!("localhost:{port}");
    })
    .await;
    is_registered(&server).await;
    let found = broker.set().name_servers();
    assert!(found.contains(&format!("127.0.0.1:{port}")), "{found:?}");
    broker.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn they_move_while_the_broker_serves() {
    let dirs = [
        TempDir::new().unwrap(),
        TempDir::new().unwrap(),
        TempDir::new().unwrap(),
    ];
    let (old, new) = (name_server(&dirs[0]).await, name_server(&dirs[1]).await);
    let at = |server: &NameServer| format!("127.0.0.1:{}", server.local_addr().port());
    let broker = start(&dirs[2], |c| c.namesrv_addr = at(&old)).await;
    is_registered(&old).await;
    let client = Client::new(&broker.addr().to_string());
    let move_to = format!("namesrvAddr={}", at(&new));
    let answer = client
        .ask_with(request::UPDATE_BROKER_CONFIG, &[], move_to)
        .await;
    assert_eq!(answer.code, response::SUCCESS, "{}", remark(&answer));
    is_registered(&new).await;
    // Clients that ask the old one have time to move, too.
    is_registered(&old).await;
    // A new topic is shown at once, though the old one does not hear of it.
    assert_eq!(
        client.invoke(Send::to("New").command()).await.code,
        response::SUCCESS
    );
    let clients = Client::new(&at(&new));
    eventually("the new topic is routable", || async {
        route(&clients, "New").await.is_some()
    })
    .await;
    broker.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_are_told_the_name_of_the_broker() {
    let dirs = [TempDir::new().unwrap(), TempDir::new().unwrap()];
    let server = name_server(&dirs[0]).await;
    let port = server.local_addr().port();
    let broker = start(&dirs[1], |c| {
        c.ip1 = "localhost".to_owned();
        c.namesrv_addr = format!("127.0.0.1:{port}");
    })
    .await;
    is_registered(&server).await;
    let told = format!("localhost:{}", broker.addr().port());
    let names = Client::new(&format!("127.0.0.1:{port}"));
    let data = route(&names, "TBW102").await.unwrap();
    assert_eq!(data.broker_datas[0].broker_addrs[&0], told);
    let sent = Client::new(&told).invoke(Send::to("T").command()).await;
    // 127.0.0.1, the port, and the position in the log.
    let id = sent.ext.get("msgId").expect("an id");
    assert!(id.starts_with("7F000001"), "{id}");
    broker.stop().await.unwrap();
}
