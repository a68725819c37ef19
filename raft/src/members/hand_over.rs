//! When leadership is handed to the replica that [`leader_policy::preferred`] names.
//!
//! `preferredLeaderId` names that replica. Without it, the sets spread their leaders ([`Policy::rank`]): then the target's
//! process is asked first, so that it takes over one set at a time. A single set with slaves prefers its configured master. A
//! replica that lacks messages which the leader has, or that lacks the leader's disk space or its access to the tiered
//! store, gets no leadership in any of these ways.
//!
//! The waits keep leadership from a machine that keeps restarting, and from a replica that has not had the heartbeats of the
//! consumers yet. After a restart of the whole set the first leader is no better in either respect, until a consumer
//! announces itself. So it hands over at once, one time ([`Preferred::is_after_restart`]).

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::health::judge::CutLink;
use crate::log::lag::FollowerProgress;
use crate::log::role::{HandOver, Role};
use crate::members::leader_policy::{self, Preference};
use crate::options::{Member, Policy};

/// The replica has to keep up for so long before it gets the leadership.
const WELL_FOR: Duration = Duration::from_secs(10);
/// The same for a replica that nobody has named.
const WELL_FOR_BY_RANK: Duration = Duration::from_secs(30);
/// The same after a restart of the whole set.
const WELL_FOR_AFTER_RESTART: Duration = Duration::from_secs(1);
/// A first leader that has led for so long is known to clients, and has shown that its machine stays up.
pub const RESTART_WINDOW: Duration = Duration::from_secs(30);
/// Pause between two attempts to hand over.
const BETWEEN_ATTEMPTS: Duration = Duration::from_secs(60);
/// Pause after the target's process has asked to wait.
const ASK_AGAIN: Duration = Duration::from_secs(3);
/// With a lag up to this, a replica keeps up.
const WELL_LAG: Duration = Duration::from_millis(200);
/// A replica that was silent for longer does not keep up.
const WELL_SILENCE: Duration = Duration::from_secs(1);

/// Decides when to hand over.
#[derive(Default)]
pub struct Preferred {
    /// The replica that should lead, and since when it has kept up.
    well_since: Option<(u64, Instant)>,
    /// The node id of the sick voter.
    pub sick: Option<u64>,
    pub cut_link: Option<CutLink>,
    /// When the probation of a voter ends, by node id.
    pub probations: BTreeMap<u64, Instant>,
    tried: Option<Instant>,
    /// When and why the target asked to wait.
    put_off: Option<(Instant, String)>,
    /// Which replica was last asked for its log and its disk, and when.
    asked: Option<(u64, Instant)>,
    /// Why that replica would not keep the leadership.
    pub unfit: Option<&'static str>,
    /// This replica is the first leader that it has known since its restart, has led for less than [`RESTART_WINDOW`], and
    /// has no consumers of its own.
    pub is_after_restart: bool,
}

/// Leadership can be handed over now.
pub struct Due {
    /// To this replica.
    pub to: Member,
    /// An operator has named it, or clients need it: only a drain delays the transfer.
    pub is_named: bool,
}

/// Why a follower does not keep up.
fn unwell(progress: Option<&FollowerProgress>) -> Option<String> {
    let Some(progress) = progress else {
        return Some("is not replicated to".to_owned());
    };
    if progress.silent_for() >= WELL_SILENCE {
        return Some("does not answer".to_owned());
    }
    let lag = progress.lag;
    (lag >= WELL_LAG).then(|| format!("lags by {} ms", lag.as_millis()))
}

impl Preferred {
    /// What happens next, and whether it is due now. `progress` is that of the other members.
    pub fn next(
        &mut self,
        policy: &Policy,
        role: &Role,
        progress: &BTreeMap<u64, FollowerProgress>,
        now: Instant,
    ) -> (HandOver, Option<Due>) {
        let wanted =
            leader_policy::preferred(policy, role, self.cut_link).and_then(|(to, preference)| {
                match to.node_id == role.me.node_id {
                    true => Err(format!("{} should lead, and does", to.name)),
                    false => Ok((to.clone(), preference)),
                }
            });
        let (to, preference) = match wanted {
            Ok(wanted) => wanted,
            Err(why) => {
                self.well_since = None;
                return (HandOver::none(why), None);
            }
        };
        let (progress, is_sick) = (progress.get(&to.node_id), self.sick == Some(to.node_id));
        if let Some(why) = is_sick
            .then(|| "is sick".to_owned())
            .or_else(|| unwell(progress))
        {
            self.well_since = None;
            let why = format!("{} should lead, and {why}", to.name);
            return (HandOver::none(why), None);
        }
        let since = match self.well_since {
            Some((id, since)) if id == to.node_id => since,
            _ => now,
        };
        self.well_since = Some((to.node_id, since));
        if !role.settled {
            let why = format!(
                "{} should lead, and a change of the members is not finished",
                to.name
            );
            return (HandOver::none(why), None);
        }
        let patience = match preference {
            Preference::ReachesAll => Duration::ZERO,
            _ if self.is_after_restart => WELL_FOR_AFTER_RESTART,
            Preference::Named => WELL_FOR,
            Preference::Rank => WELL_FOR_BY_RANK,
        };
        let tried = self.tried.map(|at| at + BETWEEN_ATTEMPTS);
        let put_off = self.put_off.as_ref().map(|(at, _)| *at + ASK_AGAIN);
        // Across a cut link no other voter can serve all clients.
        let probation = (self.probations.get(&to.node_id).copied())
            .filter(|_| preference != Preference::ReachesAll);
        let due_at = [Some(since + patience), probation, tried, put_off];
        let due_at = due_at.into_iter().flatten().max().unwrap_or(now);
        let why = match &self.put_off {
            Some((_, why)) => format!("{} should lead, and {why}: it is asked again", to.name),
            None => format!(
                "{} should lead and keeps up{}: it gets the leadership in {} s",
                to.name,
                probation.map_or("", |_| ", but has failed repeatedly"),
                due_at.saturating_duration_since(now).as_secs()
            ),
        };
        let next = HandOver {
            to: Some(to.clone()),
            why,
        };
        let is_named = preference != Preference::Rank;
        let due = (now >= due_at).then_some(Due { to, is_named });
        (next, due)
    }

    /// Whether it is time to ask the target for its log and its disk, and to renew [`Self::unfit`].
    pub fn asks_for_log(&mut self, to: &Member, now: Instant) -> bool {
        let is_known = |(id, at)| id == to.node_id && now < at + ASK_AGAIN;
        let asks = !self.asked.is_some_and(is_known);
        if asks {
            self.asked = Some((to.node_id, now));
        }
        asks
    }

    /// The target asked to wait.
    pub fn put_off(&mut self, why: String, now: Instant) {
        self.put_off = Some((now, why));
    }

    /// Leadership is handed over now. It may fail.
    pub fn try_now(&mut self, now: Instant) {
        self.tried = Some(now);
        self.put_off = None;
    }

    /// The target has refused, and nothing has changed. One that has just started may lead a moment later.
    pub fn refused(&mut self, now: Instant) {
        if self.is_after_restart {
            self.tried = None;
            self.put_off("is not ready".to_owned(), now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn role(settled: bool) -> Role {
        let member = |node_id, name: &str| Member {
            node_id,
            name: name.to_owned(),
            ..Member::default()
        };
        let members = vec![
            member(1, "n0"),
            member(2, "n2"),
            member(3, "n1"),
            member(4, "n3"),
        ];
        Role {
            me: members[0].clone(),
            members,
            voters: vec![1, 2, 3],
            settled,
            ..Role::default()
        }
    }

    fn keeps_up(lag_ms: u64) -> BTreeMap<u64, FollowerProgress> {
        let progress = FollowerProgress {
            matched: 1,
            lag_messages: 0,
            lag: Duration::from_millis(lag_ms),
            contact: Some(Duration::ZERO),
        };
        [2, 3, 4].map(|id| (id, progress)).into()
    }

    fn policy(name: &str, rank: Option<usize>) -> Policy {
        Policy {
            preferred_leader: (!name.is_empty()).then(|| name.to_owned()),
            rank,
            ..Policy::default()
        }
    }

    #[test]
    fn a_named_replica_waits_until_it_was_well_for_a_while_and_is_not_tried_at_once_again() {
        let (mut preferred, start) = (Preferred::default(), Instant::now());
        let mut due = |well, s| {
            let now = start + Duration::from_secs(s);
            let progress = keeps_up(if well { 0 } else { 500 });
            let (_, due) = preferred.next(&policy("n1", Some(0)), &role(true), &progress, now);
            if due.is_some() {
                preferred.try_now(now);
            }
            due.is_some_and(|due| due.is_named && due.to.name == "n1")
        };
        assert!(!due(true, 0));
        assert!(!due(true, 9));
        assert!(!due(false, 10), "it was not well");
        assert!(!due(true, 11));
        assert!(due(true, 21));
        assert!(!due(true, 22), "tried a moment ago");
        assert!(!due(true, 80));
        assert!(due(true, 81));
    }

    #[test]
    fn a_probation_does_not_keep_the_third_voter_from_leading_across_a_cut_link() {
        let now = Instant::now();
        let mut preferred = Preferred {
            cut_link: Some(CutLink {
                ends: [1, 2],
                third: 3,
            }),
            probations: [(3, now + Duration::from_secs(120))].into(),
            ..Preferred::default()
        };
        let (_, due) = preferred.next(&policy("", Some(0)), &role(true), &keeps_up(0), now);
        assert!(due.is_some_and(|due| due.to.node_id == 3));
    }

    #[test]
    fn without_a_name_the_number_of_the_set_chooses_among_the_voters_by_name() {
        let next = |policy: &Policy, role: &Role, lag_ms| {
            let mut preferred = Preferred::default();
            let (next, _) = preferred.next(policy, role, &keeps_up(lag_ms), Instant::now());
            (next.to.map(|to| to.name).unwrap_or_default(), next.why)
        };
        let (role, moving) = (role(true), role(false));
        let chosen = |rank| next(&policy("", Some(rank)), &role, 0).0;
        assert_eq!([0, 1, 2, 3, 4].map(chosen), ["", "n1", "n2", "", "n1"]);
        let why = |policy, role, lag_ms| {
            let (to, why) = next(&policy, role, lag_ms);
            assert_eq!(to, "", "{why}");
            why
        };
        assert_eq!(why(policy("", None), &role, 0), "no replica is preferred");
        assert_eq!(
            why(policy("", Some(3)), &role, 0),
            "n0 should lead, and does"
        );
        assert!(why(policy("n3", Some(1)), &role, 0).contains("names no voter"));
        assert!(
            why(policy("", Some(1)), &role, 300).contains("n1 should lead, and lags by 300 ms")
        );
        assert!(why(policy("", Some(1)), &moving, 0).contains("change of the members"));
    }

    #[test]
    fn a_replica_by_rank_is_well_for_longer_and_may_ask_to_wait() {
        let (mut preferred, start) = (Preferred::default(), Instant::now());
        let at = |s| start + Duration::from_secs(s);
        let by_rank = policy("", Some(1));
        let next = |preferred: &mut Preferred, s| {
            preferred.next(&by_rank, &role(true), &keeps_up(0), at(s))
        };
        assert!(next(&mut preferred, 0).1.is_none());
        let (shown, due) = next(&mut preferred, 18);
        assert!(
            due.is_none() && shown.why.ends_with("in 12 s"),
            "{}",
            shown.why
        );
        assert!(next(&mut preferred, 30).1.is_some_and(|due| !due.is_named));
        preferred.put_off("has just started".to_owned(), at(30));
        let (shown, due) = next(&mut preferred, 32);
        assert!(due.is_none() && shown.why.contains("has just started"));
        assert!(next(&mut preferred, 33).1.is_some());
    }
}
