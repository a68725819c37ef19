//! The settings of the tiered store, and RocketMQ's tiering plug-in as another way to write them.

use std::time::Duration;

use raftmq_bucket::{BucketUrl, Checksum, S3Options};
use raftmq_remoting::settings_text::Pair;

use super::Config;
use super::hours::Hours;
use super::known::instead;
use crate::error::BrokerError;

const PLUG_IN: &str = "messageStorePlugIn";
const PATH: &str = "tieredStoreFilePath";
const PROVIDER: &str = "tieredBackendServiceProvider";
const LEVEL: &str = "tieredStorageLevel";

/// The keys of RocketMQ that [`apply_plug_in`] reads.
pub(super) const PLUG_IN_KEYS: [&str; 4] = [PLUG_IN, PATH, PROVIDER, LEVEL];

/// Errors show this in place of a value that may hold keys.
const HIDDEN: &str = "…";

fn bad(key: &str, value: &str, expected: String) -> BrokerError {
    let may_hold_keys = value.contains(['@', '?']);
    BrokerError::BadSetting {
        key: key.to_owned(),
        value: if may_hold_keys { HIDDEN } else { value }.to_owned(),
        expected,
    }
}

impl Config {
    /// Returns the URL of the bucket, if there is one.
    ///
    /// # Errors
    /// The URL is invalid, or the settings for S3 are invalid or incomplete.
    pub fn bucket_url(&self) -> Result<Option<BucketUrl>, BrokerError> {
        let text = match (self.tiered_url.as_str(), self.plug_in_path.as_str()) {
            ("", "") => return Ok(None),
            ("", path) => format!("file://{path}"),
            (url, _) => url.to_owned(),
        };
        let parsed = text.parse();
        let url = parsed.map_err(|expected| bad("tieredStoreUrl", &text, expected))?;
        if let BucketUrl::S3 { bucket, .. } = &url
            && let Err(option) = self.s3_options().check(bucket)
        {
            let value = Self::row(option.key).map(|row| row.value(self));
            let value = value.unwrap_or_default();
            return Err(bad(option.key, &value, option.expected.to_owned()));
        }
        Ok(Some(url))
    }

    /// Returns the settings for a bucket with `s3://`.
    pub fn s3_options(&self) -> S3Options {
        S3Options {
            endpoint: self.tiered_endpoint.clone(),
            region: self.tiered_region.clone(),
            address_style: self.tiered_address_style.clone(),
            credentials_file: self.tiered_credentials_file.clone(),
            role: self.tiered_role.clone(),
            role_endpoint: self.tiered_role_endpoint.clone(),
        }
    }

    /// Returns the checksum that uploads to S3 carry.
    pub fn s3_checksum(&self) -> Checksum {
        match self.tiered_checksum {
            true => Checksum::Sha256,
            false => Checksum::None,
        }
    }

    /// Returns a warning if the settings for S3 are in use and unsafe.
    pub(super) fn s3_warning(&self) -> Option<String> {
        let is_s3 = matches!(self.bucket_url(), Ok(Some(BucketUrl::S3 { .. })));
        self.s3_options().warning().filter(|_| is_s3)
    }

    /// Returns a warning if these settings can give a backup too many objects.
    pub(crate) fn backup_warning(&self) -> Option<String> {
        let settings = self.tiered_settings();
        let kept = (settings.local_retention).saturating_add(settings.backup_retention);
        let has_store = !self.tiered_url.is_empty() || !self.plug_in_path.is_empty();
        raftmq_tiered::backup::too_many_objects(kept, settings.upload_interval)
            .filter(|_| has_store)
    }

    /// Returns the settings for the tasks of the tiered store.
    pub fn tiered_settings(&self) -> raftmq_tiered::Settings {
        raftmq_tiered::Settings {
            local_retention: Hours(self.file_reserved_hours.into()).duration(),
            bucket_retention: self.tiered_reserved.duration(),
            backup_retention: self.backup_reserved.duration(),
            upload_interval: Duration::from_millis(self.upload_interval_ms),
            abandon: self.tiered_abandon.clone(),
            adopt: self.tiered_adopt.0.clone(),
        }
    }
}

/// Takes the directory of RocketMQ's tiering plug-in as the tiered store, if the plug-in is switched on and stores files. Older
/// versions ignored these keys, so none of their values is an error.
pub(super) fn apply_plug_in(
    config: &mut Config,
    pairs: &[Pair],
    warnings: &mut Vec<String>,
    infos: &mut Vec<String>,
) {
    let value = |key: &str| {
        let pair = pairs.iter().rfind(|pair| pair.key == key);
        pair.map_or("", |pair| pair.value.as_str())
    };
    let plug_in = value(PLUG_IN);
    // Without a provider RocketMQ keeps the objects in memory, which nobody who gives a path wants.
    let stores_files = value(PROVIDER).is_empty() || value(PROVIDER).ends_with("PosixFileSegment");
    let is_on = plug_in.contains("TieredMessageStore") && !["DISABLE", "0"].contains(&value(LEVEL));
    if is_on && stores_files && config.tiered_url.is_empty() {
        let path = std::path::absolute(value(PATH)).unwrap_or_default();
        config.plug_in_path = path.display().to_string();
    } else {
        config.plug_in_path.clear();
    }
    if !config.plug_in_path.is_empty() {
        let path = &config.plug_in_path;
        infos.push(format!(
            "{PLUG_IN} with {PATH} means tieredStoreUrl=file://{path}; all replicas must see the same directory there"
        ));
    } else if let Some(instead) = instead(PLUG_IN, plug_in)
        && config.tiered_url.is_empty()
    {
        warnings.push(format!("{PLUG_IN}={plug_in}: {instead}"));
    } else if !value(PATH).is_empty() {
        infos.push(format!(
            "{PATH} has no effect: tieredStoreUrl names the tiered store"
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIERED: (&str, &str) = (
        PLUG_IN,
        "org.apache.rocketmq.tieredstore.TieredMessageStore",
    );

    fn url_of(pairs: &[(&str, &str)]) -> Result<Option<String>, String> {
        let pairs = pairs
            .iter()
            .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
        let (config, _) = Config::from_map(pairs.collect()).map_err(|e| e.to_string())?;
        Ok(config.bucket_url().unwrap().map(|url| url.to_string()))
    }

    #[test]
    fn the_plug_in_with_a_path_means_a_directory() {
        let path = (PATH, "/mnt/cold/");
        let posix = (
            PROVIDER,
            "org.apache.rocketmq.tieredstore.provider.PosixFileSegment",
        );
        for (pairs, url) in [
            (&[TIERED, path][..], Some("file:///mnt/cold")),
            (&[TIERED, path, posix], Some("file:///mnt/cold")),
            (
                &[TIERED, path, ("tieredStoreUrl", "file:///a")],
                Some("file:///a"),
            ),
            (&[TIERED, path, (LEVEL, "DISABLE")], None),
            (
                &[TIERED, path, (PROVIDER, "com.example.OssFileSegment")],
                None,
            ),
            (&[TIERED, ("tieredStoreFileReservedTime", "-1")], None),
            (&[path], None),
        ] {
            assert_eq!(url_of(pairs).unwrap().as_deref(), url, "{pairs:?}");
        }
    }

    #[test]
    fn an_incomplete_store_is_refused_without_showing_keys() {
        let url = ("tieredStoreUrl", "s3://orders/mq");
        let endpoint = ("tieredStoreEndpoint", "http://127.0.0.1:9");
        for (pairs, key) in [
            (
                &[("tieredStoreUrl", "s3://id:hidden@orders")][..],
                "tieredStoreUrl",
            ),
            (&[("tieredStoreUrl", "file://relative")], "tieredStoreUrl"),
            (&[url], "tieredStoreEndpoint"),
            (
                &[url, (endpoint.0, "http://id:hidden@127.0.0.1:9")],
                endpoint.0,
            ),
            (&[url, endpoint], "tieredStoreCredentialsFile"),
            (
                &[url, endpoint, ("tieredStoreRole", "instance")],
                "tieredStoreRoleEndpoint",
            ),
            (
                &[("tieredStoreFileReservedTime", "NaN")],
                "tieredStoreFileReservedTime",
            ),
        ] {
            let error = url_of(pairs).unwrap_err();
            assert!(
                error.contains(&format!("{key}=")) && !error.contains("hidden"),
                "{error}"
            );
        }
    }

    /// Reading settings contacts no server.
    #[test]
    fn a_token_service_without_tls_on_another_machine_gets_a_warning() {
        let warns = |url: &str, role: &str, service: &str| {
            let file = if role == "instance" { "" } else { "/token" };
            let pairs = [
                ("tieredStoreUrl", url),
                ("tieredStoreEndpoint", "http://127.0.0.1:9"),
                ("tieredStoreCredentialsFile", file),
                ("tieredStoreRole", role),
                ("tieredStoreRoleEndpoint", service),
            ];
            let pairs = pairs.map(|(k, v)| (k.to_owned(), v.to_owned()));
            let (_, notes) = Config::from_map(pairs.into()).expect("no refusal");
            let is_it = |text: &String| text.starts_with("tieredStoreRoleEndpoint=");
            notes.warnings.iter().any(is_it)
        };
        for (service, is_unsafe) in [
            ("http://sts.example", true),
            ("HTTP://192.0.2.1:9000/", true),
            ("http://localhost.example", true),
            ("https://sts.example", false),
            ("http://localhost:9000", false),
            ("http://127.0.0.2", false),
            ("http://[::1]:9000", false),
        ] {
            assert_eq!(
                warns("s3://orders", "arn:r", service),
                is_unsafe,
                "{service}"
            );
        }
        assert!(!warns("s3://orders", "instance", "http://metadata.example"));
        assert!(!warns("file:///share", "arn:r", "http://sts.example"));
    }

    #[test]
    fn the_defaults_are_those_of_the_tiered_store() {
        assert_eq!(
            Config::default().tiered_settings(),
            raftmq_tiered::Settings::default()
        );
    }
}
