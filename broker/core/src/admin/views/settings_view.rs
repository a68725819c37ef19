//! The settings of a set: what is in force, and where it comes from.

use super::question::question;
use super::values::answers;
use crate::config::Config;
use crate::set::{BrokerSet, settings};

question! {
    /// All settings of this replica.
    "settings": AskSettings {} -> Vec<SettingView>
}

answers! {
    /// A setting.
    pub struct SettingView {
        key: String,
        aliases: Vec<String>,
        value: String,
        default: String,
        /// `default`, `file` or `set`: changed while running, for all replicas.
        source: String,
        /// The value in this replica's file, where the set has another.
        file: Option<String>,
        /// It can be changed here.
        live: bool,
        /// The value is not shown.
        secret: bool,
        text: String,
    }
}

/// Settings with a password in their value.
const SECRET: &[&str] = &[
    "initAuthenticationUser",
    "innerClientAuthenticationCredentials",
];

/// See [`AskSettings`].
pub fn all(set: &BrokerSet) -> Vec<SettingView> {
    let (now, file, usual) = (set.config(), set.settings.file(), Config::default());
    let rows = Config::ROWS.iter().map(|row| {
        let (value, said, default) = (row.value(&now), row.value(file), row.value(&usual));
        let is_overridden = value != said || settings::is_overridden(set, row.key);
        let source = match (is_overridden, said != default) {
            (true, _) => "set",
            (false, true) => "file",
            (false, false) => "default",
        };
        SettingView {
            key: row.key.to_owned(),
            aliases: row.aliases.iter().map(|name| (*name).to_owned()).collect(),
            file: (value != said).then_some(said),
            source: source.to_owned(),
            live: Config::LIVE.contains(&row.key),
            secret: SECRET.contains(&row.key),
            text: row.meaning.trim().to_owned(),
            value,
            default,
        }
    });
    rows.collect()
}
