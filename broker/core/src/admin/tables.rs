//! Pages of the topic table and the group table.
//!
//! A client starts again when a page has another version than the one before. While groups are starting it would never finish,
//! so its pages come from a snapshot of the version with which it began.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use raftmq_remoting::body::{
    DataVersion, SubscriptionGroupConfig, SubscriptionGroupWrapper, TopicConfig,
    TopicConfigSerializeWrapper,
};
use raftmq_remoting::pages::PageRequest;

use crate::set::BrokerSet;

/// Snapshots of each table. They share their rows with the state, so a row costs one pointer.
const MAX_SNAPSHOTS: usize = 8;

/// The snapshots of one set. Taking one sorts a table: not for async threads.
#[derive(Default)]
pub struct Tables {
    topics: Snapshots<TopicConfig>,
    groups: Snapshots<SubscriptionGroupConfig>,
}

impl Tables {
    /// A page, and the number of all topics.
    pub fn topics(
        &self,
        set: &BrokerSet,
        request: &PageRequest,
    ) -> (TopicConfigSerializeWrapper, usize) {
        let current = with_term(set, set.state().topic_version());
        let page = self
            .topics
            .page(request, current, || set.state().topics(), |t| &t.topic_name);
        let table = TopicConfigSerializeWrapper {
            data_version: page.version,
            topic_config_table: page.rows,
            ..Default::default()
        };
        (table, page.total)
    }

    /// A page, and the number of all groups.
    pub fn groups(
        &self,
        set: &BrokerSet,
        request: &PageRequest,
    ) -> (SubscriptionGroupWrapper, usize) {
        let current = with_term(set, set.state().group_version());
        let page = self
            .groups
            .page(request, current, || set.state().groups(), |g| &g.group_name);
        let table = SubscriptionGroupWrapper {
            data_version: page.version,
            subscription_group_table: page.rows,
            ..Default::default()
        };
        (table, page.total)
    }
}

fn with_term(set: &BrokerSet, version: DataVersion) -> DataVersion {
    DataVersion {
        state_version: set.replica.role().term as i64,
        ..version
    }
}

struct Page<T> {
    version: DataVersion,
    rows: BTreeMap<String, T>,
    total: usize,
}

/// The rows of one version, by name.
type Snapshot<T> = (DataVersion, Vec<Arc<T>>);

/// The most recently used is the first.
#[derive(Default)]
struct Snapshots<T>(Mutex<VecDeque<Snapshot<T>>>);

impl<T: Clone> Snapshots<T> {
    fn page(
        &self,
        request: &PageRequest,
        current: DataVersion,
        read: impl FnOnce() -> Vec<Arc<T>>,
        name: fn(&T) -> &str,
    ) -> Page<T> {
        let mut snapshots = self.0.lock();
        let mut versions = request.version.into_iter().chain([current]);
        let kept = versions.find_map(|version| snapshots.iter().position(|one| one.0 == version));
        let (version, all) = kept.and_then(|at| snapshots.remove(at)).unwrap_or_else(|| {
            let mut all = read();
            all.sort_unstable_by(|a, b| name(a).cmp(name(b)));
            (current, all)
        });
        let rest = match request.version == Some(version) {
            true => all.get(request.first..).unwrap_or_default(),
            false => &all,
        };
        // Java's client does not request a last page of one row, so that row goes with the page before.
        let count = request.rows.filter(|rows| rows + 1 < rest.len());
        let rows = rest.iter().take(count.unwrap_or(rest.len()));
        let page = Page {
            version,
            rows: rows
                .map(|row| (name(row).to_owned(), T::clone(row)))
                .collect(),
            total: all.len(),
        };
        snapshots.push_front((version, all));
        snapshots.truncate(MAX_SNAPSHOTS);
        page
    }
}
