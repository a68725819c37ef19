//! A leader with a [pending jump](crate::log::pending_jump) lets all queues go on at higher offsets before it serves.
//!
//! The jump is made of ordinary entries. A leader that ends between them leaves the jump pending, and the next one jumps again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use raftmq_remoting::names::{SCHEDULE_TOPIC, TIMER_TOPIC};
use raftmq_remoting::offset_jump;
use raftmq_store::sabotage::{self, Sabotage};
use raftmq_store::{Command, Store, version};

use crate::environment::{blocking, clock};
use crate::log::Raft;
use crate::log::ticket::Ticket;
use crate::log::types::Proposed;
use crate::rescue::alone::drafts;
use crate::shared::Shared;

/// Pause while the leader's first entry is not applied yet.
const WAIT: Duration = Duration::from_millis(2);
/// Pause after a failed attempt.
const RETRY: Duration = Duration::from_millis(100);

/// Runs for the life of the replica.
pub async fn run(shared: Arc<Shared>, raft: Raft) {
    let mut roles = shared.role.subscribe();
    loop {
        let role = roles.borrow_and_update().clone();
        let applied_term = shared.applied.applied().map(|mark| mark.term);
        let is_pending = shared.eligibility.jump.is_pending();
        if role.leads() && !role.serving && !is_pending {
            // A jump that becomes pending now would not change the role.
            let _ = tokio::time::timeout(RETRY, roles.changed()).await;
        } else if !role.leads() || !is_pending {
            if roles.changed().await.is_err() {
                return;
            }
        } else if applied_term != Some(role.term) {
            tokio::time::sleep(WAIT).await;
        } else if let Err(error) = jump(&shared, &raft, role.term).await {
            tracing::warn!(error, "the queue offsets have not jumped yet");
            tokio::time::sleep(RETRY).await;
        } else {
            blocking::in_place(|| shared.eligibility.jump.clear());
        }
    }
}

/// Returns when the jump is committed in `term`, or cannot be made in this set.
async fn jump(shared: &Shared, raft: &Raft, term: u64) -> Result<(), String> {
    let (store, now_ms) = (&shared.store, shared.time.now_ms());
    let set_version = store.state.set_version();
    // The offsets belong to the followed broker, which sends lost messages again.
    if store.state.is_importing() || sabotage::on(Sabotage::SkipOffsetJump) {
        return Ok(());
    }
    if set_version < version::IMPORTS {
        tracing::warn!(
            set_version,
            "the set's version is too low for a jump of queue offsets: consumers that have read lost messages may skip new ones; reset their offsets, and run mqadmin finalizeUpgrade"
        );
        return Ok(());
    }
    let commands = blocking::in_place(|| commands(store, now_ms));
    for draft in drafts(&commands, set_version).map_err(|e| e.to_string())? {
        let ticket = Ticket::new(
            Vec::new(),
            [0; 2],
            clock::now(),
            draft.len(),
            Default::default(),
        );
        let written = raft.client_write(Proposed { draft, ticket }).await;
        if written.map_err(|e| e.to_string())?.log_id.leader_id.term != term {
            return Err("another replica has led meanwhile".to_owned());
        }
    }
    tracing::warn!(
        queues = commands.len(),
        to = offset_jump::target(0, now_ms),
        "the offsets of all queues jump, because consumers may have read messages that are lost"
    );
    Ok(())
}

/// One command for each queue that has had a message or belongs to a topic.
pub(super) fn commands(store: &Store, now_ms: i64) -> Vec<Command> {
    let ends = store.machine.lock().queue_offsets();
    let used = ends.iter().map(|(topic, id, _)| (topic.to_owned(), id));
    let mut queues: BTreeSet<(String, i32)> = used.collect();
    for topic in store.state.topics() {
        let ids = 0..topic.read_queue_nums.max(topic.write_queue_nums);
        queues.extend(ids.map(|id| (topic.topic_name.clone(), id)));
    }
    // No consumer reads these, and their ends count the timers that were ever stored.
    queues.retain(|(topic, _)| topic != SCHEDULE_TOPIC && topic != TIMER_TOPIC);
    let start = |(topic, queue_id): (String, i32)| Command::StartQueue {
        next: offset_jump::target(ends.get(&topic, queue_id), now_ms),
        topic,
        queue_id,
    };
    queues.into_iter().map(start).collect()
}
