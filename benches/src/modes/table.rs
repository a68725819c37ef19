//! A table of a comparison, as text, Markdown and HTML.

use crate::interval::Interval;
use crate::page::{each, html_table, number};

const EQUAL: &str = "no measurable difference";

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

pub fn value_text(value: Option<Interval>) -> String {
    value.map_or("-".to_owned(), |Interval { mean, low, high }| {
        format!("{} ({} to {})", number(mean), number(low), number(high))
    })
}

pub fn ratio_text(ratio: Option<Interval>) -> String {
    match ratio {
        Some(ratio) if ratio.includes(1.0) => {
            format!("{EQUAL} ({} to {})", number(ratio.low), number(ratio.high))
        }
        _ => value_text(ratio),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_is_named_only_if_the_intervals_do_not_overlap() {
        let ratio = |low| Interval {
            mean: 1.2,
            low,
            high: 1.5,
        };
        assert_eq!(ratio_text(Some(ratio(1.01))), "1.20 (1.01 to 1.50)");
        assert_eq!(
            ratio_text(Some(ratio(0.99))),
            "no measurable difference (0.99 to 1.50)"
        );
    }
}
