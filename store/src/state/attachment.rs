//! Whether the set is attached to a tiered store. The crate of the tiered store writes these KV configs.

use super::AppliedState;
use super::kv_config::kv_key;
use crate::error::Result;
use crate::kv::{Family, Kv};

impl AppliedState {
    /// The namespace of the KV configs of the attachment.
    pub const ATTACHMENT_NAMESPACE: &str = "raftmq.attachment";
    /// The key that holds the URL while the set is attached.
    pub const ATTACHED_URL_KEY: &str = "url";

    /// The URL of the bucket to which the set is attached. Without one the set runs as without a tiered store.
    pub fn tiered_store_url(&self) -> Option<String> {
        self.kv(Self::ATTACHMENT_NAMESPACE, Self::ATTACHED_URL_KEY)
    }

    /// Whether the metadata is that of an attached set. It reads one row, and does not load the state.
    ///
    /// # Errors
    /// The metadata cannot be read.
    pub fn is_attached_in(kv: &dyn Kv) -> Result<bool> {
        let key = kv_key(Self::ATTACHMENT_NAMESPACE, Self::ATTACHED_URL_KEY);
        Ok(kv.get(Family::KvConfig, &key)?.is_some())
    }

    /// Whether only the metadata of an attached set has a row with this key.
    pub fn is_attachment_key(family: Family, key: &[u8]) -> bool {
        family == Family::KvConfig
            && key == kv_key(Self::ATTACHMENT_NAMESPACE, Self::ATTACHED_URL_KEY)
    }
}
