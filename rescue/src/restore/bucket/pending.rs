//! Finds the delayed and half messages that are pending in a restored state and are not in the restored log.
//!
//! Those in intact pieces are written again at the end of the log, as a broker does before a trim (`broker/core/src/schedule/moves.rs`
//! and `broker/core/src/transaction/moves.rs`). The others are ended, because the set would wait for them for ever.

use std::collections::BTreeMap;

use raftmq_remoting::message::{NewMessage, StoredRecord, properties};
use raftmq_store::commitlog::draft::Draft;
use raftmq_store::commitlog::format::{Record, records};
use raftmq_store::commitlog::tail::RawEntry;
use raftmq_store::{AppliedState, Command, PendingTransaction, TimerKey};
use raftmq_tiered::format::is_cold_topic;

/// Half messages that are read from the state at once.
const HALVES_AT_ONCE: usize = 4096;

#[derive(Clone, Copy)]
pub enum Pending {
    Delayed(TimerKey),
    Half(PendingTransaction),
}

/// Returns the pending messages at the positions that the log lacks, by position.
pub fn outside_log(
    state: &AppliedState,
    is_lacking: &dyn Fn(u64) -> bool,
) -> anyhow::Result<BTreeMap<u64, Pending>> {
    let timers = state.timers().before(u64::MAX)?.into_iter();
    let timers = timers.map(|key| (key.physical_offset as u64, Pending::Delayed(key)));
    let mut found: BTreeMap<_, _> = timers.filter(|(at, _)| is_lacking(*at)).collect();
    let mut from = 0;
    loop {
        let halves = state.transactions(from, HALVES_AT_ONCE)?;
        let Some(last) = halves.last() else {
            return Ok(found);
        };
        from = last.position + 1;
        let halves = halves
            .iter()
            .map(|h| (h.position as u64, Pending::Half(*h)));
        found.extend(halves.filter(|(at, _)| is_lacking(*at)));
    }
}

/// Takes the messages that these entries hold out of `pending`, and returns an entry that moves each of them.
pub fn moves(
    entries: &[RawEntry],
    pending: &mut BTreeMap<u64, Pending>,
    state: &AppliedState,
) -> anyhow::Result<Vec<Draft>> {
    let mut drafts = Vec::new();
    for entry in entries {
        for record in records(&entry.bytes).flatten() {
            if let Record::Message { at, bytes } = record
                && let Ok(record) = StoredRecord::parse(bytes)
                && !is_cold_topic(record.topic())
                && let Some(one) = pending.remove(&(entry.header.position + at as u64))
            {
                let mut draft = Draft::for_set(state.set_version(), bytes.len());
                if !state.predates_deletion(&record) {
                    draft.push_message(&one.copy(entry, &record))?;
                }
                draft.push_command(&one.end())?;
                drafts.push(draft);
            }
        }
    }
    Ok(drafts)
}

impl Pending {
    /// The command after which the message is no longer pending at its old position.
    pub fn end(self) -> Command {
        match self {
            Self::Delayed(key) => Command::TimerDone { keys: vec![key] },
            Self::Half(half) => Command::TransactionDone {
                positions: vec![half.position],
            },
        }
    }

    fn copy(self, entry: &RawEntry, record: &StoredRecord<'_>) -> NewMessage {
        let (own, mut original) = (record.properties(), record.prepared_transaction_offset());
        let changed = match self {
            // A message with a delay level does not say when it is due.
            Self::Delayed(key) => (record.property(properties::TIMER_OUT_MS).is_none())
                .then_some((properties::TIMER_OUT_MS, key.deliver_at_ms)),
            Self::Half(half) => {
                // A producer ends its transaction with the position of the first copy.
                if original == 0
                    && record
                        .property(properties::TRANSACTION_CHECK_TIMES)
                        .is_none()
                {
                    original = record.physical_offset();
                }
                Some((properties::TRANSACTION_CHECK_TIMES, half.checks.into()))
            }
        };
        let changed = changed.map(|(name, value)| properties::set(own, name, &value.to_string()));
        let changed = changed.filter(|bytes| bytes.len() <= i16::MAX as usize);
        NewMessage {
            topic: record.topic().into(),
            queue_id: record.queue_id(),
            flag: record.flag(),
            sys_flag: record.sys_flag(),
            born_timestamp: record.born_timestamp(),
            born_host: record.born_host(),
            store_host: record.store_host(),
            reconsume_times: record.reconsume_times(),
            prepared_transaction_offset: original,
            body: entry.bytes.slice_ref(record.body()),
            body_crc: record.body_crc(),
            properties: changed.unwrap_or_else(|| entry.bytes.slice_ref(own)),
        }
    }
}
