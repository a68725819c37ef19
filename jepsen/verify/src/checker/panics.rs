//! No broker may panic. A broker that ends itself writes the reason as its last line. After faults of its disk or files
//! this is allowed, and so it is after an upgrade: a replica with the old program ends when the set's version was raised.
//! So does a master whose slave was promoted.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use serde_json::json;

use super::verdict::{Anomalies, Verdict};
use crate::settings::Settings;

/// Faults after which a replica may end itself.
const EXPLAINS: [&str; 11] = [
    "disk-full",
    "disk-hang",
    "disk-slow",
    "fsync-error",
    "set-disk",
    "bitflip",
    "truncate",
    "old-copy",
    "power",
    "upgrade",
    "depose-master",
];
/// A panic in any thread of a Rust program.
const PANIC: &str = "panicked at";
/// The last line of a broker that ends with an error begins with this.
const BROKER_ERROR: &str = "mqbroker: ";
/// Longest quotation from a log, characters.
const SHOWN: usize = 400;

/// See the module's text. `logs` are the log files of brokers and name servers.
pub fn check(logs: &[PathBuf], settings: &Settings) -> Verdict {
    if logs.is_empty() {
        return Verdict::unknown("there are no log files");
    }
    let mut found = Anomalies::default();
    for path in logs {
        if let Err(error) = scan(path, &mut found) {
            return Verdict::unknown(format!("{}: {error}", path.display()));
        }
    }
    let explained = settings
        .faults
        .iter()
        .any(|f| EXPLAINS.iter().any(|e| f.starts_with(e)));
    found.verdict(if explained { &["fatal"] } else { &[] })
}

/// Adds the panics and fatal errors of one log.
///
/// # Errors
/// I/O.
pub fn scan(path: &Path, found: &mut Anomalies) -> std::io::Result<()> {
    let mut input = BufReader::new(File::open(path)?);
    let mut line = Vec::new();
    for number in 1_u64.. {
        line.clear();
        if input.read_until(b'\n', &mut line)? == 0 {
            break;
        }
        let text = String::from_utf8_lossy(&line);
        let name = if text.contains(PANIC) {
            "panic"
        } else if text.starts_with(BROKER_ERROR) {
            "fatal"
        } else {
            continue;
        };
        let shown: String = text.trim().chars().take(SHOWN).collect();
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        found.add(
            name,
            || json!({"file": file, "line": number, "text": shown}),
        );
    }
    Ok(())
}
