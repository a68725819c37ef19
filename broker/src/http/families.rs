//! Joins the metrics of several sets. Prometheus' text format wants all series of a metric together, after one TYPE line.

use std::collections::HashMap;

/// One metric: its HELP and TYPE lines, and its series.
#[derive(Default)]
struct Family<'a> {
    header: Vec<&'a str>,
    series: Vec<&'a str>,
}

/// One text with the series of all texts. Each metric keeps the place where it is first seen.
pub fn merge(texts: &[String]) -> String {
    let mut families: Vec<Family<'_>> = Vec::new();
    let mut places: HashMap<&str, usize> = HashMap::new();
    for text in texts {
        let (mut at, mut is_known) = (None, false);
        for line in text.lines().filter(|line| !line.is_empty()) {
            let comment = line
                .strip_prefix("# ")
                .and_then(|rest| rest.split_once(' '));
            let Some((_, about)) = comment else {
                if let Some(family) = at.and_then(|at: usize| families.get_mut(at)) {
                    family.series.push(line);
                }
                continue;
            };
            let name = about.split(' ').next().unwrap_or_default();
            let place = *places.entry(name).or_insert_with(|| {
                families.push(Family::default());
                families.len() - 1
            });
            if at != Some(place) {
                (at, is_known) = (Some(place), !families[place].header.is_empty());
            }
            if !is_known {
                families[place].header.push(line);
            }
        }
    }
    let mut merged = String::with_capacity(texts.iter().map(String::len).sum());
    for line in families
        .iter()
        .flat_map(|f| f.header.iter().chain(&f.series))
    {
        merged.push_str(line);
        merged.push('\n');
    }
    merged
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_metric_stands_once_with_the_series_of_all_sets() {
        let a = "# HELP sends Sends\n# TYPE sends counter\nsends{node_id=\"a\"} 1\n\n# TYPE term gauge\nterm{node_id=\"a\"} 7\n";
        let b = "# TYPE term gauge\nterm{node_id=\"b\"} 8\n\n# HELP sends Sends\n# TYPE sends counter\nsends{node_id=\"b\"} 2\n# TYPE only gauge\nonly 3\n";
        let merged = merge(&[a.to_owned(), b.to_owned()]);
        let expected = "# HELP sends Sends\n# TYPE sends counter\nsends{node_id=\"a\"} 1\nsends{node_id=\"b\"} 2\n\
                        # TYPE term gauge\nterm{node_id=\"a\"} 7\nterm{node_id=\"b\"} 8\n# TYPE only gauge\nonly 3\n";
        assert_eq!(merged, expected);
    }
}
