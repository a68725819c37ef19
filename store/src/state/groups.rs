//! Subscription groups and the version of their table.

use std::sync::Arc;

use raftmq_remoting::body::{DataVersion, SubscriptionGroupConfig};

use super::rows::json;
use super::{AppliedState, GROUP_VERSION, Touched};
use crate::command::GroupOut;
use crate::error::Result;
use crate::kv::{Batch, Family};

impl AppliedState {
    /// One subscription group.
    pub fn group(&self, name: &str) -> Option<Arc<SubscriptionGroupConfig>> {
        self.groups.read().get(name).cloned()
    }

    /// All subscription groups, unsorted.
    pub fn groups(&self) -> Vec<Arc<SubscriptionGroupConfig>> {
        self.groups.read().values().cloned().collect()
    }

    /// Number of subscription groups.
    pub fn group_count(&self) -> usize {
        self.groups.read().len()
    }

    /// Version of the group table.
    pub fn group_version(&self) -> DataVersion {
        *self.group_version.read()
    }

    pub(super) fn put_group(
        &self,
        config: SubscriptionGroupConfig,
        now_ms: i64,
        batch: &mut Batch,
        touched: &mut Touched,
    ) -> Result<()> {
        let key = config.group_name.as_bytes();
        self.put(batch, Family::Groups, key, json(&GroupOut(&config))?);
        self.groups
            .write()
            .insert(config.group_name.clone(), Arc::new(config));
        self.groups_moved(now_ms, batch, touched)
    }

    pub(super) fn delete_group(
        &self,
        group: &str,
        clean_offset: bool,
        now_ms: i64,
        batch: &mut Batch,
        touched: &mut Touched,
    ) -> Result<()> {
        self.delete(batch, Family::Groups, group.as_bytes());
        self.groups.write().remove(group);
        self.popped.forget(|name, _| name == group, batch);
        if clean_offset {
            self.forget_offsets_of_group(group, batch);
        }
        self.groups_moved(now_ms, batch, touched)
    }

    fn groups_moved(&self, now_ms: i64, batch: &mut Batch, touched: &mut Touched) -> Result<()> {
        let next = Self::next_version(self.group_version(), now_ms);
        self.put(batch, Family::Meta, GROUP_VERSION, json(&next)?);
        *self.group_version.write() = next;
        touched.groups = true;
        Ok(())
    }
}
