//! A table of a comparison, as text, Markdown and HTML.

use crate::interval::{Finding, Interval};
use crate::page::{each, html_table, number};

const EQUAL: &str = "no measurable difference";
const NOISY: &str = "too noisy";

pub struct Table {
    pub heading: &'static str,
    /// The first row has the titles. All rows are equally long.
    pub rows: Vec<Vec<String>>,
}

impl Table {
    pub fn text(&self) -> String {
        let mut text = format!("\n{}\n", self.heading);
        let width = |column: usize| self.rows.iter().map(|r| r[column].chars().count()).max();
        for row in &self.rows {
            let cells = row.iter().enumerate().map(|(column, cell)| {
                format!("  {cell:<width$}", width = width(column).unwrap_or(0))
            });
            text += &format!("{}\n", cells.collect::<String>().trim_end());
        }
        text
    }

    pub fn markdown(&self) -> String {
        let line = |row: &Vec<String>| format!("| {} |\n", row.join(" | "));
        let (titles, rule) = (line(&self.rows[0]), "|---".repeat(self.rows[0].len()));
        let rows: String = self.rows[1..].iter().map(line).collect();
        format!("\n**{}**\n\n{titles}{rule}|\n{rows}", self.heading)
    }

    pub fn html(&self) -> String {
        let titles = Vec::from_iter(self.rows[0].iter().map(String::as_str));
        let row = |row: &Vec<String>| each("th", &row[..1]) + &each("td", &row[1..]);
        each("h2", &[self.heading]) + &html_table("words", &titles, self.rows[1..].iter().map(row))
    }
}

fn range(interval: Interval) -> String {
    format!("({} to {})", number(interval.low), number(interval.high))
}

pub fn value_text(value: Option<Interval>) -> String {
    match value {
        None => "-".to_owned(),
        Some(value) if value.is_too_wide() => format!("{} ({NOISY})", number(value.mean)),
        Some(value) => format!("{} {}", number(value.mean), range(value)),
    }
}

pub fn ratio_text(ratio: Option<Interval>) -> String {
    let Some(ratio) = ratio else {
        return value_text(None);
    };
    match (ratio.finding(), ratio.is_too_wide()) {
        (Finding::Equal, _) => format!("{EQUAL} {}", range(ratio)),
        (Finding::TooNoisy, false) => format!("{NOISY} {}", range(ratio)),
        (Finding::TooNoisy, true) => NOISY.to_owned(),
        (Finding::Different, false) => value_text(Some(ratio)),
        (Finding::Different, true) if ratio.low > 1.0 => {
            format!("at least {} ({NOISY} for more)", number(ratio.low))
        }
        (Finding::Different, true) => format!("at most {} ({NOISY} for more)", number(ratio.high)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_claims_only_what_its_interval_shows() {
        let interval = |low: f64, high: f64| {
            let mean = (low * high).sqrt();
            Some(Interval { mean, low, high })
        };
        for (low, high, text) in [
            (1.01, 1.5, "1.23 (1.01 to 1.50)"),
            (0.95, 1.08, "no measurable difference (0.95 to 1.08)"),
            (0.99, 1.5, "too noisy (0.99 to 1.50)"),
            (0.8, 1.01, "too noisy (0.80 to 1.01)"),
            (1e-19, 1.3e19, "too noisy"),
            (1.5, 9000.0, "at least 1.50 (too noisy for more)"),
            (1e-4, 0.5, "at most 0.50 (too noisy for more)"),
        ] {
            assert_eq!(ratio_text(interval(low, high)), text);
        }
        assert_eq!(value_text(interval(1e-9, 4e9)), "2.00 (too noisy)");
    }
}
