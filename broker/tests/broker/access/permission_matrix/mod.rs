//! Every request code, gRPC call and API route, sent with the names, ids, positions and handles of somebody else's topic and
//! group. A request without a row fails its test.
//!
//! | user | may | expected |
//! |---|---|---|
//! | `shop` | everything with the topic `orders` and the group `shop` | learns and changes nothing of `payroll` and `shop_hr` |
//! | `monitor` | `Get` for the cluster | reads no message, and changes nothing |
//! | `root` | everything | the control: the same requests do return the secret |

mod api;
mod fixture;
mod grpc;
mod remoting;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use futures_util::future::LocalBoxFuture;

use crate::harness::TIMEOUT;
use fixture::{Fixture, GROUP, SECRET, TOPIC};

/// How a request has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Success,
    /// For lack of a permission.
    Refused,
    /// The machine was too slow.
    TryAgain,
    OtherError,
}

/// The status, and all that the response holds.
type Outcome = (Status, String);

/// The expected response for `shop`.
#[derive(Clone, Copy, Debug)]
enum Expected {
    Refusal,
    /// Success with this text, and without anything of the others.
    Own(&'static str),
    /// Any status: the request does not reach what it names.
    Nothing,
}

/// The expected response for `root`.
#[derive(Clone, Copy, Debug)]
enum Control {
    /// Success with this text.
    Shows(&'static str),
    Succeeds,
    /// It cannot succeed with one replica and no name server.
    NotRefused,
    /// No user may send it.
    Refused,
}

/// Sends a request as a user.
type Sender<'a> = Box<dyn Fn(&'static str) -> LocalBoxFuture<'a, Outcome> + 'a>;

struct Row<'a> {
    /// The entry of the broker's table that this row covers.
    covers: String,
    request: String,
    expected: Expected,
    control: Control,
    send: Sender<'a>,
}

impl Row<'_> {
    /// Sends the request until the machine was fast enough, and the response `is_complete`: indexes and lists lag a moment.
    async fn outcome(
        &self,
        user: &'static str,
        until: Instant,
        is_complete: impl Fn(&Outcome) -> bool,
    ) -> Outcome {
        loop {
            let outcome = (self.send)(user).await;
            if outcome.0 != Status::TryAgain && is_complete(&outcome) || Instant::now() > until {
                return outcome;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

fn shows((status, text): &Outcome, wanted: &str) -> bool {
    *status == Status::Success && text.contains(wanted)
}

/// Runs all rows for all users. The controls run last and in the order of the rows, because they make their changes.
async fn check(fixture: &Fixture, table: BTreeSet<String>, rows: Vec<Row<'_>>) {
    let covered: BTreeSet<String> = rows.iter().map(|row| row.covers.clone()).collect();
    let uncovered: Vec<_> = table.difference(&covered).collect();
    assert!(uncovered.is_empty(), "add rows for {uncovered:?}");
    println!("{} entries, {} rows", table.len(), rows.len());

    let mut failures = Vec::new();
    let mut fail = |user: &str, row: &Row<'_>, (status, text): Outcome| {
        failures.push(format!(
            "{user}: {:.200}: {status:?} {text:.400}",
            row.request
        ));
    };
    let before = fixture.state();
    let until = Instant::now() + TIMEOUT;
    for row in &rows {
        let is_complete = |outcome: &Outcome| match (row.expected, outcome.0) {
            (Expected::Own(text), Status::Success) => shows(outcome, text),
            _ => true,
        };
        let outcome = row.outcome("shop", until, is_complete).await;
        let is_expected = match row.expected {
            Expected::Refusal => outcome.0 == Status::Refused,
            Expected::Own(text) => shows(&outcome, text),
            Expected::Nothing => true,
        };
        // An error may repeat a name.
        let leaks = outcome.1.contains(SECRET) || shows(&outcome, TOPIC) || shows(&outcome, GROUP);
        if leaks || !is_expected {
            fail("shop", row, outcome);
        }
        let outcome = row.outcome("monitor", until, |_| true).await;
        if outcome.1.contains(SECRET) {
            fail("monitor", row, outcome);
        }
    }
    let after = fixture.state();

    let until = Instant::now() + TIMEOUT;
    for row in &rows {
        let is_complete = |outcome: &Outcome| match (row.control, outcome.0) {
            (Control::Shows(text), Status::Success) => shows(outcome, text),
            _ => true,
        };
        let outcome = row.outcome("root", until, is_complete).await;
        let is_expected = match row.control {
            Control::Shows(text) => shows(&outcome, text),
            Control::Succeeds => outcome.0 == Status::Success,
            Control::NotRefused => outcome.0 != Status::Refused,
            Control::Refused => outcome.0 == Status::Refused,
        };
        if !is_expected {
            fail("root", row, outcome);
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert_eq!(
        before, after,
        "a user without the permission has changed something"
    );
    assert_ne!(before, fixture.state(), "the changes of the control show");
}
