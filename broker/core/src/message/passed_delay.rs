//! The delay that a delivered timer has behind it. It does not begin again when an application sends the message on with all its
//! properties. An application may also set a new delay on that message, and this one must count.

use bytes::Bytes;
use raftmq_remoting::message::properties as prop;
use raftmq_remoting::names::is_retry_topic;

use super::properties::{Timer, rebuild};

/// The properties of a send to `topic`, without its passed delay. None: it has none.
///
/// The begin of the delay is dropped with it, so that every delay which is set at a later hop is a new one.
pub(crate) fn remove(sent: &[u8], topic: &str) -> Option<Bytes> {
    let time = |name| prop::get(sent, name)?.parse::<i64>().ok();
    let waited_ms = time(prop::TIMER_OUT_MS)?.checked_sub(time(prop::TIMER_ENQUEUE_MS)?)?;
    let from = prop::get(sent, prop::REAL_TOPIC)?;
    // A retry arrives without its delay. And a consumer that puts a message back into its topic wants to see it later.
    let is_dead_letter = prop::get(sent, prop::RETRY_TOPIC).is_some();
    if is_retry_topic(from) || from == topic && !is_dead_letter {
        return None;
    }
    let has_passed = |name: &&str| {
        let timer = prop::get(sent, name).and_then(|value| Timer::of(name, value));
        timer.and_then(Timer::delay_ms) == Some(waited_ms)
    };
    let delays = [prop::TIMER_DELAY_SEC, prop::TIMER_DELAY_MS];
    let passed = delays.into_iter().find(has_passed)?;
    Some(rebuild(sent, &[passed, prop::TIMER_ENQUEUE_MS], &[]))
}
