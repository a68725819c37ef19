//! Waiting for what must happen.

use std::time::{Duration, Instant};

use raftmq_broker::Service;

use super::{Client, Send};

/// Longest wait for something that must happen. Only a failing test waits so long, so it can be generous.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Longer than [`TIMEOUT`]: a request that is held for so long and gets its response was released, and did not expire.
pub const LONG_HOLD_MS: u64 = 600_000;

/// Longest wait for a condition, which may take several requests or an election.
pub const PATIENCE: Duration = Duration::from_secs(90);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The result of one check: `false` or `None` while the wait goes on.
pub trait Outcome {
    type Value;

    fn value(self) -> Option<Self::Value>;
}

impl Outcome for bool {
    type Value = ();

    fn value(self) -> Option<()> {
        self.then_some(())
    }
}

impl<T> Outcome for Option<T> {
    type Value = T;

    fn value(self) -> Self {
        self
    }
}

/// Repeats a check until it gives `true` or a value, and returns the value.
pub async fn eventually<O: Outcome, F: Future<Output = O>>(
    what: &str,
    mut check: impl FnMut() -> F,
) -> O::Value {
    let end = Instant::now() + PATIENCE;
    loop {
        if let Some(value) = check().await.value() {
            return value;
        }
        assert!(Instant::now() < end, "not in time: {what}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Measures until one round is faster than `limit`. It is for a fast path beside a slow one with the same result, such as a wake-up
/// beside a periodic check: a busy machine makes some rounds slow, a missing fast path all of them.
pub async fn fast_at_least_once(limit: Duration, mut round: impl AsyncFnMut() -> Duration) {
    let end = Instant::now() + TIMEOUT;
    let mut fastest = round().await;
    while fastest >= limit {
        assert!(Instant::now() < end, "the fastest round took {fastest:?}");
        fastest = fastest.min(round().await);
    }
}

/// Waits until a broker holds so many pulls.
pub async fn held_pulls(service: &Service, count: usize) {
    let account = &service.door().pulls.waiting.account;
    eventually("the pulls are held", || async { account.len() == count }).await;
}

/// Waits for a new timer to be delivered. A test calls it to show that a message which was due earlier does not come.
pub async fn timer_passes(client: &Client, delay_ms: u32) {
    let before = client.stored_bodies("Marker").await.len();
    let delay = delay_ms.to_string();
    let marker = Send::to("Marker").properties(&[("TIMER_DELAY_MS", &delay)]);
    client.invoke_ok(marker).await;
    client.bodies("Marker", 0, before + 1).await;
}

/// Waits until the leader has no delayed message left that it could deliver, and has made another round.
pub async fn timers_are_done(leader: &Service) {
    let timers = leader.set().state().timers();
    eventually("no timer is pending", async || timers.count().unwrap() == 0).await;
    timer_passes(&Client::new(&leader.addr().to_string()), 100).await;
}
