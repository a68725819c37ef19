//! Claims of messages in flight, so that two proposals never decide about one message.
//!
//! Its consumer acknowledges a message, and the leader stores it again when its time is over. While an acknowledgement is
//! under way the message is not stored again. An acknowledgement that comes while the message is stored again waits for the
//! outcome.

use std::collections::HashMap;

use raftmq_store::pops::{PopAck, PopId};

use crate::set::per_term::PerTerm;

/// Messages of one pop that are claimed, as bits.
#[derive(Default)]
struct ClaimedBits {
    acknowledged: u64,
    changed: u64,
    revived: u64,
}

/// A request that waits for an outcome.
type Waiter = Box<dyn FnOnce() + Send>;

/// Messages whose end is proposed in one term. The next term begins without claims, from applied state.
#[derive(Default)]
pub struct Claims {
    pops: PerTerm<HashMap<PopId, ClaimedBits>>,
    waiters: Vec<Waiter>,
}

/// For which purpose a message is claimed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Consumer,
    /// A new invisible time. Its outcome must not end the claim of an acknowledgement that follows it.
    Change,
    Revival,
}

impl ClaimedBits {
    fn of(&mut self, side: Side) -> &mut u64 {
        match side {
            Side::Consumer => &mut self.acknowledged,
            Side::Change => &mut self.changed,
            Side::Revival => &mut self.revived,
        }
    }

    fn all(&self) -> u64 {
        self.acknowledged | self.changed | self.revived
    }
}

impl Claims {
    /// Forgets the claims of earlier terms. False: a later term has begun.
    #[must_use]
    pub fn enter(&mut self, term: u64) -> bool {
        self.pops.enter(term).is_some()
    }

    /// The messages of an acknowledgement that are being stored again, as bits.
    pub fn revived(&self, ack: &PopAck) -> u64 {
        self.pops
            .latest()
            .get(&ack.id)
            .map_or(0, |c| c.revived & ack.bits)
    }

    /// Claims the messages that the other side has not claimed. Gives back their bits: none if a later term has begun.
    pub fn take(&mut self, term: u64, side: Side, id: &PopId, bits: u64) -> u64 {
        let Some(pops) = self.pops.enter(term) else {
            return 0;
        };
        let claim = pops.entry(id.clone()).or_default();
        let free = match side {
            // A second acknowledgement is answered, too.
            Side::Consumer | Side::Change => bits & !claim.revived,
            Side::Revival => bits & !claim.all(),
        };
        *claim.of(side) |= free;
        if claim.all() == 0 {
            pops.remove(id);
        }
        free
    }

    /// Ends claims whose outcome is known.
    pub fn release(&mut self, term: u64, side: Side, acks: &[PopAck]) {
        let Some(pops) = self.pops.enter(term) else {
            return;
        };
        for ack in acks {
            if let Some(claim) = pops.get_mut(&ack.id) {
                *claim.of(side) &= !ack.bits;
                if claim.all() == 0 {
                    pops.remove(&ack.id);
                }
            }
        }
    }

    /// Forgets claims without a known outcome whose messages are not in flight any more.
    pub fn keep(&mut self, in_flight: impl Fn(&PopId) -> bool) {
        self.pops.latest_mut().retain(|id, _| in_flight(id));
    }

    /// Runs `then` after the next outcome.
    pub fn wait(&mut self, then: Waiter) {
        self.waiters.push(then);
    }

    /// The requests that wait for an outcome.
    pub fn waiters(&mut self) -> Vec<Waiter> {
        std::mem::take(&mut self.waiters)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_side_claims_a_message() {
        let id = super::super::pop_id("G", "T", 0, 7, 1);
        let ack = |bits| PopAck {
            id: id.clone(),
            bits,
        };
        let mut claims = Claims::default();
        assert_eq!(claims.take(3, Side::Consumer, &id, 0b011), 0b011);
        assert_eq!(claims.take(3, Side::Revival, &id, 0b111), 0b100);
        assert_eq!(claims.revived(&ack(0b110)), 0b100);
        assert_eq!(claims.take(3, Side::Consumer, &id, 0b110), 0b010);
        claims.release(3, Side::Revival, &[ack(0b100)]);
        assert_eq!(claims.revived(&ack(0b111)), 0);
        claims.release(2, Side::Consumer, &[ack(0b111)]);
        assert_eq!(claims.take(3, Side::Revival, &id, 0b010), 0, "another term");
        claims.release(3, Side::Consumer, &[ack(0b111)]);
        assert!(claims.pops.latest().is_empty());
        claims.take(3, Side::Consumer, &id, 1);
        assert_eq!(claims.take(4, Side::Revival, &id, 1), 1, "a new term");
    }

    #[test]
    fn the_outcome_of_a_change_leaves_an_acknowledgement_claimed() {
        let id = super::super::pop_id("G", "T", 0, 7, 1);
        let mut claims = Claims::default();
        assert_eq!(claims.take(3, Side::Change, &id, 0b11), 0b11);
        assert_eq!(claims.take(3, Side::Revival, &id, 0b11), 0);
        assert_eq!(claims.take(3, Side::Consumer, &id, 0b01), 0b01);
        let changed = PopAck {
            id: id.clone(),
            bits: 0b11,
        };
        claims.release(3, Side::Change, &[changed]);
        assert_eq!(claims.take(3, Side::Revival, &id, 0b11), 0b10);
    }

    #[test]
    fn a_caller_of_an_earlier_term_claims_nothing() {
        let id = super::super::pop_id("G", "T", 0, 7, 1);
        let mut claims = Claims::default();
        assert_eq!(claims.take(5, Side::Consumer, &id, 0b001), 0b001);
        assert_eq!(claims.take(3, Side::Revival, &id, 0b010), 0);
        assert_eq!(claims.take(3, Side::Consumer, &id, 0b100), 0);
        assert_eq!(claims.take(5, Side::Revival, &id, 0b111), 0b110);
    }
}
