//! Messages in flight after the set's time was set back ([`crate::set::clock_steps`]): their invisible time ends earlier.

use std::sync::Arc;

use raftmq_store::pops::{InFlight, PopId, Popped};
use tokio::sync::oneshot;

use super::Pops;
use super::ack::InvisibleTimeChange;
use crate::set::clock_steps::{ClockStep, ClockSteps};

/// Messages whose times are changed together.
const TOGETHER: usize = 1_024;

/// Corrects invisible times while this replica leads; for the life of the broker.
pub async fn run(pops: Arc<Pops>) {
    let mut steps = ClockSteps::new(pops.set.clone());
    while let Some(step) = steps.next().await {
        let now_ms = pops.set.now_ms();
        let changes: Vec<InvisibleTimeChange> = in_flight(pops.set.state().popped())
            .iter()
            .filter(|(id, _)| step.concerns(id.pop_time))
            .flat_map(|(id, one)| sooner(id, one, step, now_ms))
            .collect();
        for some in changes.chunks(TOGETHER) {
            let deadline = pops.set.own_deadline();
            let outcomes = some.iter().map(|change| {
                let (done, outcome) = oneshot::channel();
                pops.change(change.clone(), deadline, |result| drop(done.send(result)));
                outcome
            });
            let outcomes: Vec<_> = outcomes.collect();
            for outcome in outcomes {
                if let Ok(Err(failure)) = outcome.await {
                    tracing::debug!(?failure, "a message in flight keeps its time");
                }
            }
        }
    }
}

/// All messages that come back by time.
fn in_flight(popped: &Popped) -> Vec<(PopId, InFlight)> {
    let mut all = popped.due(i64::MAX, usize::MAX);
    let mut queues = Vec::new();
    popped.each(|group, topic, queue_id, _| {
        queues.push((group.to_owned(), topic.to_owned(), queue_id));
    });
    let in_order = queues
        .iter()
        .flat_map(|(group, topic, queue_id)| popped.all_in_order(group, topic, *queue_id));
    all.extend(in_order);
    all
}

/// The changes for one pop. Messages that their client keeps have no time, unless one was set for them.
fn sooner(id: &PopId, one: &InFlight, step: ClockStep, now_ms: i64) -> Vec<InvisibleTimeChange> {
    let change = |offset: i64| {
        let own = one.later(offset.saturating_sub(id.start));
        let all = one.renewed_for.is_none().then_some(one.visible_at);
        let visible_at = own.map(|own| own.visible_at).or(all)?;
        Some(InvisibleTimeChange {
            id: id.clone(),
            offset,
            invisible_ms: (visible_at.saturating_sub(step.by_ms) - now_ms).max(0),
            suspended: own.is_some_and(|own| own.suspended),
        })
    };
    one.offsets(id.start).filter_map(change).collect()
}
