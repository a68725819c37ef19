//! QUERY_STORED_USERS (7046): a follower that lags copies the leader's users ([`raftmq_broker_core::access::leader_users`]).

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use raftmq_broker_core::access::leader_users::StoredUsers;
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use tokio::time::sleep;

use super::call::Call;
use super::{Door, forward, response};

/// Time between two copies, and the lag from which a follower needs them.
const INTERVAL: Duration = Duration::from_secs(1);
/// Pause while there is no connection to a leader.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// QUERY_STORED_USERS.
pub fn serve(door: &Arc<Door>, call: Call, local: LocalState) {
    // Without the secret, anybody can pose as a replica.
    match door.hops_need_secret {
        true => call.found(local, &door.access.stored_users()),
        false => call.error(response::NO_PERMISSION, "this request needs peerSecretFile"),
    }
}

/// Runs for the life of the set.
pub async fn copy_while_lagging(door: Arc<Door>) {
    let (replica, access) = (&door.set.replica, &door.access);
    if !access.authenticates() || !door.hops_need_secret {
        return;
    }
    let mut unapplied = None;
    loop {
        let has_copy = access.drop_outdated_leader_users();
        // The lag counts entries that have not arrived. A slow disk also delays those that have.
        let applies_slowly = match unapplied {
            Some(index) => !replica.applied_up_to(index, Duration::ZERO).await,
            None => false,
        };
        let lags = replica.own_lag().is_none_or(|lag| lag >= INTERVAL) || !replica.has_caught_up();
        // A replica whose disk hangs measures no lag, but still forwards requests.
        let hangs = !replica.hears_leader() || may_be_deposed(&door);
        if (has_copy || applies_slowly || lags || hangs) && !copy(&door).await {
            sleep(RETRY_PAUSE).await;
            continue;
        }
        unapplied = replica.committed_ahead();
        sleep(INTERVAL).await;
    }
}

/// A leader whose disk hangs cannot store the next term, so it never learns who leads.
fn may_be_deposed(door: &Door) -> bool {
    door.set.replica.role().leads() && !door.set.replica.is_serving()
}

/// False: no replica has responded.
async fn copy(door: &Arc<Door>) -> bool {
    let query = RemotingCommand::request(request::QUERY_STORED_USERS);
    let no_client = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
    let responses = match may_be_deposed(door) {
        true => forward::query_other_voters(door, query, INTERVAL).await,
        false => Vec::from_iter(forward::ask_leader(door, query, None, no_client).await),
    };
    let accepted = responses.iter().filter(|one| response::is_success(one));
    let copies = accepted.filter_map(|one| serde_json::from_slice(&one.body.to_bytes()).ok());
    if let Some(users) = copies.max_by_key(|users: &StoredUsers| users.position) {
        door.access.copy_leader_users(users);
    }
    !responses.is_empty()
}
