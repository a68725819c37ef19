//! A refused directory does not change at all.

use std::collections::BTreeMap;
use std::time::SystemTime;

use super::*;
use crate::commitlog::{FlushPolicy, LogOptions};
use crate::store::Store;

/// Every file and directory below this one, with content and time of the last change.
fn picture(dir: &Path) -> BTreeMap<PathBuf, (Option<Vec<u8>>, SystemTime)> {
    let mut found = BTreeMap::new();
    let mut left = vec![dir.to_path_buf()];
    while let Some(path) = left.pop() {
        let meta = fs::metadata(&path).unwrap();
        let content = meta.is_file().then(|| fs::read(&path).unwrap());
        if meta.is_dir() {
            left.extend(fs::read_dir(&path).unwrap().map(|e| e.unwrap().path()));
        }
        found.insert(path, (content, meta.modified().unwrap()));
    }
    found
}

fn make(dir: &Path, files: &[(&str, &str)]) {
    for (name, content) in files {
        let path = dir.join(name);
        match name.strip_suffix('/') {
            Some(_) => fs::create_dir_all(path).unwrap(),
            None => {
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, content).unwrap();
            }
        }
    }
}

fn options() -> LogOptions {
    LogOptions::new(1 << 20, FlushPolicy::Async)
}

/// Starts on a directory with these files; returns the reason of the refusal.
fn refused(files: &[(&str, &str)]) -> String {
    let dir = tempfile::tempdir().unwrap();
    make(dir.path(), files);
    let before = picture(dir.path());
    let error = match Store::open(dir.path(), &options()) {
        Err(StoreError::Refused(why)) => why,
        Err(other) => panic!("{files:?}: {other}"),
        Ok(_) => panic!("{files:?}: opened"),
    };
    assert!(before == picture(dir.path()), "{files:?}: changed");
    let why = DirectoryLock::take_existing(dir.path()).unwrap_err();
    assert_eq!(why.to_string(), error);
    assert!(
        before == picture(dir.path()),
        "{files:?}: changed by a tool"
    );
    error
}

/// The files of an Apache RocketMQ broker.
const ROCKETMQ: &[(&str, &str)] = &[
    ("commitlog/00000000000000000000", "messages"),
    ("commitlog/00000000001073741824", ""),
    ("config/topics.json", "{}"),
    ("config/consumerOffset.json", "{}"),
    ("consumequeue/TopicTest/0/00000000000000000000", "entries"),
    ("index/20261201010101000", "keys"),
    ("checkpoint", "times"),
    ("lock", "lock"),
    ("abort", "4711"),
];

#[test]
fn a_store_of_rocketmq_is_refused_and_left_as_it_is() {
    let why = refused(ROCKETMQ);
    assert!(why.contains("Apache RocketMQ"), "{why}");
    assert!(why.contains("commitlog/00000000000000000000"), "{why}");
    assert!(why.contains("config/topics.json"), "{why}");
    assert!(why.contains("choose an empty directory"), "{why}");
    // Each part of it alone is refused, too.
    for file in ROCKETMQ.iter().filter(|(name, _)| *name != "abort") {
        refused(std::slice::from_ref(file));
    }
}

#[test]
fn other_files_are_refused_and_named() {
    let why = refused(&[("photos/cat.jpg", "meow"), ("notes.txt", "buy milk")]);
    assert!(why.contains("found notes.txt, photos"), "{why}");
    assert!(why.contains("choose an empty directory"), "{why}");
    // A part of a RaftMQ store, without the files that identify it.
    refused(&[("commitlog/segments/00000000000000000000", "entries")]);
    refused(&[("commitlog/vote", "who")]);
    refused(&[("metadata/CURRENT", "MANIFEST")]);
    refused(&[("snapshots/00000000000000000000.snap", "state")]);
    refused(&[("snapshots/mine.txt", "deleted by a start otherwise")]);
    refused(&[("lock", ""), ("commitlog/mine.txt", "mine")]);
}

#[test]
fn an_empty_directory_and_a_half_made_one_become_a_store() {
    let half: &[&[(&str, &str)]] = &[
        &[],
        &[("lost+found/", ""), (".snapshot/", "")],
        &[("lock", "")],
        &[("lock", ""), ("abort.tmp", "boot")],
        &[("lock", ""), ("abort", "boot"), ("snapshots/", "")],
        &[
            ("lock", ""),
            ("abort", "boot"),
            ("snapshots/", ""),
            ("commitlog/format.tmp", "versi"),
        ],
    ];
    for files in half {
        let dir = tempfile::tempdir().unwrap();
        make(dir.path(), files);
        assert!(
            DirectoryLock::take_existing(dir.path()).is_err(),
            "no store yet"
        );
        let (store, lock) = Store::open(dir.path(), &options()).unwrap();
        store.log.close();
        drop((store, lock));
        // Now it is a store of RaftMQ, whatever other files are in it.
        make(dir.path(), &[("README.txt", "of the operator")]);
        let (store, _lock) = Store::open(dir.path(), &options()).unwrap();
        store.log.close();
        let busy = DirectoryLock::take_existing(dir.path()).unwrap_err();
        assert!(busy.to_string().contains("in use"), "{busy}");
    }
}

/// Unlike a permission, a link to itself also fails for root.
fn make_unreadable(path: &Path) {
    let _ = fs::remove_file(path);
    std::os::unix::fs::symlink(path, path).unwrap();
}

#[test]
fn an_unreadable_store_is_not_called_foreign() {
    let dir = tempfile::tempdir().unwrap();
    make(dir.path(), &[("commitlog/", ""), ("consumequeue/T/", "")]);
    make_unreadable(&dir.path().join("commitlog/format"));
    for take in [DirectoryLock::take, DirectoryLock::take_existing] {
        let error = take(dir.path()).unwrap_err();
        assert!(matches!(error, StoreError::Io { .. }), "{error}");
    }
    let segment = ("commitlog/segments/00000000000000000000", "");
    let why = refused(&[segment, ("commitlog/format", ""), ("consumequeue/T/", "")]);
    assert!(why.contains("has a log of RaftMQ"), "{why}");
}

#[test]
fn an_unreadable_file_is_not_replaced_as_missing() {
    for name in ["commitlog/format", "commitlog/log_start", "abort"] {
        let dir = tempfile::tempdir().unwrap();
        make(dir.path(), &[("identity", "{}"), ("commitlog/", "")]);
        let path = dir.path().join(name);
        make_unreadable(&path);
        assert!(Store::open(dir.path(), &options()).is_err(), "{name}");
        assert!(path.is_symlink(), "{name}");
    }
}
