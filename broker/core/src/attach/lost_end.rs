//! Finds out whether the other broker has lost the end of its log.
//!
//! A master that flushes asynchronously and loses power comes back with a shorter log, and stores other messages at
//! positions that were copied already. RocketMQ's slaves do not notice. So each connection begins with a part of the log
//! that this set has. Its messages are compared with those at the same queue offsets here.

use raftmq_raft::{Replica, StoreError};
use raftmq_remoting::message::{
    FIXED_LENGTH, MAGIC_BLANK, MAGIC_V1, MAGIC_V2, PHYSICAL_OFFSET_POSITION, StoredRecord,
    move_record, sysflag,
};

/// The result for a part of the other log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compared {
    /// All its messages are here.
    Equal {
        /// Where the last of them ends in this log. `None`: it has no message that could be compared.
        own_end: Option<i64>,
    },
    /// It has another message than this set from here on.
    Differs {
        /// Position in the other log.
        at: u64,
        /// Where the last equal message ends in this log. `None`: none was equal.
        own_end: Option<i64>,
    },
}

/// Compares a part of the other log, which begins at `position` and ends at the end of a message.
///
/// # Errors
/// I/O.
pub fn compare(replica: &Replica, position: u64, part: &[u8]) -> Result<Compared, StoreError> {
    let mut own_end = None;
    let Some(mut at) = first_record(position, part) else {
        return Ok(Compared::Equal { own_end });
    };
    while at < part.len() {
        let rest = &part[at..];
        let differs = Compared::Differs {
            at: position + at as u64,
            own_end,
        };
        let size = number(rest, 0).unwrap_or(0) as usize;
        if number(rest, 4) == Some(MAGIC_BLANK) && size >= 8 {
            at += size;
            continue;
        }
        let Some(Ok(view)) = rest.get(..size).map(StoredRecord::parse) else {
            return Ok(differs);
        };
        match own_copy(replica, &view, own_end)? {
            Own::Same(end) => own_end = Some(end),
            Own::Nothing => {}
            Own::Other => return Ok(differs),
        }
        at += size;
    }
    Ok(Compared::Equal { own_end })
}

/// The content of this set at the place of a message.
enum Own {
    /// The same message. It ends here in the log.
    Same(i64),
    /// Nothing: it was deleted, or the message never had a place in a queue.
    Nothing,
    /// Another message, or none.
    Other,
}

/// `own_end`: where the last equal message before it ends here.
fn own_copy(
    replica: &Replica,
    theirs: &StoredRecord<'_>,
    own_end: Option<i64>,
) -> Result<Own, StoreError> {
    let transaction = theirs.sys_flag() & sysflag::TRANSACTION_MASK;
    let (topic, queue, offset) = (theirs.topic(), theirs.queue_id(), theirs.queue_offset());
    let (min, _) = replica.local_queue_range(topic, queue).unwrap_or_default();
    if transaction == sysflag::TRANSACTION_PREPARED
        || transaction == sysflag::TRANSACTION_ROLLBACK
        || offset < min
    {
        return Ok(Own::Nothing);
    }
    let found = replica.read_queue(topic, queue, offset, 1)?;
    let Some(entry) = found.first().filter(|entry| entry.queue_offset == offset) else {
        return Ok(Own::Other);
    };
    // An earlier message has the place, and this one was never stored.
    if own_end.is_some_and(|end| entry.physical_offset < end) {
        return Ok(Own::Nothing);
    }
    let ours = match replica.read_record(entry.physical_offset, entry.size) {
        Ok(ours) => ours,
        Err(
            StoreError::Expired { .. }
            | StoreError::NotLocal { .. }
            | StoreError::NotCommitted { .. },
        ) => return Ok(Own::Nothing),
        Err(error) => return Err(error),
    };
    let mut moved = theirs.as_bytes().to_vec();
    move_record(&mut moved, entry.physical_offset);
    let end = entry.physical_offset + i64::from(entry.size);
    Ok(match ours[..] == moved[..] {
        true => Own::Same(end),
        false => Own::Other,
    })
}

fn number(bytes: &[u8], at: usize) -> Option<i32> {
    let bytes = bytes.get(at..at + 4)?;
    Some(i32::from_be_bytes(bytes.try_into().ok()?))
}

/// Where the first message begins in a part of a log that may begin within one. Each message has its own position.
fn first_record(position: u64, part: &[u8]) -> Option<usize> {
    let starts_at = |at: usize| {
        let rest = &part[at..];
        let magic = number(rest, 4);
        let stamp = rest.get(PHYSICAL_OFFSET_POSITION..PHYSICAL_OFFSET_POSITION + 8);
        (magic == Some(MAGIC_V1) || magic == Some(MAGIC_V2))
            && stamp == Some(&(position + at as u64).to_be_bytes()[..])
    };
    (0..part.len().saturating_sub(FIXED_LENGTH)).find(|at| starts_at(*at))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raftmq_remoting::message::{NewMessage, stamp};

    use super::*;

    #[test]
    fn the_first_message_is_found_behind_the_rest_of_another() {
        let message = NewMessage {
            topic: "T".into(),
            queue_id: 0,
            flag: 0,
            sys_flag: 0,
            born_timestamp: 1,
            born_host: ([127, 0, 0, 1], 1).into(),
            store_host: ([127, 0, 0, 1], 2).into(),
            reconsume_times: 0,
            prepared_transaction_offset: 0,
            body_crc: 0,
            body: Bytes::from_static(b"body"),
            properties: Bytes::new(),
        };
        let mut log = Vec::new();
        let mut starts = Vec::new();
        for _ in 0..3 {
            let at = log.len();
            message.encode_into(&mut log);
            stamp(&mut log[at..], 0, 5_000 + at as i64, 1);
            starts.push(at);
        }
        assert_eq!(first_record(5_000, &log), Some(0));
        assert_eq!(first_record(5_001, &log[1..]), Some(starts[1] - 1));
        let last = starts[2] + 1;
        assert_eq!(first_record(5_000 + last as u64, &log[last..]), None);
        // The same bytes elsewhere in the log are the body of a message.
        assert_eq!(first_record(6_000, &log), None);
    }
}
