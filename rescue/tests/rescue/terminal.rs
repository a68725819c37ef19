//! Text from clients at a terminal, and in a pipe.

use serde_json::Value;

use crate::harness::{Send, TestBroker};
use crate::pseudo_terminal::at_terminal;
use crate::tool::{command, mqstore};

/// JSON itself escapes only the first of these control characters.
const TEXT: &str = "x\u{1b}[2J\u{9b}2J\u{202e}y";
const CONTROLS: [char; 3] = ['\u{1b}', '\u{9b}', '\u{202e}'];

#[tokio::test(flavor = "multi_thread")]
async fn a_terminal_gets_the_same_dump_without_control_characters() {
    let mut broker = TestBroker::start().await;
    let send = Send::to("T").properties(&[("KEYS", TEXT)]);
    assert_eq!(broker.client.invoke(send.command()).await.code, 0);
    let dir = broker.store_dir();
    broker.stop().await;

    let piped = mqstore(&[&"dump", &dir]).good();
    assert!(piped.contains("\u{9b}2J\u{202e}y"), "{piped}");
    let screen = at_terminal(command(&[&"dump", &dir]));
    assert!(!screen.contains(CONTROLS), "{screen:?}");
    let values = |text: &str| -> Vec<Value> {
        let lines = text.lines();
        lines.map(|l| serde_json::from_str(l).unwrap()).collect()
    };
    assert_eq!(values(&screen), values(&piped));

    let error = at_terminal(command(&[&"dump", &dir, &"--topic", &TEXT]));
    assert!(error.contains(r"x\u{1b}[2J\u{9b}2J\u{202e}y"), "{error:?}");
}
