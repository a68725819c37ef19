use raftmq_testbed::chart::Band;
use serde_json::{Value, json};

use super::facts::command_line;
use super::*;
use crate::checker::final_log::FinalLog;
use crate::checker::{consumed_then_lost, log_linear, register, total_queue};
use crate::ops::{OpOutcome, OpSpan, Ops};
use crate::settings::{FlushMode, Settings};

/// Message 8 is acknowledged and then lost in a power cut, and message 9 takes its offset.
const LOSS: &str = r#"{"time":1000000000,"process":0,"type":"invoke","f":"send","value":{"q":0,"v":8,"via":1}}
{"time":1003000000,"process":0,"type":"ok","f":"send","value":{"offset":0}}
{"time":2000000000,"process":"nemesis","type":"info","f":"power:all","value":{"targets":[0,1],"detail":"<b>"}}
{"time":3000000000,"process":"nemesis","type":"info","f":"heal-power:all","value":{"targets":[0,1]}}
{"time":4000000000,"process":0,"type":"invoke","f":"send","value":{"q":0,"v":9,"via":1}}
{"time":4003000000,"process":0,"type":"ok","f":"send","value":{"offset":0}}
{"time":5000000000,"process":1,"type":"invoke","f":"poll","value":{"q":0,"from":0,"via":1,"last":true}}
{"time":5000000001,"process":1,"type":"ok","f":"poll","value":{"next":1,"msgs":[[0,9]]}}
{"time":5000000002,"process":1,"type":"invoke","f":"poll","value":{"q":0,"from":1,"via":1,"last":true}}
{"time":5000000003,"process":1,"type":"ok","f":"poll","value":{"next":1}}
"#;

fn report_of_loss(flush: FlushMode) -> Report {
    let ops = Ops::read(LOSS.as_bytes()).unwrap();
    let settings = Settings {
        flush,
        faults: vec!["power:all".to_owned()],
        ..Settings::default()
    };
    let log = FinalLog::of(&ops);
    let total = total_queue::check(&ops, &log, &settings);
    let results = json!({
        "valid?": total.valid.json(),
        "total-queue": total.json(),
        "log-linear": log_linear::check(&ops, &log, &settings).json(),
        "consumed-then-lost": consumed_then_lost::check(&ops, &log, &settings).json(),
    });
    Report::of_fault_test(&ops, &settings, &results, RunFacts::default())
}

#[test]
fn an_allowed_loss_is_the_first_sentence() {
    let report = report_of_loss(FlushMode::Async);
    assert_eq!(
        report.sentences()[0],
        "1 acknowledged message was lost, which the promise allows."
    );
    let html = report.html();
    assert!(html.contains(">power:all (replicas 0, 1)</text>") && !html.contains("looks good"));
    assert!(
        html.find("was lost") < html.find("<svg") && html.find("<svg") < html.find("lost-count")
    );
}

#[test]
fn a_loss_is_one_anomaly_with_its_operations() {
    let report = report_of_loss(FlushMode::Sync);
    let [loss] = report.anomalies.as_slice() else {
        panic!("{:?}", report.anomalies);
    };
    assert_eq!(
        (loss.name.as_str(), loss.count, loss.allowed),
        ("lost", 1, false)
    );
    assert_eq!(
        loss.proof,
        [
            "1.000 s: message 8 is sent to queue 0; acknowledged at 1.003 s with offset 0",
            "2.000 s: the fault power:all (replicas 0, 1) begins",
            "at the end: the final reads of the queues lack message 8"
        ]
    );
}

#[test]
fn a_stale_consumer_offset_is_proved_by_three_operations() {
    let mut history = String::new();
    for (n, (f, value)) in [
        ("commit", 1),
        ("commit", 2),
        ("query", 2),
        ("commit", 3),
        ("query", 2),
        ("query", 3),
    ]
    .into_iter()
    .enumerate()
    {
        for (end, kind) in ["invoke", "ok"].into_iter().enumerate() {
            let time = (2 * n + end + 1) * 1_000_000;
            history += &format!(
                "{}\n",
                json!({"time": time, "process": 0, "type": kind, "f": f, "value": {"k": 5, "offset": value}})
            );
        }
    }
    let ops = Ops::read(history.as_bytes()).unwrap();
    let verdict = register::check(&ops).json();
    let found = anomalies(
        &ops,
        &json!({"register": verdict, "register-porcupine": verdict}),
    );
    assert_eq!(found.len(), 1);
    assert_eq!(
        found[0].proof,
        [
            "0.003 s: client 0 commits 2 as consumer offset 5; acknowledged at 0.004 s",
            "0.007 s: client 0 commits 3 as consumer offset 5; acknowledged at 0.008 s",
            "0.009 s: client 0 reads consumer offset 5; at 0.010 s it gets 2"
        ]
    );
}

#[test]
fn checkers_with_one_reason_share_a_sentence() {
    let unread = json!({"valid?": "unknown", "why": "not every queue was read to its end"});
    let results = json!({"valid?": "unknown", "total-queue": unread, "log-linear": {"valid?": "unknown"}, "order": {"valid?": true}});
    assert_eq!(
        undecided(&results),
        ["No verdict from total-queue, log-linear: not every queue was read to its end."]
    );
}

#[test]
fn foreign_text_reaches_neither_the_browser_nor_the_terminal() {
    let text = || "<script>\u{1b}[2J".to_owned();
    let bands = [Band {
        from: 0.0,
        to: 1.0,
        label: text(),
        color: 1,
    }];
    let mut rates = WriteRates::default();
    rates.record(
        OpSpan {
            invoked: 0,
            completed: 1,
        },
        OpOutcome::Ok,
    );
    let report = Report {
        title: text(),
        run: RunFacts::now(text(), text(), text(), 1),
        promise: text(),
        undecided: vec![text(); 20],
        notes: vec![text()],
        anomalies: vec![Anomaly {
            name: text(),
            count: 1,
            allowed: false,
            meaning: text(),
            proof: vec![text()],
        }],
        charts: rates.charts(&bands, &[]),
        raw: Value::from_iter([(text(), text())]),
        ..report_of_loss(FlushMode::Sync)
    };
    assert!(!report.html().contains("<script"));
    assert!(!report.sentences().concat().contains('\u{1b}'));
}

#[test]
fn the_command_is_quoted_and_has_no_secret() {
    let args = [
        "/bin/mqverify",
        "-n",
        "a:1;b:2",
        "--password",
        "hunter2",
        "-y",
        "initAuthenticationUser={hunter2}",
    ];
    assert_eq!(
        command_line(args.into_iter().map(str::to_owned)),
        "mqverify -n 'a:1;b:2' --password '(hidden)' -y 'initAuthenticationUser=(hidden)'"
    );
}

#[test]
fn days_of_writes_keep_their_rate_and_latency_on_a_small_page() {
    let mut rates = WriteRates::default();
    for second in 0..200_000_u64 {
        let invoked = second * 1_000_000_000;
        rates.record(
            OpSpan {
                invoked,
                completed: invoked + 20_000_000,
            },
            OpOutcome::Ok,
        );
    }
    let html = rates.charts(&[], &[]);
    assert!(html.len() < 300_000, "{}", html.len());
    let values = |label: &str| {
        let titles = html
            .split("<title>")
            .filter(|title| title.starts_with(label));
        let mut all = Vec::from_iter(
            titles.filter_map(|title| Some(title.split_once("</")?.0.split_once(": ")?.1)),
        );
        all.dedup();
        all.join(",")
    };
    assert_eq!([values("acknowledged"), values("median")], ["1", "20 ms"]);
}
