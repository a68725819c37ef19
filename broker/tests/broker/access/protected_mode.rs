//! A server without users does not serve the internet. Here a trusted load balancer on loopback reports the public address.

mod namespaces;

use std::sync::Arc;

use raftmq_broker::replica::Shared;
use raftmq_broker::{Config, Founding};
use raftmq_raft::environment::Environment;
use raftmq_remoting::RemotingCommand;
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::stream::Stream;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::harness::{Client, Replica, ResponseExt, Send, remark, with_users};
use crate::process::mqbroker_command;

const PUBLIC: &str = "203.0.113.9";

#[track_caller]
fn assert_names_remedies(error: &str, client: &str) {
    for part in [client, "--security-dir", "protectedMode=false"] {
        assert!(error.contains(part), "no {part} in {error:?}");
    }
}

#[track_caller]
fn assert_refused(response: &RemotingCommand, client: &str) {
    response.assert_code(response::NO_PERMISSION);
    assert_names_remedies(remark(response), client);
}

async fn start(process: &Shared, name: &'static str, change: fn(&mut Config)) -> Replica {
    let replica = Replica::new(Founding::Bootstrap, move |config: &mut Config| {
        config.name = name.to_owned();
        config.trusted_proxies = "127.0.0.1".parse().unwrap();
        change(config);
    });
    replica.in_process(process).started().await
}

fn reported_as(client: &'static str, broker: &Replica) -> Client {
    let connect = move |addr| async move {
        let mut tcp = TcpStream::connect(addr).await?;
        let header = format!("PROXY TCP4 {client} 10.0.0.1 4711 10911\r\n");
        tcp.write_all(header.as_bytes()).await?;
        Stream::tcp(tcp)
    };
    let addr = broker.addr().to_string();
    Client::through(&addr, Arc::new(move |addr| Box::pin(connect(addr))))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_address_that_a_load_balancer_reports_counts() {
    let broker = start(&Shared::new(Environment::real()), "a", |_| {}).await;
    let refused = reported_as(PUBLIC, &broker).invoke(Send::to("T")).await;
    assert_refused(&refused, PUBLIC);
    assert!(broker.set().state().topic("T").is_none());
    let private = reported_as("10.9.8.7", &broker);
    private.ask_ok(request::GET_BROKER_CONFIG, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn users_or_the_setting_open_a_process_only_if_all_its_sets_have_them() {
    let process = Shared::new(Environment::real());
    let open = start(&process, "a", |config| config.protected_mode = false).await;
    let secured = start(&process, "b", with_users).await;
    super::root(&secured.addr().to_string()).await;
    let ask = async |broker| {
        let client = reported_as(PUBLIC, broker);
        client.ask(request::GET_BROKER_CONFIG, &[]).await
    };
    ask(&open).await.assert_ok();
    ask(&secured).await.assert_remark_has("username");
    // A request at any port of the process can name this set.
    let _protected = start(&process, "c", |_| {}).await;
    assert_refused(&ask(&secured).await, PUBLIC);
}

#[test]
fn check_warns_of_a_public_address_without_users() {
    let dir = TempDir::new().unwrap();
    let users = r#"authenticationEnabled=true initAuthenticationUser={"username":"root","password":"rootpass"}"#;
    for (ip, settings, expected) in [
        (PUBLIC, "", Some("refuses clients")),
        (PUBLIC, "protectedMode=false", Some("anyone who reaches it")),
        (PUBLIC, users, None),
        ("100.64.0.9", "", None),
    ] {
        let mut command = mqbroker_command();
        command.args(["--check", "--bootstrap", &format!("brokerIP1={ip}")]);
        command.args(settings.split_whitespace());
        let output = command.env("HOME", dir.path()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let text = String::from_utf8_lossy(&output.stdout);
        let warning = text.lines().find(|line| line.contains("public address"));
        assert_eq!(warning.is_some(), expected.is_some(), "{text}");
        if let Some((warning, expected)) = warning.zip(expected) {
            assert!(
                warning.starts_with("warning: ") && warning.contains(expected),
                "{text}"
            );
            assert_names_remedies(warning, ip);
        }
    }
}
