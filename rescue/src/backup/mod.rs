//! `mqstore backup`: copies the sets of a store, so that they can be restored. A later run adds the new entries.
//! [`layout`] says where the copy of each set lies. It has these files:
//!
//! ```text
//! manifest.json             describes the copy and names its last complete entry
//! cluster.json              the place of the set in its cluster, and the names of the other sets
//! lock                      locked by the run that writes to it
//! snapshots/<position>.snap the state at its start, when the log does not begin at 0
//! segments/<position>       the log, as a replica has it
//! ```
//!
//! Any prefix of a log is a valid state of the set, so the copy is consistent wherever it ends. The manifest is
//! replaced after each segment that is on the disk and was read back. A killed run can be continued from there.
//! Each run also reads what earlier runs have copied, so it never reports a copy that cannot be restored as good.

pub mod layout;
pub mod manifest;
pub mod read;
mod source;

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use indicatif::HumanBytes;
use raftmq_store::commitlog::marks::Mark;
use raftmq_store::snapshots;
use raftmq_store::vfs::ReadOnlyFs;
use rustix::fs::{Advice, FlockOperation, fadvise, flock};

use crate::log::{Found, LogFiles};
use crate::progress::Progress;
use crate::secret::Secret;
use crate::sets::{self, Choice, Location, Set, Sets, listed};
use crate::writer::{LogWriter, sync_dir};
use crate::{print, time};
use layout::ClusterRecord;
use manifest::Manifest;
use source::{Completeness, RunningReplica, Source, StoppedStore};

/// Arguments of `backup`.
#[derive(clap::Args)]
pub struct Args {
    /// The data directory of a stopped broker, or host:port of a running broker's peer port
    source: PathBuf,
    /// The backup directory; it must be empty or hold an earlier backup of the same sets, which is updated incrementally
    target: PathBuf,
    /// Copies at most this many MiB per second, to limit the disk load on a running broker
    #[arg(long, value_name = "MIB")]
    rate: Option<u64>,
    #[command(flatten)]
    choice: Choice,
    #[command(flatten)]
    secret: Secret,
}

/// Copies the sets, and names those of the cluster that were not copied.
pub fn run(args: &Args) -> anyhow::Result<bool> {
    let sets = Sets::find(&args.source, &args.secret, &args.choice)?;
    let chosen = sets.chosen(&args.choice)?;
    let failed = sets.for_each(&chosen, |set| copy_set(args, &sets, set))?;

    let copies = layout::copies(&args.target)?;
    let present: BTreeSet<String> = copies.into_iter().map(|copy| copy.name).collect();
    let is_chosen = |name: &&String| chosen.iter().any(|set| set.name == **name);
    let target = args.target.display();
    if let Some(names) = listed(sets.cluster.difference(&present).filter(|n| !is_chosen(n))) {
        eprintln!(
            "mqstore: {target} lacks these sets of the cluster: {names}. Back them up from a broker that holds them"
        );
    }
    if let Some(names) = listed(present.iter().filter(|name| !is_chosen(name))) {
        eprintln!("mqstore: {target} also has {names}, which this run did not copy");
    }
    if let Some(doubt) = &sets.doubt {
        eprintln!("mqstore: {doubt}");
    }
    sets::all_done(&failed, "not backed up")
}

fn copy_set(args: &Args, sets: &Sets, set: &Set) -> anyhow::Result<()> {
    let mut source: Box<dyn Source> = match &set.location {
        Location::Directory(dir) => Box::new(StoppedStore::open(dir)?),
        Location::PeerPort(addr) => {
            let group = set.group.as_deref();
            Box::new(RunningReplica::connect(addr, &args.secret, group)?)
        }
    };
    let dir = layout::place(&args.target, sets, &set.name, &source.manifest().set)?;
    let mut target = Target::open(&dir, source.manifest())?;
    ClusterRecord::update(&dir, sets, set)?;
    let before = target.manifest.end() - target.manifest.start();
    // Otherwise the copy would be taken for one of another log.
    if let Completeness::Behind(why) = source.completeness()
        && source.range().1 < target.manifest.end()
    {
        return Err(behind(&target.manifest.replica, &why));
    }
    target.begin(source.as_mut())?;
    let (already, earlier_last) = (target.manifest.end(), target.manifest.last);
    target.copy(source.as_mut(), args.rate)?;
    target.follow_start()?;
    if let Some(last) = earlier_last {
        target.verify_earlier_runs(last, args.rate)?;
    }
    let manifest = &target.manifest;
    if manifest.start() > source.set_start() {
        let (start, (source_start, _)) = (manifest.start(), source.range());
        let fix = match source_start < start {
            true => "Back up into an empty directory".to_owned(),
            false => format!(
                "{} has deleted them for lack of disk space, or never had them: back up another replica into an empty \
                directory",
                manifest.replica
            ),
        };
        let lacks = format!(
            "{} lacks the messages before position {start}, which other replicas of {} may have; the later ones are \
            copied. {fix}",
            dir.display(),
            manifest.set
        );
        match set.location {
            Location::PeerPort(_) => bail!(lacks),
            // After a power cut its metadata may not know the set's last deletion.
            Location::Directory(_) => eprintln!("mqstore: {lacks}"),
        }
    }
    let added = manifest.end() - already;
    let kept = if before > 0 { " more" } else { "" };
    let last = manifest.last.map_or("without an entry".to_owned(), |last| {
        format!(
            "up to entry {}, {}",
            last.index,
            time::of_last_message(last.store_timestamp)
        )
    });
    let completeness = source.completeness();
    let extent = match &completeness {
        Completeness::Complete => format!("is complete {last}"),
        Completeness::Behind(_) => format!("has the log {last}"),
        Completeness::Unknown(why) => {
            format!("has the log {last}; its completeness is unknown, because {why}")
        }
    };
    print(&format!(
        "{}{kept} copied from {} of {}; {} {extent}\n",
        HumanBytes(added),
        manifest.replica,
        manifest.set,
        dir.display(),
    ))?;
    if let Some(url) = source.bucket_url() {
        print(&format!("The {}.\n", crate::tiered::note(&url)))?;
    }
    match completeness {
        Completeness::Behind(why) => Err(behind(&manifest.replica, &why)),
        _ => Ok(()),
    }
}

fn behind(replica: &str, why: &str) -> anyhow::Error {
    anyhow!(
        "{replica} has not caught up with a leader ({why}), so the copy may lack acknowledged messages: back up another \
        replica into the same directory"
    )
}

/// The directory of a copy.
struct Target {
    dir: PathBuf,
    manifest: Manifest,
    /// The first snapshot of the copy after this run, if it changes.
    next_base: Option<Mark>,
    _lock: File,
}

/// Sleeps until so many bytes are due at this rate, in MiB/s.
fn keep_to_rate(rate: Option<u64>, bytes: u64, begun: Instant) {
    if let Some(rate) = rate {
        let due = bytes as f64 / (rate.max(1) * 1024 * 1024) as f64;
        std::thread::sleep(Duration::from_secs_f64(due).saturating_sub(begun.elapsed()));
    }
}

impl Target {
    fn open(dir: &Path, of: &Manifest) -> anyhow::Result<Self> {
        let made = || format!("make {}", dir.display());
        std::fs::create_dir_all(dir).with_context(made)?;
        let known = Manifest::load(dir)?;
        let mut names = std::fs::read_dir(dir)?.filter_map(Result::ok);
        let foreign = names.any(|entry| {
            !["lock", "lost+found"]
                .iter()
                .any(|own| entry.file_name() == *own)
        });
        if known.is_none() && foreign {
            bail!(
                "{} is neither empty nor a backup: nothing was written",
                dir.display()
            );
        }
        let lock = File::create(dir.join("lock")).with_context(made)?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive)
            .with_context(|| format!("another backup writes to {}", dir.display()))?;
        if let Some(known) = &known
            && (&known.cluster_id, known.segment_size) != (&of.cluster_id, of.segment_size)
        {
            bail!(
                "{} is a backup of another set, or of {} before it was restored or recovered alone: choose \
                another directory",
                dir.display(),
                known.set
            );
        }
        let mut manifest = known.unwrap_or_else(|| of.clone());
        manifest.replica.clone_from(&of.replica);
        for part in ["segments", "snapshots"] {
            std::fs::create_dir_all(dir.join(part)).with_context(made)?;
        }
        manifest.save(dir)?;
        Ok(Self {
            dir: dir.to_path_buf(),
            manifest,
            next_base: None,
            _lock: lock,
        })
    }

    /// An empty copy begins at the start of the source. An existing copy must be a part of the source's log.
    fn begin(&mut self, source: &mut dyn Source) -> anyhow::Result<()> {
        let Some(last) = self.manifest.last else {
            self.manifest.base = self.take_base(source)?;
            return self.manifest.save(&self.dir);
        };
        let (start, _) = source.range();
        if start > last.position {
            bail!(
                "the log begins at position {start} now, and this backup ends at {}: choose an empty directory \
                for a new one",
                last.position
            );
        }
        // The copy may have entries that the source has purged since.
        if last.start >= start && !source.has(&last)? {
            bail!(
                "the last entry of this backup, {} of term {}, is not in the log: choose an empty directory for \
                a new one",
                last.index,
                last.term
            );
        }
        // A replica that has deleted messages alone must not take them from the copy.
        if start > self.manifest.start() && start <= source.set_start() {
            self.next_base = self.take_base(source)?;
        }
        Ok(())
    }

    /// Copies the source's base snapshot and reads it back.
    fn take_base(&self, source: &mut dyn Source) -> anyhow::Result<Option<Mark>> {
        let dir = self.dir.join("snapshots");
        let temp = dir.join("incoming.tmp");
        if !source.copy_base(&temp)? {
            return Ok(None);
        }
        File::open(&temp)?.sync_all()?;
        let mark = snapshots::check(&ReadOnlyFs, &temp)?.mark;
        let path = snapshot_path(&self.dir, &mark);
        std::fs::rename(&temp, &path).with_context(|| format!("make {}", path.display()))?;
        sync_dir(&dir)?;
        Ok(Some(mark))
    }

    fn copy(&mut self, source: &mut dyn Source, rate: Option<u64>) -> anyhow::Result<()> {
        let segments = self.dir.join("segments");
        let mut writer = LogWriter::new(
            &segments,
            self.manifest.segment_size,
            self.manifest.last.or(self.manifest.base),
        );
        let (from, end) = (self.manifest.end(), source.range().1);
        let mut progress = Progress::new("copying", end.saturating_sub(from));
        let after = self.manifest.last.or(self.manifest.base);
        let (begun, mut copied) = (Instant::now(), 0);
        let mut failed = None;
        for batch in source.entries(after, from) {
            let batch = match batch {
                Ok(batch) => batch,
                Err(error) => {
                    failed = Some(error);
                    break;
                }
            };
            for entry in &batch {
                if writer.turns_at(entry.header.position) {
                    self.complete(&mut writer, false)?;
                }
                writer.push(entry)?;
                progress.add(entry.bytes.len() as u64);
                copied += entry.bytes.len() as u64;
            }
            keep_to_rate(rate, copied, begun);
        }
        self.complete(&mut writer, failed.is_none())?;
        failed.map_or(Ok(()), Err)
    }

    /// Makes the new part durable, reads it back from the disk, and updates the manifest.
    fn complete(&mut self, writer: &mut LogWriter, finished: bool) -> anyhow::Result<()> {
        writer.sync()?;
        let last = writer
            .last()
            .filter(|last| Some(*last) != self.manifest.base);
        let before = self.manifest.last.or(self.manifest.base);
        if let Some(last) = last.filter(|last| Some(*last) != before)
            && let Some(at) = self.find_damage(before, last, |_| {})?
        {
            bail!(
                "{} differs from what was written to it, after position {at}: the disk of the backup is unreliable",
                self.dir.display()
            );
        }
        self.manifest.last = last;
        self.manifest.finished = finished;
        self.manifest.save(&self.dir)
    }

    /// Verifies the first snapshot, and the entries up to `last` that the copy still keeps. It comes last in a run,
    /// because a running source may trim its log meanwhile.
    fn verify_earlier_runs(&self, last: Mark, rate: Option<u64>) -> anyhow::Result<()> {
        let (dir, base) = (self.dir.display(), self.manifest.base);
        let lost = format!("{dir} cannot be restored, so back up into an empty directory");
        if let Some(base) = &base {
            let checked = snapshots::check(&ReadOnlyFs, &snapshot_path(&self.dir, base));
            checked.with_context(|| lost.clone())?;
        }
        if base.is_some_and(|base| base.index >= last.index) {
            return Ok(());
        }
        let total = last.position.saturating_sub(self.manifest.start());
        let mut progress = Progress::new("verifying", total);
        let (begun, mut read) = (Instant::now(), 0);
        let on_entry = |bytes: u64| {
            progress.add(bytes);
            read += bytes;
            keep_to_rate(rate, read, begun);
        };
        match self.find_damage(base, last, on_entry)? {
            Some(at) => bail!("{lost}: its log is damaged after position {at}"),
            None => Ok(()),
        }
    }

    /// Reads the entries after `before` up to `last` from the disk, and passes their sizes to `progress`. If one is
    /// missing or damaged, it returns where the intact ones end.
    fn find_damage(
        &self,
        before: Option<Mark>,
        last: Mark,
        mut progress: impl FnMut(u64),
    ) -> anyhow::Result<Option<u64>> {
        let segments = self.dir.join("segments");
        let files = LogFiles::open(&segments, self.manifest.segment_size)?;
        let mut end = before.map_or(0, |before| before.position);
        for base in files
            .bases
            .iter()
            .filter(|base| **base + files.segment_size > end)
        {
            // Drops the cached pages, so that the bytes come from the disk.
            let path = files.path(*base);
            fadvise(File::open(&path)?, 0, None, Advice::DontNeed)
                .with_context(|| format!("read {} again", path.display()))?;
        }
        let mut walk = files.walk(end, before);
        while let Some(Found::Entry(entry)) = walk.next()? {
            if (entry.header.index, entry.header.crc) == (last.index, last.crc) {
                return Ok(None);
            }
            end = entry.end();
            progress(entry.bytes.len() as u64);
        }
        Ok(Some(end))
    }

    /// Deletes what the source has purged: retention applies to copies, too.
    fn follow_start(&mut self) -> anyhow::Result<()> {
        let end = self.manifest.end();
        let Some(base) = self.next_base.filter(|base| base.position <= end) else {
            return Ok(());
        };
        self.manifest.base = Some(base);
        self.manifest.save(&self.dir)?;
        let segments = self.dir.join("segments");
        let files = LogFiles::open(&segments, self.manifest.segment_size)?;
        for old in files
            .bases
            .iter()
            .filter(|old| **old + files.segment_size <= base.position)
        {
            let path = files.path(*old);
            std::fs::remove_file(&path).with_context(|| format!("delete {}", path.display()))?;
        }
        let kept = snapshot_path(&self.dir, &base);
        for entry in std::fs::read_dir(self.dir.join("snapshots"))? {
            let path = entry?.path();
            if path != kept {
                std::fs::remove_file(&path)
                    .with_context(|| format!("delete {}", path.display()))?;
            }
        }
        Ok(())
    }
}

/// Path of the first snapshot of a copy.
pub fn snapshot_path(dir: &Path, mark: &Mark) -> PathBuf {
    dir.join("snapshots")
        .join(format!("{:020}.snap", mark.position))
}
