//! `mqstore restore`: creates a store from a backup in a directory or a bucket, and names the sets of the cluster that the
//! store still lacks. Each of those gets a directory with the file [`JOIN_ONLY`], so that the broker does not found it anew,
//! without its messages.

mod bucket;
mod copies;
mod new_log;
mod store;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use raftmq_raft::Member;
use raftmq_raft::rescue::{Alone, Identity, JOIN_ONLY};
use raftmq_remoting::settings_text::host_and_port;
use raftmq_store::DirectoryLock;
use raftmq_store::vfs::{FileSystem, ReadOnlyFs, RealFs};

use crate::sets::root::{self, FOLDER, LIST, SetList};
use crate::sets::{self, Choice, default_names, listed};
use crate::survey::Reach;
use crate::writer::sync_dir;
use copies::{Copies, SetCopy};
use store::{NO_CONTENT, Origin, is_occupied};
pub use store::{begin, finish};

/// `mqbroker --cluster` founds at least so many sets, each with so many voters.
const SMALLEST_CLUSTER: usize = 3;
/// Entries that a root may have before its list of sets is written. `namesrv` belongs to the name server in the broker's
/// process, and `sets.tmp` is a list that was not finished.
const BEFORE_THE_LIST: [&str; 3] = [FOLDER, "namesrv", "sets.tmp"];
/// Sets of the cluster that get the file [`JOIN_ONLY`]. The names come from name servers.
const MAX_MARKED: usize = 1024;
/// The content of that file, for an operator who finds it.
const JOIN_ONLY_TEXT: &str = "This set existed before mqstore restore. The broker joins it, and does not found it anew.\n\
    If the set is lost for good, delete this file on every machine that has it.\n";

/// Arguments of `restore`.
#[derive(clap::Args)]
pub struct Args {
    /// Directory of the backup, or the brokers' tieredStoreUrl: s3://bucket/prefix or file:///path
    backup: PathBuf,
    /// The new data directory (storePathRootDir); it must be empty, not exist, or be a multi-set store that lacks the restored sets
    #[arg(required_unless_present_any = ["list", "verify"])]
    dir: Option<PathBuf>,
    /// Names the replica in its new sets [default: the name of the backed-up replica; from a bucket, that of the first member]
    #[arg(long, value_name = "NAME")]
    raft_self_id: Option<String>,
    /// Makes the name servers reject the old sets permanently, even while the restored ones are down; do not use it for a test
    /// restore
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    choice: Choice,
    #[command(flatten)]
    reach: Reach,
    #[command(flatten)]
    bucket: bucket::Options,
}

/// Makes the store.
pub fn run(args: &Args) -> anyhow::Result<bool> {
    let bucket = bucket::Source::open(&args.backup, &args.bucket)?;
    let Some(dir) = &args.dir else {
        // Only `--list` and `--verify` need no directory, and only a bucket allows `--list`.
        return match &bucket {
            Some(bucket) if args.bucket.verify => bucket.verify(&args.choice, &args.bucket),
            Some(bucket) => bucket.list(&args.choice).map(|()| true),
            None => crate::check::backup::check(&args.backup, &args.choice, false),
        };
    };
    let mut copies = match &bucket {
        Some(bucket) => Copies::in_bucket(bucket.find(&args.choice, &args.bucket)?),
        None => Copies::in_directory(&args.backup, &args.choice)?,
    };
    // A root below `sets/` would hide its sets from the broker, which would found them anew.
    let is_in_a_root = dir.parent().is_some_and(|parent| parent.ends_with(FOLDER));
    if is_in_a_root && !copies.is_one_store {
        copies.chosen.retain(|copy| dir.ends_with(&copy.name));
    }
    let mut restored = Vec::new();
    let failed = match &copies.chosen[..] {
        [] => bail!(
            "{} is the place of one set, and no chosen set has its name: name the storePathRootDir above {FOLDER}/",
            dir.display()
        ),
        [only] if copies.is_one_store || is_in_a_root => {
            if let Origin::Directory(backup) = &only.origin {
                crate::backup::read::restorable(backup)?;
            }
            let _lock = begin(dir)?;
            let root = dir.ancestors().nth(if is_in_a_root { 2 } else { 0 });
            mark_other_sets(root.unwrap_or(dir), &copies)?;
            let made = store::restore(&only.origin, dir, args.raft_self_id.as_deref(), args)?;
            restored.push((only, made));
            Vec::new()
        }
        _ => restore_into_root(dir, args, &copies, &mut restored)?,
    };
    for note in restored.iter().flat_map(|(_, made)| &made.notes) {
        eprintln!("mqstore: {note}");
    }
    let voters = restored.iter().map(|(_, made)| made.voters).max();
    name_missing_sets(&args.backup, dir, &copies, voters.unwrap_or(0))?;
    if let Some(bucket) = &bucket {
        let pairs = restored
            .iter()
            .flat_map(|(copy, made)| copy.adoptions(made));
        bucket::print_next_steps(bucket, &pairs.collect::<Vec<_>>())?;
    }
    sets::all_done(
        &failed,
        "not restored; a broker does not start these sets until they are, or their directories are deleted",
    )
}

/// Keeps the broker of `root` from founding the sets that the backup knows and that are not there. A set is founded only if
/// all its listed replicas agree, so this holds back the other machines of those lists, too.
fn mark_other_sets(root: &Path, copies: &Copies) -> anyhow::Result<()> {
    let mut names: BTreeSet<&String> = copies.cluster.union(&copies.names).collect();
    names.retain(|name| copies.chosen.iter().all(|copy| copy.name != **name));
    // A name that no directory can have is no set of a process with several.
    let dirs = names
        .iter()
        .flat_map(|name| root::directory_for(root, name));
    for dir in dirs.take(MAX_MARKED) {
        let identity = Identity::read(&ReadOnlyFs, &dir);
        if identity.is_ok_and(|identity| identity.is_none_or(|own| own.membership.is_none())) {
            let written = (RealFs.make_dir(&root.join(FOLDER)))
                .and_then(|()| RealFs.make_dir(&dir))
                .and_then(|()| RealFs.replace(&dir.join(JOIN_ONLY), JOIN_ONLY_TEXT.as_bytes()));
            written.with_context(|| format!("write {}", dir.join(JOIN_ONLY).display()))?;
        }
    }
    Ok(())
}

/// Restores each set into `sets/NAME`, and adds it to `restored`. Returns the sets that failed.
fn restore_into_root<'a>(
    root: &Path,
    args: &Args,
    copies: &'a Copies,
    restored: &mut Vec<(&'a SetCopy, Alone)>,
) -> anyhow::Result<Vec<String>> {
    let own_name = args.raft_self_id.as_ref();
    let _other_sets = claim_root(root, &copies.chosen)?;
    let mut list = SetList::read(root)?;
    let manifest = |copy: &SetCopy| copy.origin.manifest();
    // Each machine numbers its sets itself, so the number of a copy from another one is only a guess.
    let is_from_elsewhere = |copy: &SetCopy| {
        own_name.is_some_and(|name| manifest(copy).is_some_and(|of| of.replica != *name))
    };
    let mut in_order: Vec<&SetCopy> = copies.chosen.iter().collect();
    in_order
        .sort_by_cached_key(|copy| (is_from_elsewhere(copy), copy.number.unwrap_or(usize::MAX)));
    // All directories are marked as unfinished first: after an interruption no broker founds one of these sets anew.
    let mut targets = Vec::new();
    for copy in in_order {
        let dir = root::directory_for(root, &copy.name)?;
        let lock = begin(&dir)?;
        let group = manifest(copy).map(|manifest| manifest.set);
        list.add(&copy.name, group.as_deref(), copy.number);
        targets.push((copy, dir, lock));
    }
    mark_other_sets(root, copies)?;
    sync_dir(&root.join(FOLDER))?;
    list.write(root)?;

    let mut failed = Vec::new();
    for (copy, dir, _lock) in targets {
        match store::restore(&copy.origin, &dir, own_name.map(String::as_str), args) {
            Ok(made) => {
                let mut members = made.old_members.iter();
                let own = members.rfind(|member| Some(&member.name) == own_name);
                let former_port = own.and_then(|own| host_and_port(&own.client_addr));
                if let Some((_, port)) = former_port.filter(|_| is_from_elsewhere(copy)) {
                    list.note_former_port(&copy.name, port);
                    list.write(root)?;
                }
                if let Some(name) = own_name {
                    warn_of_other_founders(&copy.name, name, own, &made);
                }
                restored.push((copy, made));
            }
            Err(error) => {
                eprintln!("mqstore: {}: {error:#}", copy.name);
                failed.push(copy.name.clone());
            }
        }
    }
    Ok(failed)
}

/// Warns if the replica `name`, which was the member `own`, may not be among those whose settings found the set. If all of
/// them start empty, nothing tells them that it exists.
fn warn_of_other_founders(set: &str, name: &str, own: Option<&Member>, made: &Alone) {
    let doubt = match own {
        // Founders have the node ids from 1 on.
        Some(own) if own.node_id <= made.voters as u64 => return,
        Some(_) => format!("{name} joined {set} after its founding or an earlier restore"),
        None => {
            let members = listed(made.old_members.iter().map(|member| &member.name));
            format!(
                "{name} was no member of {set} ({})",
                members.unwrap_or_default()
            )
        }
    };
    eprintln!(
        "mqstore: {doubt}. If no machine that the --cluster line or raftPeers names for this set gets a restored \
        store, create the file {FOLDER}/{set}/{JOIN_ONLY} in the store of one of them: otherwise they found the set anew"
    );
}

/// Refuses a root that has one of the chosen sets, foreign files, or a running broker, which would overwrite the list of
/// sets. Returns the locks of the sets that are there.
fn claim_root(root: &Path, chosen: &[SetCopy]) -> anyhow::Result<Vec<DirectoryLock>> {
    if root.exists() && !root.join(LIST).exists() {
        let names = ReadOnlyFs.list(root);
        let names = names.with_context(|| format!("read {}", root.display()))?;
        let is_allowed = |name: &str| BEFORE_THE_LIST.contains(&name) || NO_CONTENT.contains(&name);
        if let Some(name) = names.iter().find(|name| !is_allowed(name)) {
            bail!(
                "{} is not empty (found {name}): nothing was changed; choose an empty directory",
                root.display()
            );
        }
    }
    let mut present = root::sets(root, &[])?;
    present.retain(|set| set.directory().is_ok_and(is_occupied));
    let mut occupied = Vec::new();
    for copy in chosen {
        let is_present = present.iter().any(|set| set.name == copy.name);
        if is_present || is_occupied(&root::directory_for(root, &copy.name)?) {
            occupied.push(&copy.name);
        }
    }
    if let Some(names) = listed(occupied) {
        bail!(
            "{} is not empty (found {names}): nothing was changed; choose an empty directory, or other sets with \
            --set",
            root.display()
        );
    }
    let mut locks = Vec::new();
    for set in &present {
        let dir = set.directory()?;
        if Identity::exists(&ReadOnlyFs, dir) {
            locks.push(DirectoryLock::take_existing(dir)?);
        }
    }
    Ok(locks)
}

fn name_missing_sets(
    backup: &Path,
    dir: &Path,
    copies: &Copies,
    voters: usize,
) -> anyhow::Result<()> {
    let consequence = format!(
        "Restore them here or on other machines, unless their replicas still exist. This broker waits for them, \
        unless it is started with --bootstrap or --standalone; to found a lost set anew, without topics and messages, delete {FOLDER}/NAME/{JOIN_ONLY}"
    );
    let stored = root::sets(dir, &[])?.into_iter();
    let stored = stored.chain(root::around(dir));
    let stored = stored.filter(|set| set.directory().is_ok_and(is_occupied));
    let mut handled: BTreeSet<String> = stored.map(|set| set.name).collect();
    handled.extend(copies.chosen.iter().map(|copy| copy.name.clone()));
    let in_backup = &copies.names;
    let is_missing = |name: &&String| !in_backup.contains(*name) && !handled.contains(*name);
    let backup = backup.display();
    if let Some(names) = listed(in_backup.difference(&handled)) {
        eprintln!("mqstore: {backup} also has {names}. {consequence}");
    }

    if let Some(names) = listed(copies.cluster.iter().filter(is_missing)) {
        eprintln!("mqstore: {backup} lacks these sets of the cluster: {names}. {consequence}");
    }
    if !copies.may_have_more {
        return Ok(());
    }
    let has = listed(in_backup).unwrap_or_default();
    eprintln!(
        "mqstore: {backup} has {has}, and does not record whether the cluster had further sets"
    );
    let has_default_names = default_names().any(|name| in_backup.contains(&name));
    if has_default_names && voters >= SMALLEST_CLUSTER {
        let founded: Vec<String> = default_names().take(SMALLEST_CLUSTER).collect();
        if let Some(names) = listed(founded.iter().filter(is_missing)) {
            eprintln!(
                "mqstore: of a cluster that was started with --cluster it lacks at least {names}. Restore them before \
                the brokers start, unless their replicas still exist: brokers found a missing set anew, without topics and \
                messages"
            );
        }
    }
    Ok(())
}
