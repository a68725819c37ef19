//! The user and the TLS settings of a tool, from its environment:
//!
//! | variable | |
//! |---|---|
//! | `RAFTMQ_CREDENTIALS` | a file with `accessKey` and `secretKey`; else `$ROCKETMQ_HOME/conf/tools.yml`, where RocketMQ's tools read them |
//! | `RAFTMQ_TLS` | `true`, or a PEM file with the certificates that have signed the servers'; else `-Dtls.enable` and `-Dtls.client.trustCertPath` in `JAVA_OPT` |
//! | `RAFTMQ_TLS_CERTIFICATE`, `RAFTMQ_TLS_KEY` | PEM files with a certificate of the tool's own, where servers ask for one |

use std::path::{Path, PathBuf};

use raftmq_remoting::settings_text::{self, is_blank};
use raftmq_remoting::signature::Credentials;
use raftmq_remoting::tls::ClientTls;
use serde::Deserialize;
use serde_saphyr::DuplicateKeyPolicy;

use crate::config::ClientConfig;
use crate::error::ClientError;

fn variable(name: &str) -> Option<PathBuf> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty());
    value.map(PathBuf::from)
}

impl ClientConfig {
    /// The defaults with these name servers, as the environment says.
    ///
    /// # Errors
    /// A file that it names cannot be used.
    pub fn of_tool(namesrv_addrs: impl Into<String>) -> Result<Self, ClientError> {
        Ok(Self {
            credentials: Self::tool_user()?
                .map(|(user, password)| Credentials::new(user, &password)),
            tls: tls().map_err(ClientError::Invalid)?,
            ..Self::new(namesrv_addrs)
        })
    }

    /// The name and password of [`Self::of_tool`], for a tool that signs gRPC calls.
    ///
    /// # Errors
    /// The file cannot be used.
    pub fn tool_user() -> Result<Option<(String, String)>, ClientError> {
        credentials().map_err(ClientError::Invalid)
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

fn tls() -> Result<Option<ClientTls>, String> {
    let (chain, key) = (
        variable("RAFTMQ_TLS_CERTIFICATE"),
        variable("RAFTMQ_TLS_KEY"),
    );
    let is = |value: &Path, word: &str| value.as_os_str().eq_ignore_ascii_case(word);
    let of_java = java_option("tls.enable").filter(|value| is(value, "true"));
    let of_java = of_java.map(|on| java_option("tls.client.trustCertPath").unwrap_or(on));
    // A certificate can only be shown over TLS.
    let implied = chain.as_ref().map(|_| PathBuf::from("true"));
    let Some(value) = variable("RAFTMQ_TLS").or(of_java).or(implied) else {
        return Ok(None);
    };
    if is(&value, "false") {
        return Ok(None);
    }
    if chain.is_some() != key.is_some() {
        return Err("RAFTMQ_TLS_CERTIFICATE and RAFTMQ_TLS_KEY belong together".to_owned());
    }
    let trusted = Some(value.as_path()).filter(|value| !is(value, "true"));
    ClientTls::new(trusted, chain.as_deref().zip(key.as_deref())).map(Some)
}

fn credentials() -> Result<Option<(String, String)>, String> {
    let java = variable("ROCKETMQ_HOME").map(|home| home.join("conf/tools.yml"));
    let java = java.filter(|path: &PathBuf| path.exists());
    let Some(path) = variable("RAFTMQ_CREDENTIALS").or(java) else {
        return Ok(None);
    };
    read_file(&path).map_err(|why| format!("{}: {why}", path.display()))
}

fn read_file(path: &Path) -> Result<Option<(String, String)>, String> {
    read(&std::fs::read(path).map_err(|e| e.to_string())?)
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Keys {
    access_key: Option<String>,
    secret_key: Option<String>,
}

impl Keys {
    fn of_yaml(text: &str) -> Result<Self, String> {
        // A snippet would show the password.
        let options = serde_saphyr::options! {
            duplicate_keys: DuplicateKeyPolicy::LastWins,
            with_snippet: false,
        };
        let keys = serde_saphyr::from_str_with_options::<Option<Self>>(text, options);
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
        keys.map(Option::unwrap_or_default).map_err(why)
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
        }
    }

    /// The user and the password, without what pasting leaves around them.
    fn both(&self) -> [Option<&str>; 2] {
        let is_pasted = |c: char| matches!(c, '“' | '”') || c != ' ' && is_blank(c);
        [&self.access_key, &self.secret_key].map(|value| {
            let value = value.as_deref()?.trim_matches(is_pasted);
            Some(value).filter(|value| !value.is_empty())
        })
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
