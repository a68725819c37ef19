//! RocketMQ 5.5's pages of the topic table (21) and the group table (201).
//!
//! A request has the position of its first row and the version of the earlier pages. A response with another version means that
//! the reader must start again. A response without a total is from a broker that sends everything at once.

use serde::de::DeserializeOwned;

use crate::body::{DataVersion, SubscriptionGroupWrapper, TopicConfigSerializeWrapper};
use crate::codes::request;
use crate::command::RemotingCommand;
use crate::json::{self, JsonError};

/// Rows of a page, as RocketMQ's default.
pub const PAGE_ROWS: usize = 2_000;
/// A table that has changed under its reader so often is requested in one piece.
const MAX_RESTARTS: usize = 3;
const VERSION: &str = "dataVersion";

/// A table, or a page of it.
pub trait Table: DeserializeOwned + Default {
    const CODE: i32;
    /// The header field for the position of the first row.
    const FIRST: &str;
    /// The header field for the most rows.
    const MAX: &str;
    /// The response's header field for the rows of the whole table.
    const TOTAL: &str;

    fn version(&self) -> DataVersion;
    fn rows(&self) -> usize;
    fn append(&mut self, page: Self);
}

impl Table for TopicConfigSerializeWrapper {
    const CODE: i32 = request::GET_ALL_TOPIC_CONFIG;
    const FIRST: &str = "topicSeq";
    const MAX: &str = "maxTopicNum";
    const TOTAL: &str = "totalTopicNum";

    fn version(&self) -> DataVersion {
        self.data_version
    }

    fn rows(&self) -> usize {
        self.topic_config_table.len()
    }

    fn append(&mut self, page: Self) {
        self.topic_config_table.extend(page.topic_config_table);
        self.topic_queue_mapping_detail_map
            .extend(page.topic_queue_mapping_detail_map);
        self.topic_queue_mapping_info_map
            .extend(page.topic_queue_mapping_info_map);
    }
}

impl Table for SubscriptionGroupWrapper {
    const CODE: i32 = request::GET_ALL_SUBSCRIPTIONGROUP_CONFIG;
    const FIRST: &str = "groupSeq";
    const MAX: &str = "maxGroupNum";
    const TOTAL: &str = "totalGroupNum";

    fn version(&self) -> DataVersion {
        self.data_version
    }

    fn rows(&self) -> usize {
        self.subscription_group_table.len()
    }

    fn append(&mut self, page: Self) {
        self.subscription_group_table
            .extend(page.subscription_group_table);
        self.forbidden_table.extend(page.forbidden_table);
    }
}

/// The rows that a request wants.
pub struct PageRequest {
    /// The version of the earlier pages.
    pub version: Option<DataVersion>,
    pub first: usize,
    /// None: the client does not know pages.
    pub rows: Option<usize>,
}

impl PageRequest {
    /// # Errors
    /// The remark for an invalid field.
    pub fn of<T: Table>(request: &RemotingCommand) -> Result<Self, String> {
        let number = |name: &str| {
            let number = request.ext.get(name).map(str::parse::<usize>).transpose();
            number.map_err(|_| format!("{name} must be a number from 0"))
        };
        let (first, max) = (number(T::FIRST)?, number(T::MAX)?);
        let version = request.ext.get(VERSION);
        let is_paged = first.is_some() || max.is_some() || version.is_some();
        let version = version.filter(|text| !text.trim().is_empty());
        let version = version
            .map(|text| json::from_slice(text.as_bytes()))
            .transpose();
        Ok(Self {
            version: version.map_err(|e| format!("{VERSION}: {e}"))?,
            first: first.unwrap_or(0),
            rows: is_paged.then_some(max.unwrap_or(PAGE_ROWS).clamp(1, PAGE_ROWS)),
        })
    }
}

/// Puts a table together from its pages. The caller sends the requests.
#[derive(Default)]
pub struct TableReader<T> {
    table: T,
    restarts: usize,
}

impl<T: Table> TableReader<T> {
    /// The next request.
    pub fn request(&self) -> RemotingCommand {
        let mut request = RemotingCommand::request(T::CODE);
        if self.restarts < MAX_RESTARTS {
            request.ext.set_integer(T::FIRST, self.table.rows());
            request.ext.set_integer(T::MAX, PAGE_ROWS);
        }
        if self.table.rows() > 0 {
            let version = json::to_bytes(&self.table.version());
            request.ext.set(VERSION, String::from_utf8_lossy(&version));
        }
        request
    }

    /// Takes a successful response, and returns the table when it is complete.
    ///
    /// # Errors
    /// The body is no such table.
    pub fn add(&mut self, response: &RemotingCommand) -> Result<Option<T>, JsonError> {
        let page: T = json::from_slice(&response.body.to_bytes())?;
        let total = response
            .ext
            .get(T::TOTAL)
            .and_then(|n| n.parse::<usize>().ok());
        let Some(total) = total.filter(|_| self.restarts < MAX_RESTARTS) else {
            return Ok(Some(page));
        };
        let before = self.table.rows();
        if before == 0 {
            self.table = page;
        } else if page.version() == self.table.version() {
            self.table.append(page);
        }
        let is_complete = self.table.rows() >= total && (before == 0 || self.table.rows() > before);
        if !is_complete && self.table.rows() == before {
            // The table has changed, with or without a new version.
            (self.table, self.restarts) = (T::default(), self.restarts + 1);
        }
        Ok(is_complete.then(|| std::mem::take(&mut self.table)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Topics = TopicConfigSerializeWrapper;

    /// Reads five topics in pages of two from a broker whose version changes before each of its first responses.
    fn read(changes: i64) -> (usize, i64) {
        let mut reader = TableReader::<Topics>::default();
        for requests in 1..20 {
            let wanted = PageRequest::of::<Topics>(&reader.request()).unwrap();
            let mut page = Topics::default();
            page.data_version.counter = changes.min(requests);
            let first = if wanted.version == Some(page.data_version) {
                wanted.first
            } else {
                0
            };
            let rows = (first..5).take(wanted.rows.map_or(5, |_| 2));
            page.topic_config_table = rows.map(|n| (n.to_string(), Default::default())).collect();
            let response = RemotingCommand::response(0).with_ext(Topics::TOTAL, "5");
            if let Some(table) = reader
                .add(&response.with_body(json::to_bytes(&page)))
                .unwrap()
            {
                return (table.rows(), requests);
            }
        }
        panic!("the reader does not end");
    }

    #[test]
    fn a_page_without_new_rows_does_not_complete_a_table() {
        let mut page = Topics::default();
        page.topic_config_table
            .insert("a".into(), Default::default());
        let response = RemotingCommand::response(0)
            .with_ext(Topics::TOTAL, "2")
            .with_body(json::to_bytes(&page));
        let mut reader = TableReader::<Topics>::default();
        assert!((0..3).all(|_| reader.add(&response).unwrap().is_none()));
    }

    #[test]
    fn a_reader_starts_again_after_a_change_and_ends_with_a_table_that_never_rests() {
        assert_eq!([0, 2, i64::MAX].map(read), [(5, 3), (5, 5), (5, 7)]);
    }
}
