//! One load at one level.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raftmq_benches::modes::{Load, Sample};
use raftmq_testbed::TestbedError;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::level::Level;
use crate::stats::Shared;
use crate::{Args, measure, produce, topics};

/// The loads among which the highest rate is sought.
pub const IN_FLIGHT: [u32; 4] = [16, 64, 256, MAX_IN_FLIGHT];
pub const MAX_IN_FLIGHT: u32 = 1024;
/// The warm-up ends early when it has sent one part in so many of the load's messages.
const WARM_UP_PART: u64 = 5;
const POLL: Duration = Duration::from_millis(5);

/// Sends until the time is over, about `max_messages` are sent, or a send fails.
///
/// # Errors
/// The topic has no route.
pub async fn run(
    args: &Args,
    level: Level,
    load: Load,
    max_messages: u64,
) -> Result<Sample, TestbedError> {
    let mut args = args.clone();
    args.no_wait = level == Level::Leader;
    (args.rate, args.inflight) = match load {
        Load::Rate(rate) => (Some(rate), MAX_IN_FLIGHT),
        Load::InFlight(count) => (None, count),
    };
    let (shared, mut tasks) = (Arc::new(Shared::new(args.timeout())), JoinSet::new());
    let plan = topics::find(&args, &mut tasks).await?;
    let connections = produce::start(&args, &shared, &plan, &mut tasks)?;
    // These counts stay until the measurement begins.
    let is_warm = || {
        let stats = shared.stats.lock();
        stats.sent >= max_messages / WARM_UP_PART || !stats.errors.is_empty()
    };
    // The senders of a closed loop do not wait for the other connections.
    tokio::select! {
        () = measure::connected(&shared, connections.count) => {}
        () = until(is_warm) => {}
    }
    connections.begin(&args, &shared, &mut tasks);
    let _ = tokio::time::timeout(Duration::from_secs_f64(args.warm_up), until(is_warm)).await;
    let (warm_up, mut errors) = {
        let stats = shared.stats.lock();
        (stats.sent, stats.errors.clone())
    };
    args.messages = Some(max_messages.saturating_sub(warm_up));
    // A failed send may be stored and is not counted, so going on could exceed the budget.
    let has_failed = until(|| !errors.is_empty() || !shared.stats.lock().errors.is_empty());
    let mut measured = measure::measure(&args, &shared, Duration::ZERO, has_failed).await?;
    let in_time = measured.total.sent;
    produce::finish(&shared, &mut measured.total).await;
    // The responses to a closed loop are not awaited.
    let unanswered = match load {
        Load::Rate(_) => shared.under_way.load(Ordering::Relaxed) as u64,
        Load::InFlight(count) => count.into(),
    };
    sleep(produce::LINGER).await;
    tasks.shutdown().await;

    let total = measured.total;
    for (name, count) in total.errors {
        *errors.entry(name).or_default() += count;
    }
    let quantile_ms = |quantile| total.send.all.value_at_quantile(quantile) as f64 / 1000.0;
    let seconds = measured.time.as_secs_f64();
    Ok(Sample {
        load,
        seconds,
        messages_per_second: in_time as f64 / seconds,
        p50_ms: quantile_ms(0.5),
        p99_ms: quantile_ms(0.99),
        messages: warm_up + total.sent + errors.values().sum::<u64>() + unanswered,
        errors,
    })
}

async fn until(condition: impl Fn() -> bool) {
    while !condition() {
        sleep(POLL).await;
    }
}
