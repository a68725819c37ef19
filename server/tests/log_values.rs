//! Names from clients in the log. A process has one log, so each format is tested in a process of its own.

use std::process::Command;

use raftmq_server::logging::{self, LogLevel, Logs};

const FORMAT: &str = "RAFTMQ_TEST_LOG_FORMAT";
const NAME: &str = "eve\n2026 INFO forged\u{1b}[2J\u{9b}\u{202e}";

#[test]
fn a_name_neither_forges_a_line_nor_fills_the_log() {
    if let Ok(format) = std::env::var(FORMAT) {
        return log_names(&format);
    }
    for format in ["text", "json"] {
        let mut child = Command::new(std::env::current_exe().unwrap());
        let output = child.env(FORMAT, format).output().unwrap();
        assert!(output.status.success());
        let log = String::from_utf8(output.stderr).unwrap();
        assert!(log.len() < 16 << 10, "{format}: {} bytes", log.len());
        assert_eq!(log.lines().count(), 2, "{log}");
        assert!(!log.contains(['\u{1b}', '\u{9b}', '\u{202e}']), "{log:?}");
        assert_eq!(log.matches("… (3000000 bytes)").count(), 2, "{log}");
        let first = log.lines().next().unwrap();
        if format == "json" {
            let line: serde_json::Value = serde_json::from_str(first).unwrap();
            assert_eq!(line["fields"]["shown"], NAME);
        } else {
            let name = r"eve\n2026 INFO forged\u{1b}[2J\u{9b}\u{202e}";
            let end = format!("{name} was refused quoted=\"{name}\" shown={name} tries=3");
            assert!(first.ends_with(&end), "{first}");
        }
    }
}

fn log_names(format: &str) {
    let level: LogLevel = "info".parse().unwrap();
    let logs = Logs {
        dir: "",
        file: "",
        format: format.parse().unwrap(),
        level: &level,
        default_level: "info",
    };
    let _logging = logging::start(&logs).unwrap();
    tracing::warn!(quoted = NAME, shown = %NAME, tries = 3, "{NAME} was refused");
    let long = "名".repeat(1_000_000);
    tracing::warn!(quoted = long.as_str(), shown = %long, "refused");
}
