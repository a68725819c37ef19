//! The objects that a restore chooses. The choice depends on names and sizes only.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use raftmq_remoting::survey::LogEnd;
use raftmq_tiered::backup::Description;
use raftmq_tiered::backup::adoptions::Adoptions;
use raftmq_tiered::backup::restore::{Backup, Occurrence, Problem, Unreachable, survey};
use raftmq_tiered::bucket::{
    Bucket, BucketError, LIST_PAGE, Object, Page, SimulatedBucket, Upload,
};
use raftmq_tiered::names::{Area, SetFolder};

/// Each entry has one byte, and was written at the time of its index. The checksum before it is its index, too.
struct Folder(SimulatedBucket, SetFolder);

impl Folder {
    fn new() -> Self {
        Self(SimulatedBucket::new(1), SetFolder::new("broker-a", "id"))
    }

    async fn put(&self, position: u64, term: u64, suffix: String) {
        let name = self.1.new_name(Area::Log, position, term, &suffix);
        self.0.put(&name, vec![0; 100].into()).await.unwrap();
    }

    async fn pieces(&self, term: u64, cuts: &[u64]) {
        for pair in cuts.windows(2) {
            let (from, to) = (pair[0], pair[1]);
            let suffix = format!("{from}-{from}-{to}-{to}-{to}-{term}-{to}.log");
            self.put(from, term, suffix).await;
        }
    }

    async fn start(&self, at: u64, valid_from: u64, ending: &str) {
        let suffix = format!("{at}-{at}-{valid_from}-{valid_from}.{ending}");
        self.put(at, 1, suffix).await;
    }

    async fn backup(&self) -> Backup {
        let listed = Backup::list(Arc::new(self.0.clone()), self.1.clone());
        listed.await.unwrap()
    }

    /// The bytes that a restore reads, and the time that it reaches.
    async fn plan(&self, until: Option<i64>) -> Result<(u64, i64), Unreachable> {
        let plan = self.backup().await.plan(until)?;
        assert_eq!(plan.lacks_before, None);
        Ok((plan.bytes(), plan.reaches_ms))
    }
}

#[tokio::test]
async fn the_late_piece_of_a_deposed_leader_is_passed_over_or_used() {
    let folder = Folder::new();
    folder.pieces(1, &[0, 10, 25]).await;
    folder.pieces(1, &[10, 20]).await;
    assert_eq!(folder.plan(None).await, Ok((25, 25)));
    folder.pieces(2, &[20, 30]).await;
    assert_eq!(folder.plan(None).await, Ok((30, 30)));
}

#[tokio::test]
async fn a_shorter_log_with_a_higher_term_replaces_a_lost_tail() {
    let folder = Folder::new();
    folder.pieces(1, &[0, 10, 40, 80]).await;
    folder.pieces(9, &[10, 15]).await;
    assert_eq!(folder.plan(None).await, Ok((15, 15)));
    assert_eq!(folder.plan(Some(50)).await, Ok((15, 15)));
}

#[tokio::test]
async fn a_restore_begins_at_the_newest_start_that_the_set_had_at_that_time() {
    let folder = Folder::new();
    folder.pieces(1, &[10, 20, 30, 40, 50]).await;
    folder.start(10, 15, "snap").await;
    folder.start(20, 40, "snap").await;
    folder.start(30, 45, "partial").await;
    assert_eq!(folder.plan(None).await, Ok((30, 50)));
    assert_eq!(folder.plan(Some(35)).await, Ok((30, 35)));
    assert_eq!(folder.plan(Some(14)).await, Err(Unreachable::TooEarly));
    assert_eq!(folder.backup().await.ranges(), [15..=50; 1]);
}

#[tokio::test]
async fn the_part_whose_cold_objects_may_be_deleted_is_marked() {
    let folder = Folder::new();
    folder.pieces(1, &[0, 10, 50]).await;
    let backup = folder.backup().await;
    for (deletion_delay_ms, from) in [(Some(24), Some(26)), (Some(40), None), (None, None)] {
        let description = Description {
            deletion_delay_ms,
            ..Description::default()
        };
        assert_eq!(backup.cold_objects_from_ms(&description), from);
    }
}

#[tokio::test]
async fn a_gap_is_never_passed_in_silence() {
    let folder = Folder::new();
    folder.pieces(1, &[0, 10]).await;
    folder.pieces(1, &[20, 30, 40]).await;
    assert_eq!(folder.plan(None).await, Err(Unreachable::GapAfter(10)));
    assert_eq!(folder.plan(Some(10)).await, Ok((10, 10)));
    folder.start(30, 40, "partial").await;
    let plan = folder.backup().await.plan(None).unwrap();
    assert_eq!(plan.lacks_before, Some(30));
    folder.start(20, 35, "snap").await;
    assert_eq!(folder.plan(None).await, Ok((20, 40)));
    assert_eq!(folder.plan(Some(25)).await, Err(Unreachable::GapAfter(10)));
    assert_eq!(folder.backup().await.ranges(), [10..=10, 35..=40]);
    // A start shows that the log went on, although no piece does.
    folder.start(30, 60, "snap").await;
    assert_eq!(folder.plan(None).await, Err(Unreachable::GapAfter(40)));
}

#[tokio::test]
async fn a_clock_that_fell_behind_is_reported_and_its_start_can_be_avoided() {
    const HOUR: i64 = 3_600_000;
    let folder = Folder::new();
    for (from, hours) in [(0, 8), (10, 10), (20, 2), (30, 12)] {
        let (to, time) = (from + 10, hours * HOUR);
        let suffix = format!("{from}-{from}-{to}-{to}-{to}-1-{time}.log");
        folder.put(from, 1, suffix).await;
    }
    folder
        .put(10, 1, format!("10-10-30-{}.snap", 2 * HOUR))
        .await;
    for (hours, occurrence, repeats, bytes) in [
        (9, Some(Occurrence::First), true, 20),
        (9, Some(Occurrence::Last), true, 30),
        (11, None, false, 30),
    ] {
        let (mut backup, until) = (folder.backup().await, hours * HOUR);
        let step = backup.choose_occurrence(until, occurrence).unwrap();
        assert_eq!((step.from_ms, step.to_ms), (10 * HOUR, 2 * HOUR));
        assert_eq!(step.repeats(until), repeats);
        let plan = backup.plan(Some(until)).unwrap();
        assert_eq!((plan.bytes(), plan.reaches_ms), (bytes, until));
    }
}

#[tokio::test]
async fn a_day_of_uploads_is_listed_with_nine_requests() {
    let folder = Folder::new();
    folder.pieces(1, &Vec::from_iter(0..=8640)).await;
    assert_eq!(folder.plan(None).await, Ok((8640, 8640)));
    let counts = folder.0.counts();
    assert_eq!((counts.lists, counts.gets), (9, 0));
}

#[tokio::test]
async fn invalid_names_and_bytes_are_errors() {
    let folder = Folder::new();
    for suffix in ["5-5-5-5-9-1-1.log", "0-0-1-1-1-1.log", "0-0-1-1.newer", "x"] {
        folder.put(0, 1, suffix.to_owned()).await;
    }
    assert!(folder.backup().await.unknown_object().is_some());
    assert_eq!(folder.plan(None).await, Err(Unreachable::TooEarly));
    folder.pieces(1, &[0, 10]).await;
    let backup = folder.backup().await;
    assert!(backup.describe().await.is_err());
    let mut reader = backup.read(backup.plan(None).unwrap());
    let error = reader.entries().await.unwrap_err().to_string();
    assert!(error.contains("has an invalid head"), "{error}");
}

/// A bucket that gets another damaged piece with each listing.
struct Decaying(Folder);

type Response<'a, T> = BoxFuture<'a, Result<T, BucketError>>;

impl Bucket for Decaying {
    fn put<'a>(&'a self, _: &'a str, _: Bytes) -> Response<'a, ()> {
        unreachable!()
    }

    fn upload<'a>(&'a self, _: &'a str) -> Response<'a, Box<dyn Upload>> {
        unreachable!()
    }

    fn get<'a>(&'a self, name: &'a str, limit: u64) -> Response<'a, Bytes> {
        self.0.0.get(name, limit)
    }

    fn get_range<'a>(&'a self, name: &'a str, range: Range<u64>) -> Response<'a, Bytes> {
        self.0.0.get_range(name, range)
    }

    fn list<'a>(&'a self, folder: &'a str, after: Option<&'a str>) -> Response<'a, Page> {
        Box::pin(async move {
            let count = self.0.0.counts().lists;
            self.0.pieces(1, &[count, count + 1]).await;
            self.0.0.list(folder, after).await
        })
    }

    fn folders<'a>(&'a self, folder: &'a str) -> Response<'a, Vec<String>> {
        self.0.0.folders(folder)
    }

    fn delete<'a>(&'a self, _: &'a str) -> Response<'a, ()> {
        unreachable!()
    }
}

#[tokio::test]
async fn a_problem_that_only_the_last_round_finds_leaves_a_verification_unsettled() {
    let folder = Folder::new();
    let name = folder.1.clone();
    let backup = Backup::list(Arc::new(Decaying(folder)), name).await;
    let problems = backup.unwrap().verify().await.unwrap().problems;
    assert!(problems.contains(&Problem::Unsettled), "{problems:?}");
}

/// A bucket that lists over 2^20 objects before those of its folder. They are no pieces, whose names take long to parse.
struct Crowded(Folder);

impl Bucket for Crowded {
    fn put<'a>(&'a self, _: &'a str, _: Bytes) -> Response<'a, ()> {
        unreachable!()
    }

    fn upload<'a>(&'a self, _: &'a str) -> Response<'a, Box<dyn Upload>> {
        unreachable!()
    }

    fn get<'a>(&'a self, name: &'a str, limit: u64) -> Response<'a, Bytes> {
        self.0.0.get(name, limit)
    }

    fn get_range<'a>(&'a self, name: &'a str, range: Range<u64>) -> Response<'a, Bytes> {
        self.0.0.get_range(name, range)
    }

    fn list<'a>(&'a self, folder: &'a str, after: Option<&'a str>) -> Response<'a, Page> {
        let listed: usize = after.map_or(0, |after| after.parse().unwrap());
        if listed > 1 << 20 {
            return self.0.0.list(folder, None);
        }
        let object = |_| Object {
            name: "x".to_owned(),
            size: 1,
        };
        Box::pin(std::future::ready(Ok(Page {
            objects: (0..LIST_PAGE).map(object).collect(),
            next: Some((listed + LIST_PAGE).to_string()),
        })))
    }

    fn folders<'a>(&'a self, folder: &'a str) -> Response<'a, Vec<String>> {
        self.0.0.folders(folder)
    }

    fn delete<'a>(&'a self, _: &'a str) -> Response<'a, ()> {
        unreachable!()
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_lists_more_objects_than_a_broker_does() {
    let folder = Folder::new();
    folder.pieces(1, &[0, 10, 20]).await;
    let (name, bucket) = (folder.1.clone(), Arc::new(Crowded(folder)));
    let backup = Backup::list(bucket.clone(), name).await.unwrap();
    assert_eq!(backup.plan(None).unwrap().reaches_ms, 20);
    let surveyed = survey(bucket, "", ("broker-a", "id"), LogEnd::default()).await;
    assert!(surveyed.why.contains("more than 1048576 objects"));
}

#[test]
fn only_the_named_set_adopts() {
    let adoptions: Adoptions = "a1:b1, a2:b2,a0:b1".parse().unwrap();
    assert_eq!(adoptions.of("b1"), ["a1", "a0"]);
    assert!(adoptions.of("a1").is_empty());
    assert_eq!(adoptions.to_string().parse(), Ok(adoptions));
    for wrong in ["a1", "a1:", ":b1", "a1:a1", "a1:b1:c1", "../a:b"] {
        assert!(wrong.parse::<Adoptions>().is_err(), "{wrong}");
    }
}
