//! The replicas whose settings ask for one promise of the set. They decide for how long it holds.
//!
//! A file that lacks a setting can mean two things. The replica never had it, like a slave or a restored replica: then it
//! inherits the promise. Or an operator has taken the setting out: then the promise should end. Only the history tells them
//! apart, so the log keeps it by node id.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The holders of one promise, as the log has them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Holders {
    /// They asked for the promise when they last reported their settings. They may have left the set since.
    asking: BTreeSet<u64>,
    /// They asked for it earlier, and have reported other settings since.
    withdrawn: BTreeSet<u64>,
}

impl Holders {
    /// The promise ends when most holders have withdrawn. To wait for the last one would stop a set of three while that one
    /// restarts, because the other two may not serve without access control.
    pub(super) fn holds(&self) -> bool {
        self.asking.len() >= self.withdrawn.len()
    }

    /// The holders after these reports, which say whether a member asks for the promise. `None`: nothing is left of it.
    pub(super) fn after(
        mut self,
        reports: impl Iterator<Item = (u64, bool)>,
        members: &BTreeSet<u64>,
    ) -> Option<Self> {
        for (id, asks) in reports {
            if asks {
                self.withdrawn.remove(&id);
                self.asking.insert(id);
            } else if self.asking.remove(&id) {
                self.withdrawn.insert(id);
            }
        }
        let is_inherited = self.asking.is_disjoint(members);
        if is_inherited && !self.holds() {
            return None;
        }
        // Former members can withdraw nothing. They count only until a member takes their place.
        if !is_inherited {
            self.asking.retain(|id| members.contains(id));
        }
        self.withdrawn.retain(|id| members.contains(id));
        Some(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the promise holds after each round. A round has a letter for each node id: `y` asks, `n` does not, `?` is
    /// silent, and `-` is no member.
    fn holds(rounds: &[&str]) -> Vec<Option<bool>> {
        let mut holders = Some(Holders::default());
        let round = |round: &&str| {
            let ids = || (1..).zip(round.chars());
            let members = ids().filter(|(_, c)| *c != '-').map(|(id, _)| id).collect();
            let reports = ids().filter(|(_, c)| "yn".contains(*c));
            let reports = reports.map(|(id, c)| (id, c == 'y'));
            holders = holders.take()?.after(reports, &members);
            holders.as_ref().map(Holders::holds)
        };
        rounds.iter().map(round).collect()
    }

    const HOLDS: Option<bool> = Some(true);
    const ENDED: Option<bool> = Some(false);

    #[test]
    fn a_rolling_change_ends_a_promise_with_most_of_its_holders() {
        let rounds = ["yyy", "nyy", "n?y", "nny", "nn?", "nnn"];
        assert_eq!(holds(&rounds), [HOLDS, HOLDS, HOLDS, ENDED, ENDED, None]);
        assert_eq!(holds(&["yy", "ny", "nn"]), [HOLDS, HOLDS, None]);
        assert_eq!(holds(&["yyy", "nny", "yny"]), [HOLDS, ENDED, HOLDS]);
    }

    #[test]
    fn replicas_that_never_asked_end_nothing() {
        assert_eq!(holds(&["ynn", "?nn", "-nn", "---n"]), [HOLDS; 4]);
        assert_eq!(holds(&["ynn", "nnn"]), [HOLDS, None]);
    }

    #[test]
    fn an_inherited_promise_ends_with_the_member_that_has_taken_it_over() {
        let rounds = ["yyy", "---n", "---y", "---n"];
        assert_eq!(holds(&rounds), [HOLDS, HOLDS, HOLDS, None]);
    }

    #[test]
    fn a_successor_does_not_inherit_a_promise_that_has_ended() {
        assert_eq!(holds(&["yyy", "nny", "---n"]), [HOLDS, ENDED, None]);
    }
}
