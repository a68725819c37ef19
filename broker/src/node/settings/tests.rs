use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use raftmq_raft::rescue::Identity;
use raftmq_store::vfs::RealFs;
use tempfile::TempDir;

use super::*;

/// Reads files with these texts. `DIR` stands for a directory of the test.
fn read_in(
    dir: &TempDir,
    texts: &[&str],
    arguments: &[(&str, &str)],
) -> Result<(NodeSettings, Notes), BrokerError> {
    let files = texts.iter().enumerate().map(|(nth, text)| {
        let file = dir.path().join(format!("{nth}.conf"));
        fs::write(&file, text.replace("DIR", &dir.path().to_string_lossy())).unwrap();
        file
    });
    let files: Vec<PathBuf> = files.collect();
    let arguments = arguments
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    NodeSettings::read(&[], &files, &arguments.collect::<Vec<_>>())
}

fn read(texts: &[&str]) -> Result<(NodeSettings, Notes), BrokerError> {
    read_in(&TempDir::new().unwrap(), texts, &[])
}

fn refused(texts: &[&str]) -> String {
    read(texts).map(|_| ()).unwrap_err().to_string()
}

/// Name, number, port, and directory below `root`.
fn places(settings: &NodeSettings, root: &Path) -> Vec<(String, Option<usize>, u16, String)> {
    let of = |set: &SetSettings| {
        let dir = Path::new(&set.config.store_dir).strip_prefix(root).unwrap();
        (
            set.config.name.clone(),
            set.number,
            set.config.listen_port,
            dir.display().to_string(),
        )
    };
    settings.sets.iter().map(of).collect()
}

fn place(name: &str, number: usize, port: u16, dir: &str) -> (String, Option<usize>, u16, String) {
    (name.to_owned(), Some(number), port, dir.to_owned())
}

/// Makes the directory of a replica.
fn found(dir: &Path, set: &str) {
    fs::create_dir_all(dir).unwrap();
    Identity::load_or_create(&RealFs, dir, set).unwrap();
}

#[test]
fn each_set_has_a_port_a_directory_and_keys_of_its_own() {
    let dir = TempDir::new().unwrap();
    let text = "brokerNames=a;b.x;c\nlistenPort=20911\nstorePathRootDir=DIR\nflushDiskType=SYNC_FLUSH\n\
                b.x.flushDiskType=ASYNC_FLUSH\nb.x.somethingElse=1\nc.listenPort=30911\n";
    let (settings, notes) = read_in(
        &dir,
        &[text],
        &[("fileReservedTime", "7"), ("c.fileReservedTime", "9")],
    )
    .unwrap();
    let expected = [
        place("a", 0, 20911, "sets/a"),
        place("b.x", 1, 20921, "sets/b.x"),
        place("c", 2, 30911, "sets/c"),
    ];
    assert_eq!(places(&settings, dir.path()), expected);
    let of = |key: &str| -> Vec<String> {
        let row = Config::row(key).unwrap();
        settings
            .sets
            .iter()
            .map(|set| row.value(&set.config))
            .collect()
    };
    assert_eq!(
        of("flushDiskType"),
        ["SYNC_FLUSH", "ASYNC_FLUSH", "SYNC_FLUSH"]
    );
    assert_eq!(of("fileReservedTime"), ["7", "7", "9"]);
    assert_eq!(notes.warnings.len(), 1, "{:?}", notes.warnings);
    assert!(notes.warnings[0].contains("b.x.somethingElse"));
}

#[test]
fn a_file_for_one_set_is_as_it_was() {
    let dir = TempDir::new().unwrap();
    let (settings, notes) = read_in(
        &dir,
        &["brokerName=x\nstorePathRootDir=DIR\nx.listenPort=1\n"],
        &[],
    )
    .unwrap();
    let set = &settings.sets[0];
    assert_eq!(
        (settings.sets.len(), set.number, set.config.listen_port),
        (1, None, 10911)
    );
    assert_eq!(Path::new(&set.config.store_dir), dir.path());
    assert!(settings.roots[0].held.is_none());
    assert!(notes.warnings[0].contains("unknown setting x.listenPort"));
    let plain: Vec<_> = set.config.entries();
    let plain: Vec<_> = plain
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value))
        .collect();
    assert_eq!(settings.entries(), plain);
}

#[test]
fn a_set_that_was_alone_keeps_its_files_and_its_port() {
    let dir = TempDir::new().unwrap();
    found(dir.path(), "old");
    let text = "brokerName=old\nbrokerNames=new;old\nlistenPort=20911\nstorePathRootDir=DIR\n";
    let (settings, _) = read_in(&dir, &[text], &[]).unwrap();
    let expected = [
        place("old", 0, 20911, ""),
        place("new", 1, 20921, "sets/new"),
    ];
    assert_eq!(places(&settings, dir.path()), expected);
    // It is held also when brokerNames does not name it.
    let (settings, _) = read_in(
        &dir,
        &["brokerNames=new\nlistenPort=20911\nstorePathRootDir=DIR\n"],
        &[],
    )
    .unwrap();
    assert_eq!(places(&settings, dir.path()), expected);
}

#[test]
fn sets_that_the_process_holds_keep_their_places() {
    let dir = TempDir::new().unwrap();
    let read = |names: &str| {
        let text = format!("{names}listenPort=20911\nstorePathRootDir=DIR\n");
        let (settings, _) = read_in(&dir, &[&text], &[]).unwrap();
        settings.roots[0]
            .held
            .as_ref()
            .unwrap()
            .write(dir.path())
            .unwrap();
        places(&settings, dir.path())
    };
    let first = read("brokerNames=a;b\n");
    let expected = [
        place("a", 0, 20911, "sets/a"),
        place("b", 1, 20921, "sets/b"),
    ];
    assert_eq!(first, expected);
    let expected = [expected.to_vec(), vec![place("c", 2, 20931, "sets/c")]].concat();
    assert_eq!(read("brokerNames=c;b\n"), expected);
    assert_eq!(read(""), expected);
    let unknown = read_in(&dir, &["brokerName=d\nstorePathRootDir=DIR\n"], &[]).unwrap_err();
    assert!(
        unknown
            .to_string()
            .contains("one of the sets of this process, a, b, c"),
        "{unknown}"
    );
}

#[test]
fn a_second_copy_of_a_set_is_not_founded() {
    let dir = TempDir::new().unwrap();
    found(&dir.path().join("broker-b"), "b");
    let text = "brokerNames=a;b\nstorePathRootDir=DIR\n";
    let refused = read_in(&dir, &[text], &[]).unwrap_err().to_string();
    let there = dir.path().join("broker-b").display().to_string();
    assert!(
        refused.contains(&format!("b.storePathRootDir={there}")),
        "{refused}"
    );
    let said = format!("{text}b.storePathRootDir=DIR/broker-b\n");
    let (settings, _) = read_in(&dir, &[&said], &[]).unwrap();
    assert_eq!(settings.sets[1].config.store_dir, there);
}

/// Also without a list of the sets: the directory may have lost it, or another file names it.
#[test]
fn a_set_whose_files_lie_below_is_not_founded_anew() {
    let dir = TempDir::new().unwrap();
    let text = "brokerName=b\nstorePathRootDir=DIR\n";
    let there = dir.path().join("sets/b");
    found(&there, "b");
    let refused = read_in(&dir, &[text], &[]).unwrap_err().to_string();
    assert!(refused.contains(&there.display().to_string()), "{refused}");
    // Another set is none of its business, and neither is a directory that has its files.
    assert!(read_in(&dir, &[&text.replace("=b", "=c")], &[]).is_ok());
    found(dir.path(), "b");
    assert!(read_in(&dir, &[text], &[]).is_ok());
}

#[test]
fn errors_name_the_set_the_file_and_the_way_out() {
    let names = "brokerNames=a;b\nstorePathRootDir=DIR\n";
    for (text, whys) in [
        (
            "c.listenPort=1",
            ["0.conf:3: c.listenPort=1", "the sets a, b before the dot"],
        ),
        (
            "a.logDir=/x",
            ["0.conf:3: a.logDir=/x", "logDir without a name"],
        ),
        (
            "a.brokerName=x",
            ["a.brokerName=x", "brokerNames, which names the sets"],
        ),
        ("a.listenPort=x", ["a.listenPort=x", "a whole number"]),
        (
            "a.electionTimeoutMaxMs=200",
            ["a.electionTimeoutMaxMs=200", "electionTimeoutMinMs"],
        ),
        ("a.listenPort=10921", ["listenPort=10921", "the sets a ("]),
        (
            "b.listenPort=10909",
            ["port 10909 is one of two", "0.conf) have the same"],
        ),
        (
            "b.storePathRootDir=DIR/sets/a",
            ["a directory for each set", "sets a ("],
        ),
        ("raftGroup=g", ["raftGroup=g", "NAME.raftGroup"]),
        (
            "listenPort=65530",
            ["b.listenPort=65540", "from 0 to 65535"],
        ),
    ] {
        let refused = refused(&[&format!("{names}{text}\n")]);
        assert!(
            whys.iter().all(|why| refused.contains(why)),
            "{text}: {refused}"
        );
    }
    assert!(refused(&["brokerNames=a;b;a\n"]).contains("a is there twice"));
    let many: Vec<String> = (0..=MAX_SETS).map(|n| format!("s{n}")).collect();
    let many = format!("brokerNames={}\nstorePathRootDir=DIR\n", many.join(";"));
    assert!(refused(&[&many]).contains("at most 32"));
}

#[test]
fn several_files_have_the_settings_of_the_process_in_common() {
    let a = "brokerName=a\nstorePathRootDir=DIR/a\nlogLevel=warn\nmetricsPromExporterPort=5558\n";
    let b = "brokerName=b\nstorePathRootDir=DIR/b\nlistenPort=10921\nlogLevel=warn\n";
    let (settings, _) = read(&[a, b]).unwrap();
    let ports: Vec<u16> = settings
        .sets
        .iter()
        .map(|set| set.config.http_port)
        .collect();
    assert_eq!(ports, [5558, 5558]);
    let numbers: Vec<_> = settings.sets.iter().map(|set| set.number).collect();
    assert_eq!(numbers, [Some(0), Some(1)]);

    let other = refused(&[a, &b.replace("warn", "error")]);
    assert!(
        other.contains("1.conf:4: logLevel=error: expected warn, as "),
        "{other}"
    );
    assert!(other.contains("0.conf:3: logLevel says"), "{other}");
    let same_name = refused(&[a, &b.replace("=b", "=a")]);
    assert!(
        same_name.contains("brokerName=a") && same_name.contains("1.conf"),
        "{same_name}"
    );
    let same_port = refused(&[a, &b.replace("10921", "10911")]);
    assert!(
        same_port.contains("listenPort=10911") && same_port.contains("0.conf"),
        "{same_port}"
    );
    let same_dir = refused(&[a, &b.replace("DIR/b", "DIR/a")]);
    assert!(same_dir.contains("a directory for each set"), "{same_dir}");
}

#[test]
fn the_files_of_a_ready_made_cluster_belong_together() {
    let conf = Path::new(env!("CARGO_MANIFEST_DIR")).join("../conf");
    let dir = TempDir::new().unwrap();
    let store = dir.path().to_string_lossy().into_owned();
    let store = [("storePathRootDir".to_owned(), store)];
    for (folder, sets_of_a_process) in [
        ("cluster-3", 3),
        ("raft-3", 1),
        ("2s-3sync", 1),
        ("2s-3async", 1),
    ] {
        let (mut peers, mut replicas) = (BTreeMap::new(), BTreeMap::new());
        for file in fs::read_dir(conf.join(folder)).unwrap() {
            let file = file.unwrap().path();
            let (settings, notes) = NodeSettings::read(&[], &[file], &store).unwrap();
            assert!(notes.warnings.is_empty(), "{:?}", notes.warnings);
            assert_eq!(settings.sets.len(), sets_of_a_process, "{folder}");
            for SetSettings { config, .. } in settings.sets {
                let known: &mut BTreeSet<_> = peers.entry(config.name.clone()).or_default();
                known.insert(config.raft_peers);
                let own: &mut BTreeSet<_> = replicas.entry(config.name).or_default();
                own.insert(config.raft_self_id);
            }
        }
        assert!(peers.values().all(|lists| lists.len() == 1), "{peers:?}");
        assert!(replicas.values().all(|all| all.len() == 3), "{replicas:?}");
    }
}

#[test]
fn what_is_printed_is_a_file_with_the_same_settings() {
    let dir = TempDir::new().unwrap();
    let text =
        "brokerNames=a;b\nstorePathRootDir=DIR\nb.flushDiskType=ASYNC_FLUSH\nfileReservedTime=5\n";
    let (settings, _) = read_in(&dir, &[text], &[]).unwrap();
    let printed: String = settings
        .entries()
        .iter()
        .map(|(key, value)| format!("{key}={value}\n"))
        .collect();
    assert!(
        printed.contains("\nfileReservedTime=5\n")
            && printed.contains("\nb.flushDiskType=ASYNC_FLUSH\n"),
        "{printed}"
    );
    let (again, notes) = read_in(&dir, &[&printed], &[]).unwrap();
    assert!(notes.warnings.is_empty(), "{:?}", notes.warnings);
    assert_eq!(again.entries(), settings.entries());
}

#[test]
fn an_added_set_does_not_drop_a_protection_that_it_asks_for() {
    let dir = TempDir::new().unwrap();
    let (mut settings, _) = read_in(&dir, &["storePathRootDir=DIR"], &[]).unwrap();
    let mut add = |acl: &str| {
        let given = [("brokerName", "b"), ("aclEnable", acl)];
        settings.add(&given.map(|(key, value)| (key.to_owned(), value.to_owned())))
    };
    let refused = add("true").unwrap_err().to_string();
    assert!(refused.contains("aclEnable=true"), "{refused}");
    add("false").unwrap();
}
