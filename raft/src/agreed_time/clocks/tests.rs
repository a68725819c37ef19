use super::*;

const SECOND: i64 = 1_000_000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
/// The true time at the start, ms.
const START_MS: i64 = 1_700_000_000_000;

/// A replica, number 1, of a set whose machines have clocks that are wrong by so much.
struct Machine {
    clocks: Clocks,
    passed: i64,
}

impl Machine {
    fn start(voters: &[u64], own_error: i64, last_stored: Option<i64>) -> Self {
        let ms = |error: i64| START_MS + error / 1_000;
        let mut clocks = Clocks::new(ms(own_error), last_stored.map(ms));
        clocks.set_voters(1, voters, 0);
        Self { clocks, passed: 0 }
    }

    /// A clock that is wrong by `error`, looked at now and told within `took`.
    fn reading(&self, error: i64, took: i64) -> Reading {
        Reading {
            ms: START_MS + (self.passed - took / 2 + error).div_euclid(1_000),
            after: self.passed - took,
            before: self.passed,
        }
    }

    fn look(&mut self, error: i64) {
        let reading = self.reading(error, 0);
        self.clocks.look(reading, self.passed);
    }

    fn heard(&mut self, voter: u64, error: i64) {
        self.heard_late(voter, error, 1_000);
    }

    fn heard_late(&mut self, voter: u64, error: i64, took: i64) {
        let reading = self.reading(error, took);
        self.clocks.heard(voter, reading, self.passed);
    }

    /// Lets a time pass in which these clocks are wrong by so much: its own, and those of the others.
    fn pass(&mut self, time: i64, own: i64, others: &[(u64, i64)]) {
        let end = self.passed + time;
        while self.passed < end {
            self.passed = (self.passed + SECOND).min(end);
            others
                .iter()
                .for_each(|(voter, error)| self.heard(*voter, *error));
            self.look(own);
        }
    }

    /// What the agreed time is wrong by.
    fn error(&self) -> i64 {
        self.clocks.agreed() - START_MS * 1_000
    }

    fn expiry_error(&self) -> i64 {
        self.clocks.expiry(self.passed) - START_MS * 1_000
    }
}

fn assert_near(found: i64, expected: i64) {
    let far = (found - expected).abs();
    assert!(far <= 5_000, "{found} µs instead of {expected}");
}

#[test]
fn one_clock_of_three_decides_nothing_and_two_do() {
    for wrong in [4 * DAY, -4 * DAY] {
        // As it is elected, its own clock is the wrong one.
        let mut leader = Machine::start(&[1, 2, 3], wrong, Some(-MINUTE));
        leader.heard(2, 0);
        assert!((-MINUTE..=5_000).contains(&leader.error()));
        leader.pass(MINUTE, wrong, &[(2, 0), (3, 0)]);
        assert_near(leader.error(), 0);
        // Or that of a follower.
        leader.pass(MINUTE, 0, &[(2, wrong), (3, 0)]);
        assert_near(leader.error(), 0);
        assert_near(leader.expiry_error(), 0);
        leader.pass(2 * SECOND, wrong, &[(2, wrong), (3, 0)]);
        assert_near(leader.error(), wrong);
        leader.pass(2 * SECOND, wrong, &[(2, 0), (3, 0)]);
        assert_near(leader.error(), 0);
    }
}

#[test]
fn while_a_clock_that_could_decide_is_not_known_the_time_goes_on() {
    for wrong in [4 * DAY, -4 * DAY] {
        let mut leader = Machine::start(&[1, 2, 3], 0, Some(0));
        leader.clocks.told(START_MS, 0);
        // The former leader is gone, and those who are left do not agree.
        leader.pass(HOUR, 0, &[(2, wrong)]);
        assert_near(leader.error(), 0);
        leader.pass(HOUR, wrong, &[(2, 0)]);
        assert_near(leader.error(), 0);
        leader.pass(2 * SECOND, wrong, &[(2, 0), (3, wrong)]);
        assert_near(leader.error(), wrong);
    }
    // After a start nobody has told a time: that of the last message is the last that was agreed on.
    let mut leader = Machine::start(&[1, 2, 3], 4 * DAY, Some(-MINUTE));
    leader.pass(MINUTE, 4 * DAY, &[(2, 0)]);
    assert_near(leader.error(), 0);
}

#[test]
fn five_clocks_agree_as_three_do() {
    let mut leader = Machine::start(&[1, 2, 3, 4, 5], DAY, None);
    leader.pass(MINUTE, DAY, &[(2, DAY), (3, 0), (4, 0), (5, -DAY)]);
    assert_near(leader.error(), 0);
    leader.pass(MINUTE, DAY, &[(2, DAY), (3, DAY)]);
    assert_near(leader.error(), DAY);
}

#[test]
fn a_follower_goes_by_its_leader_and_goes_on_alone() {
    let mut follower = Machine::start(&[1, 2, 3], DAY, Some(0));
    for _ in 0..10 {
        follower.passed += SECOND;
        let told = START_MS + follower.passed / 1_000;
        follower.clocks.told(told, follower.passed);
        follower.look(DAY);
        assert_near(follower.error(), 0);
    }
    // Half an hour without a leader makes its own clock no better.
    follower.pass(30 * MINUTE, DAY, &[]);
    assert_near(follower.error(), 0);
    follower.pass(SECOND, DAY, &[(2, 0)]);
    assert_near(follower.error(), 0);
}

#[test]
fn alone_a_jump_is_believed_after_ten_minutes() {
    for jump in [4 * DAY, -HOUR, 2 * MINUTE] {
        let mut one = Machine::start(&[1], 0, Some(0));
        one.pass(MINUTE, 0, &[]);
        one.pass(9 * MINUTE, jump, &[]);
        assert_near(one.error(), 0);
        assert_near(one.expiry_error(), 0);
        // It was set right: the next time counts anew.
        one.pass(MINUTE, 0, &[]);
        one.pass(9 * MINUTE, jump, &[]);
        assert_near(one.error(), 0);
        one.pass(2 * MINUTE, jump, &[]);
        assert_near(one.error(), jump);
        assert_near(one.expiry_error(), jump);
    }
    let mut one = Machine::start(&[1], 0, Some(0));
    for round in 0..20 {
        one.pass(5 * MINUTE, (round % 2 + 1) * HOUR, &[]);
        assert_near(one.error(), 0);
    }
}

#[test]
fn after_a_long_time_off_messages_are_stamped_at_once_and_expire_later() {
    let mut one = Machine::start(&[1], 0, Some(-4 * DAY));
    assert_near(one.error(), 0);
    assert_near(one.expiry_error(), -4 * DAY);
    one.pass(9 * MINUTE, 0, &[]);
    assert_near(one.error(), 0);
    assert_near(one.expiry_error(), -4 * DAY);
    one.pass(2 * MINUTE, 0, &[]);
    assert_near(one.expiry_error(), 0);
    // Others confirm it, or there is nothing that could expire.
    let mut three = Machine::start(&[1, 2, 3], 0, Some(-4 * DAY));
    three.heard(2, 0);
    assert_near(three.expiry_error(), 0);
    assert_near(Machine::start(&[1], 0, None).expiry_error(), 0);
}

#[test]
fn alone_a_clock_that_is_set_right_after_the_start_counts_at_once() {
    for wrong in [4 * DAY, -19_000 * DAY] {
        for last_stored in [Some(-2 * MINUTE), Some(-HOUR), None] {
            let mut one = Machine::start(&[1], wrong, last_stored);
            one.pass(5 * MINUTE, wrong, &[]);
            assert_near(one.error(), wrong);
            one.pass(SECOND, 0, &[]);
            assert_near(one.error(), 0);
            assert!(one.expiry_error() <= 5_000);
            one.pass(11 * MINUTE, 0, &[]);
            assert_near(one.expiry_error(), 0);
        }
    }
    // A clock that was right at the start, after a pause, and then jumps away.
    let mut one = Machine::start(&[1], 0, Some(-HOUR));
    one.pass(MINUTE, 0, &[]);
    one.pass(8 * MINUTE, 4 * DAY, &[]);
    assert_near(one.error(), 0);
    assert_near(one.expiry_error(), -HOUR);
}

#[test]
fn small_differences_are_made_good_while_the_time_goes_on() {
    for error in [-50 * SECOND, 50 * SECOND] {
        let mut one = Machine::start(&[1], 0, None);
        one.pass(SECOND, 0, &[]);
        for _ in 0..600 {
            let before = one.passed + one.error();
            one.pass(SECOND, error, &[]);
            let went = one.passed + one.error() - before;
            assert!(
                (SECOND * 9 / 10..=SECOND * 11 / 10).contains(&went),
                "{went}"
            );
        }
        assert_near(one.error(), error);
    }
}

#[test]
fn answers_that_come_late_change_nothing() {
    let mut leader = Machine::start(&[1, 2, 3], 0, None);
    leader.pass(MINUTE, 0, &[(2, 0), (3, 0)]);
    // The process stood still, or the others' disks are slow.
    leader.passed += 5 * MINUTE;
    for voter in [2, 3] {
        leader.heard_late(voter, -2 * MINUTE, 5 * MINUTE);
    }
    assert_near(leader.error(), 0);
}

#[test]
fn impossible_times_are_bounded() {
    let mut leader = Machine::start(&[1, 2], 0, Some(i64::MAX));
    for ms in [i64::MIN, i64::MAX] {
        let reading = Reading {
            ms,
            after: 0,
            before: 0,
        };
        leader.clocks.heard(2, reading, 0);
        leader.clocks.told(ms, 0);
        leader.look(0);
        leader.clocks.expiry(0);
    }
}

#[test]
fn a_clock_of_two_that_falls_back_does_not_take_the_time_with_it() {
    let mut leader = Machine::start(&[1, 2], 0, Some(-MINUTE));
    leader.heard(2, 0);
    leader.pass(MINUTE, 0, &[(2, 0)]);
    leader.pass(MINUTE, 0, &[(2, -4 * DAY)]);
    assert_near(leader.error(), 0);
    // Nor does one that jumps ahead.
    leader.pass(MINUTE, 0, &[(2, 4 * DAY)]);
    assert_near(leader.error(), 0);
}
