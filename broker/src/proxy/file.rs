//! `rmq-proxy.json`, the settings of RocketMQ's proxy.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use raftmq_broker::BrokerError;
use raftmq_remoting::json_file::{self, is_key};
use raftmq_remoting::settings_text::decode;
use raftmq_server::arguments::java_options;
use raftmq_server::settings::rocketmq::{Group, Program};
use raftmq_server::settings::{Setting, asks_for_security};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::protection::Demand;

#[derive(Default)]
pub struct ProxyFile {
    pub grpc_port: Option<u16>,
    pub remoting_port: Option<u16>,
    /// The local address of `mqproxy`. RocketMQ's proxy has no such key.
    pub bind: Option<IpAddr>,
    /// `protectedMode`. RocketMQ's proxy has no such key.
    pub protected_mode: Option<bool>,
    pub namesrv: Option<String>,
    pub cluster: Option<String>,
    pub mode: Option<String>,
    pub broker_file: Option<PathBuf>,
    /// The protections that the file switches on.
    pub demands: Vec<Demand>,
    /// A sentence for each setting without effect.
    pub warnings: Vec<String>,
}

/// The path of a file in RocketMQ's `conf` directory, if it exists.
pub fn usual_file(name: &str) -> Option<PathBuf> {
    let homes = ["RMQ_PROXY_HOME", "ROCKETMQ_HOME"].map(std::env::var_os);
    let mut paths = homes
        .into_iter()
        .flatten()
        .map(|home| Path::new(&home).join("conf").join(name));
    paths.find(|path| path.exists())
}

impl ProxyFile {
    /// Reads the file at `path`. Without a path it is the file that Java's options name, or else `conf/rmq-proxy.json`, which may be missing.
    ///
    /// # Errors
    /// The file cannot be understood, and may ask for protection: it was named, or mentions such a key.
    pub fn read(path: Option<&Path>) -> Result<Self, BrokerError> {
        let mut options = java_options().into_iter();
        let of_java = options.rfind(|(key, _)| key == "com.rocketmq.proxy.configPath");
        let named = path.map(Path::to_owned);
        let named = named.or(of_java.map(|(_, path)| path.into()));
        let is_named = named.is_some();
        let Some(path) = named.or_else(|| usual_file("rmq-proxy.json")) else {
            return Ok(Self::default());
        };
        let (reason, bytes) = match std::fs::read(&path) {
            Ok(bytes) => match Self::parse(&path, &bytes) {
                Ok(file) => return Ok(file),
                Err(reason) => (reason, bytes),
            },
            Err(error) => (error.to_string(), Vec::new()),
        };
        let error = BrokerError::ConfigFile { path, reason };
        match is_named || mentions_security(&decode(&bytes).text) {
            true => Err(error),
            false => Ok(Self::ignored(&error)),
        }
    }

    /// The defaults, with a warning that the file could not be read.
    pub fn ignored(error: &BrokerError) -> Self {
        Self {
            warnings: vec![format!("{error}; it is ignored")],
            ..Self::default()
        }
    }

    fn parse(path: &Path, bytes: &[u8]) -> Result<Self, String> {
        let mut members = json_file::members(bytes).map_err(|e| e.to_string())?;
        let mut file = Self {
            grpc_port: take(&mut members, "grpcServerPort")?,
            remoting_port: take(&mut members, "remotingListenPort")?,
            protected_mode: take(&mut members, "protectedMode")?,
            namesrv: take(&mut members, "namesrvAddr")?,
            cluster: take(&mut members, "rocketMQClusterName")?,
            mode: take(&mut members, "proxyMode")?,
            broker_file: take(&mut members, "brokerConfigPath")?,
            ..Self::default()
        };
        for (key, value) in members {
            let value = match value {
                Value::String(text) => text,
                Value::Null => String::new(),
                other => other.to_string(),
            };
            file.demands.extend(Demand::of(path, &key, &value));
            if !value.is_empty()
                && let Some(why) = file.take_other(&key, &value)
            {
                let warning = format!("{}: {key} {why}", path.display());
                file.warnings.push(warning);
            }
        }
        Ok(file)
    }

    /// Reads a setting whose value cannot prevent the start. Returns the end of a warning, which omits the value because it may be
    /// a password.
    fn take_other(&mut self, key: &str, value: &str) -> Option<String> {
        if is_key(key, "bindAddress") {
            let bind = IpAddr::read(value, None);
            self.bind = bind.as_ref().ok().copied();
            return Some(format!("is ignored: expected {}", bind.err()?));
        }
        let mut known = Program::Proxy.groups().flat_map(Group::keys);
        let difference = match known.find(|known| is_key(key, known)) {
            Some(known) => Program::Proxy.difference(known, value)?,
            None => "the brokers serve the clients, with their own settings",
        };
        Some(format!("is ignored: {difference}"))
    }

    /// The settings for a broker with `--enable-proxy`.
    pub fn for_broker(&self) -> Vec<(String, String)> {
        let text = |port: Option<u16>| port.map(|port| port.to_string());
        let settings = [
            ("grpcServerPort", text(self.grpc_port)),
            ("remotingListenPort", text(self.remoting_port)),
            ("namesrvAddr", self.namesrv.clone()),
            (
                "protectedMode",
                self.protected_mode.map(|is_on| is_on.to_string()),
            ),
        ];
        let settings = settings.into_iter();
        let settings = settings.filter_map(|(key, value)| Some((key.to_owned(), value?)));
        settings.collect()
    }
}

/// Removes a setting in all its spellings, and returns its last value. The exact spelling wins, and an empty text stands for the default.
fn take<T: DeserializeOwned>(
    members: &mut Vec<(String, Value)>,
    field: &str,
) -> Result<Option<T>, String> {
    let found = members.extract_if(.., |(key, _)| is_key(key, field));
    match found.max_by_key(|(key, _)| key == field) {
        Some((key, value)) if value != "" => {
            json_file::from_value(value).map_err(|e| format!("{key}: {e}"))
        }
        _ => Ok(None),
    }
}

fn mentions_security(text: &str) -> bool {
    let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c));
    words.any(|word| asks_for_security(word, "true"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<ProxyFile, String> {
        ProxyFile::parse(Path::new("proxy.json"), text.as_bytes())
    }

    #[test]
    fn files_are_read_as_people_write_them() {
        for text in [
            "\u{feff}{\"grpcServerPort\": \"18081\", \"namesrvAddr\": \"\", \"useEndpointPortFromRequest\": false}",
            "{\n // 8081 is taken\n \"grpcServerPort\": 18081,\n 'other': 1,\n}",
            "{grpc_server_port: 18081, namesrvAddr: null, other: 1}",
            "{grpcServerPort: 1, grpcServerPort: 18081, GRPCSERVERPORT: 2, other: 1}",
        ] {
            let file = parse(text).expect(text);
            let expected = [("grpcServerPort".to_owned(), "18081".to_owned())];
            assert_eq!(file.for_broker(), expected, "{text}");
            assert_eq!(file.warnings.len(), 1, "{text}");
        }
        let refused = parse(r#"{"grpcServerPort": 70000}"#).err().unwrap();
        assert!(refused.starts_with("grpcServerPort: "), "{refused}");
    }

    #[test]
    fn protection_is_noticed_in_every_spelling() {
        let demands = |key: &str, value: &str| {
            let file = parse(&format!(r#"{{"{key}": {value}}}"#));
            file.unwrap().demands.len()
        };
        for key in [
            "enableACL",
            "enableacl",
            "authenticationEnabled",
            "isAuthenticationEnabled",
            "authorization_enabled",
        ] {
            for on in ["true", "'True'", "1", "'1'", "'Y'", "'yes'"] {
                assert_eq!(demands(key, on), 1, "{key}: {on}");
            }
            for off in ["false", "'False'", "0", "'N'", "''", "null"] {
                assert_eq!(demands(key, off), 0, "{key}: {off}");
            }
        }
        assert_eq!(demands("enableACL", "true, enableACL: false"), 1);
        assert_eq!(demands("tlsTestModeEnable", "false"), 1);
        assert_eq!(demands("tlsTestModeEnable", "true"), 0);
        assert_eq!(demands("aclCacheMaxNum", "1"), 0);
    }
}
