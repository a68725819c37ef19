//! Random numbers to spread messages over queues. They are no secret.

use std::cell::Cell;
use std::hash::{BuildHasher, RandomState};

use raftmq_remoting::random::splitmix64;

thread_local! {
    static STATE: Cell<u64> = Cell::new(RandomState::new().hash_one(0_u64));
}

/// A number from 0 to `limit - 1`. 0 if `limit` is not positive.
pub fn random_below(limit: i32) -> i32 {
    let mut state = STATE.get();
    let next = splitmix64(&mut state);
    STATE.set(state);
    if limit <= 0 {
        0
    } else {
        (next % limit as u64) as i32
    }
}

#[cfg(test)]
mod tests {
    use super::random_below;

    #[test]
    fn stays_in_range_and_varies() {
        let seen: std::collections::HashSet<i32> = (0..200).map(|_| random_below(4)).collect();
        assert!(seen.iter().all(|n| (0..4).contains(n)));
        assert_eq!(seen.len(), 4);
        assert_eq!(random_below(0), 0);
        assert_eq!(random_below(-3), 0);
    }
}
