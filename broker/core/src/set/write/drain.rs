//! A stop that clients do not notice.
//!
//! First leadership moves to another replica. Then the broker forwards requests to the new leader for `drainTimeout` after
//! it last led, because a client reads its routes every 30 s. Meanwhile this replica votes, but does not campaign.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::set::BrokerSet;

/// Attempts to hand leadership over. After them the broker stops in any case.
const ATTEMPTS: u32 = 5;
/// Pause between two of them.
const AGAIN: Duration = Duration::from_millis(500);
/// How often it checks whether clients are still connected.
const LOOK: Duration = Duration::from_millis(200);

/// Hands leadership over, and forwards for `drainTimeout` after this replica last led; shorter when no client is left.
/// Cancelling it is safe.
pub async fn run(set: &Arc<BrokerSet>, has_clients: impl Fn() -> bool) {
    let began = Instant::now();
    let role = set.replica.role();
    if role.voters == [role.me.node_id] {
        tracing::info!("the only voter stops: nothing is served until it is back");
        return;
    }
    set.draining.store(true, Ordering::Relaxed);
    set.replica.stop_leading();
    let timeout = Duration::from_millis(set.config().drain_timeout_ms);
    let mut attempts = 0;
    let mut told = false;
    loop {
        if set.replica.role().leads() && attempts < ATTEMPTS {
            attempts += 1;
            match set.replica.transfer_leader(None).await {
                Ok(next) => tracing::info!(leader = next.name, "leadership is handed over"),
                Err(error) => {
                    tracing::warn!(%error, attempts, "leadership is not handed over");
                    tokio::time::sleep(AGAIN).await;
                }
            }
            continue;
        }
        let led = set.replica.last_led();
        let left = led.map_or(Duration::ZERO, |ago| timeout.saturating_sub(ago));
        if left.is_zero() || set.replica.role().leads() || !has_clients() {
            tracing::info!(ms = began.elapsed().as_millis() as u64, "drained");
            return;
        }
        if !told {
            told = true;
            tracing::info!(
                seconds = left.as_secs(),
                "forwarding for clients until they have read their routes again"
            );
        }
        tokio::time::sleep(LOOK.min(left)).await;
    }
}
