//! Remoting connections to the peer ports of other replicas, which prove to know the secret of the set.

use std::sync::Arc;

use raftmq_raft::{PeerSecret, Purpose};
use raftmq_remoting::stream::{Connector, Stream};

/// Connects to the peer port of a replica of this set.
pub fn peer_connector(peer_secret: PeerSecret, set: &str) -> Connector {
    let set: Arc<str> = set.into();
    Arc::new(move |addr| {
        let (peer_secret, set) = (peer_secret.clone(), set.clone());
        Box::pin(async move {
            let io = peer_secret.connect(&addr, Purpose::Clients, &set).await?;
            let (local, remote) = io.addresses()?;
            Ok(Stream::other(io, local, remote))
        })
    })
}
