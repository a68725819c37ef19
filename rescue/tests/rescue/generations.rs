//! A restore starts a new generation of its set.

use std::path::Path;

use raftmq_broker::{Config, Service};
use raftmq_namesrv::{NameServer, NamesrvConfig};
use tempfile::TempDir;

use crate::alone::serve;
use crate::free_port::free_port;
use crate::harness::Cluster;
use crate::harness::{Client, Pull, Send, TestBroker, config, eventually, records};
use crate::tool::mqstore;

/// A stopped broker whose topic `T` got two messages before the backup and three after it.
async fn backed_up(backup: &Path) -> TestBroker {
    let mut broker = TestBroker::start().await;
    for body in ["a", "b"] {
        broker.send("T", body).await;
    }
    broker.stop().await;
    mqstore(&[&"backup", &broker.store_dir(), &backup]).good();
    broker.start_again().await;
    for body in ["lost 1", "lost 2", "lost 3"] {
        broker.send("T", body).await;
    }
    broker.stop().await;
    broker
}

fn client(service: &Service) -> Client {
    Client::new(&service.addr().to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_keeps_its_offsets_gets_every_message_of_a_restored_set() {
    let (backup, restored) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    backed_up(backup.path()).await;
    let config = config(&restored);
    mqstore(&[&"restore", &backup.path(), &config.store_dir]).good();
    let service = serve(config).await;
    let (client, new) = (client(&service), ["n1", "n2", "n3", "n4"]);
    for body in new {
        let sent = client.invoke(Send::to("T").body(body).command()).await;
        assert_eq!(sent.code, 0);
    }
    let answer = client.invoke(Pull::of("T").offset(5).command()).await;
    let bodies: Vec<String> = records(&answer).into_iter().map(|m| m.body).collect();
    assert_eq!(bodies, new);
    service.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_restore_with_replace_keeps_the_external_address() {
    assert_only_replace_keeps("externalAddress").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_restore_with_replace_keeps_the_name_servers() {
    assert_only_replace_keeps("namesrvAddr").await;
}

/// Sets an address at run time, and restores the set with and without `--replace`.
async fn assert_only_replace_keeps(key: &str) {
    let (backup, mut broker) = (TempDir::new().unwrap(), TestBroker::start().await);
    let addr = format!("127.0.0.1:{}", free_port());
    let setting = format!("{key}={addr}");
    broker.configure(setting.as_str()).await;
    broker.stop().await;
    mqstore(&[&"backup", &broker.store_dir(), &backup.path()]).good();
    for replaces in [false, true] {
        let restored = TempDir::new().unwrap();
        let config = config(&restored);
        let ran = match replaces {
            true => mqstore(&[&"restore", &backup.path(), &config.store_dir, &"--replace"]),
            false => mqstore(&[&"restore", &backup.path(), &config.store_dir]),
        };
        assert!(ran.err.contains(&setting), "{ran:#?}");
        ran.good();
        let service = serve(config).await;
        let kept = service.set().state().kv("settings", key);
        assert_eq!(kept.as_ref(), replaces.then_some(&addr));
        service.stop().await.unwrap();
    }
}

/// A name server keeps its memory of sets in a file that is named after its port.
async fn name_server(dir: &TempDir, port: u16) -> NameServer {
    let file = dir.path().join("namesrv.conf");
    let kv = dir.path().join("kvConfig.json");
    let text = format!(
        "listenPort={port}\nbindAddress=127.0.0.1\nkvConfigPath={}",
        kv.display()
    );
    std::fs::write(&file, text).unwrap();
    let config = NamesrvConfig::load(&file).unwrap();
    NameServer::start(config).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_restore_with_replace_fences_the_old_set_for_good() {
    let (backup, names_dir) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let (old, port) = (backed_up(backup.path()).await, free_port());
    for replaces in [false, true] {
        let (restored, names) = (TempDir::new().unwrap(), name_server(&names_dir, port).await);
        let at = |names: &NameServer, store: &Path| Config {
            namesrv_addr: names.local_addr().to_string(),
            store_dir: store.to_string_lossy().into_owned(),
            ..config(&restored)
        };
        let store = restored.path().join("store");
        match replaces {
            true => mqstore(&[&"restore", &backup.path(), &store, &"--replace"]).good(),
            false => mqstore(&[&"restore", &backup.path(), &store]).good(),
        };
        let is_registered = async |service: &Service| !service.set().registrations.is_empty();
        let service = serve(at(&names, &store)).await;
        eventually("it registers", || is_registered(&service)).await;
        service.stop().await.unwrap();
        names.shutdown().await;

        let names = name_server(&names_dir, port).await;
        let service = serve(at(&names, &old.store_dir())).await;
        if replaces {
            let client = client(&service);
            let is_refused = async || client.invoke(Send::to("T").command()).await.code == 14;
            eventually("the old set refuses sends", is_refused).await;
            // The restarted broker has a new port, which its set learns in a moment.
            let peer = || service.set().replica.role().me.peer_addr.clone();
            let listens = async || tokio::net::TcpStream::connect(peer()).await.is_ok();
            eventually("the set knows its address", listens).await;
            let (peer, copy) = (peer(), restored.path().join("copy"));
            let saved = tokio::task::spawn_blocking(move || mqstore(&[&"backup", &peer, &copy]));
            let saved = saved.await.unwrap();
            assert!(saved.err.contains("has replaced its set"), "{}", saved.err);
        } else {
            eventually("the old set registers", || is_registered(&service)).await;
        }
        service.stop().await.unwrap();
        if replaces {
            // The operator goes back to the old set.
            let dir = old.store_dir();
            mqstore(&[&"recover-alone", &dir, &"-y", &"--accept-data-loss"]).good();
            let service = serve(at(&names, &dir)).await;
            eventually("the old log registers", || is_registered(&service)).await;
            let sent = client(&service).invoke(Send::to("T").command()).await;
            assert_eq!(sent.code, 0);
            service.stop().await.unwrap();
        }
        names.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_set_is_recovered_only_with_the_flag_while_its_successor_is_down() {
    let mut cluster = Cluster::start().await;
    let config = cluster.service(0).set().config().clone();
    for n in 0..3 {
        cluster.stop_one(n).await;
    }
    let (dir, names_dir) = (config.store_dir.clone(), TempDir::new().unwrap());
    let names = name_server(&names_dir, free_port()).await;
    let namesrv_addr = names.local_addr().to_string();
    let refusal = async |namesrv_addr: String| {
        let dir = dir.clone();
        let run = move || mqstore(&[&"recover-alone", &dir, &"-y", &"-n", &namesrv_addr]);
        tokio::task::spawn_blocking(run).await.unwrap().refused()
    };

    let marker = Path::new(&dir).join("replaced");
    std::fs::write(&marker, "").unwrap();
    let why = refusal(namesrv_addr.clone()).await;
    assert!(why.contains("at its former slave has replaced"), "{why}");
    std::fs::remove_file(marker).unwrap();

    let other = Config {
        namesrv_addr: namesrv_addr.clone(),
        ..cluster.plain(1)
    };
    mqstore(&[&"recover-alone", &other.store_dir, &"-y"]).good();
    let successor = serve(other).await;
    let is_registered = async || !successor.set().registrations.is_empty();
    eventually("the successor registers", is_registered).await;
    successor.stop().await.unwrap();
    let why = refusal(namesrv_addr).await;
    assert!(why.contains("a newer set at the name server"), "{why}");
    names.shutdown().await;
}
