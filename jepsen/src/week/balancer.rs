//! The load balancer behind `externalAddress`. It leads the port of each set to all brokers in turn.

use std::time::Duration;

use raftmq_testbed::TestbedError;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::settings::EXTERNAL_PORT;

/// README's three sets, one from `addSet`, and the ports that sets take anew after a recovery.
const SETS: u16 = 12;
const PORT_STEP: u16 = 10;
/// `externalListenPort`.
const BROKER_PORT: u16 = 10915;
const CONNECT_LIMIT: Duration = Duration::from_millis(500);

/// Listens at `host` until the result is dropped.
pub async fn start(host: &str, brokers: Vec<String>) -> Result<JoinSet<()>, TestbedError> {
    let mut tasks = JoinSet::new();
    for offset in (0..SETS).map(|set| set * PORT_STEP) {
        let listener = TcpListener::bind((host, EXTERNAL_PORT + offset)).await;
        let listener = listener.map_err(TestbedError::io("the load balancer"))?;
        let mut targets = Vec::from_iter(brokers.iter().map(|b| (b.clone(), BROKER_PORT + offset)));
        tasks.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                targets.rotate_left(1);
                tokio::spawn(forward(client, targets.clone()));
            }
        });
    }
    Ok(tasks)
}

/// Joins a client with the first broker that accepts a connection.
async fn forward(mut client: TcpStream, targets: Vec<(String, u16)>) {
    for target in targets {
        let connected = tokio::time::timeout(CONNECT_LIMIT, TcpStream::connect(target)).await;
        if let Ok(Ok(mut broker)) = connected {
            // The client notices every failure by the end of its connection.
            let _ = (client.set_nodelay(true), broker.set_nodelay(true));
            let _ = tokio::io::copy_bidirectional(&mut client, &mut broker).await;
            return;
        }
    }
}
