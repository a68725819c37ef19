//! `mqstore recover-alone`: lets one replica continue alone after a majority of its set is lost for good.

use std::io::{BufRead, IsTerminal};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use raftmq_raft::rescue::{
    Identity, OwnMembership, REPLACED, REPLACED_BY, Surveyor, go_alone, members, unqueried,
};
use raftmq_raft::{Member, WitnessNode};
use raftmq_remoting::survey::{CopyState, LogCopy, LogEnd, Step, Survey};
use raftmq_store::commitlog::marks::Mark;
use raftmq_store::kv::ReadOnlyKv;
use raftmq_store::manifest::stored_up_to;
use raftmq_store::vfs::ReadOnlyFs;
use raftmq_store::{LastApplied, stored_trim};

use crate::directory::Directory;
use crate::log::Found;
use crate::print;
use crate::progress::Progress;
use crate::s3_options::S3Args;
use crate::sets::{self, Choice, Set, Sets, listed};
use crate::survey::Reach;

/// Arguments of `recover-alone`.
#[derive(clap::Args)]
pub struct Args {
    /// The data directory (storePathRootDir) of the surviving replica; its broker must be stopped
    dir: PathBuf,
    /// Does not ask for confirmation; a store with several sets then needs --set
    #[arg(long, short = 'y')]
    yes: bool,
    /// Continues even if another replica has more messages, or if this log is damaged or lacks unexpired messages
    #[arg(long)]
    accept_data_loss: bool,
    #[command(flatten)]
    choice: Choice,
    #[command(flatten)]
    reach: Reach,
    /// The brokers' tieredStoreUrl, whose backup is compared with this log [default: the one that the store records]
    #[arg(long, value_name = "URL")]
    bucket: Option<String>,
    #[command(flatten)]
    s3: S3Args,
}

/// Shows what the replicas have, and changes the directory of each set that the operator confirms.
pub fn run(args: &Args) -> anyhow::Result<bool> {
    let sets = Sets::in_directory(&args.dir, &args.choice)?;
    let chosen = sets.chosen(&args.choice)?;
    let are_named = !args.choice.names.is_empty();
    if sets.are_several() {
        print(&overview(&args.dir, &sets))?;
        // Each set has its own members and its own log: one yes cannot stand for all of them.
        if !are_named && (args.yes || !std::io::stdin().is_terminal()) {
            bail!(
                "nothing was changed: name each set that has lost its majority with --set, or confirm them one \
                by one on a terminal, without --yes"
            );
        }
    }
    let mut changed = Vec::new();
    let failed = sets.for_each(&chosen, |set| {
        let read = Survivor::read(set).and_then(|survivor| {
            // A set of one that a restore has replaced comes back only as a new generation.
            if !args.accept_data_loss {
                survivor.refuse_if_alone()?;
            }
            let survey = survivor.survey(&set.name, args)?;
            print(&(survivor.statement() + &survey.report()))?;
            match survey.refusal(Step::RecoverAlone, args.accept_data_loss) {
                Some(why) => bail!("nothing was changed: {why}"),
                None => survivor
                    .refuse_damage(args.accept_data_loss)
                    .map(|()| (survivor, survey)),
            }
        });
        let (survivor, survey) = match read {
            // Nobody has said that this set needs it.
            Err(why) if sets.are_several() && !are_named => {
                return print(&format!("{} stays as it is: {why:#}\n", set.name));
            }
            read => read?,
        };
        print(survey.consequences())?;
        if confirm(args.yes)? {
            survivor.go_alone()?;
            changed.push(set.name.clone());
        }
        Ok(())
    })?;
    if let Some(names) = listed(&changed).filter(|_| sets.are_several()) {
        print(&format!(
            "Changed: {names}. On the other machines empty the directories of these sets only.\n"
        ))?;
    }
    sets::all_done(&failed, "not recovered")?;
    if changed.is_empty() {
        bail!("nothing was changed");
    }
    Ok(true)
}

/// Each set with its members and its last entry.
fn overview(dir: &Path, sets: &Sets) -> String {
    let mut text = format!("{} has {} sets:\n", dir.display(), sets.held.len());
    for set in &sets.held {
        let about = Survivor::read(set).map_or_else(|why| format!("{why:#}"), |s| s.summary());
        text += &format!("  {}: {about}\n", set.name);
    }
    text
}

/// A replica that may go on alone. Its directory is locked.
struct Survivor {
    directory: Directory,
    /// Name of its set.
    set: String,
    belongs: OwnMembership,
    /// The other members.
    others: Vec<Member>,
    /// The node ids of the voters.
    voters: Vec<u64>,
    witness: Option<WitnessNode>,
    metadata: LastApplied,
    /// Everything before this position has expired or is in the bucket. `None`: the metadata cannot be read.
    needed_from: Option<u64>,
    end: End,
}

impl Survivor {
    fn read(set: &Set) -> anyhow::Result<Self> {
        let dir = set.directory()?;
        let directory = Directory::open(dir)?;
        let identity = Identity::read(&ReadOnlyFs, dir)?;
        let member = identity.and_then(|identity| Some((identity.set, identity.membership?)));
        let Some((set, belongs)) = member else {
            bail!(
                "{} belongs to no set yet: there is nothing to recover",
                dir.display()
            );
        };
        let kv = ReadOnlyKv::open(&dir.join("metadata")).ok();
        let metadata = kv.as_ref().map(|kv| LastApplied::read(kv)).transpose()?;
        let metadata = metadata.unwrap_or_default();
        let needed_from =
            kv.and_then(|kv| Some(stored_trim(&kv).ok()?.max(stored_up_to(&kv).ok()?)));
        let known = metadata.membership.as_deref().map(members).transpose()?;
        let voters = match &known {
            Some(known) => known.voters.iter().map(|voter| voter.node_id).collect(),
            // Without the metadata every member may be a voter.
            None => belongs.members.iter().map(|(id, _)| *id).collect(),
        };
        let witness = known.as_ref().and_then(|known| known.witness.clone());
        let mut others = known.map_or_else(Vec::new, |known| known.voters);
        // The log may have a newer membership than the last applied one.
        others.extend(
            belongs
                .members
                .iter()
                .map(|(id, node)| Member::new(*id, node)),
        );
        others.retain(|member| member.node_id != belongs.node_id);
        others.sort_by(|a, b| (a.node_id, &a.peer_addr).cmp(&(b.node_id, &b.peer_addr)));
        others.dedup();
        Ok(Self {
            end: End::read(&directory)?,
            directory,
            set,
            belongs,
            others,
            voters,
            witness,
            metadata,
            needed_from,
        })
    }

    fn refuse_if_alone(&self) -> anyhow::Result<()> {
        let belongs = &self.belongs;
        let is_alone = !belongs.members.is_empty() || belongs.founders.len() <= 1;
        if self.others.is_empty() && is_alone {
            bail!(
                "{} is a set of one replica already: start the broker. If a restore has replaced it, --accept-data-loss \
                goes back to it",
                self.directory.path.display()
            );
        }
        Ok(())
    }

    /// Reads the whole log, because no other replica can repair it after the recovery.
    fn refuse_damage(&self, accepts_loss: bool) -> anyhow::Result<()> {
        let (directory, end) = (&self.directory, self.end.position);
        let start = directory.start();
        let mut walk = directory.log.walk(start, directory.log_start());
        let mut progress = Progress::new("reading the log", end.saturating_sub(start));
        let (mut first, mut bytes) = (None, 0);
        // A power cut may leave holes among the last writes. A start cuts those off, and the survey reports the doubt.
        let written = directory.bound().max(end);
        let mut add = |from: u64, to: u64| {
            let (from, to) = (from.max(self.needed_from.unwrap_or(0)), to.min(written));
            if from < to {
                first.get_or_insert(from);
                bytes += to - from;
            }
        };
        while let Some(found) = walk.next()? {
            match found {
                Found::Entry(entry) => progress.add(entry.bytes.len() as u64),
                Found::Damage { from, to } => add(from, to),
            }
        }
        add(walk.position(), end);
        drop(progress);
        let Some(first) = first else {
            return Ok(());
        };
        print(&format!(
            "This log is damaged: {bytes} bytes cannot be read, the first at position {first}. The messages there are lost.\n"
        ))?;
        if !accepts_loss {
            bail!(
                "nothing was changed: start another replica, which repairs the damage, or recover from a standby or the bucket. \
                 To go on with {} all the same, add --accept-data-loss, and keep the other directories",
                self.belongs.name
            );
        }
        Ok(())
    }

    /// `name` is the `brokerName`, or empty if the store does not tell it.
    fn survey(&self, name: &str, args: &Args) -> anyhow::Result<Survey> {
        let (dir, belongs) = (&self.directory.path, &self.belongs);
        let (index, term) = self.end.last.unwrap_or_default();
        let marks_doubt = |name: &&str| dir.join(name).try_exists().unwrap_or(true);
        let own = LogCopy {
            name: belongs.name.clone(),
            place: dir.display().to_string(),
            node_id: belongs.node_id,
            state: CopyState::Answers,
            end: Some(LogEnd { term, index }),
            last_stored_ms: self.end.stored_ms,
            start: self.directory.stored_start(),
            start_stored_ms: (self.directory.log_start()).map_or(0, |mark| mark.store_timestamp),
            needed_from: self.needed_from,
            in_doubt: self.end.missing || ["doubt", "quarantine"].iter().any(marks_doubt),
            ..LogCopy::default()
        };
        let mut itself = belongs
            .members
            .iter()
            .map(|(id, node)| Member::new(*id, node));
        let itself = itself.find(|member| member.node_id == belongs.node_id);
        let members = self.others.iter().chain(&itself);
        let members = members.map(|m| unqueried(m, self.voters.contains(&m.node_id)));
        let surveyor = Surveyor {
            set: if name.is_empty() { &self.set } else { name }.to_owned(),
            group: self.set.clone(),
            cluster_id: belongs.cluster_id.clone(),
            own,
            members: members.collect(),
            registered: Vec::new(),
            witness: self.witness.clone(),
        };
        let url = args.bucket.clone().or_else(|| crate::tiered::url_in(dir));
        let mut survey = (args.reach).survey(surveyor, url.as_deref().zip(Some(&args.s3)))?;
        if dir.join(REPLACED).try_exists()? {
            survey.note_successor("its former slave");
        } else if dir.join(REPLACED_BY).try_exists()? {
            survey.note_successor(&format!("the address in its file {REPLACED_BY}"));
        }
        Ok(survey)
    }

    fn summary(&self) -> String {
        let (last, term) = self.end.last.unwrap_or_default();
        let others = self.others.iter();
        let others = others.map(|member| format!(", {} at {}", member.name, member.peer_addr));
        format!(
            "last entry {last} of term {term}; members {} (here){}",
            self.belongs.name,
            others.collect::<String>()
        )
    }

    /// Returns the facts about this replica that the survey lacks.
    fn statement(&self) -> String {
        let (dir, belongs) = (&self.directory.path, &self.belongs);
        let (last, _) = self.end.last.unwrap_or_default();
        let applied = self.metadata.applied.map_or(0, |applied| applied.index);
        let mut text = format!(
            "{} is {} of the set {}.\nKnown to be committed are the entries up to {applied}{}.\n",
            dir.display(),
            belongs.name,
            self.set,
            match applied < last {
                true => "; later ones will count as committed, too",
                false => "",
            },
        );
        if belongs.removed {
            text += "It was removed from the set: it has nothing that was stored since.\n";
        }
        text
    }

    fn go_alone(&self) -> anyhow::Result<()> {
        let (dir, set, name) = (&self.directory.path, &self.set, &self.belongs.name);
        let from = self.metadata.applied.map_or(0, |applied| applied.position);
        let mut progress = Progress::new("applying", self.end.position.saturating_sub(from));
        let size = self.directory.log.segment_size;
        let made = go_alone(dir, size, (set, name), &mut |bytes| progress.add(bytes))?;
        drop(progress);
        print(&before(made.voters))?;
        for note in &made.notes {
            print(&format!("{note}\n"))?;
        }
        print(&format!(
            "{} is now a set {set} of one replica, {name}, from term {} on. Start its broker; the others join with \
            empty directories.\n",
            dir.display(),
            made.term,
        ))?;
        print(&crate::tiered::after_new_id(
            dir,
            &self.belongs.cluster_id,
            &made.cluster_id,
        ))
    }
}

/// A sentence about the earlier number of voters.
pub fn before(voters: usize) -> String {
    match voters {
        0 | 1 => String::new(),
        _ => format!(
            "The set had {voters} voters. Until as many replicas are there again, its messages are safe on one disk only.\n"
        ),
    }
}

/// The end of the log.
struct End {
    last: Option<(u64, u64)>,
    position: u64,
    stored_ms: i64,
    missing: bool,
}

impl End {
    /// Reads the log from its last checkpoint on.
    fn read(directory: &Directory) -> anyhow::Result<Self> {
        let checkpoint = Mark::load(&ReadOnlyFs, &directory.file("commitlog/checkpoint"));
        let checkpoint = checkpoint.ok().flatten();
        let start = directory.stored_start();
        let from = checkpoint.map_or(start, |mark| mark.position.max(start));
        let mut walk = directory.log.walk(from, None);
        let mut end = Self {
            last: (checkpoint.filter(|mark| mark.position >= start))
                .or_else(|| directory.log_start())
                .map(|mark| (mark.index, mark.term)),
            position: from,
            stored_ms: checkpoint.map_or(0, |mark| mark.store_timestamp),
            missing: false,
        };
        while let Some(Found::Entry(entry)) = walk.next()? {
            end.last = Some((entry.header.index, entry.header.term));
            end.stored_ms = end
                .stored_ms
                .max(crate::writer::stored_at(&entry).unwrap_or(0));
        }
        end.position = walk.position();
        end.missing = end.position < directory.bound();
        Ok(end)
    }
}

fn confirm(yes: bool) -> anyhow::Result<bool> {
    if yes {
        return Ok(true);
    }
    let stdin = std::io::stdin();
    if !stdin.is_terminal() {
        bail!("nothing was changed: there is no terminal to ask on; confirm with --yes");
    }
    eprint!("Continue without them? [y/N] ");
    let mut answer = String::new();
    stdin.lock().read_line(&mut answer).context("terminal")?;
    let answer = answer.trim().to_ascii_lowercase();
    Ok(matches!(answer.as_str(), "y" | "yes"))
}
