//! Lists of topics and groups in the wanted order.

use std::cmp::Ordering;

use super::asked::{List, Query};
use super::merged::Merged;
use super::reply::Problem;

/// A number to sort rows by. None: it is not known.
pub type Number<T> = fn(&Merged, &T) -> Option<f64>;

/// What is not known comes behind all numbers.
struct Sorted(Option<f64>);

impl PartialEq for Sorted {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}
impl Eq for Sorted {}
impl PartialOrd for Sorted {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Sorted {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.unwrap_or(-1.0).total_cmp(&other.0.unwrap_or(-1.0))
    }
}

/// The wanted part of the rows, which are sorted by name, or by one of the numbers.
pub fn part<'a, T>(
    merged: &Merged,
    mut rows: Vec<&'a T>,
    name: fn(&T) -> &str,
    number: fn(&str) -> Option<Number<T>>,
    query: &Query,
) -> Result<List<&'a T>, Problem> {
    rows.sort_unstable_by(|a, b| name(a).cmp(name(b)));
    if let Some(sort) = query.get("sort").filter(|sort| *sort != "name") {
        let number = number(sort);
        let number =
            number.ok_or_else(|| Problem::bad(format!("sort={sort} is not supported here")))?;
        rows.sort_by_cached_key(|row| Sorted(number(merged, row)));
    }
    if query.flag("desc") {
        rows.reverse();
    }
    List::part(rows, query, merged.missing.clone())
}
