//! The text of a filter, in one form for subscriptions and pops.

use serde::{Deserialize, Serialize};

use super::{BadFilter, MessageFilter, is_tag_type};

/// Bytes of a compiled filter for each byte of its text, roughly.
const COMPILED: usize = 8;

/// The default selects all messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Expression {
    sql: bool,
    text: String,
}

impl Expression {
    pub fn new(kind: &str, text: &str) -> Self {
        match text.trim() {
            "" | "*" => Self::default(),
            text => Self {
                sql: !is_tag_type(kind),
                text: text.to_owned(),
            },
        }
    }

    pub fn text(&self) -> &str {
        if self.text.is_empty() {
            "*"
        } else {
            &self.text
        }
    }

    pub fn filter(&self) -> Result<MessageFilter, BadFilter> {
        MessageFilter::exact(if self.sql { "SQL92" } else { "TAG" }, &self.text)
    }

    /// The memory of the text and its filter, roughly.
    pub fn filter_bytes(&self) -> usize {
        COMPILED * self.text.len()
    }
}
