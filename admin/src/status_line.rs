//! One line on stderr that says how far a long command is. Only a terminal gets it, and it is erased before any other output.

use std::cell::Cell;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use console::Term;
use raftmq_remoting::parts::Part;
use raftmq_remoting::printable;

/// A command that ends sooner shows nothing.
const DELAY: Duration = Duration::from_secs(1);
/// Shortest time between two updates.
const PAUSE: Duration = Duration::from_millis(100);
const ERASE: &str = "\r\x1b[K";

// Commands run on one thread.
thread_local! {
    static NEXT_UPDATE: Cell<Option<Instant>> = const { Cell::new(None) };
    static IS_SHOWN: Cell<bool> = const { Cell::new(false) };
}

/// A command begins. Without this call nothing is shown.
pub fn start() {
    NEXT_UPDATE.set(
        std::io::stderr()
            .is_terminal()
            .then(|| Instant::now() + DELAY),
    );
}

/// Shows how much of `what` has been read from a broker or set.
pub fn reading(what: &str, from: &str, done: usize, total: usize) {
    if NEXT_UPDATE.get().is_none_or(|at| Instant::now() < at) {
        return;
    }
    NEXT_UPDATE.set(Some(Instant::now() + PAUSE));
    IS_SHOWN.set(true);
    let text = format!(
        "reading the {what} of {from}: {} %",
        done * 100 / total.max(1)
    );
    // A line that wraps could not be erased.
    let width = usize::from(Term::stderr().size().1).saturating_sub(1);
    let text: String = printable::line(&text).chars().take(width).collect();
    let _ = write!(std::io::stderr(), "{ERASE}{text}");
}

/// As [`reading`], for a report in parts.
pub fn reading_parts(what: &str, from: &str) -> impl Fn(Part) {
    move |part| reading(what, from, part.index() as usize, part.count() as usize)
}

pub fn erase() {
    if IS_SHOWN.replace(false) {
        let _ = write!(std::io::stderr(), "{ERASE}");
    }
}
