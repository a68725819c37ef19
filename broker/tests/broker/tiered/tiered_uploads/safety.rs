//! The copies on the disks and the backup survive a bucket that loses objects, a machine that cannot upload, and damage.

use std::os::unix::fs::FileExt;
use std::time::Duration;

use raftmq_broker::Config;
use raftmq_broker::config::hours::Hours;
use raftmq_broker_core::set::BrokerSet;
use raftmq_store::commitlog::format::segment_name;
use raftmq_store::manifest::ColdRange;
use raftmq_tiered::attachment::Attachment;
use raftmq_tiered::backup::restore::Backup;
use raftmq_tiered::names::{Area, SetFolder};

use super::{Gate, GatedSet, STEPS, numbers};
use crate::harness::{ROOM, SHORT, SMALL, Send, eventually};
use crate::retention::one_short_disk::unexpired;

impl GatedSet {
    pub(super) async fn change_setting(&self, setting: String) {
        let client = self.client(0);
        client.configure(setting).await;
    }

    pub(super) fn folder(&self) -> SetFolder {
        let set = self.set(0);
        SetFolder::new(&set.tiered.name, &set.replica.cluster_id().unwrap())
    }

    pub(super) async fn backup(&self, folder: SetFolder) -> Backup {
        let listed = Backup::list(self.buckets[0].inner.clone(), folder);
        listed.await.unwrap()
    }

    pub(super) async fn backed_up(&self, n: usize) {
        let end = self.set(n).replica.applied_log().positions.end;
        let is_backed_up = || async { self.set(n).tiered.backup.backed_up_to() >= end };
        eventually("the log is backed up", is_backed_up).await;
    }

    /// Waits until a trim reads the range's objects first. The settings must be those of [`often`].
    async fn until_old(&self, range: &ColdRange) {
        let is_old = || async { self.set(0).now_ms() > range.newest_ms + 3_600 };
        eventually("the objects are not fresh any more", is_old).await;
    }

    /// Damages an object without changing its size, and expects it to be intact when the `short` disks have deleted its segment.
    async fn short_disks_repair(&self, short: &[usize], range: &ColdRange) {
        let path = self.shared_dir.path().join(&range.data[0].name);
        let bytes = std::fs::read(&path).unwrap();
        let mut damaged = bytes.clone();
        damaged[bytes.len() / 2] ^= 1;
        std::fs::write(&path, damaged).unwrap();
        self.until_old(range).await;
        short.iter().for_each(|n| self.disks[*n].set_used(SHORT));
        let has_trimmed = |n: &usize| self.set(*n).replica.local_start() >= range.end;
        eventually("the segment leaves the disks", async || {
            short.iter().all(has_trimmed)
        })
        .await;
        assert!(std::fs::read(&path).is_ok_and(|again| again == bytes));
    }
}

fn often(config: &mut Config) {
    unexpired(config);
    config.upload_interval_ms = 10;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_segment_stays_while_its_object_is_missing_or_cut_short() {
    let machines = GatedSet::start(1, unexpired, Some(Gate::Open)).await;
    let set = machines.set(0);
    machines.send(0, "T", 0..20).await;
    machines.upload_all(0).await;
    let name = set.state().cold_ranges()[0].data[0].name.clone();
    let path = machines.shared_dir.path().join(&name);
    let bytes = std::fs::read(&path).unwrap();
    std::fs::write(&path, &bytes[1..]).unwrap();
    // The leader cannot upload the object again.
    machines.set_gates(Gate::Fails);
    (machines.change_setting("fileReservedTime=0".to_owned())).await;
    eventually("the trim is held", async || {
        let error = set.tiered.upload_status().trim_error.unwrap_or_default();
        error.contains(&name) && error.contains("tieredStoreAbandon=id-")
    })
    .await;
    std::fs::remove_file(&path).unwrap();
    assert_eq!(set.tiered.verified_up_to(u64::MAX).await, 0);
    assert_eq!(set.state().trim_to(), 0);
    std::fs::write(&path, bytes).unwrap();
    machines.trimmed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_disk_waits_for_the_repair_of_a_lost_object() {
    let machines = GatedSet::start(1, unexpired, Some(Gate::Open)).await;
    machines.send(0, "T", 0..30).await;
    machines.upload_all(0).await;
    let ranges = machines.set(0).state().cold_ranges();
    let path = machines.shared_dir.path().join(&ranges[0].data[0].name);
    let bytes = std::fs::read(&path).unwrap();
    std::fs::remove_file(&path).unwrap();
    machines.disks[0].set_used(SHORT);
    machines.trimmed().await;
    assert!(std::fs::read(&path).is_ok_and(|again| again == bytes));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_set_on_a_short_disk_deletes_its_uploaded_segments_unread_only_during_an_outage() {
    let machines = GatedSet::start(1, often, Some(Gate::Open)).await;
    machines.send(0, "T", 0..30).await;
    machines.upload_all(0).await;
    let state = machines.set(0).state();
    let ranges = state.cold_ranges();
    machines.until_old(ranges.last().unwrap()).await;
    machines.set_gates(Gate::Fails);
    machines.disks[0].set_used(SHORT);
    machines.trimmed().await;

    machines.disks[0].set_used(ROOM);
    machines.set_gates(Gate::Open);
    machines.rounds_pass().await;
    let unread_from = state.tiered_up_to();
    machines.send(0, "T", 30..60).await;
    machines.upload_all(0).await;
    let ranges = state.cold_ranges();
    let unread = ranges.iter().find(|one| one.start >= unread_from);
    machines.short_disks_repair(&[0], unread.unwrap()).await;
}

/// Has a replica delete its log before `end` alone.
async fn shorten(set: &BrokerSet, end: u64) {
    eventually("the log is shortened", async || {
        let boundaries = set.replica.boundaries();
        if let Some(start) = boundaries.iter().find(|one| one.position >= end) {
            set.replica.trim_alone(start.position);
        }
        set.replica.local_start() >= end
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn short_followers_keep_and_upload_the_segment_of_a_lost_object_that_the_leader_lacks() {
    let machines = GatedSet::start(3, unexpired, Some(Gate::Open)).await;
    machines.send(0, "T", 0..30).await;
    machines.upload_all(0).await;
    let range = machines.set(0).state().cold_ranges()[0].clone();
    // The leader has no room to fetch the segment again.
    machines.disks[0].set_used(83);
    shorten(machines.set(0), range.end).await;
    let path = machines.shared_dir.path().join(&range.data[0].name);
    let bytes = std::fs::read(&path).unwrap();
    std::fs::remove_file(&path).unwrap();
    (machines.disks.iter()).for_each(|disk| disk.set_used(SHORT));
    machines.trimmed().await;
    assert!(std::fs::read(&path).is_ok_and(|again| again == bytes));
}

#[tokio::test(flavor = "multi_thread")]
async fn short_followers_keep_and_upload_the_segment_of_a_damaged_object_that_the_leader_lacks() {
    let machines = GatedSet::start(3, often, Some(Gate::Open)).await;
    machines.send(0, "T", 0..30).await;
    machines.upload_all(0).await;
    let (set, ranges) = (machines.set(0), machines.set(0).state().cold_ranges());
    machines.disks[0].set_used(83);
    shorten(set, ranges[0].end).await;
    machines.short_disks_repair(&[0, 1, 2], &ranges[0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_short_follower_gets_the_damaged_object_of_its_last_copy_repaired() {
    let machines = GatedSet::start(3, often, Some(Gate::Open)).await;
    machines.send(0, "T", 0..30).await;
    machines.upload_all(0).await;
    let ranges = machines.set(0).state().cold_ranges();
    for n in [0, 1] {
        machines.disks[n].set_used(83);
        shorten(machines.set(n), ranges[0].end).await;
    }
    machines.short_disks_repair(&[2], &ranges[0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_short_follower_gets_the_lost_fresh_object_of_its_last_copy_repaired() {
    // The object stays fresh, and the leader lists nothing by itself, for longer than the test waits.
    fn rarely(config: &mut Config) {
        unexpired(config);
        config.upload_interval_ms = 1_000;
    }
    let machines = GatedSet::start(3, rarely, Some(Gate::Open)).await;
    machines.send(0, "T", 0..30).await;
    machines.upload_all(0).await;
    let range = machines.set(0).state().cold_ranges()[0].clone();
    for n in [0, 1] {
        machines.disks[n].set_used(83);
        shorten(machines.set(n), range.end).await;
    }
    let path = machines.shared_dir.path().join(&range.data[0].name);
    let bytes = std::fs::read(&path).unwrap();
    std::fs::remove_file(&path).unwrap();
    machines.disks[2].set_used(SHORT);
    let has_trimmed = async || machines.set(2).replica.local_start() >= range.end;
    eventually("the segment leaves the disk", has_trimmed).await;
    assert!(std::fs::read(&path).is_ok_and(|again| again == bytes));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_object_whose_segment_is_on_no_disk_does_not_stop_later_trims() {
    let machines = GatedSet::start(1, unexpired, Some(Gate::Open)).await;
    machines.send(0, "T", 0..30).await;
    machines.upload_all(0).await;
    let (set, ranges) = (machines.set(0), machines.set(0).state().cold_ranges());
    // The leader cannot upload the object again before its segment is gone.
    machines.set_gates(Gate::Fails);
    std::fs::remove_file(machines.shared_dir.path().join(&ranges[0].data[0].name)).unwrap();
    shorten(set, ranges[0].end).await;
    machines.set_gates(Gate::Open);
    (machines.change_setting("fileReservedTime=0".to_owned())).await;
    let has_trimmed = || async { set.state().trim_to() >= ranges[2].end };
    eventually("the later segments leave the disk", has_trimmed).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_objects_are_uploaded_again_while_their_segments_are_local() {
    let machines = GatedSet::start(1, unexpired, Some(Gate::Open)).await;
    machines.send(0, "quiet", 0..1).await;
    machines.send(0, "T", 0..30).await;
    machines.upload_all(0).await;
    let ranges = machines.set(0).state().cold_ranges();
    let names = [
        &ranges[0].data[0].name,
        &ranges[1].data[0].name,
        &ranges[2].index.name,
    ];
    let paths = names.map(|name| machines.shared_dir.path().join(name));
    let read_all = || paths.each_ref().map(|path| std::fs::read(path).ok());
    let before = read_all();
    std::fs::remove_file(&paths[0]).unwrap();
    std::fs::write(&paths[1], "cut short").unwrap();
    std::fs::remove_file(&paths[2]).unwrap();
    (machines.change_setting("fileReservedTime=0".to_owned())).await;
    let has_trimmed = || async { machines.set(0).state().trim_to() >= ranges[2].end };
    eventually("the segments leave the disk", has_trimmed).await;
    assert!(read_all() == before);
    assert_eq!(machines.cold(0, "T").await, numbers(0..30));
}

#[tokio::test(flavor = "multi_thread")]
async fn old_objects_are_read_and_repaired_before_their_segments_leave_the_disk() {
    let machines = GatedSet::start(1, often, Some(Gate::Open)).await;
    machines.send(0, "T", 0..30).await;
    machines.upload_all(0).await;
    let (set, ranges) = (machines.set(0), machines.set(0).state().cold_ranges());
    let names = [
        &ranges[0].data[0].name,
        &ranges[1].index.name,
        &ranges[2].data[0].name,
    ];
    let paths = names.map(|name| machines.shared_dir.path().join(name));
    let read_all = || paths.each_ref().map(|path| std::fs::read(path).ok());
    let before = read_all();
    for path in &paths[..2] {
        let mut bytes = std::fs::read(path).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(path, bytes).unwrap();
    }
    std::fs::remove_file(&paths[2]).unwrap();
    let is_back = || async { read_all()[2] == before[2] };
    eventually("the lost object is back long before the trim", is_back).await;
    machines.until_old(&ranges[2]).await;

    (machines.change_setting("fileReservedTime=0".to_owned())).await;
    let has_trimmed = || async { set.state().trim_to() >= ranges[2].end };
    eventually("the segments leave the disk", has_trimmed).await;
    assert!(read_all() == before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_in_the_backup_counts_only_when_it_can_be_read() {
    let machines = GatedSet::start(1, unexpired, Some(Gate::Open)).await;
    let progress = &machines.set(0).tiered.backup;
    machines.send(0, "T", 0..1).await;
    machines.backed_up(0).await;
    machines.set_gates(Gate::DamagesBackup);
    eventually("the backup is reported as failing", async || {
        let status = progress.status();
        status.losses > 0 && status.upload_error.is_some() && status.pending_bytes > 0
    })
    .await;
    machines.set_gates(Gate::Open);
    machines.backed_up(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn newer_objects_do_not_make_a_place_the_same_bucket() {
    let machines = GatedSet::start(1, unexpired, Some(Gate::Open)).await;
    let set = machines.set(0);
    machines.send(0, "T", 0..20).await;
    machines.upload_all(0).await;
    let first = Attachment::of(set.state()).unwrap();
    for name in [&set.state().cold_ranges()[0].index.name, &first.probe] {
        std::fs::remove_file(machines.shared_dir.path().join(name)).unwrap();
    }
    let way_out = format!("tieredStoreAbandon={}", first.id);
    eventually("the place is refused", async || {
        (set.tiered.attachment_status().problem).is_some_and(|why| why.contains(&way_out))
    })
    .await;
    assert!(set.tiered.writer().is_none());
    machines.change_setting(way_out).await;
    eventually("the set is attached anew", async || {
        Attachment::of(set.state()).is_some_and(|now| now.id != first.id) && set.tiered.is_shared()
    })
    .await;
    machines.upload_all(0).await;
    assert_eq!(machines.cold(0, "T").await, numbers(0..20));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_preferred_leader_that_cannot_write_hands_over_and_is_not_preferred() {
    let change = |config: &mut Config| {
        unexpired(config);
        config.preferred_leader = "n0".to_owned();
    };
    let machines = GatedSet::start(3, change, Some(Gate::Open)).await;
    machines.buckets[0].gate.send_replace(Gate::ReadOnly);
    machines.send(0, "T", 0..1).await;
    let successor = || (1..3).find(|n| machines.set(*n).replica.is_serving());
    eventually("another voter leads, and stays", async || {
        let next = successor().map(|n| machines.set(n).replica.next_hand_over());
        next.is_some_and(|next| next.why.contains("cannot use the tiered store"))
    })
    .await;
    eventually("it backs the log up", async || {
        let end = machines.set(0).replica.applied_log().positions.end;
        successor().is_some_and(|n| machines.set(n).tiered.backup.backed_up_to() >= end)
    })
    .await;
    machines.set_gates(Gate::Open);
    let has_recovered = || async { !machines.set(0).tiered.cannot_upload() };
    eventually("the former leader can write again", has_recovered).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn short_followers_wait_for_a_running_upload() {
    let machines = GatedSet::start(3, unexpired, Some(Gate::Holds(STEPS[0]))).await;
    machines.send(0, "T", 0..30).await;
    for n in [1, 2] {
        let knows = || machines.set(n).tiered.leader_uploads();
        eventually("the follower knows of the upload", knows).await;
        machines.disks[n].set_used(SHORT);
    }
    let wants_room = |n: usize| machines.set(n).replica.wanted_start() > 0;
    eventually("both want room", async || wants_room(1) && wants_room(2)).await;
    machines.rounds_pass().await;
    let starts = [0, 1, 2].map(|n| machines.set(n).replica.local_start());
    assert_eq!(starts, [0; 3]);
    machines.set_gates(Gate::Open);
    machines.trimmed().await;
    machines.disks.iter().for_each(|disk| disk.set_used(ROOM));
    assert_eq!(machines.set(0).state().holes(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_backup_continues_behind_damage_that_nobody_can_repair() {
    let mut machines = GatedSet::start(1, unexpired, None).await;
    machines.send(0, "T", 0..30).await;
    let queued = machines.set(0).replica.read_queue("T", 0, 5, 1).unwrap();
    let position = queued[0].physical_offset as u64;
    eventually("a snapshot lies behind the message", async || {
        machines.send(0, "filler", 0..1).await;
        machines.set(0).replica.snapshot_from(position).is_some()
    })
    .await;
    let segments = machines.services[0].store_dir().join("commitlog/segments");
    let path = segments.join(segment_name(position / SMALL * SMALL));
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(b"rot", position % SMALL + 1_000).unwrap();
    machines.restart(0, true).await;
    machines.lead(0).await;

    let progress = &machines.set(0).tiered.backup;
    eventually("the rest of the log is backed up", async || {
        let status = progress.status();
        let skipped = status.skipped_damage;
        status.pending_bytes == 0 && skipped.is_some_and(|part| part.contains(&position))
    })
    .await;
    let plan = machines.backup(machines.folder()).await.plan(None).unwrap();
    assert!(plan.lacks_before > Some(position));
    (machines.change_setting("fileReservedTime=0".to_owned())).await;
    machines.trimmed().await;
    eventually("the backup is complete again", async || {
        let status = progress.status();
        status.complete_until_ms.is_some() && status.skipped_damage.is_none()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_small_pieces_of_a_quiet_set_are_joined() {
    let change = |config: &mut Config| {
        config.segment_size = 4 << 20;
        config.upload_interval_ms = 10;
        config.backup_reserved = Hours(0.0);
    };
    let machines = GatedSet::start(1, change, Some(Gate::Open)).await;
    let (set, client) = (machines.set(0), machines.client(0));
    eventually("there are many pieces", async || {
        for _ in 0..10 {
            client.invoke_ok(Send::to("T")).await;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        set.tiered.backup.status().uploaded_objects >= 140
    })
    .await;
    let (bucket, area) = (&machines.buckets[0], machines.folder().area(Area::Log));
    eventually("few pieces are left", async || {
        bucket.inner.list(&area, None).await.unwrap().objects.len() < 40
    })
    .await;
    let end = set.replica.applied_log().indexes.end;
    machines.backed_up(0).await;
    let backup = machines.backup(machines.folder()).await;
    let (mut reader, mut next) = (backup.read(backup.plan(None).unwrap()), 0);
    while let Some(entries) = reader.entries().await.unwrap() {
        for entry in entries {
            assert_eq!(entry.header.index, next);
            next += 1;
        }
    }
    let status = set.tiered.backup.status();
    assert!(next >= end && status.losses == 0, "{status:?}");
    let reach = status.complete_until_ms.unwrap() - status.restorable_from_ms.unwrap();
    assert!(reach as u64 <= set.tiered.retention().unwrap().deletion_delay_ms);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_stops_uploads_the_rest_of_its_log() {
    let change = |config: &mut Config| {
        unexpired(config);
        config.upload_interval_ms = 3_600_000;
    };
    let mut machines = GatedSet::start(1, change, Some(Gate::Open)).await;
    let has_begun = || async { machines.set(0).tiered.backup.backed_up_to() > 0 };
    eventually("the backup has begun", has_begun).await;
    machines.send(0, "T", 0..1).await;
    let end = machines.set(0).replica.applied_log().positions.end;
    let folder = machines.folder();
    machines.stop_one(0).await;
    assert!(machines.backup(folder).await.plan(None).unwrap().bytes() >= end);
}
