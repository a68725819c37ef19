//! Reads a password that should not appear on the command line, where other users of the machine can see it.

use std::io::{BufRead, IsTerminal, Read};

use anyhow::ensure;
use console::Term;
use raftmq_remoting::printable;

const MAX_BYTES: usize = 4096;

/// Prompts at a terminal, and otherwise reads one line of the standard input.
///
/// # Errors
/// The password is empty or too long.
pub fn read(prompt: &str) -> anyhow::Result<String> {
    let mut line = String::new();
    if std::io::stdin().is_terminal() {
        // The standard error may be redirected.
        let tty = std::fs::File::options()
            .read(true)
            .write(true)
            .open("/dev/tty");
        let terminal = tty.map_or_else(
            |_| Term::stderr(),
            |tty| Term::read_write_pair(std::io::stdin(), tty),
        );
        terminal.write_str(&format!("{}: ", printable::lines(prompt)))?;
        line = terminal.read_secure_line()?;
    } else {
        std::io::stdin()
            .lock()
            .take(MAX_BYTES as u64 + 1)
            .read_line(&mut line)?;
    }
    ensure!(
        line.len() <= MAX_BYTES,
        "the password is longer than {MAX_BYTES} bytes"
    );
    let password = line
        .trim_start_matches('\u{feff}')
        .trim_end_matches(['\r', '\n']);
    ensure!(!password.is_empty(), "the standard input has no password");
    Ok(password.to_owned())
}

/// Returns `given`, or reads a user's new password. At a terminal it is typed twice.
///
/// # Errors
/// As [`read`], or the two differ.
pub fn new_or(given: Option<&str>, user: &str) -> anyhow::Result<String> {
    if let Some(given) = given {
        return Ok(given.to_owned());
    }
    let password = read(&format!("New password of {user}"))?;
    ensure!(
        !std::io::stdin().is_terminal() || read("Again")? == password,
        "the passwords differ"
    );
    Ok(password)
}
