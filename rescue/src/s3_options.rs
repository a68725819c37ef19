//! The options with which a command reaches an S3 bucket.

use raftmq_bucket::S3Options;

/// They stand for the broker's `tieredStore…` settings.
#[derive(clap::Args, Default, PartialEq)]
pub struct S3Args {
    /// Corresponds to the broker setting tieredStoreEndpoint
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// Corresponds to the broker setting tieredStoreRegion
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// Corresponds to the broker setting tieredStoreAddressStyle
    #[arg(long, value_name = "STYLE")]
    address_style: Option<String>,
    /// Corresponds to the broker setting tieredStoreCredentialsFile
    #[arg(long, value_name = "FILE")]
    credentials_file: Option<String>,
    /// Corresponds to the broker setting tieredStoreRole
    #[arg(long, value_name = "ROLE")]
    role: Option<String>,
    /// Corresponds to the broker setting tieredStoreRoleEndpoint
    #[arg(long, value_name = "URL")]
    role_endpoint: Option<String>,
}

impl S3Args {
    pub fn options(&self) -> S3Options {
        let text = |option: &Option<String>| option.clone().unwrap_or_default();
        S3Options {
            endpoint: text(&self.endpoint),
            region: text(&self.region),
            address_style: text(&self.address_style),
            credentials_file: text(&self.credentials_file),
            role: text(&self.role),
            role_endpoint: text(&self.role_endpoint),
        }
    }
}
