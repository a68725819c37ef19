//! EndTransaction.
//!
//! RocketMQ's proxy remembers for some seconds where a half message is stored. Here the transaction id contains the
//! place and the set, so every replica can end the transaction, also after others have failed.

use std::sync::Arc;

use raftmq_broker_core::transaction::TransactionEnd;
use raftmq_proto::rocketmq::{
    EndTransactionRequest, EndTransactionResponse, Status, TransactionResolution, TransactionSource,
};

use super::GrpcDoor;
use super::call::{Unary, outcome};
use super::caller::Caller;
use super::codes::{self, Code, Refused};
use super::route::topic_of;

/// The id of the transaction whose half message is at this position of a set's log.
pub fn id(unique: &str, position: i64, queue_offset: i64, set: &str) -> String {
    format!("{position:X}-{queue_offset:X}-{unique}@{set}")
}

/// The set in a transaction's id.
pub fn set_of(id: &str) -> Option<&str> {
    id.rsplit_once('@').map(|(_, set)| set)
}

fn read(id: &str) -> Option<(i64, i64, &str)> {
    let id = id.rsplit_once('@').map_or(id, |(id, _)| id);
    let mut parts = id.splitn(3, '-');
    let mut number = || i64::from_str_radix(parts.next()?, 16).ok();
    Some((number()?, number()?, parts.next()?))
}

impl Unary for EndTransactionRequest {
    type Answer = EndTransactionResponse;
    const PATH: &'static str = "/apache.rocketmq.v2.MessagingService/EndTransaction";
    const REPEATABLE: bool = false;

    async fn serve(
        &self,
        door: &Arc<GrpcDoor>,
        caller: &Caller,
    ) -> Result<EndTransactionResponse, Refused> {
        let topic = topic_of(door, self.topic.as_ref())?;
        let Some((position, queue_offset, unique)) = read(&self.transaction_id) else {
            let why = format!("{:?} is no transaction id", self.transaction_id);
            return Err(Refused::new(Code::InvalidTransactionId, why));
        };
        let end = TransactionEnd {
            arrived: std::time::Instant::now(),
            rights: door.access.rights(&caller.requester),
            commit: match self.resolution() {
                TransactionResolution::Commit => true,
                TransactionResolution::Rollback => false,
                // The producer does not know yet. The broker asks again later.
                TransactionResolution::Unspecified => {
                    return Ok(self.refuse(codes::ok(door.set.nothing_to_change()?)));
                }
            },
            producer_group: topic,
            position,
            queue_offset,
            unique_id: unique.to_owned(),
            from_check: self.source() == TransactionSource::SourceServerCheck,
        };
        let confirmed = outcome(door, |done| {
            door.transactions.end(end, caller.deadline, done)
        })
        .await?;
        Ok(self.refuse(codes::ok(confirmed)))
    }

    fn refuse(&self, status: Status) -> EndTransactionResponse {
        EndTransactionResponse {
            status: Some(status),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_says_where_the_message_lies() {
        let text = id("01-AB", 0x1234, 7, "broker-a");
        assert_eq!(text, "1234-7-01-AB@broker-a");
        assert_eq!(set_of(&text), Some("broker-a"));
        for text in [&text, "1234-7-01-AB"] {
            assert_eq!(read(text), Some((0x1234, 7, "01-AB")));
        }
        for bad in ["", "01ABCDEF", "1234-7", "x-7-id"] {
            assert_eq!(read(bad), None, "{bad:?}");
        }
    }
}
