//! The list of snapshots on real and simulated disks.

use bytes::Bytes;

use super::*;
use crate::kv::{Batch, Family, Kv, MemoryKv};
use crate::testing::SimFs;
use crate::vfs::RealFs;

#[test]
fn what_a_kill_left_unfinished_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    // The second is RocksDB's, before it has all files.
    for frozen in ["0.frozen", "1.frozen.tmp"] {
        std::fs::create_dir(dir.path().join(frozen)).unwrap();
        std::fs::write(dir.path().join(frozen).join("CURRENT"), "x").unwrap();
    }
    std::fs::write(dir.path().join("2.tmp"), "x").unwrap();
    Snapshots::open(Arc::new(RealFs), dir.path().to_owned()).unwrap();
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

/// State of this many bytes at a position.
fn pending(snapshots: &Snapshots, position: u64, bytes: usize) -> FrozenState {
    let kv = MemoryKv::default();
    let mut batch = Batch::default();
    batch.put(Family::Timers, *b"key", vec![7; bytes]);
    kv.write(&batch).unwrap();
    let dir = snapshots.frozen_dir(position);
    FrozenState {
        header: SnapshotHeader {
            mark: Mark {
                index: position,
                position,
                ..Mark::default()
            },
            membership: None,
        },
        queues: QueueOffsets::default(),
        kv: kv.freeze(&dir).unwrap(),
        dir,
    }
}

fn on_a_disk_of(bytes: u64) -> Snapshots {
    let fs = SimFs::new(1);
    fs.set_capacity(Some(bytes));
    Snapshots::open(Arc::new(fs), PathBuf::from("/snapshots")).unwrap()
}

#[test]
fn snapshots_take_a_bounded_part_of_the_disk() {
    let snapshots = on_a_disk_of(32 << 20);
    for position in 1..=30 {
        let pending = pending(&snapshots, position, 200 << 10);
        snapshots.write(&pending).unwrap();
        if position == 4 {
            snapshots.move_base(4).expect("there");
        }
    }
    let positions: Vec<u64> = snapshots.marks().iter().map(|m| m.position).collect();
    assert!(positions.len() <= 5, "{positions:?}");
    for kept in [1, 4, 30] {
        assert!(positions.contains(&kept), "{kept} of {positions:?}");
    }
}

#[test]
fn snapshots_are_read_a_little_at_a_time() {
    let snapshots = on_a_disk_of(1 << 40);
    for position in 1..=8 {
        let pending = pending(&snapshots, position, 100 << 10);
        snapshots.write(&pending).unwrap();
    }
    let (mut check, mut rounds) = (snapshots.begin_check(), 0);
    while !snapshots.check_on(&mut check, &mut 50e3).unwrap() {
        rounds += 1;
    }
    assert!((8..=16).contains(&rounds), "{rounds}");
    // A damaged one is gone after the next pass, and the rest stays.
    snapshots.move_base(3).expect("there");
    let path = snapshots.base().expect("set").path;
    let file = snapshots.fs.open(&path, false).unwrap();
    let bytes = Bytes::from_static(b"rot");
    file.write_all_vectored_at(&[bytes], 50_000).unwrap();
    let mut check = snapshots.begin_check();
    while !snapshots.check_on(&mut check, &mut 50e3).unwrap() {}
    assert_eq!((snapshots.marks().len(), snapshots.base()), (7, None));
}

#[test]
fn two_transfers_do_not_write_over_each_other() {
    let dir = tempfile::tempdir().unwrap();
    let snapshots = Snapshots::open(Arc::new(RealFs), dir.path().to_owned()).unwrap();
    assert_ne!(snapshots.incoming_path(), snapshots.incoming_path());
}

#[test]
fn the_distance_between_snapshots_grows_with_the_state_within_free_space_and_time() {
    const MIB: u64 = 1 << 20;
    for (disk, state, distance) in [(4096, 3, 1), (4096, 5, 16), (4096, 9, 32), (128, 9, 2)] {
        let snapshots = on_a_disk_of(disk * MIB);
        snapshots
            .write(&pending(&snapshots, MIB, state << 20))
            .unwrap();
        let due = (1..=64).filter(|nth| snapshots.is_due(nth * MIB, 0, MIB));
        assert_eq!(due.count(), 64 / distance, "{state} MiB on {disk}");
        assert!(snapshots.is_due(3 * MIB, LONGEST_PAUSE_MS as i64, MIB));
    }
}
