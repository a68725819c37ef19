//! Reads settings from a file and a command line, and collects warnings and notes.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use raftmq_remoting::settings_text::{self, Pair, is_host};
use raftmq_server::settings::asks_for_security;
use raftmq_server::settings::rocketmq::shown;

use super::known::{instead, is_unused, meant, noted};
use super::nearest::nearest;
use super::{
    AckQuorum, BrokerRole, Config, FlushDiskType, Notes, controller_mode, enabled_keys, ha_port,
    older, tiered,
};
use crate::error::BrokerError;

/// Messages show so many characters of a line or a value.
const SHOWN: usize = 60;

/// Settings for the place of RocketMQ's commitlog.
const LOG_PATHS: &[&str] = &["storePathCommitLog", "storePathDLedgerCommitLog"];

/// Older versions ignored these keys, so a bad value must not prevent the start.
pub(crate) const ONCE_IGNORED: &[&str] = &[
    "brokerIP2",
    "defaultMessageRequestMode",
    "defaultPopShareQueueNum",
];

/// Whether this setting only switches TLS or access control off.
fn is_switched_off(key: &str, value: &str) -> bool {
    asks_for_security(key, "true") && !asks_for_security(key, value)
}

/// Whether this setting names a part of RocketMQ's access control that is built into this broker.
fn is_built_in(key: &str, value: &str) -> bool {
    let part = key.ends_with("Provider") || key.ends_with("Strategy") || key.contains("Cache");
    let own =
        value.starts_with("org.apache.rocketmq.") || value.bytes().all(|b| b.is_ascii_digit());
    part && own
}

/// With DLedger, RocketMQ waits for a majority whatever `brokerRole` says, so a leftover `ASYNC_MASTER` must not weaken that.
fn keep_majority_of_dledger(config: &mut Config, pairs: &[Pair], notes: &mut Notes) {
    // The default of this setting is true, so `Config` cannot tell whether it was given.
    let switch = pairs
        .iter()
        .rfind(|pair| pair.key == "enableDLegerCommitLog");
    let is_dledger = switch.is_some_and(|pair| pair.value.eq_ignore_ascii_case("true"));
    // The output of `mqbroker -p` has both keys, and must keep its meaning. RocketMQ's files never have this one.
    let has_quorum = pairs.iter().any(|pair| pair.key == "ackQuorum");
    if is_dledger && !has_quorum && config.ack() == AckQuorum::Leader {
        config.role = BrokerRole::SyncMaster;
        let warning = "brokerRole=ASYNC_MASTER is ignored with enableDLegerCommitLog=true, as in RocketMQ: sends wait for a \
                       majority, unless you set ackQuorum=leader";
        notes.warnings.push(warning.to_owned());
    }
}

/// Asynchronous replication can lose the last sends anyway, so it does not wait for the disk unless that is asked for. The choice is
/// made once, so that a change of the acknowledgement level at run time does not change the flush mode.
fn choose_default_flush(config: &mut Config, pairs: &[Pair]) {
    let given = pairs.iter().rfind(|pair| pair.key == "flushDiskType");
    if given.is_some_and(|pair| !pair.value.is_empty()) {
        return;
    }
    if config.slave_id().is_some() {
        config.flush = FlushDiskType::OfMaster;
    } else if config.ack() == AckQuorum::Leader {
        config.flush = FlushDiskType::Async;
    }
}

fn log_path_warning(key: &str, value: &str, root: &Path) -> String {
    format!(
        "{key}={value}: nothing is stored there; all files are in storePathRootDir={}, which should be on the disk that messages are for",
        root.display()
    )
}

/// The sets of a process are in `sets/NAME` below the directory of the settings file.
fn root_of(store_dir: &str) -> &Path {
    let dir = Path::new(store_dir);
    let sets = dir.parent().filter(|parent| parent.ends_with("sets"));
    sets.and_then(Path::parent).unwrap_or(dir)
}

fn shortened(text: &str) -> String {
    text.chars().take(SHOWN).collect()
}

/// Settings as a file and a command line say them.
#[derive(Clone, Debug)]
pub struct Said {
    pub path: Option<PathBuf>,
    /// In the order of their rank: of equal keys the last one counts.
    pub pairs: Vec<Pair>,
    /// The number of pairs up to the end of the file.
    of_file: usize,
    /// The values of the file as older versions read them.
    before: HashMap<String, String>,
}

impl Said {
    /// As [`Config::read`], without a look at the values.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn read(
        below: &[(String, String)],
        path: Option<&Path>,
        arguments: &[(String, String)],
    ) -> Result<Self, BrokerError> {
        let said = |(key, value): &(String, String)| Pair::of(key, value);
        let mut pairs: Vec<Pair> = below.iter().map(said).collect();
        let mut before = HashMap::new();
        if let Some(path) = path {
            let unreadable = |reason: String| BrokerError::ConfigFile {
                path: path.to_owned(),
                reason,
            };
            let text = std::fs::read(path).map_err(|e| unreadable(e.to_string()))?;
            let of_text = settings_text::pairs(&text).map_err(unreadable)?;
            before = older::values(&text, &of_text, &Config::default());
            pairs.extend(of_text);
        }
        before.retain(|key, _| !arguments.iter().any(|(given, _)| given == key));
        let of_file = pairs.len();
        pairs.extend(arguments.iter().map(said));
        Ok(Self {
            path: path.map(Path::to_owned),
            pairs,
            of_file,
            before,
        })
    }

    /// The settings that `keep` lets pass, under others. No older version has read them so.
    #[must_use]
    pub fn under(&self, keep: impl Fn(&Pair) -> bool, others: Vec<Pair>) -> Self {
        let (file, arguments) = self.pairs.split_at(self.of_file);
        let kept = |pairs: &[Pair]| -> Vec<Pair> {
            let kept = pairs.iter().filter(|pair| keep(pair));
            kept.cloned().collect()
        };
        let file = kept(file);
        Self {
            path: self.path.clone(),
            of_file: file.len(),
            pairs: [file, kept(arguments), others].concat(),
            before: HashMap::new(),
        }
    }

    /// Adds settings that all others override.
    pub fn put_below(&mut self, pairs: Vec<Pair>) {
        self.of_file += pairs.len();
        self.pairs.splice(..0, pairs);
    }

    /// The name of the file. Empty: there is none.
    pub fn file(&self) -> String {
        let path = self.path.as_ref();
        path.map_or_else(String::new, |path| path.display().to_string())
    }

    /// The place of a setting, for messages: `broker.conf:7: `. Empty: it is not from a file.
    pub fn at(&self, line: usize) -> String {
        match (&self.path, line) {
            (Some(path), 1..) => format!("{}:{line}: ", path.display()),
            _ => String::new(),
        }
    }

    /// Reads the values. They are not checked together: see [`Config::check`].
    ///
    /// # Errors
    /// A value is bad.
    pub fn config(&self) -> Result<(Config, Notes), BrokerError> {
        let (mut config, mut notes) = (Config::default(), Notes::default());
        // As in RocketMQ, the last value of a key counts.
        let last: HashMap<&str, usize> = self.pairs.iter().map(|p| &*p.key).zip(0..).collect();
        let counting = self.pairs.iter().zip(0..);
        let counting = counting.filter(|(p, nth)| last[&*p.key] == *nth);
        let counting = counting.filter(|(p, _)| !tiered::PLUG_IN_KEYS.contains(&&*p.key));
        let counting = counting.filter(|(p, _)| !LOG_PATHS.contains(&&*p.key));
        let mut counting: Vec<_> = counting.collect();
        counting.sort_by_key(|(pair, nth)| (*nth >= self.of_file, pair.line, &pair.key));
        for (pair, _) in counting {
            let taken = config.take(pair, &self.at(pair.line), &mut notes);
            taken.map_err(|error| self.locate(error))?;
        }
        self.note_log_path(&mut config, &mut notes);
        older::open_what_is_there(&mut config, &self.before, &mut notes);
        controller_mode::apply(&mut config, &self.pairs, &mut notes);
        keep_majority_of_dledger(&mut config, &self.pairs, &mut notes);
        choose_default_flush(&mut config, &self.pairs);
        ha_port::apply(&mut config, &self.pairs, &mut notes);
        tiered::apply_plug_in(
            &mut config,
            &self.pairs,
            &mut notes.warnings,
            &mut notes.infos,
        );
        if config.proxy_header_required && config.trusted_proxies == super::Networks::default() {
            let warning =
                "proxyProtocolRequired=true has no effect, because proxyProtocolTrusted is empty";
            notes.warnings.push(warning.to_owned());
        }
        enabled_keys::report(&config, &mut notes);
        notes.warnings.extend(config.listener_warnings());
        notes.warnings.extend(config.s3_warning());
        notes.warnings.extend(config.backup_warning());
        Ok((config, notes))
    }

    /// Keeps a path for the commitlog only if it is outside the store, where an operator expects another disk to be used.
    fn note_log_path(&self, config: &mut Config, notes: &mut Notes) {
        let root = root_of(&config.store_dir);
        let is_outside = |pair: &&Pair| {
            let mut paths = pair.value.split(',').map(str::trim);
            paths.any(|path| !path.is_empty() && !Path::new(path).starts_with(root))
        };
        let last = |key: &&str| self.pairs.iter().rfind(|pair| pair.key == *key);
        if let Some(pair) = LOG_PATHS.iter().filter_map(last).find(is_outside) {
            let warning = log_path_warning(&pair.key, &pair.value, root);
            notes.warnings.push(self.at(pair.line) + &warning);
            config.unused_log_path.clone_from(&pair.value);
        }
    }

    /// Adds file and line to an error about a setting, if the value that counts is from the file.
    pub fn locate(&self, mut error: BrokerError) -> BrokerError {
        if let BrokerError::BadSetting { key, .. } = &mut error {
            let is_it = |pair: &&Pair| Config::usual_key(&pair.key) == Config::usual_key(key);
            if let Some(pair) = self.pairs.iter().rfind(is_it) {
                key.insert_str(0, &self.at(pair.line));
            }
        }
        error
    }
}

impl Config {
    /// The warning about a `storePathCommitLog` outside the store.
    pub(crate) fn log_path_warning(&self) -> Option<String> {
        let (path, root) = (&self.unused_log_path, root_of(&self.store_dir));
        (!path.is_empty()).then(|| log_path_warning(LOG_PATHS[0], path, root))
    }

    /// Sets one of [`ONCE_IGNORED`]. Returns the warning about a bad value.
    pub(crate) fn set_or_warn(&mut self, key: &str, value: &str) -> Option<String> {
        let before = self.ip2.clone();
        let expected = match self.set(key, value) {
            Err(BrokerError::BadSetting { expected, .. }) => expected,
            _ if self.ip2.is_empty() || is_host(&self.ip2) => return None,
            _ => "an address or a host name, without a port".to_owned(),
        };
        self.ip2 = before;
        Some(format!("{key}={value} is ignored: expected {expected}"))
    }

    /// The end of a message about an unknown setting: the known setting with a similar name, if there is one.
    pub(crate) fn proposal(key: &str) -> String {
        let meant = meant(key, Self::keys());
        meant.map_or(String::new(), |meant| format!("; did you mean {meant}?"))
    }

    /// Reads a properties file.
    ///
    /// # Errors
    /// The file cannot be read, or a value is bad.
    pub fn load(path: &Path) -> Result<(Config, Notes), BrokerError> {
        Self::read(&[], Some(path), &[])
    }

    /// Settings from keys and values.
    ///
    /// # Errors
    /// A value is bad.
    pub fn from_map(map: HashMap<String, String>) -> Result<(Config, Notes), BrokerError> {
        Self::read(&[], None, &map.into_iter().collect::<Vec<_>>())
    }

    /// Reads settings from three places: `below`, the properties file at `path`, and the `arguments` of a command line. Later ones override earlier ones.
    ///
    /// # Errors
    /// The file cannot be read, or a value is bad.
    pub fn read(
        below: &[(String, String)],
        path: Option<&Path>,
        arguments: &[(String, String)],
    ) -> Result<(Config, Notes), BrokerError> {
        let said = Said::read(below, path, arguments)?;
        let (config, notes) = said.config()?;
        config.check().map_err(|error| said.locate(error))?;
        Ok((config, notes))
    }

    /// Reads one setting. `at` is its place for messages.
    fn take(&mut self, pair: &Pair, at: &str, notes: &mut Notes) -> Result<(), BrokerError> {
        let (key, value) = (&*pair.key, &*pair.value);
        let noted = noted(key);
        // A mistyped key may have lost the part that shows its purpose.
        let resembles = || {
            let meant = meant(key, Self::keys());
            let protects =
                |key| matches!(key, "peerAuth" | "peerSecretFile") || asks_for_security(key, value);
            meant.is_some_and(|meant| Self::has(meant) && protects(meant))
        };
        let asks = !Self::has(key)
            && noted.is_none()
            && !is_unused(key)
            && (asks_for_security(key, value) || resembles());
        let refused = |expected: &str| {
            Err(BrokerError::BadSetting {
                key: format!("{at}{key}"),
                value: value.into(),
                expected: expected.into(),
            })
        };
        // For Java the first blank separates key and value, so every sentence is a setting.
        let is_known = Self::has(key) || is_unused(key) || asks;
        if pair.is_doubtful && (!is_known || value.is_empty()) {
            let begins = shortened(key);
            notes.warnings.push(format!(
                "{at}a line that is not key=value is ignored: it begins with {begins:?}"
            ));
            return Ok(());
        }
        if pair.is_guessed {
            let read = shortened(value);
            notes.warnings.push(format!(
                "{at}{key} is not written in UTF-8 and was read as {read:?}; save the file as UTF-8"
            ));
        }
        if value.is_empty() && Self::has(key) {
            // An empty value keeps the default.
            return Ok(());
        }
        if ONCE_IGNORED.contains(&key) {
            let warning = self.set_or_warn(key, value);
            (notes.warnings).extend(warning.map(|warning| format!("{at}{warning}")));
            return Ok(());
        }
        let counts = Self::has(key) && noted.is_none();
        if (value.contains(" #") || value.starts_with('#')) && (counts || asks) {
            return refused("a value alone: a comment has a line of its own");
        }
        if asks {
            if is_built_in(key, value) {
                notes.infos.push(format!("{key}={value}: built in"));
                return Ok(());
            }
            return refused(&format!(
                "that it is left out, or false: tls.server.mode says whether clients speak TLS, authenticationEnabled and \
                 authorizationEnabled whether users are asked for (mqadmin createUser; importPlainAcl reads plain_acl.yml); this broker does not start without what \
                 its settings ask for{}",
                Self::proposal(key)
            ));
        }
        if let Some(instead) = instead(key, value).filter(|_| !is_switched_off(key, value)) {
            let setting = shown(key, value);
            notes.warnings.push(format!("{at}{setting}: {instead}"));
            if !Self::has(key) {
                return Ok(());
            }
        }
        if let Some(note) = noted {
            // A bad value does no harm: the setting has no effect.
            let _ = self.set(key, value);
            notes.infos.push(format!("{key}={value}: {note}"));
        } else if let Some(used) = nearest(key, value) {
            self.set(key, &used.to_string())?;
            let warning = format!("{at}{key}={value} is out of range: {used} is used");
            notes.warnings.push(warning);
        } else if self.set(key, value)? {
        } else if is_unused(key) || is_switched_off(key, value) {
            notes.infos.push(format!(
                "{key} is a RocketMQ setting that makes no difference with this value; ignored"
            ));
        } else {
            let meant = Self::proposal(key);
            notes
                .warnings
                .push(format!("{at}unknown setting {key}; ignored{meant}"));
        }
        Ok(())
    }
}
