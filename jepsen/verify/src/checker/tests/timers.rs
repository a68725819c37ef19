//! Each fault of a timer is found, by its name: lost, stored early, delivered twice, delivered although it was recalled.

use serde_json::Value;

use crate::checker::{Evidence, check};
use crate::ops::Ops;
use crate::settings::Settings;

/// A timer that is due after a second, sent and acknowledged.
const SENT: &str = r#"
{"time":1000000,"process":0,"type":"invoke","f":"send","value":{"q":0,"v":7,"via":0,"delay":1000}}
{"time":2000000,"process":0,"type":"ok","f":"send","value":{}}
"#;
const RECALLED: &str = r#"
{"time":3000000,"process":2,"type":"invoke","f":"recall","value":{"v":7,"via":0}}
{"time":4000000,"process":2,"type":"ok","f":"recall","value":{}}
"#;

/// The final reads return these messages. `late_ms`: how late each was stored.
fn read(messages: &str, late_ms: &str, next: u64) -> String {
    format!(
        r#"
{{"time":1500000000,"process":9,"type":"invoke","f":"poll","value":{{"q":0,"from":0,"via":0,"last":true}}}}
{{"time":1501000000,"process":9,"type":"ok","f":"poll","value":{{"next":{next},"msgs":[{messages}],"late":[{late_ms}]}}}}
{{"time":1502000000,"process":9,"type":"invoke","f":"poll","value":{{"q":0,"from":{next},"via":0,"last":true}}}}
{{"time":1503000000,"process":9,"type":"ok","f":"poll","value":{{"next":{next}}}}}
"#
    )
}

/// The names of all anomalies that the checkers find.
fn anomalies(parts: &[&str]) -> Vec<String> {
    let text: String = parts.concat().replace("\n\n", "\n");
    let settings = Settings {
        workload: "timer".to_owned(),
        queues: 1,
        replicas: 1,
        ..Settings::default()
    };
    let results = check(&Evidence {
        ops: &Ops::read(text.trim_start().as_bytes()).expect("a history"),
        settings: &settings,
        logs: &[],
        replicas: None,
        porcupine: Err("no registers"),
        porcupine_required: false,
    });
    let lost = results["total-queue"]["lost-count"].as_u64() > Some(0);
    let named = ["delay", "log-linear"].map(|checker| &results[checker]["anomaly-types"]);
    let named = named.into_iter().filter_map(Value::as_array).flatten();
    let named = named.filter_map(|name| name.as_str().map(str::to_owned));
    named
        .chain(lost.then(|| "total-queue".to_owned()))
        .collect()
}

#[test]
fn each_fault_of_a_timer_is_found() {
    let once = read("[0,7]", "2", 1);
    let none = read("", "", 0);
    assert!(anomalies(&[SENT, &once]).is_empty());
    assert!(anomalies(&[SENT, RECALLED, &none]).is_empty());
    assert_eq!(anomalies(&[SENT, &none]), ["lost", "total-queue"]);
    assert_eq!(
        anomalies(&[SENT, &read("[0,7]", "-3", 1)]),
        ["stored-early"]
    );
    assert_eq!(
        anomalies(&[SENT, &read("[0,7,7]", "2,5", 2)]),
        ["duplicate"]
    );
    assert_eq!(
        anomalies(&[SENT, RECALLED, &once]),
        ["recalled-and-delivered"]
    );
}
