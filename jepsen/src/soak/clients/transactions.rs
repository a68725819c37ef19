//! The requests of transactions, which `raftmq_client` does not have. A message's body says how its transaction ends.

use std::sync::Arc;

use futures_util::future::join_all;
use raftmq_client::{Message, ReceivedMessage, SendResult};
use raftmq_remoting::body::{HeartbeatData, ProducerData};
use raftmq_remoting::header::{
    CheckTransactionStateRequestHeader, EndTransactionRequestHeader, extra,
};
use raftmq_remoting::message::{parse_offset_msg_id, properties, sysflag};
use raftmq_remoting::{
    ByteStr, Handler, RemotingCommand, Request, json, request_code, response_code,
};

use super::Load;
use crate::soak::message::Body;

/// The producer group that brokers send their checks to.
const GROUP: &str = "transactions";

pub(super) fn half(message: Message) -> Message {
    message
        .property(properties::TRAN_MSG, "true")
        .property(properties::PGROUP, GROUP)
}

/// If this request is lost, the broker checks the transaction later.
pub(super) async fn end(load: &Load, half: &SendResult, body: Body) {
    if let Ok((_, position)) = parse_offset_msg_id(&half.offset_msg_id) {
        let header = end_header(&half.msg_id, position, half.queue_offset, body);
        let end = RemotingCommand::request_with(request_code::END_TRANSACTION, &header);
        let end = end.with_ext(extra::BROKER_NAME, half.broker.as_str());
        let _ = load.remoting.oneway(&load.master(&half.broker), end).await;
    }
}

fn end_header(
    unique_id: &str,
    position: i64,
    offset: i64,
    body: Body,
) -> EndTransactionRequestHeader {
    EndTransactionRequestHeader {
        producer_group: ByteStr::from_static(GROUP),
        tran_state_table_offset: offset,
        commit_log_offset: position,
        commit_or_rollback: match body.is_rolled_back {
            true => sysflag::TRANSACTION_ROLLBACK,
            false => sysflag::TRANSACTION_COMMIT,
        },
        msg_id: unique_id.into(),
        ..EndTransactionRequestHeader::default()
    }
}

/// The heartbeat of a producer.
pub(super) fn heartbeat(client_id: &str, group: &str) -> RemotingCommand {
    let heartbeat = HeartbeatData {
        client_id: client_id.to_owned(),
        producer_data_set: vec![ProducerData {
            group_name: group.to_owned(),
        }],
        ..HeartbeatData::default()
    };
    RemotingCommand::request(request_code::HEART_BEAT).with_body(json::to_bytes(&heartbeat))
}

/// Registers at every master for its checks, again and again.
pub(super) async fn stay_registered(load: Arc<Load>) {
    loop {
        let masters = load.masters();
        let beat = || heartbeat("soak@transactions", GROUP);
        join_all(
            masters
                .iter()
                .map(|(set, _)| load.call(set, beat(), &[response_code::SUCCESS])),
        )
        .await;
        load.next_tick(load.cluster.client_config.poll_name_server_interval)
            .await;
    }
}

/// Responds to the brokers' checks of open transactions.
pub(super) struct Checks;

impl Handler for Checks {
    fn handle(&self, request: Request) {
        if request.cmd.code != request_code::CHECK_TRANSACTION_STATE {
            return;
        }
        let check = request.cmd.header::<CheckTransactionStateRequestHeader>();
        let halves = ReceivedMessage::decode_all(&request.cmd.body.to_bytes(), "");
        if let (Ok(check), Ok([half])) = (check, halves.as_deref())
            && let Some(body) = Body::decode(&half.body)
        {
            let (position, offset) = (check.commit_log_offset, check.tran_state_table_offset);
            let header = EndTransactionRequestHeader {
                from_transaction_check: true,
                ..end_header(&half.msg_id, position, offset, body)
            };
            request.channel.oneway(RemotingCommand::request_with(
                request_code::END_TRANSACTION,
                &header,
            ));
        }
    }
}
