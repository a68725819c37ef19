//! Name servers that the settings do not list by address, and those that move.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::harness::{Client, Names, Replica, Send};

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
    let (first, second) = (Names::start().await, Names::start().await);
    let line = |server: &Names| format!("{}\n", server.addr());
    let says = Arc::new(Mutex::new(String::new()));
    let asked = address_server(says.clone()).await;
    let mut broker = Replica::bootstrap(move |c| {
        c.ask_address_server = true;
        c.ask_address_server_ms = 100;
        c.address_server = asked.clone();
        c.address_server_group = "ours".to_owned();
    })
    .await;
    // Nobody is named yet.
    *says.lock() = line(&first);
    first.until_routed("TBW102").await;
    *says.lock() = line(&second);
    second.until_routed("TBW102").await;
    assert_eq!(broker.set().name_servers(), [line(&second).trim()]);
    // An answer that makes no sense, or none, changes nothing.
    *says.lock() = "<html>sorry</html>".to_owned();
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    assert_eq!(broker.set().name_servers(), [line(&second).trim()]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_stands_for_all_its_addresses() {
    let server = Names::start().await;
    let port = server.local_addr().port();
    let mut broker = Replica::bootstrap(move |c| {
        c.look_up_name_servers = true;
        c.namesrv_addr = format!("localhost:{port}");
    })
    .await;
    server.until_routed("TBW102").await;
    let found = broker.set().name_servers();
    assert!(found.contains(&format!("127.0.0.1:{port}")), "{found:?}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_name_servers_are_replaced_while_the_broker_serves() {
    let (old, new) = (Names::start().await, Names::start().await);
    let first = old.addr();
    let mut broker = Replica::bootstrap(move |c| c.namesrv_addr = first.clone()).await;
    old.until_routed("TBW102").await;
    let client = broker.client();
    let move_to = format!("namesrvAddr={}", new.addr());
    client.configure(move_to).await;
    new.until_routed("TBW102").await;
    // Clients that ask the old one have time to move, too.
    old.until_routed("TBW102").await;
    // A new topic is shown at once, though the old one does not hear of it.
    client.invoke_ok(Send::to("New")).await;
    new.until_routed("New").await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_are_told_the_name_of_the_broker() {
    let server = Names::start().await;
    let port = server.local_addr().port();
    let mut broker = Replica::bootstrap(move |c| {
        c.ip1 = "localhost".to_owned();
        c.namesrv_addr = format!("127.0.0.1:{port}");
    })
    .await;
    server.until_routed("TBW102").await;
    let told = format!("localhost:{}", broker.addr().port());
    let names = Client::new(&format!("127.0.0.1:{port}"));
    let data = names.route("TBW102").await.unwrap();
    assert_eq!(data.broker_datas[0].broker_addrs[&0], told);
    let sent = Client::new(&told).invoke(Send::to("T")).await;
    // 127.0.0.1, the port, and the position in the log.
    let id = sent.ext.get("msgId").expect("an id");
    assert!(id.starts_with("7F000001"), "{id}");
    broker.stop().await;
}
