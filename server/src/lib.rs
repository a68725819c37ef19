//! What the broker and the name server share as programs.
//!
//! [`settings`] makes a struct of a table of settings and [`arguments`] reads those of a command line; [`account`] is a user in a settings
//! file. [`limits`] knows how many files and how much memory the process may have. [`logging`] writes the log.
//! [`protected_mode`] knows whom a server without users accepts. [`signals`] says when to stop, and [`allocator`] sets the allocator of the program.

pub mod account;
pub mod allocator;
pub mod arguments;
pub mod java_security;
pub mod limits;
mod log_values;
pub mod logging;
pub mod pauses;
pub mod protected_mode;
pub mod settings;
pub mod signals;

use std::io::Write;

/// Prints a line on stdout. A closed stdout is no reason to stop.
pub fn print(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}
