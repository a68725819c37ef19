//! KV configs: small settings of clients and of the set itself, by namespace and key.

use super::{AppliedState, Touched};
use crate::kv::{Batch, Family};

/// Namespaces with this prefix change whenever groups start. No observer reads them, so none is notified.
const UNOBSERVED: &str = "raftmq.pops.";

pub(super) fn kv_key(namespace: &str, key: &str) -> Vec<u8> {
    format!("{namespace}\0{key}").into_bytes()
}

impl AppliedState {
    /// A KV config.
    pub fn kv(&self, namespace: &str, key: &str) -> Option<String> {
        self.kv_config
            .read()
            .get(&(namespace.to_owned(), key.to_owned()))
            .cloned()
    }

    /// All KV configs of a namespace, unsorted.
    pub fn kvs(&self, namespace: &str) -> Vec<(String, String)> {
        let all = self.kv_config.read();
        let own = all.iter().filter(|((of, _), _)| of == namespace);
        own.map(|((_, key), value)| (key.clone(), value.clone()))
            .collect()
    }

    pub(super) fn put_kv(
        &self,
        namespace: String,
        key: String,
        value: String,
        batch: &mut Batch,
        touched: &mut Touched,
    ) {
        let row = kv_key(&namespace, &key);
        self.put(batch, Family::KvConfig, &row, value.as_bytes());
        touched.kv |= !namespace.starts_with(UNOBSERVED);
        self.kv_config.write().insert((namespace, key), value);
    }

    pub(super) fn delete_kv(
        &self,
        namespace: String,
        key: String,
        batch: &mut Batch,
        touched: &mut Touched,
    ) {
        batch.delete(Family::KvConfig, kv_key(&namespace, &key));
        touched.kv |= !namespace.starts_with(UNOBSERVED);
        self.kv_config.write().remove(&(namespace, key));
    }
}
