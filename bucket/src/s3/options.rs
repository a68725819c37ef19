//! The settings of an S3 bucket, and the client that is built from them.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey, AwsCredentialProvider};
use object_store::client::{HttpClient, HttpConnector};
use object_store::{ClientOptions, RetryConfig};
use reqwest::Url;

use super::keys::KeyFile;
use super::role::RoleKeys;
use crate::api::{BucketError, is_part};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// S3 closes a connection that is idle for 20 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Cold reads send their requests in bursts of about this size, and each new connection costs a handshake.
const IDLE_CONNECTIONS: usize = 256;
/// Servers without regions expect this one.
const DEFAULT_REGION: &str = "us-east-1";

/// The texts of the broker's settings for S3. An empty text is a setting that is not given.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct S3Options {
    /// `tieredStoreEndpoint`: `https://host` or `http://host:port`, without the bucket.
    pub endpoint: String,
    /// `tieredStoreRegion`.
    pub region: String,
    /// `tieredStoreAddressStyle`: `path`, or `virtual` for the bucket in the host name.
    pub address_style: String,
    /// `tieredStoreCredentialsFile`: the file with the keys, or with the token of a role's web identity.
    pub credentials_file: String,
    /// `tieredStoreRole`: `instance` for the role of the machine, or the ARN of a role for a web identity.
    pub role: String,
    /// `tieredStoreRoleEndpoint`: the metadata service or the token service that gives the role its keys.
    pub role_endpoint: String,
}

/// The checksum that each upload carries in a header. It is no field of [`S3Options`], because callers build that with a literal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Checksum {
    /// Every server accepts this, unless the bucket has Object Lock with a default retention.
    None,
    /// The signature needs this hash anyway.
    Sha256,
}

/// An option that is invalid or missing. It does not hold the value, because somebody may have written keys into an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{key}: expected {expected}")]
pub struct BadOption {
    /// The name of the broker's setting.
    pub key: &'static str,
    /// A description of the valid values.
    pub expected: &'static str,
}

fn bad<T>(key: &'static str, expected: &'static str) -> Result<T, BadOption> {
    Err(BadOption { key, expected })
}

/// Parses the address of a server, which has no user and no query.
fn address(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    let is_plain = url.username().is_empty()
        && url.password().is_none()
        && url.query().is_none()
        && url.fragment().is_none()
        && url.path().split('/').all(|p| p.is_empty() || is_part(p));
    let is_host = url.domain().is_none_or(|name| name.split('.').all(is_part));
    (["http", "https"].contains(&url.scheme()) && is_plain && is_host).then_some(url)
}

fn without_last_slash(url: &Url) -> String {
    url.as_str().trim_end_matches('/').to_owned()
}

/// The source of the keys. A role has the address of its service.
enum Keys {
    File,
    Instance(String),
    WebIdentity(String),
}

impl S3Options {
    /// Checks the options for a bucket of this name, without reading a file.
    ///
    /// # Errors
    /// The first option that is invalid or missing.
    pub fn check(&self, bucket: &str) -> Result<(), BadOption> {
        self.endpoint_of(bucket)?;
        self.region()?;
        self.keys().map(drop)
    }

    /// Returns a warning if the token of a web identity would leave this machine without encryption.
    pub fn warning(&self) -> Option<String> {
        let Ok(Keys::WebIdentity(service)) = self.keys() else {
            return None;
        };
        let url = address(&service).filter(|url| url.scheme() == "http")?;
        let host = url.host_str()?.trim_matches(['[', ']']);
        let is_loopback = |ip: IpAddr| ip.to_canonical().is_loopback();
        (host != "localhost" && !host.parse().is_ok_and(is_loopback)).then(|| {
            format!(
                "tieredStoreRoleEndpoint={service}: the role's token and its keys travel without encryption; give it an https:// \
                 address"
            )
        })
    }

    fn is_virtual_hosted(&self) -> Result<bool, BadOption> {
        match self.address_style.as_str() {
            "" | "path" => Ok(false),
            "virtual" => Ok(true),
            _ => bad("tieredStoreAddressStyle", "path or virtual"),
        }
    }

    /// Returns the endpoint as `object_store` wants it: a virtual host includes the bucket.
    pub(super) fn endpoint_of(&self, bucket: &str) -> Result<String, BadOption> {
        if self.endpoint.is_empty() {
            let expected = "the address of the S3 server, such as https://s3.eu-central-1.amazonaws.com, but it is missing";
            return bad("tieredStoreEndpoint", expected);
        }
        let Some(mut url) = address(&self.endpoint) else {
            let expected = "the address of the S3 server without keys, such as https://s3.eu-central-1.amazonaws.com";
            return bad("tieredStoreEndpoint", expected);
        };
        if self.is_virtual_hosted()? {
            let host = url.domain().map(|domain| format!("{bucket}.{domain}"));
            if host.is_none_or(|host| url.set_host(Some(&host)).is_err()) {
                let expected = "path, or a host name in tieredStoreEndpoint";
                return bad("tieredStoreAddressStyle", expected);
            }
        }
        Ok(without_last_slash(&url))
    }

    fn region(&self) -> Result<&str, BadOption> {
        match self.region.as_str() {
            "" => Ok(DEFAULT_REGION),
            region if is_part(region) => Ok(region),
            _ => bad("tieredStoreRegion", "a name such as eu-central-1"),
        }
    }

    fn keys(&self) -> Result<Keys, BadOption> {
        let service = || match address(&self.role_endpoint) {
            Some(url) => Ok(without_last_slash(&url)),
            None => bad(
                "tieredStoreRoleEndpoint",
                "the address of the service that gives the role its keys, with http:// or https://",
            ),
        };
        let file = |expected| bad("tieredStoreCredentialsFile", expected);
        match (self.role.as_str(), self.credentials_file.is_empty()) {
            ("", false) => Ok(Keys::File),
            ("", true) => file("a file with the keys of the bucket, or a role in tieredStoreRole"),
            ("instance", true) => service().map(Keys::Instance),
            ("instance", false) => file("no file with tieredStoreRole=instance"),
            (role, false) if role.starts_with("arn:") => service().map(Keys::WebIdentity),
            (role, true) if role.starts_with("arn:") => {
                file("the file with the token of the role's web identity")
            }
            _ => bad("tieredStoreRole", "instance, or the ARN of a role"),
        }
    }

    /// Builds the client. Every branch names the source of the keys: without one, `object_store` would ask a metadata address
    /// of its own choice.
    pub(super) fn client(&self, bucket: &str, checksum: Checksum) -> Result<AmazonS3, BucketError> {
        let invalid = |error: BadOption| BucketError::Invalid(error.to_string());
        let endpoint = self.endpoint_of(bucket).map_err(invalid)?;
        let builder = AmazonS3Builder::new()
            .with_bucket_name(bucket)
            .with_endpoint(&endpoint)
            .with_virtual_hosted_style_request(self.is_virtual_hosted().map_err(invalid)?)
            .with_region(self.region().map_err(invalid)?)
            // Not every server has the request that deletes several objects.
            .with_disable_bulk_delete(true)
            // Its own retries would write a line to the log for each attempt.
            .with_retry(RetryConfig {
                max_retries: 0,
                ..RetryConfig::default()
            });
        let builder = match checksum {
            Checksum::None => builder,
            Checksum::Sha256 => {
                builder.with_checksum_algorithm(object_store::aws::Checksum::SHA256)
            }
        };
        let is_https = |text: &&String| address(text).is_some_and(|url| url.scheme() == "https");
        let uses_tls = [&self.endpoint, &self.role_endpoint].iter().any(is_https);
        let source = self.keys().map_err(invalid)?;
        let builder = builder.with_http_connector(Connector::new(uses_tls)?);
        let build = |builder: AmazonS3Builder| {
            let built = builder.build();
            built.map_err(|error| BucketError::Invalid(error.to_string()))
        };
        // `object_store` hands out the provider of a role's keys only as a part of a client.
        let keys: AwsCredentialProvider = match source {
            Keys::File => Arc::new(KeyFile::open(Path::new(&self.credentials_file))?),
            Keys::Instance(service) => {
                let client = build(builder.clone().with_metadata_endpoint(&service))?;
                let provider = client.credentials().clone();
                Arc::new(RoleKeys::new(provider, "metadata service", &service))
            }
            Keys::WebIdentity(service) => {
                let with_role = (builder.clone())
                    .with_config(AmazonS3ConfigKey::StsEndpoint, &service)
                    .with_config(AmazonS3ConfigKey::RoleArn, &self.role)
                    .with_config(AmazonS3ConfigKey::RoleSessionName, "raftmq")
                    .with_config(
                        AmazonS3ConfigKey::WebIdentityTokenFile,
                        &self.credentials_file,
                    );
                let provider = build(with_role)?.credentials().clone();
                Arc::new(RoleKeys::new(provider, "token service", &service))
            }
        };
        build(builder.with_credentials(keys))
    }
}

/// The HTTP client. That of `object_store` would take a proxy from the environment, and follow redirects.
#[derive(Debug)]
struct Connector(reqwest::Client);

impl Connector {
    fn new(uses_tls: bool) -> Result<Self, BucketError> {
        // The process may have installed it before. It is deprecated because it has no keys that withstand quantum computers.
        #[allow(deprecated)]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let mut builder = reqwest::Client::builder()
            .user_agent("raftmq")
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .http1_only()
            .connect_timeout(CONNECT_TIMEOUT)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(IDLE_CONNECTIONS);
        if !uses_tls {
            // A machine without root certificates can still use plain HTTP.
            builder = builder.tls_certs_only([]);
        }
        builder.build().map(Self).map_err(|error| {
            let cause = super::errors::first_cause(&error);
            BucketError::Invalid(format!("cannot set up HTTPS: {cause}"))
        })
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_virtual_host_begins_with_the_bucket() {
        let endpoint = |endpoint: &str, style: &str| {
            let options = S3Options {
                endpoint: endpoint.to_owned(),
                address_style: style.to_owned(),
                ..S3Options::default()
            };
            options.endpoint_of("orders").map_err(|error| error.key)
        };
        let virtual_host = endpoint("https://oss.example:8443/", "virtual");
        assert_eq!(virtual_host.unwrap(), "https://orders.oss.example:8443");
        assert_eq!(
            endpoint("https://oss.example/", "").unwrap(),
            "https://oss.example"
        );
        let address = endpoint("http://127.0.0.1:9", "virtual");
        assert_eq!(address, Err("tieredStoreAddressStyle"));
    }
}
