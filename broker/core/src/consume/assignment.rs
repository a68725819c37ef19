//! Assigning the queues of a topic to the consumers of a group, for clients that ask the broker for it, and for POP.

use raftmq_remoting::body::{MessageQueue, MessageRequestMode};

/// How a group consumes a topic, as an administrator has set it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumeMode {
    pub mode: MessageRequestMode,
    /// With POP: how many other consumers share the queues of one; 0 or less: all share all queues.
    pub share: i32,
}

/// The queues of the consumer `own` of a group; None: the strategy or the consumer is unknown. `queues` and `ids` are sorted.
pub fn assign(
    mode: ConsumeMode,
    strategy: &str,
    queues: &[MessageQueue],
    ids: &[String],
    own: &str,
) -> Option<Vec<MessageQueue>> {
    let allocate = match strategy {
        "AVG" => average,
        "AVG_BY_CIRCLE" => by_circle,
        _ => return None,
    };
    let place = ids.iter().position(|id| id == own);
    let picked = |place: Option<usize>| {
        let places = place.map_or_else(Vec::new, |n| allocate(queues.len(), ids.len(), n));
        places.into_iter().map(|n| queues[n].clone())
    };
    if mode.mode == MessageRequestMode::Pull {
        return Some(picked(place).collect());
    }
    if mode.share <= 0 || mode.share as usize >= ids.len().saturating_sub(1) {
        let mut all: Vec<MessageQueue> = queues
            .iter()
            .map(|queue| MessageQueue::new(&queue.topic, &queue.broker_name, -1))
            .collect();
        all.dedup();
        return Some(all);
    }
    let place = place?;
    if ids.len() > queues.len() {
        // Each consumer has one queue.
        return queues
            .get(place % queues.len().max(1))
            .map(|q| vec![q.clone()]);
    }
    let shared = (0..=mode.share as usize).map(|n| (place + n) % ids.len());
    Some(shared.flat_map(|place| picked(Some(place))).collect())
}

/// Neighbouring queues, the same number for each consumer.
fn average(queues: usize, consumers: usize, place: usize) -> Vec<usize> {
    let (each, more) = (queues / consumers, queues % consumers);
    let first = place * each + place.min(more);
    let count = each + usize::from(place < more);
    (first..first + count).collect()
}

/// Every n-th queue, for n consumers.
fn by_circle(queues: usize, consumers: usize, place: usize) -> Vec<usize> {
    (place..queues).step_by(consumers).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queues(count: i32) -> Vec<MessageQueue> {
        (0..count).map(|n| MessageQueue::new("T", "b", n)).collect()
    }

    fn got(
        mode: ConsumeMode,
        strategy: &str,
        count: i32,
        ids: &[&str],
        own: &str,
    ) -> Option<Vec<i32>> {
        let ids: Vec<String> = ids.iter().map(|id| (*id).to_owned()).collect();
        let queues = assign(mode, strategy, &queues(count), &ids, own);
        queues.map(|queues| queues.iter().map(|q| q.queue_id).collect())
    }

    #[test]
    fn every_queue_has_its_consumer() {
        let pull = ConsumeMode {
            mode: MessageRequestMode::Pull,
            share: 0,
        };
        let ids = ["a", "b", "c"];
        assert_eq!(got(pull, "AVG", 8, &ids, "a"), Some(vec![0, 1, 2]));
        assert_eq!(got(pull, "AVG", 8, &ids, "c"), Some(vec![6, 7]));
        assert_eq!(got(pull, "AVG", 2, &ids, "c"), Some(vec![]));
        assert_eq!(
            got(pull, "AVG_BY_CIRCLE", 8, &ids, "b"),
            Some(vec![1, 4, 7])
        );
        assert_eq!(got(pull, "AVG", 8, &ids, "x"), Some(vec![]));
        assert_eq!(got(pull, "OTHER", 8, &ids, "a"), None);
    }

    #[test]
    fn popped_queues_are_shared() {
        let pop = |share| ConsumeMode {
            mode: MessageRequestMode::Pop,
            share,
        };
        let ids = ["a", "b", "c", "d"];
        assert_eq!(got(pop(0), "AVG", 8, &ids, "a"), Some(vec![-1]));
        assert_eq!(got(pop(3), "AVG", 8, &ids, "a"), Some(vec![-1]));
        assert_eq!(got(pop(1), "AVG", 8, &ids, "a"), Some(vec![0, 1, 2, 3]));
        assert_eq!(got(pop(1), "AVG", 8, &ids, "d"), Some(vec![6, 7, 0, 1]));
        assert_eq!(got(pop(1), "AVG", 2, &ids, "d"), Some(vec![1]));
    }
}
