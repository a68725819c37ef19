//! A program of its own, because it lowers its process's limit of open files.

use std::fs::File;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use raftmq_remoting::{Handler, Request, Server, ServerOptions};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

const PATIENCE: Duration = Duration::from_secs(30);

struct Silent;

impl Handler for Silent {
    fn handle(&self, _: Request) {}
}

#[tokio::test]
async fn clients_cannot_take_the_last_open_files() {
    let args = ["--nofile=256", "--pid", &std::process::id().to_string()];
    assert!(
        Command::new("prlimit")
            .args(args)
            .status()
            .unwrap()
            .success()
    );
    let options = ServerOptions::new("127.0.0.1:0".parse().unwrap());
    let server = Server::bind(options, Arc::new(Silent)).await.unwrap();
    let mut files = Vec::from_iter(std::iter::from_fn(|| File::open("/dev/null").ok()));
    files.truncate(files.len() - 16);

    let mut refused = TcpStream::connect(server.local_addr()).await.unwrap();
    let read = timeout(PATIENCE, refused.read_u8()).await;
    assert!(read.expect("it is closed").is_err());

    drop(files);
    let _client = TcpStream::connect(server.local_addr()).await.unwrap();
    let accepted = async {
        while server.channels().is_empty() {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(PATIENCE, accepted).await.expect("it is served");
}
