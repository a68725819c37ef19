//! The keys of a role, which come from a metadata service or a token service.
//!
//! `object_store` reports a failure of that service as a failure of the request that needed the keys. The operator would then
//! look at the wrong server, so these failures get their own text here.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use object_store::CredentialProvider;
use object_store::aws::{AwsCredential, AwsCredentialProvider};

use super::errors;
use crate::api::BucketError;

/// It is shorter than the timeout of a request, whose error would name the bucket.
const TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(super) struct RoleKeys {
    provider: AwsCredentialProvider,
    /// The service and its setting, for errors.
    place: String,
}

impl RoleKeys {
    /// `service` says what runs at the address `endpoint`.
    pub(super) fn new(provider: AwsCredentialProvider, service: &str, endpoint: &str) -> Self {
        let place = format!("the {service} at {endpoint} (tieredStoreRoleEndpoint)");
        Self { provider, place }
    }

    async fn keys(&self) -> Result<Arc<AwsCredential>, BucketError> {
        match tokio::time::timeout(TIMEOUT, self.provider.get_credential()).await {
            Ok(result) => result.map_err(|error| errors::of_role(&error, &self.place)),
            Err(_) => Err(BucketError::Unavailable(format!(
                "{} has not responded in {} s",
                self.place,
                TIMEOUT.as_secs()
            ))),
        }
    }
}

impl CredentialProvider for RoleKeys {
    type Credential = AwsCredential;

    // This is the signature that `async_trait` makes.
    fn get_credential<'a, 'b>(&'a self) -> BoxFuture<'b, object_store::Result<Arc<AwsCredential>>>
    where
        'a: 'b,
        Self: 'b,
    {
        Box::pin(async move { self.keys().await.map_err(errors::wrap) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct Silent;

    impl CredentialProvider for Silent {
        type Credential = AwsCredential;

        fn get_credential<'a, 'b>(
            &'a self,
        ) -> BoxFuture<'b, object_store::Result<Arc<AwsCredential>>>
        where
            'a: 'b,
            Self: 'b,
        {
            Box::pin(std::future::pending())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_service_is_named_before_the_request_times_out() {
        let role = RoleKeys::new(Arc::new(Silent), "metadata service", "http://127.0.0.1:9");
        let keys = tokio::time::timeout(crate::threads::TIMEOUT, role.get_credential()).await;
        let error = keys.expect("an error in time").unwrap_err();
        assert_eq!(
            errors::convert(&error, "the bucket", "a").to_string(),
            "the metadata service at http://127.0.0.1:9 (tieredStoreRoleEndpoint) has not responded in 15 s"
        );
    }
}
