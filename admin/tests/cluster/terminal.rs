//! Text from clients at a terminal, and in a pipe.

use raftmq_client::Message;

use crate::harness::Cluster;
use crate::pseudo_terminal::at_terminal;

/// Sets the window's title, clears the screen with a C1 control, starts a line and reverses the rest.
const TEXT: &str = "x\u{1b}]0;TITLE\u{7}\u{9b}2J\r\nFORGED\u{202e}y";
const ESCAPED: &str = r"x\u{1b}]0;TITLE\u{7}\u{9b}2J\r\nFORGED\u{202e}y";

fn assert_harmless(args: &str, screen: &str) {
    let acts = |c: char| (c.is_control() && c != '\n') || c == '\u{202e}';
    assert!(!screen.contains(acts), "{args}: {screen:?}");
    assert!(!screen.contains("\nFORGED"), "{args}: {screen}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_is_escaped_at_a_terminal_and_unchanged_for_scripts() {
    let cluster = Cluster::start().await;
    cluster.topic("orders", 0).await;
    let producer = cluster.producer("TestProducer");
    let message = Message::new("orders", TEXT).tags(TEXT);
    let message = message.keys(format!("order-1 {TEXT}"));
    let message = message.property("note", TEXT);
    producer.send(message).await.unwrap();
    producer.shutdown().await;
    cluster.until("queryMsgByKey -t orders -k order-1", |ran| ran.code == 0);
    let found = &cluster.json("queryMsgByKey -t orders -k order-1")[0];
    let (id, queue) = (found["msgId"].as_str().unwrap(), &found["queueId"]);

    for args in [
        "printMsg -t orders".to_owned(),
        "consumeMessage -t orders".to_owned(),
        format!("printMsgByQueue -t orders -a broker-a -i {queue} -p true -d true"),
        format!("printMsgByQueue -t orders -a broker-a -i {queue} -f true"),
        format!("queryMsgById -t orders -i {id}"),
        format!("queryMsgByUniqueKey -t orders -i {id}"),
        format!("queryMsgByOffset -t orders -b broker-a -i {queue} -o 0"),
    ] {
        let screen = at_terminal(cluster.command(&args));
        assert_harmless(&args, &screen);
        let piped = cluster.out(&args);
        assert!(piped.contains(TEXT), "{args}: {piped:?}");
        let words = |text: &str| text.split_whitespace().collect::<String>();
        assert_eq!(words(&screen), words(&piped.replace(TEXT, ESCAPED)));
        let json = format!("{args} --json");
        let screen = at_terminal(cluster.command(&json));
        assert!(
            !screen.contains(['\u{9b}', '\u{202e}']),
            "{json}: {screen:?}"
        );
        let values = |text: &str| -> Vec<serde_json::Value> {
            let lines = text.lines().map(serde_json::from_str);
            lines.collect::<Result<_, _>>().unwrap()
        };
        assert_eq!(values(&screen), values(&cluster.out(&json)));
    }

    let args = "tail -t orders -b 0 -m 1";
    let screen = at_terminal(cluster.command(args));
    assert_harmless(args, &screen);
    assert!(screen.ends_with(&format!("{ESCAPED}\n")), "{screen}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_and_errors_are_escaped_at_a_terminal() {
    let cluster = Cluster::start().await;
    cluster.topic("orders", 0).await;
    cluster.topic("reports", 0).await;
    // A producer's trace report, with the text as its group.
    let report = format!("Pub|1|region|{TEXT}|orders|ID-1|tag|key|host|1|2|0|offset|true");
    let report = Message::new("reports", report.replace('|', "\u{1}")).keys("ID-1");
    let producer = cluster.producer("TestProducer");
    producer.send(report).await.unwrap();
    producer.shutdown().await;
    let args = "queryMsgTraceById -t reports -i ID-1";
    let piped = cluster.until(args, |ran| ran.code == 0);
    assert!(piped.contains(TEXT), "{piped:?}");
    let screen = at_terminal(cluster.command(args));
    assert_harmless(args, &screen);
    assert!(screen.contains(ESCAPED), "{screen}");

    let mut command = cluster.command("queryMsgByKey -t orders -k");
    command.arg(TEXT);
    let screen = at_terminal(command);
    assert_harmless("an error", &screen);
    assert!(screen.contains("TITLE"), "{screen}");
    cluster.stop().await;
}
