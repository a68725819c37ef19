//! A slave without its master says in its log how to go on.

use crate::members::pair;
use crate::shared::Shared;

/// The checks in a row without a master before the log says so. A slave that has just started has not heard it yet.
const PATIENT_CHECKS: u32 = 3;
/// The checks after which the log says it again.
const REMIND_CHECKS: u32 = 60;

/// Counts the checks in a row at which this replica heard no leader.
#[derive(Default)]
pub(super) struct Reminder(u32);

impl Reminder {
    /// Notes the result of a check, and logs the way out when that is due.
    pub(super) fn note(&mut self, shared: &Shared, hears_no_leader: bool) {
        self.0 = if hears_no_leader { self.0 + 1 } else { 0 };
        if self.0 % REMIND_CHECKS != PATIENT_CHECKS {
            return;
        }
        let Some(way_out) = pair::master_is_gone(shared) else {
            return;
        };
        match shared.policy.read().slave_id {
            Some(_) => tracing::warn!("{way_out}"),
            None => tracing::warn!(
                "brokerId=0 and a master's brokerRole do not make a slave the master; {way_out}"
            ),
        }
    }
}
