//! The user and the TLS settings of a tool, from its environment:
//!
//! | variable | |
//! |---|---|
//! | `RAFTMQ_CREDENTIALS` | the file of the [`Profile`]; else `$ROCKETMQ_HOME/conf/tools.yml`, where RocketMQ's tools read them |
//! | `RAFTMQ_TLS` | `true`, or a PEM file with the certificates that have signed the servers'; else `-Dtls.enable` and `-Dtls.client.trustCertPath` in `JAVA_OPT`; else the profile's `caFile` |
//! | `RAFTMQ_TLS_CERTIFICATE`, `RAFTMQ_TLS_KEY` | PEM files with a certificate of the tool's own, where servers ask for one |

mod unused_lines;

use std::path::{Path, PathBuf};
use std::sync::Once;

use raftmq_remoting::printable;
use raftmq_remoting::settings_text::{self, is_blank};
use raftmq_remoting::signature::Credentials;
use raftmq_remoting::tls::ClientTls;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_saphyr::DuplicateKeyPolicy;

use crate::config::ClientConfig;
use crate::error::ClientError;

fn variable(name: &str) -> Option<PathBuf> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty());
    value.map(PathBuf::from)
}

/// A profile holds the user, the name servers and the files with which the tools reach one cluster.
/// Options and other variables override it. Its paths are relative to its file.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Profile {
    /// `accessKey` and `secretKey`.
    pub user: Option<(String, String)>,
    /// `namesrvAddr`.
    pub name_servers: Option<String>,
    /// `caFile`, which also enables TLS.
    pub ca_file: Option<PathBuf>,
    /// `peerSecretFile`.
    pub peer_secret_file: Option<PathBuf>,
}

/// The tools for which a profile was written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    RaftMq,
    RocketMq,
}

impl Profile {
    /// Reads the file that the environment names. Without one, the profile is empty. Ignored lines are named on stderr, once.
    ///
    /// # Errors
    /// As [`Self::read`]. But RocketMQ's tools share the file in `ROCKETMQ_HOME`, so its unusable lines are only named.
    pub fn of_tool() -> Result<Self, ClientError> {
        static WARNING: Once = Once::new();
        let java = variable("ROCKETMQ_HOME").map(|home| home.join("conf/tools.yml"));
        let (path, owner) = match (variable("RAFTMQ_CREDENTIALS"), java) {
            (Some(path), _) => (path, Owner::RaftMq),
            (None, Some(path)) if path.exists() => (path, Owner::RocketMq),
            _ => return Ok(Self::default()),
        };
        let (profile, ignored) = Self::load(&path, owner)?;
        if !ignored.is_empty() {
            let warning = format!("warning: {}: {}", path.display(), ignored.join("; "));
            WARNING.call_once(|| printable::to_stderr(&warning));
        }
        Ok(profile)
    }

    /// # Errors
    /// The file cannot be read, is empty, has half of a user, or has a line in whose place a default would be used.
    pub fn read(path: &Path) -> Result<Self, ClientError> {
        Ok(Self::load(path, Owner::RaftMq)?.0)
    }

    /// Returns the profile, and a phrase for each ignored line.
    fn load(path: &Path, owner: Owner) -> Result<(Self, Vec<String>), ClientError> {
        let invalid = |why: String| ClientError::Invalid(format!("{}: {why}", path.display()));
        let bytes = std::fs::read(path).map_err(|error| invalid(error.to_string()))?;
        let (keys, unused) = unused_lines::read(&bytes);
        if owner == Owner::RaftMq && unused_lines::is_empty(&bytes) {
            return Err(invalid("the profile has no settings".to_owned()));
        }
        if owner == Owner::RaftMq && !unused.dropped.is_empty() {
            return Err(invalid(unused.dropped.join("; ")));
        }
        let file = |name: &Option<String>| Some(path.with_file_name("").join(trimmed(name)?));
        let profile = Self {
            user: read(&bytes).map_err(invalid)?,
            name_servers: trimmed(&keys.namesrv_addr).map(str::to_owned),
            ca_file: file(&keys.ca_file),
            peer_secret_file: file(&keys.peer_secret_file),
        };
        Ok((profile, [unused.dropped, unused.repeated].concat()))
    }

    /// Returns the name servers of a tool that has no option for them: `NAMESRV_ADDR`, the profile's, or the local one.
    pub fn default_name_servers(&self) -> String {
        let variable = std::env::var("NAMESRV_ADDR")
            .ok()
            .filter(|addrs| !addrs.is_empty());
        variable
            .or_else(|| self.name_servers.clone())
            .unwrap_or_else(|| "127.0.0.1:9876".to_owned())
    }

    /// Returns the defaults with these name servers, this profile and the variables for TLS.
    ///
    /// # Errors
    /// A file for TLS cannot be used.
    pub fn config(&self, namesrv_addrs: impl Into<String>) -> Result<ClientConfig, ClientError> {
        Ok(ClientConfig {
            credentials: self
                .user
                .as_ref()
                .map(|(user, password)| Credentials::new(user, password)),
            tls: tls(self.ca_file.as_deref()).map_err(ClientError::Invalid)?,
            ..ClientConfig::new(namesrv_addrs)
        })
    }
}

impl ClientConfig {
    /// The defaults with these name servers, as the environment says.
    ///
    /// # Errors
    /// A file that it names cannot be used.
    pub fn of_tool(namesrv_addrs: impl Into<String>) -> Result<Self, ClientError> {
        Profile::of_tool()?.config(namesrv_addrs)
    }

    /// The name and password of [`Self::of_tool`], for a tool that signs gRPC calls.
    ///
    /// # Errors
    /// The file cannot be used.
    pub fn tool_user() -> Result<Option<(String, String)>, ClientError> {
        Ok(Profile::of_tool()?.user)
    }
}

/// The value of `-Dkey=…` in the variables that RocketMQ's `tools.sh` gives to Java.
fn java_option(key: &str) -> Option<PathBuf> {
    let texts = ["JAVA_OPT", "JAVA_OPT_EXT"].map(|name| std::env::var(name).unwrap_or_default());
    let (text, prefix) = (texts.join(" "), format!("-D{key}="));
    let mut words = text.split_whitespace().rev();
    let value = words.find_map(|word| word.strip_prefix(&prefix))?;
    Some(value.trim_matches(['"', '\'']).into())
}

fn tls(profile_ca: Option<&Path>) -> Result<Option<ClientTls>, String> {
    let (chain, key) = (
        variable("RAFTMQ_TLS_CERTIFICATE"),
        variable("RAFTMQ_TLS_KEY"),
    );
    let is = |value: &Path, word: &str| value.as_os_str().eq_ignore_ascii_case(word);
    let of_java = java_option("tls.enable").filter(|value| is(value, "true"));
    let of_java = of_java.map(|on| java_option("tls.client.trustCertPath").unwrap_or(on));
    // A certificate can only be shown over TLS.
    let implied = chain
        .as_deref()
        .or(profile_ca)
        .map(|_| PathBuf::from("true"));
    let Some(value) = variable("RAFTMQ_TLS").or(of_java).or(implied) else {
        return Ok(None);
    };
    if is(&value, "false") {
        return Ok(None);
    }
    if chain.is_some() != key.is_some() {
        return Err("RAFTMQ_TLS_CERTIFICATE and RAFTMQ_TLS_KEY belong together".to_owned());
    }
    let trusted = Some(value.as_path())
        .filter(|value| !is(value, "true"))
        .or(profile_ca);
    ClientTls::new(trusted, chain.as_deref().zip(key.as_deref())).map(Some)
}

/// Removes what pasting leaves around a value.
fn trimmed(value: &Option<String>) -> Option<&str> {
    let is_pasted = |c: char| matches!(c, '“' | '”') || c != ' ' && is_blank(c);
    Some(value.as_deref()?.trim_matches(is_pasted)).filter(|value| !value.is_empty())
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Keys {
    access_key: Option<String>,
    secret_key: Option<String>,
    namesrv_addr: Option<String>,
    ca_file: Option<String>,
    peer_secret_file: Option<String>,
}

fn yaml<T: DeserializeOwned + Default>(text: &str) -> Result<T, serde_saphyr::Error> {
    // A snippet would show the password.
    let options = serde_saphyr::options! {
        duplicate_keys: DuplicateKeyPolicy::LastWins,
        with_snippet: false,
    };
    serde_saphyr::from_str_with_options::<Option<T>>(text, options).map(Option::unwrap_or_default)
}

impl Keys {
    fn of_yaml(text: &str) -> Result<Self, String> {
        let place = |error: serde_saphyr::Error| match error.location() {
            Some(at) => format!("line {}, column {}", at.line(), at.column()),
            None => "the text".to_owned(),
        };
        let why = |error| {
            format!(
                "{} is not YAML with the keys accessKey and secretKey",
                place(error)
            )
        };
        yaml(text).map_err(why)
    }

    fn of_properties(bytes: &[u8]) -> Self {
        let pairs = settings_text::pairs(bytes).unwrap_or_default();
        let value = |key| {
            let pair = pairs.iter().rfind(|pair| pair.key == key)?;
            Some(pair.value.trim_matches(['"', '\'']).to_owned())
        };
        Self {
            // `accessKey: # none` names nobody.
            access_key: value("accessKey").filter(|user| !user.starts_with('#')),
            secret_key: value("secretKey"),
            namesrv_addr: value("namesrvAddr"),
            ca_file: value("caFile"),
            peer_secret_file: value("peerSecretFile"),
        }
    }

    /// The user and the password, without what pasting leaves around them.
    fn both(&self) -> [Option<&str>; 2] {
        [&self.access_key, &self.secret_key].map(trimmed)
    }
}

/// Reads the user and the password as YAML, like RocketMQ. A file that has them only when it is read as properties counts, too:
/// `accessKey=alice`, or a password that YAML would need in quotes.
fn read(bytes: &[u8]) -> Result<Option<(String, String)>, String> {
    let text = settings_text::decode(bytes).text;
    let yaml = Keys::of_yaml(&text);
    let properties = Keys::of_properties(bytes);
    match (yaml.as_ref().map(Keys::both), properties.both()) {
        (Ok([Some(user), Some(password)]), _) | (_, [Some(user), Some(password)]) => {
            Ok(Some((user.to_owned(), password.to_owned())))
        }
        (Ok([None, None]), [None, _]) => Ok(None),
        // Properties that name nobody are no YAML.
        (Err(_), [None, None]) if !text.trim_start().starts_with('{') => Ok(None),
        (Err(why), _) => Err(why.clone()),
        _ => Err("accessKey and secretKey belong together".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_read_as_yaml_or_else_as_properties() {
        for (text, password) in [
            (
                "# a comment\naccessKey: admin\nsecretKey: \"1234 5678\"\n",
                "1234 5678",
            ),
            (
                "accessKey: admin # ops\nsecretKey: pass-word  # production",
                "pass-word",
            ),
            ("accessKey: admin\nsecretKey: ab\\tcd", "ab\\tcd"),
            ("{accessKey: admin, secretKey: pass-word}", "pass-word"),
            (
                "---\naccessKey: admin\nsecretKey: old\nsecretKey:\n  'it''s'",
                "it's",
            ),
            ("accessKey: admin\nsecretKey: 0012.50", "0012.50"),
            (
                "accessKey: \"admin\"\nsecretKey: \"p@ss \\\"w\\\\ord\\\" #1\"",
                "p@ss \"w\\ord\" #1",
            ),
            ("accessKey: “admin”\nsecretKey: pass\u{a0}", "pass"),
            (
                "\u{feff}accessKey：\u{a0}admin\r\nsecretKey：\u{a0}\"a b\"",
                "a b",
            ),
            ("accessKey=admin\nsecretKey=a\\\\b", "a\\b"),
            ("accessKey:admin\nsecretKey:pass", "pass"),
            ("accessKey: admin\nsecretKey: @a: b", "@a: b"),
            ("accessKey: admin\nsecretKey: #1", "#1"),
            ("accessKey: admin\nsecretKey: !pass", "!pass"),
        ] {
            let expected = ("admin".to_owned(), password.to_owned());
            assert_eq!(read(text.as_bytes()), Ok(Some(expected)), "{text}");
        }
    }

    #[test]
    fn a_file_may_name_nobody_and_an_error_shows_no_password() {
        for text in [
            "",
            "# nobody",
            "accessKey: # none\nsecretKey: # none",
            "accessKey=\nsecretKey=",
        ] {
            assert_eq!(read(text.as_bytes()), Ok(None), "{text}");
        }
        for (text, why) in [
            ("accessKey: a\n", "belong together"),
            ("{accessKey: a, secretKey: hidden", "line 1"),
        ] {
            let error = read(text.as_bytes()).unwrap_err();
            assert!(error.contains(why) && !error.contains("hidden"), "{error}");
        }
    }
}
