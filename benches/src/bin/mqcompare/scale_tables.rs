//! The figures of `mqscale` on the page: a table for each dimension, with a column for each system and size.

use std::collections::BTreeSet;

use raftmq_benches::page::{each, html_table};
use raftmq_benches::scale::Figure;
use raftmq_testbed::chart::escaped;

const NOTE: &str = "From benches/scale, with 1000 steady sends a second beside each load. Each of RaftMQ's three machines holds \
    a replica of three sets. RocketMQ has three masters with RocksDB consume queues and no slaves, so each holds a third of that. \
    ✗ marks a figure that misses RaftMQ's goal. The goals shown are those of the largest size.";

/// Empty without figures.
pub fn html(figures: &[Figure]) -> String {
    if figures.is_empty() {
        return String::new();
    }
    let commits = escaped(&distinct(figures.iter().map(|f| &*f.commit)).join(", "));
    let mut html = format!("<h2>Production size</h2>\n<p>{NOTE} Commit {commits}.</p>\n");
    for dimension in distinct(figures.iter().map(|f| &*f.case.dimension)) {
        html += &each("h3", &[dimension]);
        html += &table(&Vec::from_iter(
            figures.iter().filter(|f| f.case.dimension == dimension),
        ));
    }
    html
}

fn table(figures: &[&Figure]) -> String {
    let column = |f: &Figure| (f.case.size, format!("{}, {}", f.case.system, f.case.size));
    let columns = BTreeSet::from_iter(figures.iter().map(|f| column(f)));
    let mut titles = vec!["figure", "goal"];
    titles.extend(columns.iter().map(|(_, title)| title.as_str()));
    let row = |name: &str| {
        let row = || figures.iter().filter(|f| f.name == name);
        let mut cells = Vec::from_iter(row().max_by_key(|f| f.case.size).map(|f| f.goal_text()));
        cells.extend(
            columns
                .iter()
                .map(|wanted| match row().find(|f| column(f) == *wanted) {
                    Some(figure) if figure.passes() => figure.value_text(),
                    Some(figure) => format!("{} ✗", figure.value_text()),
                    None => String::new(),
                }),
        );
        each("th", &[name]) + &each("td", &cells)
    };
    let rows = distinct(figures.iter().map(|f| &*f.name))
        .into_iter()
        .map(row);
    let errors = figures.iter().filter_map(|f| {
        Some(format!(
            "{}, {}: {}",
            column(f).1,
            f.name,
            f.error.as_ref()?
        ))
    });
    format!(
        "{}<ul>{}</ul>\n",
        html_table("figures", &titles, rows),
        each("li", &Vec::from_iter(errors))
    )
}

/// In the order of their first appearance.
fn distinct<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let mut seen = BTreeSet::new();
    texts.filter(|text| seen.insert(*text)).collect()
}

#[cfg(test)]
mod tests {
    use raftmq_benches::scale::{Case, Goal};

    use super::*;

    #[test]
    fn misses_and_failures_are_shown_beside_the_goal() {
        let figure = |size, value: Option<f64>| Figure {
            case: Case {
                size,
                ..Case::default()
            },
            goal: Goal::AtMost(5.0),
            value,
            error: value.is_none().then(|| "<late>".to_owned()),
            ..Figure::default()
        };
        let page = html(&[
            figure(100, None),
            figure(9, Some(1.5)),
            figure(10, Some(6.0)),
        ]);
        assert!(page.contains("<td>≤ 5</td><td>1.5</td><td>6 ✗</td><td>failed ✗</td>"));
        assert!(page.contains("&lt;late&gt;") && html(&[]).is_empty());
    }
}
