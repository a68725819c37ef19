//! A valid history, and one damaged copy of it for each anomaly.

use super::*;
use crate::week::history::GROUPS;

const NOW_MS: i64 = 10_000;
/// Each workload has the messages from its id on. The third of a transactional one is rolled back.
const PLAIN: u64 = 0;
const FIFO: u64 = 10;
const DELAYED: u64 = 20;
const TRANSACTIONAL: u64 = 30;
const GRPC: u64 = 40;

fn now(event: Event) -> Entry {
    Entry { ms: NOW_MS, event }
}

fn delivery(group: &'static str, topic: Topic, id: u64) -> Entry {
    now(Event::Received {
        group,
        topic: topic.name().to_owned(),
        id: Some(id),
        set: String::new(),
        queue: 0,
        offset: 0,
    })
}

fn valid_history() -> Vec<Entry> {
    let mut history = vec![now(Event::StepDone { step: Step::Kill })];
    for (first, (protocol, topic)) in (0..).step_by(10).zip(workloads()) {
        for id in first..first + 3 {
            let rolled_back = topic == Topic::Transactional && id == first + 2;
            history.push(now(Event::Sent(SentMessage {
                id,
                protocol,
                topic,
                key: (topic == Topic::Fifo).then_some(id % 2),
                due_ms: (topic == Topic::Delayed).then_some(NOW_MS),
                rolled_back,
            })));
            history.push(now(Event::Acknowledged { id }));
            let groups = GROUPS.iter();
            let groups = groups.filter(|group| group.topics.contains(&topic) && !rolled_back);
            history.extend(groups.map(|group| delivery(group.name, topic, id)));
        }
    }
    history
}

fn position(history: &[Entry], of_group: &str, of_id: u64) -> usize {
    let is_it = |entry: &Entry| match entry.event {
        Event::Received { group, id, .. } => group == of_group && id == Some(of_id),
        _ => false,
    };
    history.iter().position(is_it).unwrap()
}

#[track_caller]
fn assert_verdict(change: impl FnOnce(&mut Vec<Entry>), valid: Valid, anomalies: &[&str]) {
    let mut history = valid_history();
    change(&mut history);
    let verdict = check(&history, &GROUPS, &[Step::Kill], Anomalies::default());
    assert_eq!(verdict.fields["anomaly-types"], json!(anomalies));
    assert_eq!(verdict.valid, valid);
}

#[test]
fn redeliveries_and_unacknowledged_messages_are_allowed() {
    assert_verdict(|_| {}, Valid::True, &[]);
    let again = |h: &mut Vec<_>| h.push(delivery("ordered", Topic::Fifo, FIFO));
    assert_verdict(again, Valid::True, &[]);
    let only_one_group_gets_it = |h: &mut Vec<Entry>| {
        h.retain(|entry| !matches!(entry.event, Event::Acknowledged { id: PLAIN }));
        h.remove(position(h, "pop", PLAIN));
    };
    assert_verdict(only_one_group_gets_it, Valid::True, &[]);
}

#[test]
fn a_message_that_one_group_lacks_is_lost() {
    for (group, id) in [
        ("slow-pop", PLAIN),
        ("slow-ordered", GRPC + FIFO + 1),
        ("push", DELAYED),
        ("pop", GRPC + TRANSACTIONAL),
    ] {
        let skipped = |h: &mut Vec<_>| drop(h.remove(position(h, group, id)));
        assert_verdict(skipped, Valid::False, &["lost"]);
    }
}

#[test]
fn a_loss_is_allowed_only_for_the_time_of_its_acknowledgement() {
    for (from_ms, until_ms, valid, anomalies) in [
        (NOW_MS, NOW_MS, Valid::True, &[][..]),
        (0, NOW_MS - 1, Valid::False, &["lost"]),
        (NOW_MS + 1, i64::MAX, Valid::False, &["lost"]),
    ] {
        let announced = |h: &mut Vec<_>| {
            h.remove(position(h, "audit", PLAIN));
            h.push(now(Event::MayLose(AllowedLoss {
                from_ms,
                until_ms,
                reason: "",
            })));
        };
        assert_verdict(announced, valid, anomalies);
    }
}

#[test]
fn an_allowed_loss_does_not_excuse_a_skip_of_a_stored_message() {
    let skipped = |h: &mut Vec<_>| {
        h.remove(position(h, "slow-pop", PLAIN));
        h.push(now(Event::MayLose(AllowedLoss {
            from_ms: NOW_MS,
            until_ms: NOW_MS,
            reason: "",
        })));
    };
    assert_verdict(skipped, Valid::False, &["lost"]);
}

#[test]
fn a_false_claim_is_invalid() {
    let claim = now(Event::FalseClaim {
        step: None,
        error: String::new(),
    });
    assert_verdict(|h| h.push(claim), Valid::False, &["false-claim"]);
}

#[test]
fn order_counts_within_a_message_group_only() {
    let last = |id| {
        move |h: &mut Vec<_>| {
            let delivery = h.remove(position(h, "slow-push", id));
            h.push(delivery);
        }
    };
    assert_verdict(last(FIFO), Valid::False, &["out-of-order"]);
    // It is alone in its message group; the other producer has a group with the same key.
    assert_verdict(last(FIFO + 1), Valid::True, &[]);
}

#[test]
fn a_delayed_message_must_not_be_early() {
    let early = |h: &mut Vec<Entry>| {
        let at = position(h, "pop", DELAYED);
        h[at].ms -= 100;
    };
    assert_verdict(early, Valid::False, &["early"]);
}

#[test]
fn rolled_back_and_foreign_messages_must_not_come() {
    let add = |topic, id| move |h: &mut Vec<_>| h.push(delivery("push", topic, id));
    let rolled_back = add(Topic::Transactional, TRANSACTIONAL + 2);
    assert_verdict(rolled_back, Valid::False, &["rolled-back"]);
    assert_verdict(add(Topic::Plain, 999), Valid::False, &["never-sent"]);
    assert_verdict(add(Topic::Plain, FIFO), Valid::False, &["never-sent"]);
}

#[test]
fn a_failed_step_is_invalid() {
    let failed = now(Event::StepFailed {
        step: None,
        error: String::new(),
    });
    assert_verdict(|h| h.push(failed), Valid::False, &["failed-step"]);
}

#[test]
fn a_broker_must_not_run_out_of_files() {
    let verdict = |log| {
        let mut found = Anomalies::default();
        check_open_files(log, &mut found);
        check(&valid_history(), &GROUPS, &[], found).valid
    };
    assert_eq!(verdict("boot success\n"), Valid::True);
    assert_eq!(
        verdict("accept failed: Too many open files\n"),
        Valid::False
    );
}

#[test]
fn a_run_without_a_step_or_a_workload_is_undecided() {
    assert_verdict(|h| drop(h.remove(0)), Valid::Unknown, &["not-covered"]);
    let no_commits = |h: &mut Vec<Entry>| {
        let commits = TRANSACTIONAL..TRANSACTIONAL + 2;
        h.retain(|e| !matches!(e.event, Event::Acknowledged { id } if commits.contains(&id)));
    };
    assert_verdict(no_commits, Valid::Unknown, &["not-covered"]);
    assert_verdict(Vec::clear, Valid::Unknown, &["not-covered"]);
}
