//! The result in sentences, with RocketMQ's names of the modes. Those on failures repeat `docs/durability.md`.

use raftmq_benches::interval::Finding;
use raftmq_benches::modes::figures::Figure;
use raftmq_benches::modes::table::ratio_text;
use raftmq_benches::page::number;
use serde::Serialize;

use super::floor::{Replica, Times};
use super::level::{Layout, Level};

#[derive(Serialize)]
pub struct Paragraph {
    pub text: String,
    pub items: Vec<String>,
}

impl From<String> for Paragraph {
    fn from(text: String) -> Self {
        let items = Vec::new();
        Self { text, items }
    }
}

/// What each synchronous level costs against `ASYNC_MASTER`. The figures have a value for each of the `levels`.
pub fn costs(levels: &[Level], figures: &[Figure]) -> Vec<Paragraph> {
    let column = |level| levels.iter().position(|other| *other == level);
    let (mut paragraphs, mut is_noisy) = (Vec::new(), false);
    for (level, name) in [
        (Level::Majority, "SYNC_MASTER"),
        (Level::All, "SYNC_MASTER with ackQuorum=all"),
    ] {
        let Some((sync, base)) = column(level).zip(column(Level::Leader)) else {
            continue;
        };
        let mut ratios = figures.iter().filter_map(|figure| figure.ratio(sync, base));
        is_noisy |= ratios.any(|ratio| ratio.finding() == Finding::TooNoisy || ratio.is_too_wide());
        paragraphs.push(Paragraph {
            text: format!(
                "What {name} costs here, against ASYNC_MASTER (with 95 % intervals of the factors):"
            ),
            items: figures
                .iter()
                .map(|figure| cost(figure, sync, base))
                .collect(),
        });
    }
    if paragraphs.is_empty() {
        let text = "The cost of SYNC_MASTER against ASYNC_MASTER was not measured: that needs --levels leader,majority.";
        paragraphs.push(text.to_owned().into());
    }
    if is_noisy {
        let text = "More --rounds, more --seconds or a quieter cluster reduce the noise.";
        paragraphs.push(text.to_owned().into());
    }
    paragraphs
}

fn cost(figure: &Figure, sync: usize, base: usize) -> String {
    let (name, unit) = figure.name.rsplit_once(", ").unwrap_or((&figure.name, ""));
    let values = figure.values[sync].zip(figure.values[base]);
    let Some((ratio, (with, without))) = figure.ratio(sync, base).zip(values) else {
        return format!("{name}: no result, because a round has no value");
    };
    let blank = if unit.starts_with('/') { "" } else { " " };
    let [with, without] =
        [with, without].map(|value| format!("{}{blank}{unit}", number(value.mean)));
    let text = ratio_text(Some(ratio));
    match ratio.finding() {
        Finding::Different if ratio.is_too_wide() => format!("{name}: a factor of {text}"),
        Finding::Different => format!("{name}: {with} instead of {without}, a factor of {text}"),
        Finding::Equal | Finding::TooNoisy => format!("{name}: {text}"),
    }
}

/// The part of that cost which the network and the disks cause.
pub fn floor(replicas: &[Replica], layout: Layout, is_sync_flush: bool) -> String {
    // No send waits for a standby.
    let awaited = || replicas.iter().filter(|replica| !replica.is_standby);
    let measured = |times: fn(&Replica) -> Option<Times>| {
        let all = || awaited().filter_map(times);
        let lowest = all().map(|times| times.lowest_ms).reduce(f64::min);
        let medians = || all().map(|times| times.median_ms);
        match (
            lowest,
            medians().reduce(f64::min),
            medians().reduce(f64::max),
        ) {
            (Some(lowest), Some(low), Some(high)) => {
                let [lowest, low, high] = [lowest, low, high].map(number);
                let range = if low == high {
                    low
                } else {
                    format!("{low} to {high}")
                };
                format!("{lowest} ms at best, {range} ms in the median")
            }
            _ if awaited().any(|replica| replica.is_reported) => "none was measured".to_owned(),
            _ => "not reported by these brokers".to_owned(),
        }
    };
    let network = match layout {
        Layout::Single => "a set with one replica waits for no round trip".to_owned(),
        _ => format!(
            "SYNC_MASTER waits for a round trip between replicas ({})",
            measured(|replica| replica.round_trip)
        ),
    };
    let disk = match is_sync_flush {
        true => "With SYNC_FLUSH, a send also waits for an fsync",
        false => "With ASYNC_FLUSH, no send waits for an fsync",
    };
    format!(
        "The floor: {network}. {disk} ({}).",
        measured(|replica| replica.fsync)
    )
}

/// The failures in which `SYNC_MASTER` loses less than `ASYNC_MASTER`, and those in which it does not.
pub fn savings(layout: Layout, is_sync_flush: bool) -> String {
    let saved = match layout {
        Layout::Single => {
            "nothing in a set with one replica. In both modes a killed broker loses no message, and a lost disk loses all"
        }
        Layout::Pair => {
            "no acknowledged message is lost with the master's disk, once you promote the slave. ASYNC_MASTER loses those \
             that the slave has not yet received. A killed broker loses nothing in either mode"
        }
        Layout::Elected => {
            "no acknowledged message is lost when a master is killed, loses power or loses its disk. ASYNC_MASTER then \
             loses the master's last messages"
        }
    };
    let power_cut = match (is_sync_flush, layout) {
        (true, Layout::Elected) => {
            "With SYNC_FLUSH, SYNC_MASTER also loses nothing when all machines lose power"
        }
        (true, _) => "With SYNC_FLUSH, neither mode loses a message in a power cut",
        (false, Layout::Single) => {
            "With ASYNC_FLUSH, both lose the last 0.5 s to 10 s in a power cut"
        }
        (false, _) => {
            "With ASYNC_FLUSH, both modes can lose the last 0.5 s to 10 s when a majority of the replicas loses power at once"
        }
    };
    format!("What SYNC_MASTER saves: {saved}. {power_cut}.")
}

#[cfg(test)]
mod tests {
    use raftmq_benches::modes::figures::Series;

    use super::*;

    #[test]
    fn sync_master_is_compared_with_async_master_in_any_order_of_the_levels() {
        let levels = [Level::Majority, Level::Leader];
        let series = levels.map(|level| Series {
            level,
            rounds: Vec::new(),
        });
        let figure = |name: &str, sync: &[f64], base: &[f64]| {
            Figure::new(name.to_owned(), &series, |series| match series.level {
                Level::Leader => Some(base.to_vec()),
                _ => Some(sync.to_vec()),
            })
        };
        let figures = [
            figure("p50, ms", &[3.0, 12.0], &[1.0, 4.0]),
            figure("p99, ms", &[1.0, 900.0], &[2.0, 2.0]),
            figure("rate, /s", &[500.0, 500.0], &[1000.0, 1000.0]),
            figure("failed, /s", &[], &[1.0, 1.0]),
        ];
        let paragraphs = costs(&levels, &figures);
        assert_eq!(
            paragraphs[0].items,
            [
                "p50: 6.00 ms instead of 2.00 ms, a factor of 3.00 (3.00 to 3.00)",
                "p99: too noisy",
                "rate: 500/s instead of 1 000/s, a factor of 0.50 (0.50 to 0.50)",
                "failed: no result, because a round has no value",
            ]
        );
        assert!(paragraphs[1].text.starts_with("More --rounds"));
        let without = costs(&[Level::Majority, Level::All], &figures);
        assert!(without[0].text.contains("was not measured"));
    }

    #[test]
    fn the_floor_leaves_out_a_standby_and_invents_nothing_for_older_brokers() {
        let replica = |ms: f64, is_standby| Replica {
            is_standby,
            is_reported: true,
            round_trip: Some(Times {
                count: 9,
                lowest_ms: ms - 0.5,
                median_ms: ms,
            }),
            ..Replica::default()
        };
        let replicas = [
            replica(1.5, false),
            replica(2.0, false),
            replica(80.0, true),
        ];
        let text = floor(&replicas, Layout::Elected, false);
        assert!(
            text.contains("(1.00 ms at best, 1.50 to 2.00 ms in the median)"),
            "{text}"
        );
        assert!(text.ends_with("(none was measured)."), "{text}");
        let text = floor(&[Replica::default()], Layout::Pair, true);
        assert_eq!(text.matches("not reported").count(), 2, "{text}");
    }
}
