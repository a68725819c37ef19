//! Printed output, repeated commands, and questions to the user.
//!
//! `--json` and `--watch` belong to the command line, and no command knows of them: it prints with [`show`] and [`print`].
//!
//! At a terminal, control characters in all text are escaped here. Only line breaks and tabs pass, because they are the layout.
//! So a value from a client goes through [`inline`] or [`line`] before it is laid out; tables do that for their cells. `--json` keeps
//! its values, in JSON's own escapes. Pipes and files get every byte unchanged.

use std::borrow::Cow;
use std::io::{BufRead, IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, bail};
use console::Term;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::printable;
use serde::Serialize;

use crate::{status_line, times};

/// `--json`. Set once, before the command runs.
static JSON: AtomicBool = AtomicBool::new(false);

/// Everything that is printed from now on is JSON in lines.
pub fn as_json() {
    JSON.store(true, Ordering::Relaxed);
}

/// Whether the user wants JSON.
pub fn is_json() -> bool {
    JSON.load(Ordering::Relaxed)
}

/// Prints sentences about what was done. As JSON each line is an object `{"message": …}`.
pub fn print(text: &str) -> anyhow::Result<()> {
    match is_json() {
        true => write(&messages(text)),
        false => write(text),
    }
}

fn messages(text: &str) -> String {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let object = |line| format!("{}\n", serde_json::json!({ "message": line }));
    lines.map(object).collect()
}

/// Prints a result: the text that `render` makes of it, or JSON in one line.
pub fn show<T: Serialize>(found: &T, render: impl FnOnce(&T) -> String) -> anyhow::Result<()> {
    match is_json() {
        true => write(&format!("{}\n", serde_json::to_string(found)?)),
        false => write(&render(found)),
    }
}

/// Prints a result as [`show`] does. At a terminal it replaces what is there, and has no more lines than the terminal.
pub fn screen<T: Serialize>(found: &T, render: impl FnOnce(&T) -> String) -> anyhow::Result<()> {
    let size = Term::stdout().size_checked();
    match size.filter(|_| is_terminal() && !is_json()) {
        None => show(found, render),
        Some((lines, columns)) => {
            TIME_IS_DUE.store(false, Ordering::Relaxed);
            let time = times::to_the_second(machine_ms());
            let text = format!("{time}\n\n{}", render(found));
            let text = printable::lines(&text);
            write_unchanged(&fitted(&text, lines.into(), columns.into()))
        }
    }
}

/// Text for the whole of a terminal. Nothing is cleared before the new text is there, so that it does not flicker.
fn fitted(text: &str, lines: usize, columns: usize) -> String {
    const HOME: &str = "\x1b[H";
    const CLEAR_LINE: &str = "\x1b[K";
    const CLEAR_REST: &str = "\x1b[J";
    let mut screen = HOME.to_owned();
    // The last line stays free for the cursor.
    for line in text.lines().take(lines.saturating_sub(1)) {
        screen.extend(line.chars().take(columns));
        screen.extend([CLEAR_LINE, "\n"]);
    }
    screen + CLEAR_REST
}

/// Whether a user reads what is printed as it comes.
pub fn is_terminal() -> bool {
    std::io::stdout().is_terminal()
}

/// Whether control characters are escaped.
pub fn escapes() -> bool {
    !is_json() && is_terminal()
}

/// A value that must not start a new line at a terminal.
pub fn inline(value: &str) -> Cow<'_, str> {
    match printable::line(value) {
        Cow::Owned(escaped) if escapes() => Cow::Owned(escaped),
        _ => Cow::Borrowed(value),
    }
}

/// Exactly one line at a terminal, whatever the values in it.
pub fn line(text: &str) -> String {
    format!("{}\n", inline(text))
}

/// Whether date and time stand before the next text.
static TIME_IS_DUE: AtomicBool = AtomicBool::new(false);

/// Writes to stdout. Error: it is closed. This also ends a repeated command.
fn write(text: &str) -> anyhow::Result<()> {
    let printable = match is_json() {
        true => printable::json(text),
        false => printable::lines(text),
    };
    match printable {
        Cow::Owned(escaped) if is_terminal() => write_unchanged(&escaped),
        _ => write_unchanged(text),
    }
}

fn write_unchanged(text: &str) -> anyhow::Result<()> {
    status_line::erase();
    let time = match TIME_IS_DUE.swap(false, Ordering::Relaxed) && !is_json() {
        true => format!("{}\n", times::to_the_second(machine_ms())),
        false => String::new(),
    };
    let mut out = std::io::stdout().lock();
    out.write_all((time + text).as_bytes())
        .and_then(|()| out.flush())
        .context("stdout")
}

/// Whether printing failed because the reader has closed the pipe, like `head`.
pub fn is_closed(error: &anyhow::Error) -> bool {
    let cause = error.root_cause().downcast_ref::<std::io::Error>();
    cause.is_some_and(|e| e.kind() == std::io::ErrorKind::BrokenPipe)
}

/// Prints lines. Of equal ones behind each other, the first stands for all.
pub fn print_different(lines: impl Iterator<Item = String>) -> anyhow::Result<()> {
    let mut lines: Vec<_> = lines.map(|text| line(&text)).collect();
    lines.dedup();
    print(&lines.concat())
}

/// JSON in many lines.
pub fn pretty(found: &impl Serialize) -> String {
    serde_json::to_string_pretty(found).unwrap_or_else(|e| e.to_string())
}

/// Runs a command once, or with a pause again and again until the process ends. Then a failure is told and does not end it. Date and time stand
/// before the text of each round, but not between lines of JSON.
pub async fn every<T>(
    pause: Option<Duration>,
    round: impl AsyncFn() -> anyhow::Result<T>,
    tell: impl Fn(&anyhow::Error),
) -> anyhow::Result<T> {
    loop {
        TIME_IS_DUE.store(pause.is_some(), Ordering::Relaxed);
        if !is_json() {
            status_line::start();
        }
        let done = round().await;
        status_line::erase();
        let Some(pause) = pause else {
            return done;
        };
        match done {
            Err(e) if is_closed(&e) => return Err(e),
            Err(e) => tell(&e),
            Ok(_) => {}
        }
        tokio::time::sleep(pause).await;
    }
}

/// Asks on the terminal, unless `yes` has answered already.
///
/// # Errors
/// The answer is not yes, or there is no terminal.
pub fn confirm(question: &str, yes: bool) -> anyhow::Result<()> {
    let stdin = std::io::stdin();
    let terminal = stdin.is_terminal();
    confirm_from(question, yes, terminal.then(|| stdin.lock()))
}

/// Whether a user at a terminal can answer a question. A script that was started there may store its output.
pub fn can_ask() -> bool {
    std::io::stdin().is_terminal() && std::io::stdout().is_terminal()
}

fn confirm_from(question: &str, yes: bool, terminal: Option<impl BufRead>) -> anyhow::Result<()> {
    if yes {
        return Ok(());
    }
    let Some(mut terminal) = terminal else {
        bail!("{question} There is no terminal to ask on: confirm with -y");
    };
    eprint!("{} [y/N] ", printable::lines(question));
    let mut answer = String::new();
    terminal.read_line(&mut answer).context("terminal")?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => bail!("nothing was changed"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clear_yes_counts() {
        for (typed, goes_on) in [
            ("y\n", true),
            (" YES \n", true),
            ("\n", false),
            ("", false),
            ("yn\n", false),
        ] {
            let done = confirm_from("Sure?", false, Some(typed.as_bytes()));
            assert_eq!(done.is_ok(), goes_on, "{typed:?}");
        }
        assert!(confirm_from("Sure?", true, None::<&[u8]>).is_ok());
        let refused = confirm_from("Sure?", false, None::<&[u8]>).unwrap_err();
        assert_eq!(
            refused.to_string(),
            "Sure? There is no terminal to ask on: confirm with -y"
        );
    }

    #[test]
    fn a_screen_is_not_longer_than_the_terminal() {
        let text = fitted("abc\nd\ne\n", 3, 2);
        assert_eq!(text, "\x1b[Hab\x1b[K\nd\x1b[K\n\x1b[J");
    }

    #[test]
    fn sentences_are_objects_in_json() {
        assert_eq!(
            messages("\n  a \"b\"\n\nc\n"),
            "{\"message\":\"a \\\"b\\\"\"}\n{\"message\":\"c\"}\n"
        );
    }

    #[tokio::test]
    async fn once_means_once() {
        let rounds = std::cell::Cell::new(0);
        let round = async || {
            rounds.set(rounds.get() + 1);
            bail!("no")
        };
        let failed: anyhow::Result<()> = every(None, round, |_| ()).await;
        assert_eq!(failed.unwrap_err().to_string(), "no");
        assert_eq!(rounds.get(), 1);
    }
}
