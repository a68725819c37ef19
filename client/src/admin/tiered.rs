//! Requests about the tiered store.

use std::time::Duration;

use futures_util::future::join_all;
use raftmq_remoting::body::{FreeBucket, KVTable, TieredStatus};
use raftmq_remoting::{RemotingCommand, request_code};

use super::Admin;
use crate::error::ClientError;

/// The pauses between the questions for the result of a probe. After the last one, the bucket counts as hanging.
const PAUSES_MS: [u64; 7] = [20, 80, 300, 600, 1_000, 2_000, 4_000];

impl Admin {
    /// Makes these replicas write, read, list and delete an object, all at the same time, and returns their statuses in order. It
    /// waits for the buckets for eight seconds at most, so a probe may still be running.
    pub async fn probe_tiered_stores(
        &self,
        addrs: &[String],
    ) -> Vec<Result<Option<TieredStatus>, ClientError>> {
        join_all(addrs.iter().map(|addr| self.probe_tiered_store(addr))).await
    }

    /// Counts the objects of a set that stay in the bucket only for restores. With the `before` of an earlier response, the set
    /// deletes the objects which that response has counted.
    pub async fn free_bucket(
        &self,
        addr: &str,
        before: Option<u64>,
    ) -> Result<FreeBucket, ClientError> {
        let mut cmd = RemotingCommand::request(request_code::FREE_BUCKET);
        if let Some(before) = before {
            cmd = cmd.with_ext(FreeBucket::BEFORE, before.to_string());
        }
        self.fetch(addr, cmd).await
    }

    async fn probe_tiered_store(&self, addr: &str) -> Result<Option<TieredStatus>, ClientError> {
        let cmd = RemotingCommand::request(request_code::GET_BROKER_RUNTIME_INFO);
        let cmd = cmd.with_ext(TieredStatus::PROBE, "true");
        let first: KVTable = self.fetch(addr, cmd).await?;
        let mut status = TieredStatus::from_table(&first.table);
        for pause in PAUSES_MS {
            if !status.as_ref().is_some_and(|status| status.probe_running) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(pause)).await;
            status = TieredStatus::from_table(&self.runtime_info(addr).await?);
        }
        Ok(status)
    }
}
