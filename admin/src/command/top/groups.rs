//! The consumer groups that are behind, how fast that changes, and when it is over.

use std::collections::BTreeMap;
use std::time::Instant;

use raftmq_client::Admin;
use raftmq_client::admin::health::duration;
use serde::Serialize;

use super::sets::OfSet;
use crate::command::check::groups::Lags;

pub const HEADINGS: [&str; 4] = ["#Group", "#Behind", "#Change/s", "#Consumed in"];

/// The lag of each group at one moment.
pub struct Seen {
    pub at: Instant,
    pub behind: BTreeMap<String, i64>,
}

#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Behind {
    group: String,
    /// Messages that are not consumed.
    behind: i64,
    /// By how many that grows in a second. None: this is the first look.
    change_per_second: Option<f64>,
    /// None: it does not shrink, or that is not known.
    seconds_left: Option<u64>,
}

/// The lag of each group over all sets with a leader. None: none of them says.
pub async fn look(admin: &Admin, sets: &[OfSet]) -> Option<BTreeMap<String, i64>> {
    let (mut lags, mut is_known) = (Lags::default(), false);
    for addr in sets.iter().filter_map(|set| set.leader_addr.as_ref()) {
        // `check` says that it does not answer.
        is_known |= lags.read(admin, addr).await.is_ok();
    }
    is_known.then_some(lags.behind)
}

/// The groups that are most behind, the furthest first.
pub fn compare(before: Option<&Seen>, now: &Seen, most: usize) -> Vec<Behind> {
    let row = |(group, behind): (&String, &i64)| {
        let change = before.and_then(|before| {
            let seconds = now.at.duration_since(before.at).as_secs_f64();
            let known = before.behind.get(group)?;
            (seconds > 0.0).then(|| behind.saturating_sub(*known) as f64 / seconds)
        });
        let shrinks = change.filter(|change| *change < 0.0);
        Behind {
            group: group.clone(),
            behind: *behind,
            change_per_second: change,
            seconds_left: shrinks.map(|change| (*behind as f64 / -change).ceil() as u64),
        }
    };
    let behind = now.behind.iter().filter(|(_, behind)| **behind > 0);
    let mut rows: Vec<_> = behind.map(row).collect();
    rows.sort_by_key(|row| std::cmp::Reverse(row.behind));
    rows.truncate(most);
    rows
}

impl Behind {
    pub fn row(&self) -> [String; 4] {
        [
            self.group.clone(),
            self.behind.to_string(),
            match self.change_per_second {
                Some(change) => format!("{change:+.0}"),
                None => "-".to_owned(),
            },
            match (self.seconds_left, self.change_per_second) {
                (Some(seconds), _) => duration(seconds),
                (None, Some(_)) => "never, at this rate".to_owned(),
                (None, None) => "-".to_owned(),
            },
        ]
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_change_of_a_lag_says_when_it_is_over() {
        let start = Instant::now();
        let seen = |seconds, lags: [i64; 3]| Seen {
            at: start + Duration::from_secs(seconds),
            behind: ["a", "b", "c"]
                .map(str::to_owned)
                .into_iter()
                .zip(lags)
                .collect(),
        };
        let before = seen(0, [1_000, 10, 5]);
        let now = seen(2, [400, 500, 0]);
        let rows = compare(Some(&before), &now, 9);
        let rows: Vec<_> = rows.iter().map(Behind::row).collect();
        assert_eq!(
            rows,
            [
                ["b", "500", "+245", "never, at this rate"],
                ["a", "400", "-300", "2 s"]
            ]
        );
        assert_eq!(compare(None, &now, 1)[0].row(), ["b", "500", "-", "-"]);
        assert_eq!(
            (&duration(7_199)[..], &duration(900_000)[..]),
            ("119 min", "10 days")
        );
    }
}
