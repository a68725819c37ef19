//! Finds out that the machine of a replica has gone silent, by connecting to the replica again and again.
//!
//! A connection that carries requests cannot tell: `TCP_USER_TIMEOUT` also ends it when a living broker does not read because
//! its memory for requests is used up. The kernel of that broker still accepts or refuses a new connection.

use std::collections::HashMap;
use std::io::ErrorKind::{HostUnreachable, NetworkUnreachable};
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// Pause between two probes.
const PAUSE: Duration = Duration::from_millis(500);
/// A machine is silent when it has not responded to a probe for so long. A lost SYN is sent again within this time.
const SILENT: Duration = Duration::from_millis(2_500);

type Probing = BoxFuture<'static, ()>;

/// The probes of a process: one for each replica to which it passes connections.
#[derive(Default)]
pub struct SilenceProbes(Mutex<HashMap<SocketAddr, WeakShared<Probing>>>);

impl SilenceProbes {
    /// Resolves when the machine of this replica is silent. The probing ends when nobody waits for it.
    pub fn until_silent(&self, replica: SocketAddr) -> Shared<Probing> {
        let running = |probe: &WeakShared<Probing>| probe.upgrade().filter(|p| p.peek().is_none());
        let mut probes = self.0.lock();
        if let Some(probe) = probes.get(&replica).and_then(running) {
            return probe;
        }
        probes.retain(|_, probe| running(probe).is_some());
        let probe = probe_until_silent(replica).boxed().shared();
        probes.extend(probe.downgrade().map(|weak| (replica, weak)));
        probe
    }
}

async fn probe_until_silent(replica: SocketAddr) {
    loop {
        sleep(PAUSE).await;
        if timeout(SILENT, reach(replica)).await.is_err() {
            return;
        }
    }
}

async fn reach(replica: SocketAddr) {
    loop {
        match TcpStream::connect(replica).await {
            // Brokers do not log a connection that is reset at once.
            Ok(tcp) => return drop(tcp.set_zero_linger()),
            Err(e) if matches!(e.kind(), HostUnreachable | NetworkUnreachable) => {
                sleep(PAUSE).await
            }
            // A refusal comes from the machine, and a lack of local sockets says nothing about it.
            Err(_) => return,
        }
    }
}
