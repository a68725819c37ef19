//! How the connections of clients end: with a reset when the process dies, and in order otherwise.

use std::io::ErrorKind;

use raftmq_remoting::codes::request;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::harness::{TIMEOUT, TestBroker};
use crate::process::{Process, address};

fn frame(header: &str) -> Vec<u8> {
    let length = u32::try_from(header.len()).expect("short");
    [
        &(length + 4).to_be_bytes()[..],
        &length.to_be_bytes(),
        header.as_bytes(),
    ]
    .concat()
}

/// Connections that the broker has responded on: over remoting, and over HTTP/2.
async fn served_connections(addr: &str) -> Vec<TcpStream> {
    let header = format!(r#"{{"code":{},"opaque":1}}"#, request::CHECK_CLIENT_CONFIG);
    let remoting = frame(&header);
    let http2 = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0".to_vec();
    let mut all = Vec::new();
    for first in [remoting, http2] {
        let mut tcp = TcpStream::connect(addr).await.expect("a connection");
        tcp.write_all(&first).await.expect("written");
        tcp.read_exact(&mut [0]).await.expect("a response");
        all.push(tcp);
    }
    all
}

async fn end_of(mut tcp: TcpStream) -> Result<(), ErrorKind> {
    let mut rest = Vec::new();
    let read = tokio::time::timeout(TIMEOUT, tcp.read_to_end(&mut rest)).await;
    read.expect("it ends").map(drop).map_err(|e| e.kind())
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_are_reset_when_the_process_is_killed() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut process = Process::start(&[
        "--bootstrap",
        "listenPort=0",
        "bindAddress=127.0.0.1",
        "brokerIP1=127.0.0.1",
        "mappedFileSizeCommitLog=33554432",
        &format!("storePathRootDir={}", dir.path().join("store").display()),
    ]);
    let connections = served_connections(&address(&[process.line()], "broker-a")).await;
    drop(process);
    for tcp in connections {
        assert_eq!(end_of(tcp).await, Err(ErrorKind::ConnectionReset));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_that_is_not_read_yet_survives_the_close() {
    let mut broker = TestBroker::start().await;
    broker.send("T", &"x".repeat(200_000)).await;
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    // So that most of the response waits in the broker's socket.
    socket.set_recv_buffer_size(4096).expect("set");
    let mut tcp = socket
        .connect(broker.service().addr())
        .await
        .expect("a connection");
    let header = r#"{"code":11,"opaque":1,"extFields":{"consumerGroup":"CG","topic":"T","queueId":"0","queueOffset":"0",
        "maxMsgNums":"1","sysFlag":"4","commitOffset":"0","suspendTimeoutMillis":"0","subscription":"*","subVersion":"0"}}"#;
    tcp.write_all(&frame(header)).await.expect("written");
    let length = tcp.read_u32().await.expect("a response");
    assert!(length > 200_000);
    broker.stop().await;
    assert_eq!(end_of(tcp).await, Ok(()));
}
