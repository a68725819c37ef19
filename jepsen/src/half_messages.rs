//! The requests of a transactional producer, which `raftmq_client` does not have.

use raftmq_client::{Message, ReceivedMessage, SendResult};
use raftmq_remoting::body::{HeartbeatData, ProducerData};
use raftmq_remoting::header::{
    CheckTransactionStateRequestHeader, EndTransactionRequestHeader, extra,
};
use raftmq_remoting::message::{parse_offset_msg_id, properties, sysflag};
use raftmq_remoting::signature::Credentials;
use raftmq_remoting::{ByteStr, Handler, RemotingCommand, Request, json, request_code};

/// The producer group that brokers send their checks to.
pub(crate) const GROUP: &str = "transactions";

pub(crate) fn half(message: Message) -> Message {
    message
        .property(properties::TRAN_MSG, "true")
        .property(properties::PGROUP, GROUP)
}

/// Builds the request that ends a transaction. If it is lost, the broker checks the transaction later.
pub(crate) fn end_request(half: &SendResult, commit: bool) -> Option<RemotingCommand> {
    let (_, position) = parse_offset_msg_id(&half.offset_msg_id).ok()?;
    let header = end_header(&half.msg_id, position, half.queue_offset, commit);
    let end = RemotingCommand::request_with(request_code::END_TRANSACTION, &header);
    Some(end.with_ext(extra::BROKER_NAME, half.broker.as_str()))
}

fn end_header(
    unique_id: &str,
    position: i64,
    offset: i64,
    commit: bool,
) -> EndTransactionRequestHeader {
    EndTransactionRequestHeader {
        producer_group: ByteStr::from_static(GROUP),
        tran_state_table_offset: offset,
        commit_log_offset: position,
        commit_or_rollback: match commit {
            true => sysflag::TRANSACTION_COMMIT,
            false => sysflag::TRANSACTION_ROLLBACK,
        },
        msg_id: unique_id.into(),
        ..EndTransactionRequestHeader::default()
    }
}

/// Builds the heartbeat of a producer.
pub(crate) fn heartbeat(client_id: &str, group: &str) -> RemotingCommand {
    let heartbeat = HeartbeatData {
        client_id: client_id.to_owned(),
        producer_data_set: vec![ProducerData {
            group_name: group.to_owned(),
        }],
        ..HeartbeatData::default()
    };
    RemotingCommand::request(request_code::HEART_BEAT).with_body(json::to_bytes(&heartbeat))
}

/// Responds to the brokers' checks of open transactions.
pub(crate) struct Checks {
    /// Reads the outcome from a message's body. None: another program has sent the message.
    pub is_committed: fn(&[u8]) -> Option<bool>,
    pub credentials: Option<Credentials>,
}

impl Handler for Checks {
    fn handle(&self, request: Request) {
        if request.cmd.code != request_code::CHECK_TRANSACTION_STATE {
            return;
        }
        let check = request.cmd.header::<CheckTransactionStateRequestHeader>();
        let halves = ReceivedMessage::decode_all(&request.cmd.body.to_bytes(), "");
        if let (Ok(check), Ok([half])) = (check, halves.as_deref())
            && let Some(commit) = (self.is_committed)(&half.body)
        {
            let (position, offset) = (check.commit_log_offset, check.tran_state_table_offset);
            let header = EndTransactionRequestHeader {
                from_transaction_check: true,
                ..end_header(&half.msg_id, position, offset, commit)
            };
            let mut end = RemotingCommand::request_with(request_code::END_TRANSACTION, &header);
            if let Some(credentials) = &self.credentials {
                credentials.sign(&mut end);
            }
            request.channel.oneway(end);
        }
    }
}
