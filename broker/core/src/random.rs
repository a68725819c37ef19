//! Random numbers to spread messages over queues. They are no secret.

/// A number from 0 to `limit - 1`. 0 if `limit` is not positive.
pub fn random_below(limit: i32) -> i32 {
    fastrand::i32(0..limit.max(1))
}
