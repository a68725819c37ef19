//! A limit on bytes a second that followers far behind get from files (`haFlowControlEnable`). Otherwise they would
//! take disk and network from the clients. Entries in memory are not limited.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::environment::clock;

/// After a pause, a caller gets the bytes of this time without waiting.
const BURST: Duration = Duration::from_millis(250);

/// One rate for all callers.
#[derive(Debug)]
pub struct Throttle {
    rate: f64,
    /// The granted bytes have used up the rate until this moment.
    paid_until: Mutex<Instant>,
}

impl Throttle {
    /// `rate` in bytes a second; 0 for no limit.
    pub fn new(rate: u64) -> Self {
        Self {
            rate: rate as f64,
            paid_until: Mutex::new(clock::now()),
        }
    }

    /// Waits until the rate allows `bytes` more.
    pub async fn pay(&self, bytes: u64) {
        if self.rate > 0.0 {
            self.pay_at(self.rate, BURST, bytes).await;
        }
    }

    /// Waits until `rate` allows `bytes` more. It ignores the rate of [`Self::new`], because this caller changes its rate.
    pub async fn pay_at(&self, rate: f64, burst: Duration, bytes: u64) {
        let wait = {
            let now = clock::now();
            let mut until = self.paid_until.lock();
            *until = (*until).max(now) + Duration::from_secs_f64(bytes as f64 / rate);
            until.saturating_duration_since(now + burst)
        };
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn the_rate_is_kept_and_zero_is_none() {
        let none = Throttle::new(0);
        let limited = Throttle::new(1_000_000);
        let start = Instant::now();
        assert_eq!(none.pay(u64::MAX).now_or_never(), Some(()));
        for _ in 0..10 {
            limited.pay(100_000).await;
        }
        assert!(start.elapsed() >= Duration::from_millis(700));
    }
}
