//! Finds out for a backup whether this replica has everything that its set has committed.
//!
//! A replica cannot know that by itself: it may have been cut off a moment ago. So it gets the commit index from a leader that
//! holds its lease, and waits until it has applied that entry.

use std::time::Duration;

use crate::members::status::own_status;
use crate::shared::Shared;
use crate::wire::dial::ask_status;

/// The longest wait for a leader and its entries. It outlasts an election.
const LONGEST: Duration = Duration::from_secs(5);
/// The longest wait for one response of the leader.
const RESPONSE: Duration = Duration::from_secs(2);
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(20);

/// Returns when this replica has applied all that was committed before the call.
///
/// # Errors
/// The reason why that is not certain, as a clause for an operator.
pub(super) async fn with_leader(shared: &Shared) -> Result<(), String> {
    if let Some(addr) = shared.replaced_by.lock().as_ref() {
        return Err(format!("the set at {addr} has replaced its set"));
    }
    let applied = || shared.applied.applied().map_or(0, |mark| mark.index);
    let mut committed = None;
    let waiting = async {
        loop {
            if committed.is_none() {
                committed = committed_by_leader(shared).await;
            }
            if committed.is_some_and(|committed| applied() >= committed) {
                return;
            }
            tokio::time::sleep(PAUSE).await;
        }
    };
    let waited = tokio::time::timeout(LONGEST, waiting).await;
    waited.map_err(|_| match committed {
        Some(committed) => format!(
            "it has applied entry {}, and the leader has committed entry {committed}",
            applied()
        ),
        None => "it reaches none".to_owned(),
    })
}

async fn committed_by_leader(shared: &Shared) -> Option<u64> {
    let (raft, call) = shared.core.get()?;
    let leader = shared.role.borrow().leader.clone()?;
    let standing = match leader.node_id == call.from {
        true => own_status(shared, raft, call.from),
        false => {
            let (net, addr) = (&shared.environment.net, &leader.peer_addr);
            let response = ask_status(net, addr, leader.node_id, call, RESPONSE);
            response.await.ok()?
        }
    };
    // The commit index in openraft's metrics may be older than the applied one.
    let known = [standing.committed, standing.applied].into_iter().flatten();
    known.map(|id| id.index).max().filter(|_| standing.serving)
}
