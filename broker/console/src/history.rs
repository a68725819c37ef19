//! The last hours, for charts that have a line when somebody opens them: the cluster's rates, and the lag of groups and topics.
//!
//! Every replica counts what it stores and gives out, and the parts are added. A replica that does not answer may have led until
//! the present leader was elected, and one that has restarted has lost its part. Points of those times have the sum of the
//! others, and are marked as incomplete.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use raftmq_broker_core::admin::replica::{AskCourse, CoursePoint};
use raftmq_broker_core::admin::views::lags::{self, AskLags};
use raftmq_broker_core::admin::views::values::{Big, Known, answers};
use raftmq_remoting::clock::machine_ms;

use super::ANSWER;
use super::asked::{Asked, Reply};
use super::cluster;
use super::reply::Problem;

/// Time between two points, ms.
const STEP: i64 = 10_000;
const POINTS: i64 = 360;

answers! {
    /// A point of the chart; null: not known then.
    pub struct HistoryPoint {
        at: Big,
        in_per_second: Option<f64>,
        out_per_second: Option<f64>,
        /// False: the part of a replica is missing, so the real rates may be higher.
        complete: bool,
    }

    /// The last hour.
    pub struct History {
        step_ms: Big,
        as_of: Big,
        points: Vec<HistoryPoint>,
    }
}

/// The samples of a replica by step. Samples are taken every step, and not at its very beginning: a step without one is as the
/// one before, and of two the later counts.
fn steps(course: &[CoursePoint]) -> BTreeMap<i64, (f64, f64)> {
    let mut steps = BTreeMap::new();
    for point in course {
        steps.insert(point.at / STEP, (point.stored, point.given));
    }
    let ends = steps
        .keys()
        .next()
        .copied()
        .zip(steps.keys().next_back().copied());
    let (first, last) = ends.unwrap_or((0, -1));
    let mut before = (0.0, 0.0);
    for nth in first..=last {
        before = *steps.entry(nth).or_insert(before);
    }
    steps
}

/// GET /history
pub async fn last_hour(asked: Asked) -> Result<Reply, Problem> {
    let (told, missing) = cluster::all(&asked.console, &asked.viewer).await?;
    let now = machine_ms();
    let mut all = Vec::new();
    // Sums are complete from here on.
    let mut complete_from = if missing.is_empty() { 0 } else { i64::MAX };
    for one in &told {
        let Some(line) = asked.console.line(&one.status.set).await else {
            continue;
        };
        let replicas = one.status.replicas.iter();
        let courses =
            replicas.map(|replica| line.ask_at(replica, &asked.viewer, &AskCourse {}, ANSWER));
        for course in join_all(courses).await {
            let Ok(course) = course else {
                let since = cluster::set_view(one).leader_since;
                complete_from = complete_from.max(match since {
                    Known::Value(Some(since)) => since.0,
                    _ => i64::MAX,
                });
                continue;
            };
            all.push(course);
        }
    }
    Reply::json(&History {
        step_ms: Big(STEP),
        as_of: Big(now),
        points: points(&all, complete_from, now),
    })
}

/// The sums of the replicas that have answered.
fn points(courses: &[Vec<CoursePoint>], mut complete_from: i64, now: i64) -> Vec<HistoryPoint> {
    let mut sums: BTreeMap<i64, (f64, f64)> = BTreeMap::new();
    for course in courses {
        let steps = steps(course);
        let first = steps.keys().next().map_or(now, |nth| nth * STEP);
        complete_from = complete_from.max(first);
        for (nth, (stored, given)) in steps {
            let sum = sums.entry(nth).or_default();
            sum.0 += stored;
            sum.1 += given;
        }
    }
    let newest = now / STEP;
    let points = (newest - POINTS + 1..newest).map(|nth| {
        let sum = sums.get(&nth);
        HistoryPoint {
            at: Big(nth * STEP),
            in_per_second: sum.map(|(stored, _)| *stored),
            out_per_second: sum.map(|(_, given)| *given),
            complete: sum.is_some() && nth * STEP >= complete_from,
        }
    });
    points.collect()
}

answers! {
    /// How far a group or a topic was behind; null: not known then.
    pub struct PastLag {
        at: Big,
        lag: Option<Big>,
        /// False: the part of a set is missing, so the real lag may be higher.
        complete: bool,
    }

    /// The last three hours.
    pub struct LagHistory {
        step_ms: Big,
        as_of: Big,
        points: Vec<PastLag>,
    }
}

/// GET /groups/{group}/history
pub async fn of_group(asked: Asked) -> Result<Reply, Problem> {
    let group = Some(asked.name().to_owned());
    lags(&asked, AskLags { group, topic: None }).await
}

/// GET /topics/{topic}/history
pub async fn of_topic(asked: Asked) -> Result<Reply, Problem> {
    let topic = Some(asked.name().to_owned());
    lags(&asked, AskLags { group: None, topic }).await
}

/// The sums over all sets. A minute in which one of them knows nothing is incomplete.
async fn lags(asked: &Asked, question: AskLags) -> Result<Reply, Problem> {
    let lines = asked.console.lines().await;
    let told = lines
        .iter()
        .map(|line| line.ask_led(&asked.viewer, &question));
    let mut sets: Vec<BTreeMap<i64, Option<i64>>> = Vec::new();
    for answer in join_all(told).await {
        let points = match answer {
            Ok(points) => points,
            Err(problem) if problem.is_silence() => Vec::new(),
            Err(problem) => return Err(problem),
        };
        let steps = points
            .iter()
            .map(|point| (point.at / lags::STEP, point.lag));
        sets.push(steps.collect());
    }
    let now = machine_ms();
    let newest = now / lags::STEP;
    let steps = newest - lags::POINTS as i64 + 1..=newest;
    let points = steps.map(|nth| past_lag(&sets, nth));
    // A chart begins with the first number.
    let points = points.skip_while(|point| point.lag.is_none());
    Reply::json(&LagHistory {
        step_ms: Big(lags::STEP),
        as_of: Big(now),
        points: points.collect(),
    })
}

/// The sum at one step. A set that says that the lag cannot be known, as of a broadcasting group, makes the sum unknown.
fn past_lag(sets: &[BTreeMap<i64, Option<i64>>], nth: i64) -> PastLag {
    let parts: Vec<Option<i64>> = sets
        .iter()
        .filter_map(|set| set.get(&nth).copied())
        .collect();
    let sum: Option<i64> = parts.iter().copied().sum();
    let sum = sum.filter(|_| !parts.is_empty());
    PastLag {
        at: Big(nth * lags::STEP),
        lag: sum.map(Big),
        complete: sum.is_some() && parts.len() == sets.len(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_stay_when_a_replica_is_gone_or_has_restarted() {
        let since = |first: i64| -> Vec<CoursePoint> {
            let point = |nth| CoursePoint {
                at: nth * STEP,
                stored: 1.0,
                given: 0.0,
            };
            (first..1_000).map(point).collect()
        };
        let last_two = |courses: &[Vec<CoursePoint>], complete_from| -> Vec<_> {
            let points = points(courses, complete_from, 1_000 * STEP);
            let points = points[points.len() - 2..].iter();
            points
                .map(|one| (one.in_per_second, one.complete))
                .collect()
        };
        let gone = last_two(&[since(0)], 999 * STEP);
        assert_eq!(gone, [(Some(1.0), false), (Some(1.0), true)]);
        let restarted = last_two(&[since(0), since(999)], 0);
        assert_eq!(restarted, [(Some(1.0), false), (Some(2.0), true)]);
    }

    #[test]
    fn the_lag_of_the_other_sets_is_shown_as_incomplete() {
        let sets = [
            BTreeMap::from([(1, Some(5)), (2, Some(5)), (3, Some(5))]),
            BTreeMap::from([(2, Some(2)), (3, None)]),
        ];
        let points = [0, 1, 2, 3].map(|nth| past_lag(&sets, nth));
        let points = points.map(|point| (point.lag.map(|lag| lag.0), point.complete));
        let wanted = [
            (None, false),
            (Some(5), false),
            (Some(7), true),
            (None, false),
        ];
        assert_eq!(points, wanted);
    }

    #[test]
    fn every_step_has_one_value() {
        let point = |at, stored| CoursePoint {
            at,
            stored,
            given: 0.0,
        };
        // The second sample came a moment too early for its step.
        let course = [(10_001, 1.0), (19_999, 2.0), (30_001, 3.0)].map(|(at, n)| point(at, n));
        let steps: Vec<(i64, f64)> = steps(&course)
            .into_iter()
            .map(|(nth, (n, _))| (nth, n))
            .collect();
        assert_eq!(steps, [(1, 2.0), (2, 2.0), (3, 3.0)]);
        assert!(super::steps(&[]).is_empty());
    }
}
