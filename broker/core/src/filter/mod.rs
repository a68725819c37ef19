//! Filters of consumers: a tag expression, or SQL92 over the properties (`enablePropertyFilter`).
//!
//! Queue entries hold the hashes of tags, so a tag filter does not read unwanted messages. Remoting clients compare the tags again,
//! and gRPC clients do not.
//! SQL92 reads the messages, and clients do not check the result.

mod expression;
mod live_retries;
mod retries;
mod sql;
mod tags;

use std::sync::Arc;

use raftmq_remoting::message::{StoredRecord, properties};

pub(crate) use expression::Expression;
pub use live_retries::LiveRetries;
pub use retries::OwnRetries;
pub(crate) use retries::retried_by;
pub use tags::{ExactTags, TagFilter};

/// See the module's text.
#[derive(Clone, Debug, PartialEq)]
pub enum MessageFilter {
    Tags(TagFilter),
    Sql(Arc<sql::Filter>),
    /// The broker puts this one around a consumer's filter.
    Retries(Arc<OwnRetries>),
    /// The broker puts this one around a consumer's filter, too.
    Live(Arc<LiveRetries>),
    ExactTags(Arc<ExactTags>),
}

/// The answer to a consumer that selects messages by a class of its own. RocketMQ has had no filter servers since 4.3, and its
/// brokers send such a consumer all messages.
pub const BY_CLASS: &str = "filter by class is not supported";

/// The expression is not valid, or its type is not supported.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadFilter(pub String);

impl MessageFilter {
    /// The filter of an expression type (TAG, also when empty; SQL92) and an expression.
    ///
    /// # Errors
    /// See [`BadFilter`].
    pub fn new(kind: &str, expression: Option<&str>) -> Result<Self, BadFilter> {
        if is_tag_type(kind) {
            return TagFilter::parse(expression)
                .map(Self::Tags)
                .map_err(|_| BadFilter("no tags".to_owned()));
        }
        if kind != "SQL92" {
            return Err(BadFilter(format!("no filter is of the type {kind}")));
        }
        sql::Filter::compile(expression.unwrap_or_default())
            .map(|filter| Self::Sql(Arc::new(filter)))
            .map_err(|e| BadFilter(format!("Invalid MessageSelector. {e}")))
    }

    /// As [`Self::new`], but it also leaves out other tags with the same hash.
    pub(crate) fn exact(kind: &str, expression: &str) -> Result<Self, BadFilter> {
        Ok(match Self::new(kind, Some(expression))? {
            Self::Tags(codes @ TagFilter::Codes(_)) => {
                Self::ExactTags(Arc::new(ExactTags::new(codes, expression)))
            }
            other => other,
        })
    }

    /// The memory of its tags, bytes.
    pub(crate) fn tag_bytes(&self) -> usize {
        match self {
            Self::Tags(TagFilter::Codes(codes)) => size_of_val(codes.as_slice()),
            Self::Retries(own) => own.wanted.tag_bytes(),
            Self::Live(live) => live.wanted.tag_bytes(),
            Self::ExactTags(tags) => tags.bytes(),
            _ => 0,
        }
    }

    /// Whether every message is wanted.
    pub fn wants_all(&self) -> bool {
        matches!(self, Self::Tags(TagFilter::All))
    }

    /// Whether a message with this tags code may be wanted.
    pub fn may_match(&self, tags_code: i64) -> bool {
        match self {
            Self::Tags(tags) => tags.matches(tags_code),
            Self::ExactTags(tags) => tags.codes.matches(tags_code),
            Self::Live(live) => live.wanted.may_match(tags_code),
            Self::Sql(_) => true,
            Self::Retries(own) => own.wanted.may_match(tags_code),
        }
    }

    /// Whether a stored message whose code may match is wanted.
    pub fn matches(&self, record: &[u8]) -> bool {
        let filter = match self {
            Self::Tags(_) => return true,
            Self::Retries(own) => return own.matches(record),
            Self::Live(live) => return live.matches(record),
            Self::ExactTags(tags) => return tags.matches(record),
            Self::Sql(filter) => filter,
        };
        // A record that cannot be read does not match.
        StoredRecord::parse(record).is_ok_and(|record| {
            filter.matches(&|name| properties::get(record.properties(), name).map(Into::into))
        })
    }
}

/// Whether an expression type stands for tags. An empty one does.
pub fn is_tag_type(kind: &str) -> bool {
    kind.is_empty() || kind == "TAG"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn languages() {
        assert!(MessageFilter::new("", Some("*")).unwrap().wants_all());
        assert!(MessageFilter::new("TAG", None).unwrap().wants_all());
        assert!(!MessageFilter::new("TAG", Some("a||b")).unwrap().wants_all());
        let sql = MessageFilter::new("SQL92", Some("a > 1")).unwrap();
        assert!(!sql.wants_all() && sql.may_match(7));
        assert!(MessageFilter::new("SQL92", Some("a >")).is_err());
        assert!(MessageFilter::new("SQL92", None).is_err());
        assert!(MessageFilter::new("CLASS", Some("x")).is_err());
    }
}
