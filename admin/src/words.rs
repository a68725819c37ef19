//! Numbers with nouns: `1 voter`, `3 voters`.

use std::fmt::Display;

/// `1 voter`, `3 voters`.
pub fn counted(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    let ending = if count == "1" { "" } else { "s" };
    format!("{count} {noun}{ending}")
}

/// Names in one finding.
const MAX_NAMES: usize = 5;

/// `7 topics (a, b, c, d, e, …)`.
pub fn named(names: &[&str], noun: &str) -> String {
    let shown = names[..names.len().min(MAX_NAMES)].join(", ");
    let more = if names.len() > MAX_NAMES { ", …" } else { "" };
    format!("{} ({shown}{more})", counted(names.len(), noun))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_has_no_plural() {
        assert_eq!(counted(1, "voter"), "1 voter");
        assert_eq!(counted(0, "voter"), "0 voters");
        assert_eq!(counted(1.0, "range"), "1 range");
    }
}
