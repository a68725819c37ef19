//! The HTML page of a run. It needs no other file, and has no script.

use raftmq_benches::page::{self, each, html_table, number};
use raftmq_testbed::chart::escaped;

use super::case::Case;
use super::curves;
use super::results::Results;
use super::table::{self, Entry, Row, Table};
use super::works::Figure;

const SURVIVAL_TITLES: [&str; 7] = [
    "cluster",
    "a send is acknowledged when",
    "lost when a process is killed",
    "when one machine loses power",
    "when one disk is gone",
    "when all machines lose power",
    "a dead leader is replaced",
];
const NOTHING: &str = "nothing";
const UNFLUSHED: &str = "the last 0.5 s to 10 s";
const UNSENT: &str = "the master's last messages";
const COPIED: &str = "nothing: another replica has it";
const ELECTED: &str = "automatically";

/// RaftMQ's rows repeat `docs/durability.md`.
#[rustfmt::skip]
const SURVIVAL: [(Case, [&str; 6]); 11] = [
    (Case::Raftmq1, ["it is in the page cache", NOTHING, UNFLUSHED, "everything", UNFLUSHED, "no"]),
    (Case::Raftmq3Sync, ["two of three have it in the page cache", NOTHING, NOTHING, NOTHING, UNFLUSHED, ELECTED]),
    (Case::Raftmq3Async, ["the master has it in the page cache", UNSENT, UNSENT, UNSENT, UNFLUSHED, ELECTED]),
    (Case::Raftmq3All, ["all replicas in sync, at least two, have it in the page cache", NOTHING, NOTHING, NOTHING, UNFLUSHED, ELECTED]),
    (Case::Raftmq3Flush, ["two of three have it on disk", NOTHING, NOTHING, NOTHING, NOTHING, ELECTED]),
    (Case::RaftmqPair, ["both have it in the page cache", NOTHING, NOTHING, NOTHING, UNFLUSHED, "by an operator"]),
    (Case::JavaAsync, ["it is in the page cache", NOTHING, UNFLUSHED, "everything", UNFLUSHED, "no"]),
    (Case::JavaSync2, ["both have it in the page cache", NOTHING, COPIED, COPIED, UNFLUSHED, "by an operator"]),
    (Case::JavaDledger, ["two of three have it in the page cache", NOTHING, COPIED, COPIED, "what was not flushed yet", ELECTED]),
    (Case::Kafka, ["all replicas in sync, at least two, have it in the page cache", NOTHING, COPIED, COPIED, "what the kernel had not written yet", ELECTED]),
    (Case::Nats, ["two of three have it in the page cache", NOTHING, COPIED, COPIED, "what the kernel had not written yet, at most 2 min", ELECTED]),
];
const SURVIVAL_NOTE: &str = "Acknowledged messages, with the settings of this run. RaftMQ's rows are from docs/durability.md. The rows of \
    the other systems follow from when they acknowledge and flush; their recovery was not tested here, and each has settings that \
    flush more often. Kafka replaces a leader with its default timeouts, which this run raises. raftmq-3-early-pop survives what \
    raftmq-3-sync does, but after a fail-over the messages of its last pops come again early.";

const METHOD: [&str; 3] = [
    "All servers and the client share one machine and one disk, over loopback. One cluster runs at a time and the others are \
     paused; all take turns in each round. JVMs are loaded before they are measured, and dirty pages are written between loads.",
    "mqbench loads every cluster whose description names no other client. It sends prepared bytes, so it leaves more of a small \
     machine to the servers than other clients do. Nobody compresses.",
    "CPU is the user and system time of the servers, without the kernel's write-back. Short loads show processor cost, not a rate \
     that the disk could sustain.",
];
const RIVALS: [&str; 5] = [
    "Compare Kafka and NATS with raftmq-3-java-client: these three are loaded by their makers' clients, in the same loop.",
    "Kafka waits for all replicas in sync, as raftmq-3-all does, and its producer is idempotent. raftmq-3-sync and NATS wait for \
     two of three, and drop no duplicates here.",
    "A topic is nine logs with leaders on all nodes in Kafka, and one log with one leader in RaftMQ (eight queues) and NATS (nine \
     subjects). NATS's client is connected to that leader.",
    "Kafka's producer puts all waiting messages into one request (linger.ms=0, batch.size of 256 KiB); RocketMQ's sends a request \
     for each. Batches are 256 messages of 1 KiB: Kafka's with its default linger.ms, NATS's by fast batch publishing.",
    "RaftMQ flushes every 0.5 s during a load. Kafka and NATS may leave all of a short load unwritten.",
];

/// The whole page. `facts` describe the machine and the build, and `appendix` is HTML for its end.
pub fn html(results: &Results, facts: &[String], appendix: &str) -> String {
    let table = Table::of(results);
    let mut html = page::begin("RaftMQ: which mode, and against whom");
    html += &format!("<p>{}</p>\n<dl>", escaped(&facts.join(" ")));
    for case in &table.columns {
        html += &format!(
            "<dt>{}</dt><dd>{}</dd>\n",
            case.name(),
            escaped(case.description())
        );
    }
    html += "</dl>\n";
    if results
        .all
        .windows(2)
        .any(|pair| !pair[0].is_of_same_run(&pair[1]))
    {
        html += "<p>The charts mix several runs, and the machine's speed may have differed between them. The table marks them.</p>\n";
    }
    for (title, latency) in [("median latency", Figure::P50), ("p99", Figure::P99)] {
        if let Some(svg) = curves::svg(results, latency) {
            html += &format!(
                "<h2>Throughput against {title} <small>1 KiB; a curve joins 1, 64 and 1024 messages in flight</small></h2>\n{svg}"
            );
        }
    }
    html += &format!("<h2>What each mode survives</h2>\n<p>{SURVIVAL_NOTE}</p>\n");
    let measured = SURVIVAL
        .iter()
        .filter(|(case, _)| table.columns.contains(case));
    let rows =
        measured.map(|(case, texts)| format!("<th>{}</th>{}", case.name(), each("td", texts)));
    html += &html_table("words", &SURVIVAL_TITLES, rows);

    html += &format!(
        "<h2>All figures</h2>\n<p>{} Small figures are the least and the most of all rounds.</p>\n",
        table.legend()
    );
    let mut titles = vec!["work", "figure"];
    titles.extend(
        table
            .columns
            .iter()
            .map(|case| case.name())
            .chain(["rounds"]),
    );
    html += &html_table(
        "figures",
        &titles,
        table.rows.iter().map(|row| figures(row, &table.columns)),
    );
    for (title, lines) in table::notes(results) {
        html += &format!("<h2>{title}</h2>\n<ul>{}</ul>\n", each("li", &lines));
    }

    html += &format!("<h2>Conditions</h2>\n<ul>{}", each("li", &METHOD));
    if table.columns.iter().any(|case| case.driver().is_some()) {
        html += &each("li", &RIVALS);
    }
    html + "</ul>\n" + appendix + "</body></html>\n"
}

fn figures(row: &Row, columns: &[Case]) -> String {
    let mut html = each("th", &[row.work, row.figure.facts().name]);
    for column in columns {
        html += &match row.cells.get(column) {
            Some(Entry { cell, text }) if cell.rounds > 1 && row.figure != Figure::WorstP99 => {
                let (least, most) = (number(cell.spread.min), number(cell.spread.max));
                format!("<td>{text}<small>{least}<br>{most}</small></td>")
            }
            entry => each("td", &[entry.map_or("", |entry| &entry.text)]),
        };
    }
    // A ratio goes below its value, so that all columns fit.
    html.replace(" ×", "<br>×") + &each("td", &[&row.rounds.replace("; ", "\n")])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::works::{BASE, DEEP, SINGLE, WORKS};

    #[test]
    fn the_page_shows_what_was_measured_and_needs_no_other_file() {
        let dir = tempfile::tempdir().unwrap();
        let mut results = Results::open(&dir.path().join("l"), "c", false, |_| false).unwrap();
        assert!(!html(&results, &[], "").contains("<svg"));
        for (work, rate) in [(SINGLE, 900.0), (BASE, 20_000.0), (DEEP, 70_000.0)] {
            results.add_sends(work, Case::RaftmqPair, 2, &[rate, rate * 2.0]);
        }
        results.add_sends(BASE, Case::Kafka, 2, &[5000.0]);
        results.add_sends(DEEP, Case::Kafka, 2, &[0.0]);
        let failed = serde_json::json!({"failed": "<script>"});
        results
            .push(("depth", WORKS[0].name), Case::Nats, 1, None, failed)
            .unwrap();

        let page = html(&results, &["2 processors".to_owned()], "");
        assert_eq!(page.matches("<svg").count(), 2);
        assert_eq!(page.matches("class=\"curve\"").count(), 2 * 2);
        assert_eq!(page.matches("<title>raftmq-pair, ").count(), 2 * 3);
        for part in [
            "2 processors",
            "<td>30 000<small>20 000<br>40 000</small></td>",
            "<tr><th>raftmq-pair</th><td>both have it",
            "nats, round 1: &lt;script&gt;",
            "idempotent",
        ] {
            assert!(page.contains(part), "{part}");
        }
        for part in [
            "<script",
            "<link",
            "http",
            "url(",
            "NaN",
            "inf ",
            "<th>nats</th>",
        ] {
            assert!(!page.contains(part), "{part}");
        }
    }
}
