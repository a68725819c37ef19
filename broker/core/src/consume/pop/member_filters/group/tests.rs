use super::*;

fn tag(text: &str) -> Expression {
    Expression::new("TAG", text)
}

struct Rounds {
    group: Group,
    start: Instant,
}

impl Rounds {
    fn with_room(filters: usize) -> Self {
        let start = Instant::now();
        let group = Group::new(Account::new(filters, usize::MAX), start);
        Self { group, start }
    }

    fn at(&self, seconds: u64) -> Instant {
        self.start + Duration::from_secs(seconds)
    }

    /// Returns the numbers of reserving and of departed filters.
    fn pop(&mut self, (text, queue_id): (&str, i32), connected: &[&str], at: u64) -> [usize; 2] {
        let (now, popped) = (self.at(at), tag(text));
        let connected = Vec::from_iter(connected.iter().map(|text| tag(text)));
        (self.group).renew([&popped].into_iter().chain(&connected), now, RESERVATION);
        self.group.note_pop(&popped, queue_id, now);
        let round = self.group.for_round(now);
        [round.reserving.len(), round.departed.len()]
    }
}

const A: (&str, i32) = ("a", -1);
const B: (&str, i32) = ("b", -1);

#[test]
fn a_filter_reserves_messages_while_its_member_pops_or_is_connected() {
    let mut rounds = Rounds::with_room(9);
    assert_eq!(rounds.pop(A, &[], 0), [0, 0]);
    assert_eq!(rounds.pop(B, &[], 20), [2, 0]);
    assert_eq!([49, 50].map(|at| rounds.pop(A, &[], at)), [[2, 0], [1, 1]]);
    for at in [60, 900, 90_000] {
        assert_eq!(rounds.pop(A, &["b"], at), [2, 0]);
    }
    assert_eq!(rounds.pop(A, &[], 90_029), [2, 0], "it may reconnect");
}

#[test]
fn a_member_with_assigned_queues_reserves_nothing() {
    let mut rounds = Rounds::with_room(9);
    assert_eq!(rounds.pop(("a", 0), &["a", "b"], 0), [0, 2]);
    assert_eq!(rounds.pop(B, &["a", "b"], 1), [1, 1]);
    assert_eq!(rounds.pop(("a", 0), &["a", "b"], 100), [1, 1]);
    assert_eq!(rounds.pop(("b", 1), &["a", "b"], 101), [0, 2]);
}

#[test]
fn without_room_only_a_group_with_different_filters_waits() {
    let mut rounds = Rounds::with_room(0);
    assert_eq!(rounds.pop(A, &["a"], 0), [0, 0]);
    assert_eq!(rounds.pop(A, &["a", "b"], 1), [1, 0]);
    assert!(rounds.group.for_round(rounds.at(30)).reserving[0].wants_all());
    assert_eq!(rounds.group.differing(rounds.at(30)), [overflow_mark()]);
    assert_eq!(rounds.pop(A, &["a"], 31), [0, 0]);
}

#[test]
fn departed_filters_give_way_to_new_ones() {
    let mut rounds = Rounds::with_room(MAX_IN_GROUP);
    for number in 0..MAX_IN_GROUP {
        rounds.pop((&number.to_string(), -1), &[], 0);
    }
    assert_eq!(rounds.pop(A, &["b"], 30), [2, MAX_IN_GROUP - 2]);
}

#[test]
fn a_client_without_subscriptions_reserves_with_its_last_filter() {
    let mut rounds = Rounds::with_room(9);
    for text in ["c", "b"] {
        rounds.group.note_receiver(&tag(text), 7, rounds.start);
    }
    assert_eq!(rounds.pop(A, &[], 100), [2, 1]);
    rounds.group.retain_receivers(|_| false, rounds.at(100));
    assert_eq!(rounds.pop(A, &[], 130), [1, 2]);
}

#[test]
fn a_departed_filter_is_counted_for_a_while_and_until_its_backlog_is_passed() {
    for (has_passed, forgotten_at) in [(true, 630), (false, 86_430)] {
        let mut rounds = Rounds::with_room(9);
        rounds.pop(B, &[], 0);
        for (at, departed) in [(forgotten_at - 1, 1), (forgotten_at, 0)] {
            let now = rounds.at(at);
            rounds.group.forget_departed(Vec::new, |_| has_passed, now);
            assert_eq!(rounds.pop(A, &[], at)[1], departed);
        }
    }
}
