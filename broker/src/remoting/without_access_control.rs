//! Requests at a replica whose file lacks the access control of its set. It forwards those that the leader can check and
//! serve, and refuses the others.

use std::sync::Arc;
use std::time::Duration;

use raftmq_broker_core::failure::Refusal;

use super::call::Call;
use super::requests::{AnswerSize, LostAnswer, RequestRow, RunsOn};
use super::{Door, external, forward};

/// The leader holds a poll for a minute at most, and answers it earlier if the client asks for that.
const LONGEST_POLL: Duration = Duration::from_secs(65);

impl Door {
    pub(super) fn leave_to_leader(
        self: &Arc<Self>,
        mut call: Call,
        row: &RequestRow,
        why: Refusal,
    ) {
        let replica = &self.set.replica;
        let is_poll = row.answer == AnswerSize::Poll;
        let follows = !replica.role().leads() && !replica.is_slave_without_master();
        call.is_repeatable = row.lost_answer == LostAnswer::Repeat;
        if follows && row.runs_on != RunsOn::Any {
            return forward::to_leader(self, call);
        }
        if follows && is_poll && call.pay_from(&self.pulls.waiting.account) {
            return forward::to_leader_within(self, call, LONGEST_POLL);
        }
        let channel = call.channel().clone();
        self.deny(call, why);
        // Its heartbeats are refused here, and only the end of its connection moves such a client to another replica.
        if self.is_external(&channel) {
            external::disconnect(self, &channel, "this replica lacks access control");
        }
    }
}
