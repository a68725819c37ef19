//! `mqstore`: examines, copies and repairs a store on which no broker runs.
//!
//! `check` and `dump` change nothing, so they can be used on the last copy. Exit status: 0 success, 1 damage or an
//! error (the reason is on stderr), 2 wrong usage.

/// Replaces std's macro in the whole program: errors quote text from clients, which a terminal must get escaped.
macro_rules! eprintln {
    ($($argument:tt)*) => {
        raftmq_remoting::printable::to_stderr(&format!($($argument)*))
    };
}

mod alone;
mod backup;
mod check;
mod directory;
mod dump;
mod import;
mod log;
mod progress;
mod restore;
mod s3_options;
mod secret;
mod sets;
mod survey;
mod tiered;
mod time;
mod writer;

use std::io::{IsTerminal, Write};
use std::process::ExitCode;

use anyhow::Context;
use clap::{Parser, Subcommand};
use raftmq_remoting::printable;

/// Checks, backs up, restores and imports the store of a broker.
#[derive(Parser)]
#[command(name = "mqstore", version = raftmq_remoting::program_version!())]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Verifies every checksum and compares derived files with the log; changes nothing
    Check(check::Args),
    /// Prints the log as JSON lines, and continues after damaged ranges; changes nothing
    Dump(dump::Args),
    /// Backs up all sets of a store, even while its broker runs; a later backup into the same directory is incremental
    Backup(backup::Args),
    /// Creates a store from a backup in a directory or a bucket; each set becomes a new set of one replica
    Restore(restore::Args),
    /// Recovers a set from one replica after the permanent loss of its majority
    RecoverAlone(alone::Args),
    /// Creates a store from the directory of a stopped Apache RocketMQ broker, with its messages and consumer offsets
    Import(import::Args),
}

fn main() -> ExitCode {
    let done = match Cli::parse().command {
        Command::Check(args) => check::run(&args),
        Command::Dump(args) => dump::run(&args),
        Command::Backup(args) => backup::run(&args),
        Command::Restore(args) => restore::run(&args),
        Command::RecoverAlone(args) => alone::run(&args),
        Command::Import(args) => import::run(&args),
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        // The reader of the output, such as `head`, has closed the pipe.
        Err(error) if is_closed(&error) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("mqstore: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn is_closed(error: &anyhow::Error) -> bool {
    let cause = error.root_cause().downcast_ref::<std::io::Error>();
    cause.is_some_and(|e| e.kind() == std::io::ErrorKind::BrokenPipe)
}

/// Writes text to stdout. A terminal gets its control characters escaped.
fn print(text: &str) -> anyhow::Result<()> {
    match std::io::stdout().is_terminal() {
        true => print_unchanged(&printable::lines(text)),
        false => print_unchanged(text),
    }
}

/// Writes to stdout, for `--json`.
fn print_unchanged(text: &str) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes())
        .and_then(|()| out.flush())
        .context("stdout")
}
