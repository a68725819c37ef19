//! Counters and histograms whose labels come from clients, in Prometheus' text format. The recorder of the `metrics` crate
//! cannot bound such series or forget them, and keeps every sample of a histogram until the next scrape.

use std::collections::HashMap;
use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};

use ahash::RandomState;
use parking_lot::RwLock;

use super::explained::help;

/// Series of one metric. Further ones are counted together, with [`OTHERS`] for each label.
pub const MAX_SERIES: usize = 10_000;

/// No topic or group can have this name.
pub const OTHERS: &str = "*";

/// No label's value has this character.
const SEPARATOR: &str = "\0";

/// The metrics that show one kind of event.
pub struct Family {
    pub labels: &'static [&'static str],
    /// The counter of events.
    pub count: Option<&'static str>,
    /// The counter of their amounts, such as bytes.
    pub sum: Option<&'static str>,
    /// The histogram of their amounts, and its upper bounds.
    pub histogram: Option<(&'static str, &'static [u64])>,
}

impl Family {
    pub const fn counter(name: &'static str, labels: &'static [&'static str]) -> Self {
        Self {
            labels,
            count: Some(name),
            sum: None,
            histogram: None,
        }
    }

    pub const fn histogram(
        name: &'static str,
        labels: &'static [&'static str],
        bounds: &'static [u64],
    ) -> Self {
        Self {
            labels,
            count: None,
            sum: None,
            histogram: Some((name, bounds)),
        }
    }

    fn bounds(&self) -> &'static [u64] {
        self.histogram.map_or(&[], |(_, bounds)| bounds)
    }
}

struct Counts {
    sum: AtomicU64,
    /// Events by the first bound that their amount does not exceed. The last one is for all greater amounts.
    buckets: Box<[AtomicU64]>,
}

/// The series of one [`Family`].
pub struct Series {
    family: Family,
    counts: RwLock<HashMap<String, Counts, RandomState>>,
}

impl From<Family> for Series {
    fn from(family: Family) -> Self {
        Self {
            family,
            counts: RwLock::default(),
        }
    }
}

impl Series {
    /// Counts events that have this amount together. `values` are those of the family's labels.
    pub fn add(&self, values: &[&str], events: u64, amount: u64) {
        let bounds = self.family.bounds();
        let bucket = bounds.partition_point(|bound| *bound < amount / events.max(1));
        let add = |counts: &Counts| {
            counts.buckets[bucket].fetch_add(events, Ordering::Relaxed);
            counts.sum.fetch_add(amount, Ordering::Relaxed);
        };
        let mut key = values.join(SEPARATOR);
        let all = self.counts.read();
        if all.len() >= MAX_SERIES && !all.contains_key(&key) {
            key = vec![OTHERS; values.len()].join(SEPARATOR);
        }
        if let Some(counts) = all.get(&key) {
            return add(counts);
        }
        drop(all);
        add(self.counts.write().entry(key).or_insert_with(|| Counts {
            sum: AtomicU64::new(0),
            buckets: (0..=bounds.len()).map(|_| AtomicU64::new(0)).collect(),
        }));
    }

    /// Removes the series with a label of whose name and value `exists` says false.
    pub fn retain(&self, exists: impl Fn(&str, &str) -> bool) {
        self.counts.write().retain(|key, _| {
            let mut labels = self.family.labels.iter().zip(key.split(SEPARATOR));
            labels.all(|(name, value)| value == OTHERS || exists(name, value))
        });
    }

    /// Appends all series. `label_text` gets the labels of a series, and returns them with any others, as they stand between the
    /// braces. A counter without any series has one without labels of its own, so that a query finds it from the start.
    pub fn render(&self, text: &mut String, label_text: impl Fn(&[(&str, &str)]) -> String) {
        let load = |number: &AtomicU64| number.load(Ordering::Relaxed);
        let rows = self.counts.read();
        let copies = rows.iter().map(|(key, counts)| {
            let buckets: Vec<u64> = counts.buckets.iter().map(load).collect();
            (key.clone(), buckets, load(&counts.sum))
        });
        let mut copies: Vec<_> = copies.collect();
        drop(rows);
        for (key, ..) in &mut copies {
            let names = self.family.labels.iter().copied();
            *key = label_text(&names.zip(key.split(SEPARATOR)).collect::<Vec<_>>());
        }
        for (name, is_sum) in [(self.family.count, false), (self.family.sum, true)] {
            let Some(name) = name else { continue };
            header(text, name, "counter");
            if copies.is_empty() {
                let _ = writeln!(text, "{name}{{{}}} 0", label_text(&[]));
            }
            for (labels, buckets, sum) in &copies {
                let value = if is_sum { *sum } else { buckets.iter().sum() };
                let _ = writeln!(text, "{name}{{{labels}}} {value}");
            }
        }
        let Some((name, bounds)) = self.family.histogram.filter(|_| !copies.is_empty()) else {
            return;
        };
        header(text, name, "histogram");
        for (labels, buckets, sum) in &copies {
            // Queries compare `le` as text, and RocketMQ writes a decimal place.
            let bounds = bounds.iter().map(|bound| format!("{bound}.0"));
            let mut count = 0;
            for (bound, events) in bounds.chain(["+Inf".to_owned()]).zip(buckets) {
                count += events;
                let _ = writeln!(text, "{name}_bucket{{{labels},le=\"{bound}\"}} {count}");
            }
            let _ = writeln!(text, "{name}_sum{{{labels}}} {sum}");
            let _ = writeln!(text, "{name}_count{{{labels}}} {count}");
        }
    }
}

/// Appends the HELP and TYPE lines of a metric.
pub fn header(text: &mut String, name: &str, metric_type: &str) {
    let help = help(name);
    let _ = writeln!(text, "# HELP {name} {help}\n# TYPE {name} {metric_type}");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rendered(series: &Series) -> String {
        let mut text = String::new();
        series.render(&mut text, |labels| {
            labels.iter().map(|(_, value)| *value).collect()
        });
        text
    }

    #[test]
    fn series_are_bounded_and_forgotten() {
        let series = Series::from(Family {
            sum: Some("bytes"),
            ..Family::counter("sends", &["topic"])
        });
        assert!(rendered(&series).contains("\nsends{} 0\n"));
        for n in 0..MAX_SERIES + 5 {
            series.add(&[&format!("t{n}")], 1, 10);
        }
        series.add(&["t0"], 2, 20);
        let text = rendered(&series);
        assert_eq!(text.matches("\nsends{").count(), MAX_SERIES + 1);
        assert!(text.contains("\nbytes{t0} 30\n") && text.contains("\nbytes{*} 50\n"));
        series.retain(|_, topic| topic == "t0");
        series.add(&["new"], 1, 10);
        let count = rendered(&series).matches("\nsends{").count();
        assert_eq!(count, 3, "t0, new, others");
    }

    #[test]
    fn a_bound_belongs_to_its_bucket() {
        let series = Series::from(Family::histogram("size", &["topic"], &[10, 100]));
        series.add(&["t"], 2, 20);
        series.add(&["t"], 1, 11);
        series.add(&["t"], 1, 101);
        let expected = "size_bucket{t,le=\"10.0\"} 2\nsize_bucket{t,le=\"100.0\"} 3\n\
            size_bucket{t,le=\"+Inf\"} 4\nsize_sum{t} 132\nsize_count{t} 4\n";
        assert!(rendered(&series).ends_with(expected));
    }
}
