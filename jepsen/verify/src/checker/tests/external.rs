use serde_json::{Value, json};

use crate::checker::{Evidence, check, prepare};
use crate::ops::Ops;
use crate::settings::{ExternalRun, Settings};

/// A process, an operation, its arguments and its result.
type Step = (u32, &'static str, Value, Value);

fn judged(workload: &str, steps: &[Step], change: impl Fn(&mut Settings)) -> Value {
    let mut text = String::new();
    for (number, (process, f, arguments, result)) in (0_u64..).zip(steps) {
        for (half, kind, value) in [(0, "invoke", arguments), (1, "ok", result)] {
            let time = number * 5_000_000_000 + half;
            text += &format!(
                "{}\n",
                json!({"time": time, "process": process, "type": kind, "f": f, "value": value})
            );
        }
    }
    let mut settings = Settings {
        workload: workload.to_owned(),
        queues: 1,
        external: Some(ExternalRun::default()),
        ..Settings::default()
    };
    change(&mut settings);
    let mut ops = Ops::read(text.as_bytes()).unwrap();
    prepare(&mut ops, &settings);
    check(&Evidence {
        ops: &ops,
        settings: &settings,
        logs: &[],
        replicas: None,
        porcupine: Err("none"),
        porcupine_required: false,
    })
}

fn send() -> Step {
    (0, "send", json!({"q": 0, "v": 7}), json!({"offset": 0}))
}

fn final_read(process: u32, via: u8, has_message: bool) -> Vec<Step> {
    let poll = |from: i64, result| {
        (
            process,
            "poll",
            json!({"q": 0, "from": from, "via": via, "last": true}),
            result,
        )
    };
    match has_message {
        true => vec![
            poll(0, json!({"next": 1, "msgs": [[0, 7]]})),
            poll(1, json!({"next": 1})),
        ],
        false => vec![poll(0, json!({"next": 0}))],
    }
}

#[test]
fn only_the_last_final_read_counts_and_only_if_it_ended() {
    let history = |first, second| {
        [
            vec![send()],
            final_read(5, 0, first),
            final_read(6, 1, second),
        ]
        .concat()
    };
    assert_eq!(judged("log", &history(false, true), |_| {})["valid?"], true);
    let lost = judged("log", &history(true, false), |_| {});
    assert_eq!(lost["total-queue"]["lost-count"], 1);
    let unfinished = |settings: &mut Settings| settings.not_whole = Some("down".to_owned());
    assert_eq!(
        judged("log", &history(false, false), unfinished)["valid?"],
        "unknown"
    );
}

#[test]
fn a_stored_message_must_reach_a_consumer_that_keeps_it_also_in_a_weak_mode() {
    let pop = (1, "pop", json!({}), json!({"msgs": [[0, 7]]}));
    let ack = (1, "ack", json!({"v": 7}), json!({"delay": 1}));
    let weak =
        |settings: &mut Settings| settings.external.as_mut().unwrap().acked_may_be_lost = true;
    for (consumer, anomalies) in [
        (vec![], json!(["never-came"])),
        (vec![pop.clone()], json!(["never-came-back"])),
        (vec![pop, ack], json!([])),
    ] {
        let results = judged(
            "pop",
            &[vec![send()], consumer, final_read(5, 0, true)].concat(),
            weak,
        );
        assert_eq!(results["pop"]["anomaly-types"], anomalies);
        assert_eq!(results["valid?"], anomalies == json!([]));
    }
}
