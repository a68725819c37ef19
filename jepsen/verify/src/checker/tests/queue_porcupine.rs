//! Porcupine and our checkers on the same histories, where Go is installed.

use std::io::Write as _;
use std::path::Path;
use std::process::Command;

use super::*;
use crate::checker::queue_porcupine::check;

fn both(ops: &Ops, settings: &Settings, program: &Path) -> Verdict {
    let ours = Vec::from_iter(judge(ops, settings));
    check(ops, settings, Ok(program), &ours)
}

fn forge_ack(ops: &mut Ops, offset: i64) {
    let forged = SendOp {
        value: value::of(7, 0),
        offset,
        ..acked(ops, 100)
    };
    ops.sends.push(forged);
}

#[test]
fn porcupine_finds_the_same_damage_to_a_queue() {
    let dir = tempfile::tempdir().unwrap();
    let program = dir.path().join("porcupine");
    if Command::new("go").arg("version").output().is_err() {
        // `eprintln!` would be captured.
        let _ = writeln!(std::io::stderr(), "skipped: Go is not installed");
        return;
    }
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../porcupine");
    register::build_porcupine(&source, &program).unwrap();
    let verdict = both(&run(), &settings(), &program);
    assert_eq!(verdict.valid, Valid::True, "{}", verdict.json());
    assert_eq!(verdict.fields["queue-count"], QUEUES);

    type Damage = fn(&mut Ops);
    let damages: [(&str, Damage); 9] = [
        ("a lost end", |ops| {
            cut_end(ops, 0);
        }),
        ("two messages at one offset", |ops| {
            let offset = acked(ops, 100).offset;
            forge_ack(ops, offset);
        }),
        ("a lost delayed message", |ops| forge_ack(ops, -1)),
        ("a consumer read another message", |ops| {
            let place = places(ops, acked(ops, 5).value, false)[0];
            ops.messages[place].1 = acked(ops, 6).value;
        }),
        ("a refused message is stored", |ops| {
            (ops.sends[0].outcome, ops.sends[0].offset) = (OpOutcome::Fail, -1);
        }),
        ("a late send has an early offset", |ops| {
            ops.sends[0].span = span(900 * MS, 901 * MS);
        }),
        ("a stale end", |ops| ops.max_reads[40].offset -= 20),
        ("a lost beginning", |ops| {
            let polls = ops.polls.iter_mut();
            for poll in polls.filter(|poll| poll.last && poll.queue == 0) {
                poll.min = 1;
                poll.messages.start += usize::from(poll.from == 0);
            }
        }),
        ("a lost middle", |ops| {
            let polls = ops.polls.iter_mut();
            for poll in polls.filter(|poll| poll.last && poll.queue == 0 && poll.from == 60) {
                poll.messages.end = poll.messages.start;
            }
        }),
    ];
    for (name, damage) in damages {
        let mut ops = run();
        damage(&mut ops);
        let verdict = both(&ops, &settings(), &program);
        assert_eq!(verdict.valid, Valid::False, "{name}: {}", verdict.json());
        assert_eq!(verdict.fields["failures"], serde_json::json!([0]), "{name}");
        // Either side alone makes the run undecided.
        let ours = Vec::from_iter(judge(&ops, &settings()));
        for (ops, ours) in [(&ops, &[][..]), (&run(), &ours)] {
            let alone = check(ops, &settings(), Ok(&program), ours);
            assert_eq!(alone.valid, Valid::Unknown, "{name}: {}", alone.json());
        }
    }

    // After a promotion, only the acknowledged messages must survive.
    let pair = Settings {
        slaves: 1,
        faults: vec!["lose-master".to_owned()],
        ..settings()
    };
    let mut ops = run();
    damages[3].1(&mut ops);
    assert_eq!(both(&ops, &pair, &program).valid, Valid::True);
    forge_ack(&mut ops, 1000);
    assert_eq!(both(&ops, &pair, &program).valid, Valid::False);
}

#[test]
fn a_missing_porcupine_is_undecided_unless_the_mode_allows_loss() {
    let valid = |settings, program| check(&run(), &settings, program, &[]).valid;
    assert_eq!(valid(settings(), Err("no Go")), Valid::Unknown);
    assert_eq!(
        valid(settings(), Ok(Path::new("/bin/false"))),
        Valid::Unknown
    );
    let lossy = Settings {
        ack: AckLevel::Async,
        ..settings()
    };
    assert_eq!(valid(lossy, Err("no Go")), Valid::True);
}
