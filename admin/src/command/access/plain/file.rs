//! `plain_acl.yml`, as RocketMQ 4 reads it: YAML, whose accounts pass through fastjson.

use std::fmt;
use std::path::Path;

use anyhow::bail;
use raftmq_remoting::json_file::{is_key, truth};
use raftmq_remoting::settings_text::decode;
use serde::Deserialize;
use serde::de::{Deserializer, Error, IgnoredAny, MapAccess, Visitor};
use serde_saphyr::DuplicateKeyPolicy;

/// Largest file of accounts, in bytes.
const MAX_FILE: u64 = 16 << 20;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Plain {
    pub global_white_remote_addresses: Option<Vec<String>>,
    pub accounts: Option<Vec<Account>>,
}

/// An empty text is a value that the file does not have.
#[derive(Default, PartialEq)]
pub struct Account {
    pub access_key: String,
    pub secret_key: String,
    pub white_remote_address: String,
    pub admin: bool,
    pub default_topic_perm: String,
    pub default_group_perm: String,
    pub topic_perms: Vec<String>,
    pub group_perms: Vec<String>,
    pub unknown_keys: Vec<String>,
}

impl Plain {
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let size = std::fs::metadata(path)?.len();
        if size > MAX_FILE {
            bail!("{size} bytes are too many for an ACL file");
        }
        Self::parse(&decode(&std::fs::read(path)?).text)
    }

    pub fn parse(text: &str) -> anyhow::Result<Self> {
        // A snippet would show the passwords around an error.
        let options = serde_saphyr::options! {
            duplicate_keys: DuplicateKeyPolicy::LastWins,
            with_snippet: false,
        };
        let plain: Option<Self> = serde_saphyr::from_str_with_options(text, options)?;
        Ok(plain.unwrap_or_default())
    }
}

/// Keys count in every spelling that fastjson takes: a list that is overlooked could be one of denials.
impl<'de> Deserialize<'de> for Account {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for Account {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an account with accessKey and secretKey")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        let mut admin = String::new();
        while let Some(key) = map.next_key::<String>()? {
            let texts = [
                ("accessKey", &mut self.access_key),
                ("secretKey", &mut self.secret_key),
                ("whiteRemoteAddress", &mut self.white_remote_address),
                ("admin", &mut admin),
                ("defaultTopicPerm", &mut self.default_topic_perm),
                ("defaultGroupPerm", &mut self.default_group_perm),
            ];
            let lists = [
                ("topicPerms", &mut self.topic_perms),
                ("groupPerms", &mut self.group_perms),
            ];
            if let Some((_, text)) = texts.into_iter().find(|(name, _)| is_key(&key, name)) {
                *text = map.next_value::<Option<_>>()?.unwrap_or_default();
            } else if let Some((_, list)) = lists.into_iter().find(|(name, _)| is_key(&key, name)) {
                *list = map.next_value::<Option<_>>()?.unwrap_or_default();
            } else {
                map.next_value::<IgnoredAny>()?;
                self.unknown_keys.push(key);
            }
        }
        self.admin = match admin.to_ascii_lowercase().as_str() {
            "yes" | "on" => true,
            "no" | "off" => false,
            other => truth(other).ok_or_else(|| A::Error::custom("admin is true or false"))?,
        };
        Ok(self)
    }
}
