//! Decides from the voters' reports which one is clearly worse than the others. It has no I/O.
//!
//! All rules compare, so a fault or a load that all machines share marks none of them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use raftmq_proto::raft::{HealthReport, LinkReport, Symptom};

/// The fresh reports of the voters, by node id. A silent voter has none.
pub type Reports = BTreeMap<u64, HealthReport>;

/// Every link of a suspect needs so many bad probes, and so many times those of the worst link between its peers.
#[derive(Clone, Copy)]
struct Threshold {
    bad: u32,
    times: u32,
    /// A sick machine falls behind again and again, which must not end its verdict.
    excuses_catch_up: bool,
}

const BECOMES_SICK: Threshold = Threshold {
    bad: 7,
    times: 4,
    excuses_catch_up: true,
};
const STAYS_SICK: Threshold = Threshold {
    bad: 3,
    times: 2,
    excuses_catch_up: false,
};
/// A link that is down counts as so many bad probes, because it is clearly worse than one that is always slow.
const DOWN: u32 = 100;
/// The evidence must last for so long. After a partition, heartbeats may resume up to 3 s before the probes do.
const CONFIRMED_AFTER: Duration = Duration::from_secs(4);
const RECOVERED_AFTER: Duration = Duration::from_secs(10);

fn symptom(reports: &Reports, suspect: u64, threshold: Threshold) -> Option<Symptom> {
    let own = reports.get(&suspect)?;
    let peers = || reports.keys().copied().filter(|id| *id != suspect);
    if peers().count() == 0 || peers().any(|id| reports[&id].symptom() != Symptom::None) {
        return None;
    }
    if own.symptom() != Symptom::None {
        return Some(own.symptom());
    }
    let stands_out = |count: fn(&LinkReport) -> u32| {
        let one_way = |from: u64, to: u64| {
            let link = reports[&from].links.iter().find(|link| link.node_id == to);
            link.map_or(0, |link| if link.is_down { DOWN } else { count(link) })
        };
        let link = |a, b| one_way(a, b).max(one_way(b, a));
        let between_peers =
            peers().flat_map(|a| peers().filter(move |b| a < *b).map(move |b| link(a, b)));
        // With one peer, nobody can say which end of the link is at fault.
        between_peers.max().is_some_and(|worst| {
            let limit = threshold.bad.max(worst.saturating_mul(threshold.times));
            peers().all(|peer| link(suspect, peer) >= limit)
        })
    };
    let is_worst = stands_out(|link| link.bad_probes) || stands_out(LinkReport::very_bad_probes);
    let is_excused = own.is_catching_up && threshold.excuses_catch_up;
    (is_worst && !is_excused).then_some(Symptom::BadLinks)
}

/// Whether a voter would be found sick now, and is not merely waiting for its recovery.
pub fn is_evident(reports: &Reports, suspect: u64) -> bool {
    symptom(reports, suspect, BECOMES_SICK).is_some()
}

/// Two voters that cannot reach each other, although a third one reaches both. Neither of them is sick, but only under the third one do
/// all replicas get the log and serve clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CutLink {
    pub ends: [u64; 2],
    pub third: u64,
}

fn cut_link(reports: &Reports, leader: u64) -> Option<CutLink> {
    let down = |report: &HealthReport| {
        Vec::from_iter(
            report
                .links
                .iter()
                .filter(|link| link.is_down)
                .map(|link| link.node_id),
        )
    };
    let pairs = reports.iter().flat_map(|(id, report)| {
        down(report)
            .into_iter()
            .map(|peer| [peer.min(*id), peer.max(*id)])
    });
    let pairs = BTreeSet::from_iter(pairs);
    let ends = *pairs.first().filter(|_| pairs.len() == 1)?;
    // Under the third voter, one end first catches up. That must not hide the cut, or the leadership would return.
    if !ends.contains(&leader) {
        return ends
            .iter()
            .all(|id| reports.contains_key(id))
            .then_some(CutLink {
                ends,
                third: leader,
            });
    }
    let is_busy = |id| reports.get(id).is_some_and(|report| report.is_catching_up);
    let (third, _) = reports.iter().find(|(id, report)| {
        !ends.contains(id)
            && report
                .links
                .iter()
                .all(|link| !link.has_failed && link.bad_probes < BECOMES_SICK.bad)
    })?;
    (!ends.iter().any(is_busy)).then_some(CutLink {
        ends,
        third: *third,
    })
}

/// The state of one leadership.
#[derive(Default)]
pub struct Judge {
    /// A result that differs from the verdict, and since when it has.
    change: Option<(Option<u64>, Instant)>,
    cut_since: Option<(CutLink, Instant)>,
}

impl Judge {
    /// Returns the link that the reports have shown as cut for long enough.
    pub fn next_cut_link(
        &mut self,
        reports: &Reports,
        leader: u64,
        now: Instant,
    ) -> Option<CutLink> {
        let (before, cut) = (self.cut_since.take(), cut_link(reports, leader)?);
        let same = before.filter(|(before, _)| *before == cut);
        let (_, since) = *self.cut_since.insert(same.unwrap_or((cut, now)));
        (now >= since + CONFIRMED_AFTER).then_some(cut)
    }

    /// Returns the verdict that follows `sick`, which may be that of an earlier leader.
    pub fn next(
        &mut self,
        sick: Option<(u64, Symptom)>,
        reports: &Reports,
        now: Instant,
    ) -> Option<(u64, Symptom)> {
        let find = |id: u64, threshold| Some((id, symptom(reports, id, threshold)?));
        let id = |verdict: Option<(u64, Symptom)>| verdict.map(|(id, _)| id);
        let (found, wait) = match sick {
            Some((id, _)) => (find(id, STAYS_SICK), RECOVERED_AFTER),
            None => (
                reports.keys().find_map(|id| find(*id, BECOMES_SICK)),
                CONFIRMED_AFTER,
            ),
        };
        let same = self.change.take().filter(|(to, _)| *to == id(found));
        let since = same.map_or(now, |(_, since)| since);
        if id(found) == id(sick) || now >= since + wait {
            return found;
        }
        self.change = Some((id(found), since));
        sick
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `1>2:9` are nine bad probes from 1 to 2, with 20 the link is down, and a single one has just failed.
    /// `1:disk` hangs, `1:new` catches up, and `1:old` reports nothing. With `/7`, seven probes are very bad.
    fn reports(text: &str) -> Reports {
        let mut all = Reports::from_iter((1..=3).map(|id| (id, HealthReport::default())));
        for word in text.split_whitespace() {
            let (word, very_bad) = word.split_once('/').unwrap_or((word, ""));
            let (id, rest) = (word[..1].parse().unwrap(), &word[2..]);
            let report = all.get_mut(&id).unwrap();
            match rest {
                "disk" => report.set_symptom(Symptom::DiskHangs),
                "new" => report.is_catching_up = true,
                "old" => drop(all.remove(&id)),
                _ => report.links.push(LinkReport {
                    node_id: rest[..1].parse().unwrap(),
                    bad_probes: rest[2..].parse().unwrap(),
                    is_down: rest.ends_with("20"),
                    has_failed: rest.ends_with(":1"),
                    very_bad_probes: very_bad.parse().ok(),
                }),
            }
        }
        all
    }

    #[test]
    fn only_the_odd_one_out_is_sick() {
        for (text, sick) in [
            ("", None),
            ("2>1:8 3>1:9 2>3:2", Some(1)),
            ("1>2:20 1>3:20", Some(1)),
            ("1>2:20 1>3:20 2>3:19", Some(1)),
            ("2>1:6 3>1:20", None),
            ("1>2:20 2>1:20", None),
            ("2>1:11 3>1:11 3>2:3", None),
            ("2>1:15/9 3>1:15/8 3>2:9/1", Some(1)),
            ("2>1:15/9 3>1:15/8 3>2:9/3", None),
            ("1>2:20 2>3:20 3>1:20", None),
            ("2>1:20 3>1:20 1:new", None),
            ("2>1:20 3>1:20 1:old", None),
            ("2>1:20 1>3:20 3:old", None),
            ("2:disk", Some(2)),
            ("2:disk 3:old", Some(2)),
            ("2:disk 1:old 3:old", None),
            ("2:disk 3:disk", None),
            ("2:disk 2>1:20 3>1:20", Some(2)),
        ] {
            let found = (1..=3).filter(|id| is_evident(&reports(text), *id));
            assert_eq!(Vec::from_iter(found), Vec::from_iter(sick), "{text}");
        }
    }

    #[test]
    fn a_link_is_cut_only_if_a_third_voter_reaches_both_ends() {
        for (text, third) in [
            ("1>2:20 2>1:20", Some(3)),
            ("1>3:20 3:old", Some(2)),
            ("1>2:19 2>1:19", None),
            ("1>2:20 3>2:20 2:old", None),
            ("1>2:20 3>2:12", None),
            ("1>2:20 1>3:20", None),
            ("1>2:20 3:old", None),
            ("1>2:20 2:new", None),
            ("1>2:20 3>2:1 2:old", None),
            ("3>2:20 2:old", None),
            ("3>2:20 1>2:15 2:new", Some(1)),
        ] {
            let (mut judge, now) = (Judge::default(), Instant::now());
            assert_eq!(judge.next_cut_link(&reports(text), 1, now), None);
            let cut = judge.next_cut_link(&reports(text), 1, now + CONFIRMED_AFTER);
            assert_eq!(cut.map(|cut| cut.third), third, "{text}");
        }
    }

    #[test]
    fn a_verdict_begins_and_ends_only_with_lasting_evidence() {
        let (mut judge, mut sick, start) = (Judge::default(), None, Instant::now());
        let (bad, better) = ("2>1:9 3>1:9", "2>1:3 3>1:3 1:new");
        for (seconds, text, expected) in [
            (0, bad, None),
            (3, better, None),
            (4, bad, None),
            (7, bad, None),
            (8, bad, Some(1)),
            (9, "", Some(1)),
            (30, better, Some(1)),
            (31, "2:disk", Some(1)),
            (40, "2:disk", Some(1)),
            (41, "2:disk", None),
            (42, "2:disk", None),
            (46, "2:disk", Some(2)),
        ] {
            sick = judge.next(sick, &reports(text), start + Duration::from_secs(seconds));
            assert_eq!(sick.map(|(id, _)| id), expected, "after {seconds} s");
        }
    }
}
