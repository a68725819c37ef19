//! Messages with a priority. Each priority has a queue of its own, and pops take the most urgent messages first.

use raftmq_remoting::body::TopicConfig;

/// Attribute of a group: the share of its pops that take the most urgent messages first, percent. The other pops read the queues in
/// any order. Default 100.
pub const PRIORITY_FACTOR: &str = "priority.factor";

/// The queue of a priority: the number itself, or the last queue. None: the text is no number from 0 on.
pub fn queue_of(priority: &str, queues: i32) -> Option<i32> {
    let priority: i32 = priority.parse().ok()?;
    (priority >= 0).then(|| priority.min(queues - 1).max(0))
}

/// Whether a topic's messages are consumed by their priority.
pub fn is_by_priority(topic: &TopicConfig) -> bool {
    topic
        .attributes
        .get("message.type")
        .is_some_and(|kind| kind == "PRIORITY")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_priority_has_a_queue() {
        let queues = ["0", "3", "7", "2000000000", "-1", "x", ""].map(|p| queue_of(p, 8));
        let last = Some(7);
        assert_eq!(queues, [Some(0), Some(3), last, last, None, None, None]);
        assert_eq!(queue_of("5", 0), Some(0));
    }
}
