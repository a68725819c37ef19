//! In a run with a standby at a second site, its link fails at times, and it must never get a vote.

use super::members::Operator;
use super::{Check, World};
use crate::sim::faults::Undo;

impl World {
    /// Cuts or slows the links between this host and all others for some seconds.
    pub(super) fn disturb_standby_link(&mut self, operator: &mut Operator, host: usize) {
        let length = operator.random.within(200, 6_000);
        let is_cut = operator.random.permille(500);
        let slow = operator.random.within(30_000, 400_000);
        tracing::info!(
            ms = self.now,
            host,
            length,
            is_cut,
            "the standby's link fails"
        );
        for other in (0..self.hosts.len()).filter(|other| *other != host) {
            for (from, to) in [(host, other), (other, host)] {
                match is_cut {
                    true => self.net.cut(from, to, true),
                    false => self.net.worsen(from, to, slow, 0),
                }
            }
        }
        operator.counts.standby_link_faults += 1;
        self.later(length, Undo::Network);
    }

    /// No log may have a membership in which the standby votes. It is found by its name, because the leader may have lost its mark.
    pub(super) fn check_standby(&self) -> Check {
        let Some(host) = self.common.standby() else {
            return Ok(());
        };
        let name = format!("n{host}");
        for membership in self.members().possible() {
            for (id, node) in &membership.nodes {
                if node.name == name && membership.votes(*id) {
                    return Err(format!("the standby {name} is a voter, as the node {id}"));
                }
            }
        }
        Ok(())
    }
}
