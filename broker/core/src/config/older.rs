//! Stores of versions that read every settings file as ISO 8859-1, like RocketMQ. For them `/data/商城` was another directory, and a Chinese name another
//! name. This version opens such a store under its old directory and names.

use std::collections::HashMap;
use std::path::Path;

use raftmq_raft::rescue::Identity;
use raftmq_remoting::settings_text::{self, Pair};
use raftmq_store::vfs::ReadOnlyFs;

use super::{Config, Notes};

/// Whether a directory is the store of a replica.
fn has_store(dir: &str) -> bool {
    Identity::exists(&ReadOnlyFs, Path::new(dir))
}

/// Escapes a value so that every version reads the same text.
fn escaped(value: &str) -> String {
    let escape = |c: char| match c.is_ascii() {
        true => c.to_string(),
        false => format!("\\u{:04x}", c as u32),
    };
    value.chars().map(escape).collect()
}

/// The values of a settings file as older versions read them. They did not see some keys, such as one behind a byte order mark. Those had their defaults.
pub fn values(text: &[u8], pairs: &[Pair], defaults: &Config) -> HashMap<String, String> {
    let mut before = settings_text::pairs_of_java(text);
    let is_set = |key: &str| pairs.iter().any(|pair| pair.key == key);
    for (key, default) in [
        ("storePathRootDir", &defaults.store_dir),
        ("brokerName", &defaults.name),
        ("brokerClusterName", &defaults.cluster),
    ] {
        if is_set(key) && !before.contains_key(key) {
            before.insert(key.to_owned(), default.clone());
        }
    }
    let groups = ["raftGroup", "dLegerGroup"];
    if groups.into_iter().any(is_set) && !groups.iter().any(|key| before.contains_key(*key)) {
        // Without a group setting the group had the broker's name.
        let name = before.get("brokerName").unwrap_or(&defaults.name).clone();
        before.insert(groups[0].to_owned(), name);
    }
    before
}

/// Restores the directory and the names of an existing store. `before` has the values as older versions read them.
pub fn open_what_is_there(
    config: &mut Config,
    before: &HashMap<String, String>,
    notes: &mut Notes,
) {
    let was = |keys: &[&str]| {
        let mut found = keys.iter().filter_map(|key| before.get(*key));
        found.find(|value| !value.is_empty()).cloned()
    };
    let (group, name) = (was(&["raftGroup", "dLegerGroup"]), was(&["brokerName"]));
    let founded = group.as_ref().or(name.as_ref());
    // The default directory may belong to another broker of this machine.
    let is_of_another_set = |dir: &str| {
        let identity = Identity::read(&ReadOnlyFs, Path::new(dir));
        matches!(identity, Ok(Some(i)) if i.set != config.group() && Some(&i.set) != founded)
    };
    if let Some(dir) = before.get("storePathRootDir")
        && *dir != config.store_dir
        && !has_store(&config.store_dir)
        && has_store(dir)
        && !is_of_another_set(dir)
    {
        notes.warnings.push(format!(
            "storePathRootDir={}: until now this was read as {dir:?}, and the messages are there. They are used; to have them where the file says, \
             stop the broker and rename that directory. Or write storePathRootDir={}",
            config.store_dir,
            escaped(dir)
        ));
        config.store_dir.clone_from(dir);
    }
    let Some(founded) = founded else {
        return;
    };
    if founded == config.group() {
        return;
    }
    let identity = Identity::read(&ReadOnlyFs, Path::new(&config.store_dir));
    if !matches!(identity, Ok(Some(identity)) if identity.set == *founded) {
        return;
    }
    let names = [
        ("brokerName", name, &mut config.name),
        ("raftGroup", group, &mut config.raft_group),
        (
            "brokerClusterName",
            was(&["brokerClusterName"]),
            &mut config.cluster,
        ),
    ];
    for (key, was, name) in names {
        if let Some(was) = was.filter(|was| was != name) {
            notes.warnings.push(format!(
                "{key}={name}: until now this was read as {was:?}, and the set was founded so. It keeps that name; write {key}={}",
                escaped(&was)
            ));
            *name = was;
        }
    }
}
