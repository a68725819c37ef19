//! The limit of connections to the console. When it is reached, a connection without a login makes room for a new one, so
//! that strangers cannot keep users out.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

/// Connections at a time. A browser has up to six.
const MAX_CONNECTIONS: usize = 256;

/// See the module's text.
pub struct Connections {
    slots: Arc<Semaphore>,
    next_id: AtomicU64,
    /// The connections that have not shown a login yet, the oldest first.
    anonymous: Mutex<BTreeMap<u64, (IpAddr, CancellationToken)>>,
}

/// The slot of one connection. It is free again when this is dropped.
pub struct Connection {
    all: Arc<Connections>,
    id: u64,
    /// Cancelled when the connection has to close.
    pub closes: CancellationToken,
    _slot: OwnedSemaphorePermit,
}

impl Default for Connections {
    fn default() -> Self {
        Self {
            slots: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
            next_id: AtomicU64::new(0),
            anonymous: Mutex::default(),
        }
    }
}

impl Connections {
    /// Waits for a slot. `closes` closes the new connection.
    pub async fn admit(
        self: &Arc<Self>,
        from: IpAddr,
        closes: CancellationToken,
    ) -> Option<Connection> {
        if self.slots.available_permits() == 0 {
            self.evict();
        }
        let slot = self.slots.clone().acquire_owned().await.ok()?;
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        self.anonymous.lock().insert(id, (from, closes.clone()));
        Some(Connection {
            all: self.clone(),
            id,
            closes,
            _slot: slot,
        })
    }

    /// Closes the oldest anonymous connection of the address that has most of them.
    fn evict(&self) {
        let anonymous = self.anonymous.lock();
        let mut counts: HashMap<IpAddr, usize> = HashMap::new();
        for (from, _) in anonymous.values() {
            *counts.entry(*from).or_default() += 1;
        }
        let most = counts.values().max();
        let mut oldest_first = anonymous.values();
        if let Some((_, closes)) = oldest_first.find(|(from, _)| counts.get(from) == most) {
            closes.cancel();
        }
    }
}

impl Connection {
    /// A request has shown a login, or none is needed. The connection is not closed for another one any more.
    pub fn keep(&self) {
        self.all.anonymous.lock().remove(&self.id);
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.all.anonymous.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn the_address_with_most_anonymous_connections_loses_its_oldest() {
        let all = Arc::new(Connections::default());
        let admit = |host: u8| {
            let admitted = all.admit([10, 0, 0, host].into(), CancellationToken::new());
            admitted.now_or_never().flatten()
        };
        let hosts = (0..MAX_CONNECTIONS).map(|nth| if nth == 0 { 1 } else { 2 });
        let mut open: Vec<_> = hosts.map(|host| admit(host).unwrap()).collect();
        open[1].keep();
        assert!(admit(3).is_none(), "it waits until the other one is closed");
        let closed = open.iter().filter(|one| one.closes.is_cancelled());
        assert_eq!(closed.map(|one| one.id).collect::<Vec<_>>(), [2]);
        open.remove(2);
        assert!(admit(3).is_some());
    }
}
