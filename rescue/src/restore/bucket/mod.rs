//! The continuous backups in a bucket as the source of a restore. The bucket is only read.

mod amend;
mod choice;
mod copy;
mod filler;
mod later_uploads;
mod outlook;
mod pending;
mod skipped;
mod until;
mod verify;

use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use anyhow::{Context, bail};
use raftmq_bucket::{Bucket, BucketUrl};
use raftmq_tiered::backup::restore::{Backup, Occurrence, Unreachable};
use raftmq_tiered::names::{Area, SetFolder, escape, unescape};
use tokio::runtime::Runtime;

use crate::s3_options::S3Args;
use crate::sets::{Choice, listed};
use crate::{print, time};
use choice::Candidate;
pub use copy::BucketCopy;

/// The options of `restore` for a bucket.
#[derive(clap::Args, Default, PartialEq)]
#[command(next_help_heading = "For a bucket")]
pub struct Options {
    /// Restores to this point in time: 2026-01-31T03:00:00Z, '2026-01-31 03:00:00', or milliseconds
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    until: Option<i64>,
    /// Where to end if a changed clock has made the log pass the time of --until more than once: last if the clock was ahead
    /// and was corrected, first if it fell behind
    #[arg(long, value_name = "WHICH", requires = "until", value_parser = until::occurrences())]
    occurrence: Option<Occurrence>,
    /// Lists the backups in the bucket and the times to which each can be restored; restores nothing
    #[arg(long, conflicts_with_all = ["dir", "until"])]
    pub list: bool,
    /// Reads every object of the backups and of the messages that are only in the bucket, and reports missing or damaged ones;
    /// restores nothing. It also checks a backup in a directory
    #[arg(long, conflicts_with_all = ["dir", "until", "list", "replace"])]
    pub verify: bool,
    /// Skips the entries that are in no intact object, restores the later ones, and prints what is lost
    #[arg(long, conflicts_with_all = ["list", "verify"])]
    skip_damaged: bool,
    /// Selects the backup for a set that has several; may be repeated
    #[arg(long = "cluster-id", value_name = "ID")]
    cluster_ids: Vec<String>,
    #[command(flatten)]
    s3: S3Args,
}

/// An opened bucket.
pub struct Source {
    url: BucketUrl,
    bucket: Arc<dyn Bucket>,
    runtime: Rc<Runtime>,
}

/// The backups that are going to be restored.
pub struct Found {
    pub copies: Vec<BucketCopy>,
    /// The sets that have a backup and were not chosen.
    pub not_chosen: Vec<String>,
    /// All sets that the bucket has a folder for, or that a chosen backup names.
    pub cluster: BTreeSet<String>,
}

impl Source {
    /// Returns `None` if `place` is no URL.
    pub fn open(place: &Path, options: &Options) -> anyhow::Result<Option<Self>> {
        let Some(text) = place.to_str().filter(|text| text.contains("://")) else {
            let allowed = Options {
                verify: options.verify,
                ..Options::default()
            };
            if *options != allowed {
                bail!(
                    "{} is a directory: --until, --list and the other options for a bucket need s3://… or file:///…",
                    place.display()
                );
            }
            return Ok(None);
        };
        let url: BucketUrl = text.parse().map_err(anyhow::Error::msg)?;
        let s3 = options.s3.options();
        let bucket = raftmq_bucket::open(&url, &s3).with_context(|| {
            format!("open {url} (`mqstore restore --help` names the option for each setting)")
        })?;
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = Rc::new(runtime.enable_all().build()?);
        Ok(Some(Self {
            url,
            bucket,
            runtime,
        }))
    }

    fn folders(&self, folder: &str) -> anyhow::Result<Vec<String>> {
        let folders = self.runtime.block_on(self.bucket.folders(folder));
        let folders = folders.with_context(|| format!("list {}", self.url))?;
        Ok(folders.iter().filter_map(|name| unescape(name)).collect())
    }

    /// The names of the sets that have a backup, and of those that only began to use the bucket.
    fn sets(&self) -> anyhow::Result<(Vec<String>, Vec<String>)> {
        let (mut with_backup, mut without) = (Vec::new(), Vec::new());
        for set in self.folders("")? {
            let ids = self.folders(&escape(&set))?;
            let has = |area: Area| -> anyhow::Result<bool> {
                for id in &ids {
                    let folder = SetFolder::new(&set, id).area(area);
                    let page = self.runtime.block_on(self.bucket.list(&folder, None));
                    if !page
                        .with_context(|| format!("list {folder}"))?
                        .objects
                        .is_empty()
                    {
                        return Ok(true);
                    }
                }
                Ok(false)
            };
            if has(Area::Log)? {
                with_backup.push(set);
            } else if has(Area::Probe)? || has(Area::Cold)? {
                without.push(set);
            }
        }
        if with_backup.is_empty() {
            bail!(
                "{} has no backup: give the brokers' tieredStoreUrl, or the directory of mqstore backup without file://",
                self.url
            );
        }
        Ok((with_backup, without))
    }

    /// The backups of a set under all its cluster ids, the newest first.
    fn candidates(&self, set: &str) -> anyhow::Result<Vec<Candidate>> {
        let mut candidates = Vec::new();
        for id in self.folders(&escape(set))? {
            let listed = Backup::list(self.bucket.clone(), SetFolder::new(set, &id));
            let backup = self.runtime.block_on(listed);
            let backup = backup.with_context(|| format!("list the backup of {set}"))?;
            if let Some(name) = backup.unknown_object() {
                eprintln!(
                    "mqstore: {name} is ignored. If a newer broker has written it, use a newer mqstore"
                );
            }
            if backup.newest_ms().is_some() {
                let description = self.runtime.block_on(backup.describe());
                candidates.push(Candidate {
                    backup,
                    description,
                });
            }
        }
        candidates.sort_by_key(|candidate| std::cmp::Reverse(candidate.backup.newest_ms()));
        Ok(candidates)
    }

    /// Prints the backups of the chosen sets.
    pub fn list(&self, choice: &Choice) -> anyhow::Result<()> {
        let (sets, without_backup) = self.sets()?;
        for set in choice.among(&sets, |name| name, Path::new(&self.url.to_string()))? {
            for candidate in self.candidates(set)? {
                print(&format!("{candidate}\n"))?;
            }
        }
        if let Some(names) = listed(&without_backup) {
            eprintln!("mqstore: {} has no backup of {names}", self.url);
        }
        Ok(())
    }

    /// Chooses a backup and its objects for each set. It fails if any set would end elsewhere than the operator expects.
    pub fn find(&self, choice: &Choice, options: &Options) -> anyhow::Result<Found> {
        let (sets, without_backup) = self.sets()?;
        let chosen = choice.among(&sets, |name| name, Path::new(&self.url.to_string()))?;
        let (mut copies, mut problems) = (Vec::new(), Vec::new());
        let mut unused_ids = options.cluster_ids.clone();
        let mut backups = Vec::new();
        for set in &chosen {
            let candidates = self.candidates(set)?;
            unused_ids.retain(|id| candidates.iter().all(|c| c.cluster_id() != id));
            let had_choice = candidates.len() > 1;
            match choice::choose(candidates, &options.cluster_ids) {
                Ok(candidate) => backups.push((candidate, had_choice)),
                Err(problem) => problems.push(format!("{set}: {problem:#}")),
            }
        }
        problems.extend(
            choice::refuse_mixed(&backups)
                .err()
                .map(|why| why.to_string()),
        );
        for (candidate, _) in backups {
            let set = candidate.backup.folder.broker_name.clone();
            match self.plan(candidate, options) {
                Ok(copy) => copies.push(copy),
                Err(problem) => problems.push(format!("{set}: {problem:#}")),
            }
        }
        if let Some(ids) = listed(&unused_ids) {
            problems.push(format!(
                "no chosen set has a backup with the cluster id {ids}"
            ));
        }
        if !problems.is_empty() {
            for problem in problems {
                eprintln!("mqstore: {problem}");
            }
            bail!("nothing was restored; with --set each set can be restored by itself");
        }
        let named = copies.iter().flat_map(|copy| &copy.description.sets);
        let cluster = named.chain(&sets).chain(&without_backup).cloned().collect();
        let not_chosen = sets.iter().filter(|set| !chosen.contains(set));
        Ok(Found {
            not_chosen: not_chosen.cloned().collect(),
            cluster,
            copies,
        })
    }

    fn plan(&self, mut candidate: Candidate, options: &Options) -> anyhow::Result<BucketCopy> {
        let (until_ms, skips) = (options.until, options.skip_damaged);
        let (summary, ranges) = (candidate.to_string(), candidate.ranges());
        let occurrence = options.occurrence;
        let step = until_ms.and_then(|ms| candidate.backup.choose_occurrence(ms, occurrence));
        // Most steps are refused here, before any set is restored.
        until::warning(step, until_ms, occurrence)?;
        let hint = || copy::skip_hint(candidate.backup.plan_around_loss(until_ms, true).is_ok());
        let plan = match candidate.backup.plan_around_loss(until_ms, skips) {
            Ok(plan) => plan,
            Err(Unreachable::TooEarly) if until_ms.is_some() => {
                bail!(
                    "the backup does not reach back to that time; {ranges}{}",
                    hint()
                )
            }
            Err(Unreachable::TooEarly) => {
                bail!(
                    "the first objects of the backup are lost; {ranges}{}",
                    hint()
                )
            }
            Err(Unreachable::GapAfter(time_ms)) => bail!(
                "the set went on after {0}, but the backup lacks the next entries; {ranges}. --until {0} restores what \
                lies before them{1}",
                time::show(time_ms),
                hint()
            ),
        };
        Ok(BucketCopy {
            description: candidate.description?,
            backup: candidate.backup,
            plan,
            skips,
            until_ms,
            occurrence,
            summary,
            bucket: self.bucket.clone(),
            url: self.url.to_string(),
            runtime: self.runtime.clone(),
        })
    }
}

/// Tells the operator how to go on. `ids` has the pairs for `tieredStoreAdopt`.
pub fn print_next_steps(source: &Source, ids: &[String]) -> anyhow::Result<()> {
    if ids.is_empty() {
        return Ok(());
    }
    print(&format!(
        "Nothing in {0} was changed. Next:\n\
        1. Start the brokers with their old settings and tieredStoreUrl={0}, the others with empty directories. For a \
        rehearsal give them other name servers.\n\
        2. When the old sets are gone for good, let the new ones delete the old objects as these expire (never in a rehearsal):\n   \
        mqadmin updateBrokerConfig -c CLUSTER -k tieredStoreAdopt -v {1}\n",
        source.url,
        ids.join(",")
    ))
}
