//! The user and the TLS settings of a tool, from its environment:
//!
//! | variable | |
//! |---|---|
//! | `RAFTMQ_CREDENTIALS` | a file with `accessKey` and `secretKey`; else `$ROCKETMQ_HOME/conf/tools.yml`, where RocketMQ's tools read them |
//! | `RAFTMQ_TLS` | `true`, or a PEM file with the certificates that have signed the servers'; else `-Dtls.enable` and `-Dtls.client.trustCertPath` in `JAVA_OPT` |
//! | `RAFTMQ_TLS_CERTIFICATE`, `RAFTMQ_TLS_KEY` | PEM files with a certificate of the tool's own, where servers ask for one |

use std::path::{Path, PathBuf};

use raftmq_remoting::settings_text;
use raftmq_remoting::signature::Credentials;
use raftmq_remoting::tls::ClientTls;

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
            credentials: credentials().map_err(ClientError::Invalid)?,
            tls: tls().map_err(ClientError::Invalid)?,
            ..Self::new(namesrv_addrs)
        })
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

fn credentials() -> Result<Option<Credentials>, String> {
    let java = variable("ROCKETMQ_HOME").map(|home| home.join("conf/tools.yml"));
    let java = java.filter(|path: &PathBuf| path.exists());
    let Some(path) = variable("RAFTMQ_CREDENTIALS").or(java) else {
        return Ok(None);
    };
    read_file(&path).map_err(|why| format!("{}: {why}", path.display()))
}

fn read_file(path: &Path) -> Result<Option<Credentials>, String> {
    read(&std::fs::read(path).map_err(|e| e.to_string())?)
}

/// Lines `accessKey: alice`, which are properties as well as YAML.
fn read(text: &[u8]) -> Result<Option<Credentials>, String> {
    let pairs = settings_text::pairs(text)?;
    let value = |key| {
        let pair = pairs.iter().rfind(|pair| pair.key == key);
        let value = pair.map(|pair| pair.value.trim_matches(['"', '\'', '“', '”']));
        value.filter(|value| !value.is_empty())
    };
    match (value("accessKey"), value("secretKey")) {
        (Some(user), Some(password)) => Ok(Some(Credentials::new(user, password))),
        (None, None) => Ok(None),
        _ => Err("accessKey and secretKey belong together".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rocketmqs_file_is_read() {
        let text = "# a comment\naccessKey: RocketMQ\nsecretKey: \"1234 5678\"\n";
        assert!(read(text.as_bytes()).unwrap().is_some());
        assert!(read(b"").unwrap().is_none());
        assert!(read(b"accessKey: a\n").is_err());
        let pasted = format!("\u{feff}{}", text.replace(": ", "：\u{a0}"));
        assert!(read(pasted.as_bytes()).unwrap().is_some());
    }
}
