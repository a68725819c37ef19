//! Reads a password that should not appear on the command line, where other users of the machine can see it.

use std::fs::File;
use std::io::{BufRead, IsTerminal, Read, Write};

use anyhow::{Context, bail, ensure};
use raftmq_remoting::printable;
use rustix::process::{Signal, kill_process_group};
use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcgetpgrp, tcsetattr,
};

const MAX_BYTES: usize = 4096;

/// Prompts at a terminal, and otherwise reads one line of the standard input.
///
/// # Errors
/// The password is empty or too long.
pub fn read(prompt: &str) -> anyhow::Result<String> {
    let mut line = String::new();
    if std::io::stdin().is_terminal() {
        line = read_hidden(prompt)?;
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

/// Reads a line from the terminal at the standard input, without an echo.
fn read_hidden(prompt: &str) -> anyhow::Result<String> {
    let mut stdin = std::io::stdin().lock();
    // The standard error may be redirected.
    let mut screen: Box<dyn Write> = match File::options().write(true).open("/dev/tty") {
        Ok(tty) => Box::new(tty),
        Err(_) => Box::new(std::io::stderr()),
    };
    let original = tcgetattr(&stdin)?;
    let mut hidden = original.clone();
    // A signal would end the process with the echo off. So Ctrl-C only ends the line, and its signal follows below.
    hidden
        .local_modes
        .remove(LocalModes::ECHO | LocalModes::ISIG);
    let ctrl_c = original.special_codes[SpecialCodeIndex::VINTR];
    hidden.special_codes[SpecialCodeIndex::VEOL] = ctrl_c;
    // After `stty intr undef` the key is 0.
    let is_interrupt = |byte: u8| byte == ctrl_c && byte != 0;
    tcsetattr(&stdin, OptionalActions::Flush, &hidden)?;
    let line = write!(screen, "{}: ", printable::lines(prompt))
        .and_then(|()| read_through(&mut stdin, |byte| byte == b'\n' || is_interrupt(byte)));
    tcsetattr(&stdin, OptionalActions::Flush, &original)?;
    writeln!(screen)?;
    let line = line?;
    if line.last().copied().is_some_and(is_interrupt) {
        // Only a controlling terminal has a foreground process group.
        if let Ok(foreground) = tcgetpgrp(&stdin) {
            kill_process_group(foreground, Signal::INT)?;
        }
        bail!("interrupted");
    }
    String::from_utf8(line).context("the password is not UTF-8")
}

/// Reads up to and including the first byte that `is_end`, but at most one byte more than [`MAX_BYTES`].
fn read_through(input: impl BufRead, is_end: impl Fn(u8) -> bool) -> std::io::Result<Vec<u8>> {
    let mut line = Vec::new();
    for byte in input.bytes().take(MAX_BYTES + 1) {
        let byte = byte?;
        line.push(byte);
        if is_end(byte) {
            break;
        }
    }
    Ok(line)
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
