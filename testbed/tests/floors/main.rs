//! Every crate is built in floors: a module imports from the floors below its own, never from above or beside.
//! `cargo test --release -p raftmq-testbed --test floors -- --nocapture` prints how many files import each other in a circle.

mod imports;

use std::collections::BTreeSet;
use std::path::Path;

use imports::{Imports, related};

/// A crate and its floors from the top. A name stands for a file or a folder with all that is in it; of several names
/// that fit a file, the longest counts.
type House = (&'static str, &'static [&'static str]);

const HOUSES: &[House] = &[
    (
        "remoting",
        &[
            "client tls",
            "server",
            "connection",
            "handler sweeper",
            "channel",
            "outbound",
            "frame pages parts signature unread",
            "command",
            "body header survey",
            "ext json_file layout logging machine message",
            "budget bytestr clock codes json names offset_jump open_files printable random scan security_dir settings_text slices stream version",
        ],
    ),
    (
        "store",
        &[
            "testing",
            "housekeeping java_log",
            "store",
            "machine scrub",
            "key_query repair state time_index",
            "consume_queue directory key_index recent_sends snapshots",
            "commitlog kv",
            "testing/sabotage",
            "queue_change vfs",
            "invariant io_error storable",
            "command crc error group_member key_hash mapped recent_times stored",
            "version",
        ],
    ),
    (
        "raft",
        &[
            "replica witness",
            "repair rescue service",
            "members",
            "shared",
            "wire",
            "eligibility",
            "log",
            "error identity",
            "agreed_time health lease options",
            "environment",
        ],
    ),
    (
        "bucket",
        &["directory faulty s3", "memory threads url", "api"],
    ),
    (
        "tiered",
        &[
            "tasks",
            "attach backup cold_reader deletion expiry rebuild successors unattached upload",
            "cold_check cold_index listed proof",
            "rounds",
            "set",
            "attachment rival store",
            "read",
            "format",
            "retention",
            "backup/names",
            "names settings upload_status",
            "backup/adoptions backup/limits backup/progress",
        ],
    ),
    (
        "broker",
        &[
            "proxy security_dir system_allocator witness",
            "standalone",
            "node",
            "replica",
            "grpc http remoting",
            "listener services",
        ],
    ),
    (
        "broker/core",
        &[
            "forward",
            "admin produce retention",
            "consume transaction",
            "access attach clients schedule",
            "set",
            "stats",
            "message names",
            "config container",
            "error failure filter random task",
        ],
    ),
    (
        "namesrv",
        &[
            "name_server",
            "handler",
            "known_sets",
            "config kv_config",
            "error replaced_sets route_table",
        ],
    ),
    (
        "server",
        &[
            "java_security",
            "settings",
            "account allocator limits logging pauses protected_mode signals",
            "arguments log_values",
        ],
    ),
    (
        "client",
        &[
            "consumer",
            "admin broker_calls producer",
            "instance",
            "environment message name_servers",
            "config error refusal route",
        ],
    ),
    (
        "admin",
        &[
            "command",
            "brokers progress",
            "java_text table",
            "output",
            "elsewhere lag lists password sets spelling status_line times words",
        ],
    ),
    (
        "rescue",
        &[
            "import",
            "restore",
            "check",
            "alone backup dump",
            "directory sets survey",
            "log progress s3_options secret tiered time writer",
        ],
    ),
    (
        "testbed",
        &[
            "machines",
            "faults",
            "cluster",
            "netns",
            "security",
            "programs",
            "load process stop system",
            "access chart error proc_stat random s3_mock",
        ],
    ),
    (
        "benches",
        &[
            "modes",
            "access alarm error feed interval local page page_cache prepare samples scale",
        ],
    ),
    (
        "jepsen",
        &[
            "cli",
            "progress run soak week",
            "nemesis",
            "hostile",
            "checker half_messages run_dir settings_file sim witness_model",
        ],
    ),
    (
        "jepsen/verify",
        &[
            "external",
            "report",
            "checker",
            "ops",
            "edn workload",
            "history settings value",
        ],
    ),
    ("fuzz", &["control targets", "mutations replica seeds"]),
];

#[test]
fn imports_run_down() {
    let wrong: Vec<_> = HOUSES
        .iter()
        .flat_map(|(name, floors)| not_below(&imports(name), floors))
        .collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Files of one folder may know each other, as long as they are few.
#[test]
fn circles_are_small() {
    const LARGEST: usize = 3;
    const MOST: usize = 7;
    let mut all = Vec::new();
    for (name, _) in HOUSES {
        let imports = imports(name);
        let circles = imports.circles();
        let largest = circles.iter().map(BTreeSet::len).max().unwrap_or_default();
        let files: usize = circles.iter().map(BTreeSet::len).sum();
        println!(
            "{name}: {} files, {files} in circles: {circles:?}",
            imports.files.len()
        );
        assert!(largest <= LARGEST, "{name}: {circles:#?}");
        all.extend(circles);
    }
    assert!(all.len() <= MOST, "{all:#?}");
}

/// A consume queue answers for an offset that has left the log with later entries. `set/read` knows where the earlier ones are.
#[test]
fn services_read_queues_through_the_set() {
    // `lost_end` compares the log itself with RocketMQ's.
    let may_read = |file: &str| file.starts_with("set/read/") || file == "attach/lost_end";
    let mut readers = Vec::new();
    for name in ["broker", "broker/core", "broker/console"] {
        readers.extend(imports(name).naming("replica.read_queue("));
    }
    assert!(readers.iter().any(|file| file == "set/read/entries"));
    readers.retain(|file| !may_read(file));
    assert!(readers.is_empty(), "use queue_entries: {readers:?}");
}

/// The control: a small crate in which one import runs up, one runs sideways through a re-export, and three files form a circle.
#[test]
fn wrong_imports_are_found() {
    let dir = tempfile::tempdir().expect("a directory");
    let write = |file: &str, text: &str| {
        let path = dir.path().join(file);
        std::fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
        std::fs::write(path, text).expect("a file");
    };
    write("lib.rs", "mod top; mod left; mod right; mod low;");
    write("top.rs", "use crate::{left::Left, low};");
    write("left.rs", "pub struct Left; // crate::top");
    write("right/mod.rs", "mod inner;\npub use inner::Thing;");
    write("right/inner.rs", "pub struct Thing(crate::low::Low);");
    write("low.rs", "use super::top::Top;\nuse crate::right::Thing;");
    let imports = Imports::of(dir.path());
    let floors = ["top", "left right", "low"];
    let wrong = not_below(&imports, &floors);
    assert_eq!(
        wrong,
        [
            "low imports right/inner, which is not below it",
            "low imports top, which is not below it"
        ]
    );
    let circle = ["low", "right/inner", "top"].map(str::to_owned);
    assert_eq!(imports.circles(), [BTreeSet::from(circle)]);
    let unknown = not_below(&imports, &["top", "left right"]);
    assert_eq!(unknown, ["low has no floor: give it one in this test"]);
}

fn imports(name: &str) -> Imports {
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).parent();
    Imports::of(&workspace.expect("the workspace").join(name).join("src"))
}

fn not_below(imports: &Imports, floors: &[&str]) -> Vec<String> {
    let mut wrong = Vec::new();
    // The crate's root shows others what they may use, from all floors.
    for (file, imported) in imports.files.iter().filter(|(file, _)| !file.is_empty()) {
        let Some((floor, here)) = room(file, floors) else {
            wrong.push(format!("{file} has no floor: give it one in this test"));
            continue;
        };
        // A module and the file that holds it may name each other.
        for other in imported.iter().filter(|other| !related(file, other)) {
            if room(other, floors).is_some_and(|(below, there)| there != here && below <= floor) {
                wrong.push(format!("{file} imports {other}, which is not below it"));
            }
        }
    }
    wrong
}

/// The number of its floor from the top, and the name that stands for the file.
fn room<'a>(file: &str, floors: &[&'a str]) -> Option<(usize, &'a str)> {
    let fits = |room: &str| {
        let rest = file.strip_prefix(room);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    floors
        .iter()
        .enumerate()
        .flat_map(|(floor, rooms)| rooms.split(' ').map(move |room| (floor, room)))
        .filter(|(_, room)| fits(room))
        .max_by_key(|(_, room)| room.len())
}
