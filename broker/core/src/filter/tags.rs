//! Tag expressions: RocketMQ's `TAG` subscriptions.

use raftmq_remoting::message::{StoredRecord, java_hash, properties};

/// Tags in one expression. Clients have no limit; this one is about what fits into the header of a request.
const MAX_TAGS: usize = 1 << 17;

/// The tags that a consumer selects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TagFilter {
    All,
    /// Hashes of the wanted tags, sorted.
    Codes(Vec<i32>),
}

/// The expression is not valid.
#[derive(Debug, PartialEq, Eq)]
pub struct BadExpression;

impl TagFilter {
    /// Reads `*` (or nothing) or `a || b`.
    pub fn parse(expression: Option<&str>) -> Result<Self, BadExpression> {
        let text = match expression {
            None | Some("" | "*") => return Ok(Self::All),
            Some(text) => text,
        };
        if text.split("||").all(str::is_empty) {
            return Err(BadExpression);
        }
        let codes: Vec<i32> = split(text).take(MAX_TAGS + 1).map(java_hash).collect();
        if codes.len() > MAX_TAGS {
            return Err(BadExpression);
        }
        Ok(Self::of_codes(codes))
    }

    /// From a heartbeat's code set.
    pub fn of_codes(mut codes: Vec<i32>) -> Self {
        codes.sort_unstable();
        codes.dedup();
        Self::Codes(codes)
    }

    /// Whether a message with this code may match.
    pub fn matches(&self, tags_code: i64) -> bool {
        match self {
            Self::All => true,
            Self::Codes(codes) => codes.binary_search(&(tags_code as i32)).is_ok(),
        }
    }
}

fn split(expression: &str) -> impl Iterator<Item = &str> {
    expression
        .split("||")
        .map(str::trim)
        .filter(|tag| !tag.is_empty())
}

/// Tags that are compared by their hash first, and then by their text.
#[derive(Debug, PartialEq, Eq)]
pub struct ExactTags {
    pub(super) codes: TagFilter,
    /// Sorted.
    tags: Vec<Box<str>>,
}

impl ExactTags {
    pub(super) fn new(codes: TagFilter, expression: &str) -> Self {
        let mut tags: Vec<Box<str>> = split(expression).map(Box::from).collect();
        tags.sort_unstable();
        Self { codes, tags }
    }

    pub(super) fn bytes(&self) -> usize {
        let each = size_of::<(i32, Box<str>)>();
        self.tags.iter().map(|tag| each + tag.len()).sum()
    }

    pub(super) fn matches(&self, bytes: &[u8]) -> bool {
        let record = StoredRecord::parse(bytes).ok();
        let tag = record.and_then(|record| record.property(properties::TAGS));
        tag.is_some_and(|tag| self.tags.binary_search_by(|own| (**own).cmp(tag)).is_ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions() {
        assert_eq!(TagFilter::parse(None), Ok(TagFilter::All));
        assert_eq!(TagFilter::parse(Some("")), Ok(TagFilter::All));
        assert_eq!(TagFilter::parse(Some("*")), Ok(TagFilter::All));
        assert_eq!(TagFilter::parse(Some("||")), Err(BadExpression));
        let filter = TagFilter::parse(Some("TagA || TagB")).unwrap();
        assert!(filter.matches(i64::from(java_hash("TagA"))));
        assert!(filter.matches(i64::from(java_hash("TagB"))));
        assert!(!filter.matches(i64::from(java_hash("TagC"))));
        assert!(!filter.matches(0), "an untagged message");
    }

    #[test]
    fn only_the_low_half_of_a_code_counts() {
        let filter = TagFilter::of_codes(vec![-5]);
        assert!(filter.matches(-5));
        assert!(filter.matches(i64::from(-5_i32 as u32)));
    }

    #[test]
    fn bounded() {
        let many = (0..=MAX_TAGS)
            .map(|n| n.to_string())
            .collect::<Vec<_>>()
            .join("||");
        assert_eq!(TagFilter::parse(Some(&many)), Err(BadExpression));
    }
}
