//! The file with the keys. It is read for each request, so keys can change while the broker runs.
//!
//! It has the form of AWS's `credentials` file. The profile `default` counts, or else the only one. Errors never show a line of
//! the file.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use object_store::CredentialProvider;
use object_store::aws::AwsCredential;

use crate::api::BucketError;

/// Only so many bytes of the file are read.
const LARGEST: u64 = 64 << 10;

#[derive(Debug)]
pub(super) struct KeyFile(PathBuf);

impl KeyFile {
    pub(super) fn open(path: &Path) -> Result<Self, BucketError> {
        let file = Self(path.to_owned());
        file.read().map(|_| file)
    }

    fn read(&self) -> Result<AwsCredential, BucketError> {
        let mut text = String::new();
        let read =
            File::open(&self.0).and_then(|file| file.take(LARGEST).read_to_string(&mut text));
        let keys = read.map_err(|e| e.to_string()).and_then(|_| parse(&text));
        let path = self.0.display();
        keys.map_err(|why| BucketError::Invalid(format!("cannot read keys from {path}: {why}")))
    }
}

impl CredentialProvider for KeyFile {
    type Credential = AwsCredential;

    // This is the signature that `async_trait` makes.
    fn get_credential<'a, 'b>(&'a self) -> BoxFuture<'b, object_store::Result<Arc<AwsCredential>>>
    where
        'a: 'b,
        Self: 'b,
    {
        let keys = self.read().map_err(super::errors::wrap);
        Box::pin(std::future::ready(keys.map(Arc::new)))
    }
}

fn parse(text: &str) -> Result<AwsCredential, String> {
    let mut profiles: BTreeMap<&str, BTreeMap<String, &str>> = BTreeMap::new();
    let mut profile = "default";
    for line in text.trim_start_matches('\u{feff}').lines().map(str::trim) {
        if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            profile = name.trim();
        } else if let Some((key, value)) = line.split_once('=')
            && !line.starts_with(['#', ';'])
        {
            let keys = profiles.entry(profile).or_default();
            keys.insert(
                key.trim().to_ascii_lowercase(),
                value.trim().trim_matches('"'),
            );
        }
    }
    if profiles.len() > 1 && !profiles.contains_key("default") {
        return Err("it has several profiles, and none is named default".to_owned());
    }
    let keys = profiles.get("default").or(profiles.values().next());
    let optional = |key: &str| match keys.and_then(|keys| keys.get(key)) {
        None | Some(&"") => Ok(None),
        // A request's header cannot hold other characters.
        Some(value) if value.bytes().all(|b| b.is_ascii_graphic()) => Ok(Some((*value).to_owned())),
        Some(_) => Err(format!(
            "{key} has a blank, or a character that is not ASCII"
        )),
    };
    let required = |key: &str| optional(key)?.ok_or(format!("it has no line {key}=…"));
    Ok(AwsCredential {
        key_id: required("aws_access_key_id")?,
        secret_key: required("aws_secret_access_key")?,
        token: optional("aws_session_token")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_profile_or_the_only_one_counts() {
        let keys = "aws_access_key_id = id\r\naws_secret_access_key = a/b+c=\r\n";
        for text in [
            keys.to_owned(),
            format!("# aws_session_token=old\n[backup]\n{keys}"),
            format!("[other]\naws_session_token=t\n[default]\n{keys}[last]\naws_access_key_id=x"),
            "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=\"a/b+c=\"".to_owned(),
        ] {
            let read = parse(&text).unwrap();
            let read = (&*read.key_id, &*read.secret_key, read.token);
            assert_eq!(read, ("id", "a/b+c=", None), "{text}");
        }
        let temporary = parse(&format!("{keys}aws_session_token=t")).unwrap();
        assert_eq!(temporary.token.as_deref(), Some("t"));
    }

    #[test]
    fn an_error_names_the_key_and_shows_no_value() {
        for (text, why) in [
            ("hidden", "no line aws_access_key_id"),
            ("aws_access_key_id=hidden", "no line aws_secret_access_key"),
            ("aws_access_key_id=hidden ü", "not ASCII"),
            ("[a]\nk=hidden\n[b]\nk=hidden", "several profiles"),
        ] {
            let error = parse(text).map(drop).unwrap_err();
            assert!(error.contains(why) && !error.contains("hidden"), "{error}");
        }
    }
}
