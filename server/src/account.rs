//! A user in the settings of a server.

use std::fmt;
use std::str::FromStr;

use raftmq_remoting::json_file;
use serde::Deserialize;

/// A user and the password, as RocketMQ writes them: `{"username":"…","password":"…"}`, or with `accessKey` and `secretKey`.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
pub struct Account {
    #[serde(alias = "username", alias = "accessKey")]
    pub name: String,
    #[serde(alias = "secretKey")]
    pub password: String,
}

/// Does not show the password.
impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name.is_empty() {
            true => Ok(()),
            false => write!(f, r#"{{"username":{:?},"password":"***"}}"#, self.name),
        }
    }
}

impl fmt::Debug for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Account {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.is_empty() {
            return Ok(Self::default());
        }
        let read: Option<Self> = json_file::from_slice(text.as_bytes()).ok();
        read.filter(|account| {
            !account.name.trim().is_empty() && !account.password.trim().is_empty()
        })
        .ok_or_else(|| r#"{"username":"…","password":"…"}"#.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_spellings_are_read_and_no_password_is_shown() {
        for text in [
            r#"{"username":"a","password":"secret"}"#,
            r#"{"accessKey":"a","secretKey":"secret"}"#,
            "{userName: 'a', password: 'secret',}",
        ] {
            let account: Account = text.parse().unwrap();
            assert_eq!((&*account.name, &*account.password), ("a", "secret"));
            assert_eq!(
                format!("{account:?}"),
                r#"{"username":"a","password":"***"}"#
            );
        }
        assert_eq!("".parse(), Ok(Account::default()));
        for bad in [
            "a",
            "{}",
            r#"{"username":"a"}"#,
            r#"{"username":"a","password":" "}"#,
        ] {
            assert!(bad.parse::<Account>().is_err(), "{bad}");
        }
    }
}
