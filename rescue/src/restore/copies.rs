//! The sets of a backup, wherever it lies.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::bail;
use raftmq_raft::rescue::Alone;

use super::bucket::{BucketCopy, Found};
use super::store::Origin;
use crate::backup::layout;
use crate::sets::Choice;

/// The backup of one set.
pub struct SetCopy {
    /// `brokerName` of the set.
    pub name: String,
    /// Its number among the sets of its process.
    pub number: Option<usize>,
    pub origin: Origin,
}

/// The contents of a backup.
pub struct Copies {
    /// The sets that are to be restored.
    pub chosen: Vec<SetCopy>,
    /// All sets that the backup has.
    pub names: BTreeSet<String>,
    /// The sets that the cluster is known to have had.
    pub cluster: BTreeSet<String>,
    /// The cluster may have had further sets.
    pub may_have_more: bool,
    /// The only chosen set was alone in its process, so it lies directly in the store.
    pub is_one_store: bool,
}

impl SetCopy {
    /// The pairs for `tieredStoreAdopt` that give the new set all objects of the old one.
    pub fn adoptions(&self, made: &Alone) -> Vec<String> {
        let Origin::Bucket(copy) = &self.origin else {
            return Vec::new();
        };
        let own = [&copy.backup.folder.cluster_id];
        let old_ids = own.into_iter().chain(&copy.description.adopted);
        let pair = |old| format!("{old}:{}", made.cluster_id);
        old_ids.map(pair).collect()
    }
}

impl Copies {
    pub fn in_directory(backup: &Path, choice: &Choice) -> anyhow::Result<Self> {
        let copies = layout::copies(backup)?;
        if copies.is_empty() {
            bail!(
                "{} is no backup; a bucket in a directory is written file:///path",
                backup.display()
            );
        }
        let chosen = choice.among(&copies, |copy| &copy.name, backup)?;
        chosen.iter().try_for_each(|copy| copy.check_name())?;
        let chosen = chosen.into_iter().map(|copy| SetCopy {
            name: copy.name.clone(),
            number: copy.record.as_ref().and_then(|record| record.number),
            origin: Origin::Directory(copy.dir.clone()),
        });
        let mut records = copies.iter().flat_map(|copy| &copy.record);
        Ok(Self {
            chosen: chosen.collect(),
            names: copies.iter().map(|copy| copy.name.clone()).collect(),
            cluster: records.clone().flat_map(|r| r.sets.clone()).collect(),
            may_have_more: records.all(|record| record.may_have_more),
            is_one_store: matches!(&copies[..], [only] if only.dir == backup),
        })
    }

    pub fn in_bucket(found: Found) -> Self {
        let is_one_store = matches!(&found.copies[..], [only] if only.description.is_only_set);
        let as_set = |copy: BucketCopy| SetCopy {
            name: copy.backup.folder.broker_name.clone(),
            number: copy.description.number,
            origin: Origin::Bucket(Box::new(copy)),
        };
        let chosen: Vec<SetCopy> = found.copies.into_iter().map(as_set).collect();
        let names = chosen.iter().map(|copy| copy.name.clone());
        Self {
            names: names.chain(found.not_chosen).collect(),
            chosen,
            cluster: found.cluster,
            may_have_more: false,
            is_one_store,
        }
    }
}
