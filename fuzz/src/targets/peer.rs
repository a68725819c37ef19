//! Messages between replicas, and what a replica stores of them.

use bytes::Bytes;
use prost::Message;
use raftmq_proto::raft as pb;
use raftmq_raft::decoders;
use raftmq_store::commitlog::format::{EntryHeader, EntryKind, HEADER_LEN};

use crate::seeds::golden;

pub fn decode(bytes: &[u8]) -> bool {
    let others = [
        decoders::append_response,
        decoders::about,
        decoders::membership,
        decoders::vote,
        decoders::identity,
    ];
    let others = others.map(|decoder| decoder(bytes));
    append(bytes) | others.contains(&true)
}

/// The changed entries get the right checksum.
fn append(bytes: &[u8]) -> bool {
    let Ok(mut request) = pb::AppendRequest::decode(bytes) else {
        return false;
    };
    for entry in &mut request.entries {
        if let Some(header) = EntryHeader::decode(entry) {
            let (size, mut sealed) = (entry.len() as u32, entry.to_vec());
            EntryHeader { size, ..header }.seal(&mut sealed);
            *entry = sealed.into();
        }
    }
    decoders::append_request(&request.encode_to_vec())
}

fn entry(index: u64, kind: EntryKind, records: &[u8]) -> Bytes {
    let mut entry = vec![0; HEADER_LEN];
    entry.extend_from_slice(records);
    let header = EntryHeader {
        size: entry.len() as u32,
        index,
        term: 2,
        position: 0,
        previous: 0,
        previous_crc: 0,
        crc: 0,
        records: 1,
        kind,
    };
    header.seal(&mut entry);
    entry.into()
}

const MEMBERSHIP: &str = r#"{"configs":[[1,2,3],[2,3]],"nodes":{"1":NODE,"2":NODE,"3":NODE}}"#;
const NODE: &str =
    r#"{"name":"n0","incarnation":"ab","broker_id":1,"peer_addr":"h:1","client_addr":"h:2"}"#;

pub fn seeds() -> Vec<Vec<u8>> {
    let membership = MEMBERSHIP.replace("NODE", NODE);
    let stored = format!(r#"{{"term":2,"index":5,"membership":{membership},"highest_id":3}}"#);
    let vote = r#"{"term":2,"node_id":1,"committed":true}"#.to_owned();
    let identity = format!(
        r#"{{"set":"b","incarnation":"ab","membership":{{"cluster_id":"cd","node_id":1,"members":[[1,{NODE}]]}}}}"#
    );
    let id = |index| Some(pb::LogId { term: 2, index });
    let mut record = 8_u32.to_be_bytes().to_vec();
    record.extend_from_slice(b"CMD1");
    record.extend_from_slice(membership.as_bytes());
    let length = record.len() as u32;
    record[..4].copy_from_slice(&length.to_be_bytes());
    let request = pb::AppendRequest {
        health: Some(pb::HealthVerdict::default()),
        vote: Some(pb::Vote {
            term: 2,
            node_id: 1,
            committed: true,
        }),
        previous: id(4),
        committed: id(4),
        entries: vec![
            entry(5, EntryKind::Blank, &[]),
            entry(6, EntryKind::Normal, &golden("record-v1").concat()),
            entry(7, EntryKind::Membership, &record),
        ],
        agreed_ms: Some(1_700_000_000_000),
        ..Default::default()
    };
    let conflict = pb::append_response::Result::Conflict(pb::LogId { term: 2, index: 9 });
    let response = pb::AppendResponse {
        health: Some(pb::HealthReport::default()),
        result: Some(conflict),
        hint: Some(pb::ConflictHint {
            log_ids: vec![
                pb::LogId { term: 1, index: 4 },
                pb::LogId { term: 2, index: 7 },
            ],
        }),
        clock_ms: Some(1_700_000_000_000),
    };
    let about = pb::About {
        format: 1,
        newest_version: 2,
        capabilities: vec!["a".into()],
        ..Default::default()
    };
    let messages = [
        request.encode_to_vec(),
        response.encode_to_vec(),
        about.encode_to_vec(),
    ];
    let texts = [membership, stored, vote, identity].map(String::into_bytes);
    messages.into_iter().chain(texts).collect()
}
