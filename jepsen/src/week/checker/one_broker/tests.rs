//! Each rule has a history that breaks it, and a similar one that does not.

use super::*;
use crate::checker::verdict::Valid;
use crate::week::plan::everyday::EVENTS;

/// Converts a word of a history. A trailing digit is the id of a message.
fn facts(
    Subscriber {
        group,
        topic,
        members,
        ..
    }: Subscriber,
    word: &str,
    ms: i64,
) -> Vec<Fact> {
    let name = word.trim_end_matches(char::is_numeric);
    let id = word[name.len()..].parse().unwrap_or(0);
    let sent = Fact::Sent(Published {
        id,
        topic,
        tag: "BB",
        key: (topic != EVENTS).then_some(0),
        is_deferred: name == "timer",
    });
    vec![match name {
        "send" | "timer" => return vec![sent, Fact::Acknowledged { id }],
        "fail" => {
            return vec![
                sent,
                Fact::SendFailed {
                    id,
                    error: String::new(),
                },
            ];
        }
        "get" | "elsewhere" | "retry" | "reject" => Fact::Delivered(Delivery {
            group,
            filter: members[0],
            id: Some(id),
            set: if name == "elsewhere" { "b" } else { "a" }.to_owned(),
            queue: 0,
            offset: 0,
            is_grpc: group != "push",
            is_retry: name == "retry",
            is_rejected: name == "reject",
        }),
        "empty" => Fact::EmptyPoll { group, began_ms: 0 },
        "short-poll" => Fact::EmptyPoll {
            group,
            began_ms: ms - 1,
        },
        "bad-ack" => Fact::AckFailed {
            group,
            error: String::new(),
        },
        "start" => Fact::Started { group },
        "stop" => Fact::Stopped { group },
        "rewind" => Fact::Rewound { group },
        "remove" => Fact::SetRemoved { set: "a" },
        "expire" => Fact::Expired,
        "delete-group" => Fact::GroupDeleted { group },
        "delete" => Fact::TopicDeleted { topic },
        "more-queues" => Fact::QueuesChanged { topic },
        "read-only" => Fact::ReadOnly {
            topic,
            sets: vec!["a"],
        },
        "write-only" => Fact::WriteOnly { set: Some("a") },
        "readable" => Fact::WriteOnly { set: None },
        "kill" | "freeze" => Fact::Disturbed {
            sends_may_fail: name == "freeze",
        },
        "calm" => Fact::Calm,
        "end" => Fact::CaughtUp,
        _ => panic!("{word}"),
    }]
}

fn judge(group: &str, words: &str) -> Verdict {
    let subscriber = SUBSCRIBERS
        .into_iter()
        .find(|one| one.group == group)
        .unwrap();
    let words = words
        .split_whitespace()
        .chain(["end"])
        .zip((0..).step_by(5000));
    let history = words.flat_map(|(word, ms)| {
        let events = facts(subscriber, word, ms).into_iter().map(Event::Everyday);
        events.map(move |event| Entry { ms, event })
    });
    check(&Vec::from_iter(history), Anomalies::default())
}

/// The columns are the anomaly, the group, a history with only that anomaly, and a valid history.
const CONTROLS: &str = "\
    lost             | simple  | start send1                             | send1 start
    lost             | push    | start stop send1 start                  | start stop send1 expire start
    lost             | lite    | start delete stop send1 start           | start stop delete send1 start
    lost             | simple  | send1 rewind start                      | send1 delete rewind start
    lost             | simple  | start send1 elsewhere1 remove rewind    | start send1 get1 remove rewind
    lost-retry       | push    | start send1 reject1                     | start send1 reject1 retry1
    late             | simple  | start send1 empty get1                  | start send1 short-poll get1
    late             | simple  | start kill send1 calm empty get1        | start kill send1 empty calm get1
    late             | of-fifo | start send1 empty empty empty get1      | start send1 empty empty get1
    never-sent       | simple  | get1                                    | send1 get1 get1
    not-subscribed   | one-tag | start send1 get1                        | start send1
    out-of-order     | of-fifo | send1 send2 get2 get1                   | fail1 send2 get2 get1
    moved-key        | of-fifo | send1 send2 get1 elsewhere2             | send1 more-queues send2 get1 elsewhere2
    not-refused      | of-fifo | read-only send1 get1                    | send1 read-only get1
    not-readable     | simple  | write-only send1 get1                   | write-only send1 readable get1
    failed-ack       | simple  | start bad-ack                           | kill bad-ack
    failed-send      | simple  | kill fail1                              | freeze fail1
    of-deleted-topic | simple  | start timer1 delete get1                | start timer1 empty get1 delete
    of-deleted-topic | simple  | send1 reject1 delete retry1             | start send1 reject1 delete
    of-deleted-group | push    | send1 reject1 delete-group get1 retry1  | send1 reject1 delete-group reject1 retry1";

#[test]
fn each_control_fails_with_its_anomaly() {
    for line in CONTROLS.lines() {
        let [anomaly, group, wrong, right] = Vec::from_iter(line.split('|').map(str::trim))[..]
        else {
            panic!("{line}");
        };
        let verdict = judge(group, wrong);
        assert_eq!(verdict.valid, Valid::False, "{line}");
        assert_eq!(verdict.fields["anomaly-types"], json!([anomaly]), "{line}");
        assert_eq!(judge(group, right).valid, Valid::True, "{line}");
    }
}
