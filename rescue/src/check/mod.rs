//! `mqstore check`: reads every set of a store whole, and compares derived files with the log. Changes nothing.

pub mod backup;
mod keys;
mod log;
mod metadata;
mod queues;
mod report;
mod running;
mod small;

use std::path::{Path, PathBuf};

use raftmq_store::snapshots;
use raftmq_store::vfs::ReadOnlyFs;

use crate::backup::layout;
use crate::directory::Directory;
use crate::secret::Secret;
use crate::sets::{self, Choice, Location, Sets, listed};
use crate::{print, tiered};
use report::Report;

/// Arguments of `check`.
#[derive(clap::Args)]
pub struct Args {
    /// The data directory (storePathRootDir) of a stopped broker, the directory of a backup, or host:port of a running broker's peer port
    dir: PathBuf,
    /// Prints the report as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    choice: Choice,
    #[command(flatten)]
    secret: Secret,
}

/// Prints the result; returns whether everything is good.
pub fn run(args: &Args) -> anyhow::Result<bool> {
    if args.dir.is_dir() && !layout::copies(&args.dir)?.is_empty() {
        return backup::check(&args.dir, &args.choice, args.json);
    }
    let is_of_store = args.dir.ends_with("commitlog") || args.dir.join("commitlog").is_dir();
    anyhow::ensure!(
        !layout::has_segments(&args.dir) || is_of_store,
        "{} is a backup that has lost its manifest.json, so it cannot be restored: make a new one",
        args.dir.display()
    );
    let sets = Sets::find(&args.dir, &args.secret, &args.choice)?;
    let chosen = sets.chosen(&args.choice)?;
    let mut reports = Vec::new();
    let unchecked = sets.for_each(&chosen, |set| {
        let (report, title) = match &set.location {
            Location::Directory(dir) => (check_directory(dir)?, dir.display().to_string()),
            Location::PeerPort(addr) => (
                running::check(addr, &args.secret, set.group.as_deref())?,
                format!("{} at {addr}", set.name),
            ),
        };
        if !args.json {
            print(&report.text(&title))?;
        }
        reports.push((set.name.clone(), report));
        Ok(())
    })?;
    let elsewhere = sets.elsewhere();
    match &reports[..] {
        [(_, report)] if args.json && !sets.are_several() => {
            crate::print_unchanged(&report.json())?
        }
        _ if args.json => {
            crate::print_unchanged(&report::json_of_sets(&reports, &unchecked, &elsewhere))?
        }
        _ if chosen.len() > 1 => print(&report::summary(&reports))?,
        _ => {}
    }
    if let Some(names) = listed(&elsewhere) {
        let dir = args.dir.display();
        eprintln!("mqstore: these sets of the cluster are not at {dir}: {names}");
    }
    if let Some(doubt) = &sets.doubt {
        eprintln!("mqstore: {doubt}");
    }
    sets::all_done(&unchecked, "not checked")?;
    Ok(reports.iter().all(|(_, report)| report.is_good()))
}

fn check_directory(dir: &Path) -> anyhow::Result<Report> {
    let directory = Directory::open(dir)?;
    let mut report = Report::default();
    small::check(&directory, &mut report);
    check_snapshots(&directory, &mut report);
    let metadata = metadata::check(&directory, &mut report);
    log::check(&directory, &metadata, &mut report)?;
    if let Ok(state) = tiered::state_in(dir)
        && let Some(url) = state.tiered_store_url()
    {
        report.note("object storage", tiered::note(&url));
        report.note("manifest", tiered::manifest_note(&state));
    }
    Ok(report)
}

fn check_snapshots(directory: &Directory, report: &mut Report) {
    let files = directory.snapshots();
    let mut at_start = false;
    let start = directory.log_start();
    for path in &files {
        match snapshots::check(&ReadOnlyFs, path) {
            Ok(header) => at_start |= start.is_some_and(|s| s.index == header.mark.index),
            Err(error) => report.damage("snapshots", format!("{}: {error}", path.display())),
        }
    }
    if start.is_some() && !at_start {
        report.damage(
            "snapshots",
            "none belongs to the log's start: metadata and queues can only be rebuilt from a later one",
        );
    }
    report.good(
        "snapshots",
        format!("{} files read completely", files.len()),
    );
}
