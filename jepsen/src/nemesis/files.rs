//! Damaged or outdated files on a minority of stopped replicas. A replica must repair them, or refuse to start with a
//! reason. Then it gets an empty directory and joins again, as the manual says.

use std::time::{Duration, Instant};

use raftmq_testbed::TestbedError;

use super::context::{FaultContext, FaultOutcome, FaultRun};
use raftmq_testbed::faults::file_damage::{DamagedByte, FileKind, flip_bits, truncate_file};
use raftmq_testbed::faults::replica::copy;
use raftmq_testbed::random::Random;
use raftmq_testbed::system::blocking;
use raftmq_verify::history::EventKind;

/// Longest time until a replica is up to date and has repaired all damage.
const REPAIR_LIMIT: Duration = Duration::from_secs(120);
const LOOK_EVERY: Duration = Duration::from_millis(200);

fn kind(fault: &FaultRun) -> Result<&'static FileKind, TestbedError> {
    let named = fault.option.and_then(FileKind::named);
    named.ok_or_else(|| TestbedError::Failed(format!("{}: which files?", fault.name)))
}

/// The damage to one file.
#[derive(Default)]
struct Damage {
    /// Empty when no file was damaged.
    words: String,
    flips: Vec<DamagedByte>,
}

fn damage(
    kind: &FileKind,
    store: &std::path::Path,
    random: &mut Random,
    flips: bool,
) -> Result<Damage, TestbedError> {
    let mut files = kind.files(store)?;
    random.shuffle(&mut files);
    // Segments that are prepared for later are empty, so they are skipped.
    for path in files {
        let name = path.strip_prefix(store).unwrap_or(&path).display();
        let (what, flips) = match flips {
            true => ("bits flipped", flip_bits(&path, random)?),
            false => (
                "the end is gone",
                Vec::from_iter(truncate_file(&path, random)?),
            ),
        };
        if let Some(from) = flips.iter().map(|f| f.offset).min() {
            let words = format!("{name}: {what} from {from} on");
            return Ok(Damage { words, flips });
        }
    }
    Ok(Damage::default())
}

/// A random minority.
fn victims(context: &FaultContext, random: &mut Random) -> Vec<usize> {
    let replicas = context.cluster.replicas();
    let mut all: Vec<_> = (0..replicas).collect();
    random.shuffle(&mut all);
    all.truncate(1 + random.below(replicas.saturating_sub(1) / 2));
    all.sort_unstable();
    all
}

/// Waits for each of them, and records those that refused to start.
async fn recover_all(
    context: &FaultContext,
    fault: &FaultRun,
    damaged: Vec<(usize, Vec<DamagedByte>)>,
) -> Result<(), TestbedError> {
    let mut all = Vec::new();
    let mut words = String::new();
    for (target, flips) in damaged {
        let told = recover(context, fault, target, flips).await?;
        words.push_str(&format!("n{target} {told} "));
        all.push(target);
    }
    context.heal(fault, &all, words.trim_end());
    Ok(())
}

async fn rot(
    context: &FaultContext,
    fault: &FaultRun,
    flips: bool,
) -> Result<FaultOutcome, TestbedError> {
    let (kind, mut random) = (kind(fault)?, fault.random());
    let targets = victims(context, &mut random);
    context.begin(fault, &targets, "killed");
    context.cluster.kill(&targets).await?;
    let (mut damaged, mut place) = (Vec::new(), false);
    for target in &targets {
        let store = context.cluster.store_dir(*target);
        let mut random = Random::new(random.draw());
        let damage = blocking(move || damage(kind, &store, &mut random, flips)).await?;
        let f = format!("then-{}", fault.name);
        context.note(EventKind::Info, &f, &[*target], &damage.words);
        place |= !damage.words.is_empty();
        // Files other than segments are rebuilt, so their bytes may change.
        let mut flips = damage.flips;
        flips.retain(|flip| kind.name == "segment" && !flip.late);
        damaged.push((*target, flips));
    }
    context.cluster.start_replicas(&targets).await?;
    context.hold(fault.hold).await;
    recover_all(context, fault, damaged).await?;
    Ok(FaultOutcome::when(
        place,
        "there was no such file with anything in it",
    ))
}

pub async fn bitflip(
    context: &FaultContext,
    fault: &FaultRun,
) -> Result<FaultOutcome, TestbedError> {
    rot(context, fault, true).await
}

pub async fn cut_short(
    context: &FaultContext,
    fault: &FaultRun,
) -> Result<FaultOutcome, TestbedError> {
    rot(context, fault, false).await
}

/// Replicas find an earlier copy of their files of one kind.
pub async fn old_copy(
    context: &FaultContext,
    fault: &FaultRun,
) -> Result<FaultOutcome, TestbedError> {
    let (kind, mut random) = (kind(fault)?, fault.random());
    let targets = victims(context, &mut random);
    context.begin(fault, &targets, "killed, and a copy made");
    context.cluster.kill(&targets).await?;
    let places = targets.iter().map(|target| {
        let dir = kind.dir(&context.cluster.store_dir(*target));
        (dir, context.cluster.copy_dir(*target))
    });
    let mut places: Vec<_> = places.collect();
    places.retain(|(dir, _)| dir.exists());
    for (dir, kept) in places.clone() {
        blocking(move || copy(&dir, &kept)).await?;
    }
    context.cluster.start_replicas(&targets).await?;
    context.hold(fault.hold).await;
    context.cluster.kill(&targets).await?;
    let f = format!("then-{}", fault.name);
    context.note(EventKind::Info, &f, &targets, "the copy is put back");
    for (dir, kept) in places.clone() {
        blocking(move || copy(&kept, &dir)).await?;
    }
    context.cluster.start_replicas(&targets).await?;
    let damaged = targets.into_iter().map(|target| (target, Vec::new()));
    recover_all(context, fault, damaged.collect()).await?;
    Ok(FaultOutcome::when(
        !places.is_empty(),
        "there were no such files",
    ))
}

/// Waits until the replica is up to date. One that refuses to start joins again with an empty directory.
pub(super) async fn recover(
    context: &FaultContext,
    fault: &FaultRun,
    target: usize,
    mut flips: Vec<DamagedByte>,
) -> Result<&'static str, TestbedError> {
    let deadline = Instant::now() + REPAIR_LIMIT;
    let mut told = "whole";
    loop {
        if let Some(end) = context.cluster.wait_ended(target, Duration::ZERO).await? {
            let refused = end.code.is_some_and(|c| c != 0) && !end.last_output.contains("panicked");
            if !refused {
                context.problem(&format!("after {}: {}", fault.name, end.last_output));
            }
            if told != "whole" {
                context.problem(&format!("with an empty directory: {}", end.last_output));
                return Ok("ended again");
            }
            told = "ended by itself, joined again with an empty directory";
            context.note(EventKind::Info, "refused", &[target], &end.last_output);
            context.cluster.wipe(target).await?;
            context.cluster.start_replicas(&[target]).await?;
        }
        let missing = context.cluster.missing_on(target).await;
        flips.retain(|flip| told == "whole" && !flip.is_repaired());
        if missing.is_none() && flips.is_empty() {
            return Ok(told);
        }
        if Instant::now() >= deadline {
            let what = missing.unwrap_or_else(|| format!("not repaired: {flips:?}"));
            context.problem(&format!("after {}: {what}", fault.name));
            return Ok("not repaired");
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
