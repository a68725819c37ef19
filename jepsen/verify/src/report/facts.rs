//! What ran: enough to repeat the run.

use serde::{Deserialize, Serialize};

/// A report gets passed around, so it omits the value of a flag or setting whose lower-case name contains one of these.
const SECRET_NAMES: [&str; 4] = ["password", "secret", "credentials", "authenticationuser"];
const HIDDEN: &str = "(hidden)";

/// An empty field is unknown.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RunFacts {
    /// "RaftMQ 1.0.0"
    pub version: String,
    /// "3 sets of 3 replicas"
    pub layout: String,
    /// "SYNC_MASTER with ASYNC_FLUSH"
    pub mode: String,
    pub command: String,
    pub seed: u64,
    pub started: String,
}

impl RunFacts {
    /// For a run that this process starts now.
    pub fn now(version: String, layout: String, mode: String, seed: u64) -> Self {
        let args = std::env::args_os().map(|arg| arg.to_string_lossy().into_owned());
        Self {
            version,
            layout,
            mode,
            command: command_line(args),
            seed,
            started: chrono::Utc::now().format("%F %T UTC").to_string(),
        }
    }

    pub(super) fn sentences(&self) -> Vec<String> {
        let or =
            |text: &str, unknown: &str| if text.is_empty() { unknown } else { text }.to_owned();
        let mut all = vec![format!(
            "Tested: {}, as {}, in {}. The run began at {} with seed {}.",
            or(&self.version, "an unknown version"),
            or(&self.layout, "an unknown layout"),
            match self.mode.as_str() {
                "" => "an unknown mode".to_owned(),
                mode => format!("the mode {mode}"),
            },
            or(&self.started, "an unknown time"),
            self.seed
        )];
        if !self.command.is_empty() {
            all.push(format!("Command: {}", self.command));
        }
        all
    }
}

/// The arguments as a shell takes them, without the program's directory and without secrets.
pub(super) fn command_line(mut args: impl Iterator<Item = String>) -> String {
    let is_secret = |name: &str| SECRET_NAMES.iter().any(|s| name.to_lowercase().contains(s));
    let program = args.next().unwrap_or_default();
    let mut words = vec![program.rsplit('/').next().unwrap_or_default().to_owned()];
    let mut hides_next = false;
    for arg in args {
        let shown = match arg.split_once('=') {
            _ if hides_next => HIDDEN.to_owned(),
            Some((name, _)) if is_secret(name) => format!("{name}={HIDDEN}"),
            _ => arg.clone(),
        };
        hides_next = arg.starts_with("--") && !arg.contains('=') && is_secret(&arg);
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:,=@%+".contains(c);
        words.push(match !shown.is_empty() && shown.chars().all(is_plain) {
            true => shown,
            false => format!("'{}'", shown.replace('\'', r"'\''")),
        });
    }
    words.join(" ")
}
