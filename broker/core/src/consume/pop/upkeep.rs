//! The periodic work for groups that pop, or have popped.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::Pops;
use super::member_filters::INHERITED_RESERVATION;
use crate::set::group_starts;

/// The shortest pause between two rounds.
const PAUSE: Duration = Duration::from_secs(1);
/// With very many groups, the pause is this long for each of them.
const PAUSE_PER_GROUP: Duration = Duration::from_millis(1);
/// The shortest time between two log lines about one group's skipped messages.
const LOG_PERIOD: Duration = Duration::from_secs(10);
/// KV configs that one entry removes.
const MAX_REMOVED: usize = 1_024;

/// Runs for the life of the set.
pub async fn run(pops: Arc<Pops>) {
    let (set, mut groups, mut last_removal) = (&pops.set, 0, Instant::now());
    let mut last_log = Instant::now();
    loop {
        tokio::time::sleep(PAUSE.max(PAUSE_PER_GROUP * groups as u32)).await;
        set.expire_group_requests();
        pops.watch_for_outage();
        pops.last_responses.expire();
        pops.give_back_for_terminated();
        if last_log.elapsed() >= LOG_PERIOD {
            pops.log_skips(std::mem::replace(&mut last_log, Instant::now()).elapsed());
        }
        let (popping, role) = (pops.sweep_filters(), set.replica.role());
        *set.awaited_messages.lock() = pops.awaited_messages();
        if !role.serving || set.follows() || set.replacement.is_replaced() {
            // A new leader keeps the stored filters until their members have had time to reconnect.
            (groups, last_removal) = (0, Instant::now());
            continue;
        }
        pops.start_running_members().await;
        groups = pops.move_retries(role.term, popping).await;
        groups += pops.remove_expired_members().await;
        if last_removal.elapsed() > INHERITED_RESERVATION {
            last_removal = Instant::now();
            let expired = Vec::from_iter(group_starts::expired(set).chain(pops.expired_filters()));
            for commands in expired.chunks(MAX_REMOVED) {
                set.proposed(set.entry(role.term, Vec::new(), commands.to_vec()))
                    .await;
            }
        }
    }
}
