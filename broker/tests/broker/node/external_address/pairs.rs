//! A master and its slave behind `externalAddress`.

use super::*;
use crate::harness::{LONG_HOLD_MS, Pair, with_secret};
use crate::pairs::lone_slave::{MASTER, SLAVE, alone, applied, quick, send};

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_that_is_cut_off_disconnects_its_clients_while_the_master_runs() {
    let mut pair = Pair::start_with(|config| {
        quick(config);
        with_secret(config);
        config.external_address = "mq.example:7000".to_owned();
        config.external_listen_port = free_port();
    })
    .await;
    let external = &pair.set(SLAVE).external;
    eventually("a port", async || external.index().is_some()).await;
    send(&pair.client(MASTER), "T", &["a"]).await;
    applied(&pair, SLAVE, "T", 1).await;

    // With another secret the two cannot talk to each other, and both still reach the name server.
    pair.stop_one(SLAVE).await;
    let config = pair.config(SLAVE);
    let port = format!("127.0.0.1:{}", config.external_listen_port);
    std::fs::write(&config.peer_secret_file, "a secret that the master lacks\n").unwrap();
    pair.start_as(SLAVE, config, Founding::FromPeers).await;
    alone(&pair).await;
    eventually("the port is open", async || {
        TcpStream::connect(&port).await.is_ok()
    })
    .await;
    let consumer = Client::new(&port);
    // Each attempt to use the slave ends, not only the first.
    for _ in 0..3 {
        let channel = consumer.channel().await;
        let held = Pull::of("T").offset(1).held(LONG_HOLD_MS);
        channel.invoke_with(held.command(), TIMEOUT, drop);
        eventually("the slave disconnects", async || channel.is_closed()).await;
    }

    pair.stop_one(MASTER).await;
    eventually("the slave serves without a master", async || {
        let pulled = consumer.try_invoke(Pull::of("T")).await;
        pulled.is_some_and(|pulled| pulled.bodies() == ["a"])
    })
    .await;
}
