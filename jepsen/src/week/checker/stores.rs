//! Verifies the stores after a week, when their brokers have been killed at a quiet moment.

use std::collections::BTreeMap;
use std::path::Path;

use raftmq_store::LastApplied;
use raftmq_store::kv::{self, Family, Kv, ReadOnlyKv};
use raftmq_testbed::TestbedError;
use serde_json::json;

use crate::checker::verdict::Anomalies;
use crate::week::cluster::Cluster;

/// The rows of a replica's metadata, by the name of their family and their key.
type Rows = BTreeMap<(String, Vec<u8>), Vec<u8>>;

/// Every store must pass `mqstore check`, and replicas that have applied the same entries must have the same metadata. Returns how
/// many replicas were compared with another one.
pub async fn check(
    cluster: &Cluster,
    sets: &[&str],
    machines: &[usize],
    found: &mut Anomalies,
) -> Result<usize, TestbedError> {
    for &machine in machines {
        let store = cluster.store(machine);
        let output = cluster
            .mqstore(&["check", &store.to_string_lossy()])
            .await?;
        if !output.status.success() {
            let damage = output.text.lines().filter(|line| !line.starts_with("good"));
            found.add("damaged-store", || json!(Vec::from_iter(damage)));
        }
    }
    let mut compared = 0;
    for set in sets {
        // `mqstore check` reports metadata that cannot be read, and not every machine has every set.
        let replicas = machines
            .iter()
            .filter_map(|m| open(&cluster.set_dir(*m, set)));
        compared += compare(set, replicas, found);
    }
    Ok(compared)
}

fn open(dir: &Path) -> Option<(u64, Rows)> {
    let kv = ReadOnlyKv::open(&dir.join("metadata")).ok()?;
    Some((LastApplied::read(&kv).ok()?.applied?.index, rows(&kv)?))
}

fn rows(kv: &dyn Kv) -> Option<Rows> {
    let mut rows = Rows::new();
    for family in Family::ALL {
        let read = kv::for_each(kv, family, |key, value| {
            rows.insert((format!("{family:?}"), key.to_vec()), value.to_vec());
            Ok(())
        });
        read.ok()?;
    }
    Some(rows)
}

/// `replicas` have the index of their last applied entry.
fn compare(set: &str, replicas: impl Iterator<Item = (u64, Rows)>, found: &mut Anomalies) -> usize {
    let (mut by_index, mut compared) = (BTreeMap::<u64, Rows>::new(), 0);
    for (index, rows) in replicas {
        let Some(first) = by_index.get(&index) else {
            by_index.insert(index, rows);
            continue;
        };
        compared += 1;
        let mut keys = first.keys().chain(rows.keys());
        if let Some(key) = keys.find(|key| first.get(key) != rows.get(key)) {
            let text = |bytes: &Vec<u8>| bytes.escape_ascii().to_string();
            let values = [first, &rows].map(|rows| rows.get(key).map(text));
            let row = format!("{} {}", key.0, text(&key.1));
            found.add(
                "unequal-metadata",
                || json!({"set": set, "index": index, "row": row, "values": values}),
            );
        }
    }
    compared
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_must_be_equal_at_one_index() {
        let replica = |index, keys: &[&str], value: &str| {
            let row = |key: &&str| (("Topics".to_owned(), key.as_bytes().to_vec()), value.into());
            (index, keys.iter().map(row).collect::<Rows>())
        };
        for (other, compared, unequal) in [
            (replica(7, &["a"], "1"), 1, 0),
            (replica(8, &["a"], "2"), 0, 0),
            (replica(7, &["a"], "2"), 1, 1),
            (replica(7, &[], "1"), 1, 1),
            (replica(7, &["a", "b"], "1"), 1, 1),
        ] {
            let mut found = Anomalies::default();
            let replicas = [replica(7, &["a"], "1"), other].into_iter();
            assert_eq!(compare("set", replicas, &mut found), compared);
            assert_eq!(found.count("unequal-metadata"), unequal);
        }
    }
}
