//! An empty broker founds a set of one by itself, when nothing shows that its set exists. Meanwhile it looks for the set like any
//! empty replica (`set/find_set.rs`).

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_broker_core::set::BrokerSet;
use raftmq_broker_core::set::registration::find_set;
use raftmq_raft::rescue::JOIN_ONLY;
use raftmq_remoting::client::RemotingClient;
use raftmq_store::vfs::{FileSystem, RealFs};
use tokio::sync::watch;

use super::set_inquiry::{Absence, Inquiry, Obstacle, ROUND, SEEN_LATELY};

/// For so long after the peer port has opened, the members of an existing set have time to call.
const FIRST_SECONDS: Duration = Duration::from_secs(3);

/// Runs until the replica belongs to a set. `absence` continues an inquiry from before the start. `reason` gets why it waits.
pub async fn run(
    set: Arc<BrokerSet>,
    client: RemotingClient,
    mut absence: Absence,
    reason: watch::Sender<String>,
) {
    let opened = Instant::now();
    let inquiry = Inquiry {
        client,
        config: Arc::clone(&set.config()),
        own_addr: set.client_addr.clone(),
    };
    let (name, dir) = (&inquiry.config.name, &inquiry.config.store_dir);
    let marker = Path::new(dir).join(JOIN_ONLY);
    while set.replica.cluster_id().is_none() {
        let finding = inquiry.ask(name).await;
        let left = absence.note(&finding, Instant::now());
        let why = if let Err(obstacle @ Obstacle::Registered(_)) = &finding {
            Some(match find_set::joins_only_slaves(&set) {
                true => format!(
                    "{obstacle}. Unless this broker was its master, it joins only as brokerRole=SLAVE or with peerSecretFile"
                ),
                false => format!("{obstacle}. This broker joins it"),
            })
        } else if let Err(obstacle) = finding {
            Some(obstacle.to_string())
        } else if RealFs.has_marker(&marker) {
            Some(format!(
                "the set existed before a restore. Start the broker on which it was restored; if it is lost for good, delete {}",
                marker.display()
            ))
        } else if set.replica.was_called_by_set_within(SEEN_LATELY) {
            Some("a member of the set calls its peer port, so the set exists".to_owned())
        } else if left == Some(Duration::ZERO)
            && let Some(addr) = set.replica.witness_with_record().await
        {
            Some(format!(
                "the witness {addr} has a record of this set. Start a broker that has its data. If all its data is permanently lost, or \
                 the record is that of another cluster, start this broker once with --bootstrap"
            ))
        } else if left.is_some_and(|left| left > FIRST_SECONDS) {
            Some(
                "no name server knows the set now. It is founded unless one of its brokers registers within a registration period"
                    .to_owned(),
            )
        } else if left == Some(Duration::ZERO) && opened.elapsed() >= FIRST_SECONDS {
            let claimed = match inquiry.config.controller_mode {
                true => super::creation_claim::claim(&set, &inquiry.client).await,
                false => Ok(()),
            };
            let Err(why) = claimed else {
                tracing::info!(set = name, "no such set is known: this broker founds it");
                return set.replica.found_by_itself();
            };
            Some(why)
        } else {
            None
        };
        if let Some(why) = why.filter(|why| *why != *reason.borrow()) {
            reason.send_replace(why);
        }
        tokio::time::sleep(ROUND).await;
    }
}
