//! `mqstore recover-alone`: lets one replica continue alone after a majority of its set is lost for good.

use std::io::{BufRead, IsTerminal};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use indicatif::HumanBytes;
use raftmq_raft::Member;
use raftmq_raft::rescue::{Identity, OwnMembership, go_alone, members, who_answers};
use raftmq_store::LastApplied;
use raftmq_store::commitlog::marks::Mark;
use raftmq_store::kv::ReadOnlyKv;
use raftmq_store::vfs::ReadOnlyFs;

use crate::directory::Directory;
use crate::log::Found;
use crate::progress::Progress;
use crate::secret::Secret;
use crate::sets::{self, Choice, Set, Sets, listed};
use crate::{print, time};

/// Arguments of `recover-alone`.
#[derive(clap::Args)]
pub struct Args {
    /// Directory of the replica that continues alone (storePathRootDir); no broker may run on it
    dir: PathBuf,
    /// Does not ask for confirmation; a store of several sets needs --set with it
    #[arg(long, short = 'y')]
    yes: bool,
    #[command(flatten)]
    choice: Choice,
    #[command(flatten)]
    secret: Secret,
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
            survivor.refuse_if_not_needed(&args.secret)?;
            Ok(survivor)
        });
        let survivor = match read {
            // Nobody has said that this set needs it.
            Err(why) if sets.are_several() && !are_named => {
                return print(&format!("{} stays as it is: {why:#}\n", set.name));
            }
            read => read?,
        };
        print(&survivor.statement())?;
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
    metadata: LastApplied,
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
        let metadata = match ReadOnlyKv::open(&dir.join("metadata")) {
            Ok(kv) => LastApplied::read(&kv)?,
            Err(_) => LastApplied::default(),
        };
        let known = metadata.membership.as_deref().map(members).transpose()?;
        let mut others: Vec<Member> = known.map(|known| known.voters).unwrap_or_default();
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
            metadata,
        })
    }

    fn refuse_if_not_needed(&self, secret: &Secret) -> anyhow::Result<()> {
        let belongs = &self.belongs;
        let is_alone = !belongs.members.is_empty() || belongs.founders.len() <= 1;
        if self.others.is_empty() && is_alone {
            bail!(
                "{} is a set of one replica already: start the broker",
                self.directory.path.display()
            );
        }
        refuse_if_answered(&self.others, secret, &self.set, &belongs.cluster_id)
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

    fn statement(&self) -> String {
        let (dir, belongs, end) = (&self.directory.path, &self.belongs, &self.end);
        let (last, term) = end.last.unwrap_or_default();
        let applied = self.metadata.applied.map_or(0, |applied| applied.index);
        let mut names: Vec<&str> = self
            .others
            .iter()
            .map(|member| member.name.as_str())
            .collect();
        names.dedup();
        let doubts = ["doubt", "quarantine"]
            .iter()
            .any(|name| dir.join(name).exists());
        let mut text = format!(
            "{} is {} of the set {}.\n\
             It has the log up to entry {last} of term {term} ({}); {}.\n\
             Known to be committed are the entries up to {applied}{}.\n",
            dir.display(),
            belongs.name,
            self.set,
            HumanBytes(end.position),
            match end.stored_ms {
                ..=0 => "it has no message".to_owned(),
                ms => format!("the last message was stored {}", time::show(ms)),
            },
            match applied < last {
                true => "; later ones will count as committed, too",
                false => "",
            },
        );
        if end.missing || doubts {
            text += "The end of this log is in doubt: messages that were acknowledged may be missing at its end.\n";
        }
        if belongs.removed {
            text += "It was removed from the set: it has nothing that was stored since.\n";
        }
        text + &format!(
            "What {} stored and this one did not get is lost. None of them can come back into this set.\n\
             None of them answers. If they run where this machine cannot reach them, they still serve: stop or \
             fence them first.\n",
            names.join(", ")
        )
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

/// Refuses while another replica answers: otherwise two sets with the same name would accept messages.
fn refuse_if_answered(
    others: &[Member],
    secret: &Secret,
    set: &str,
    cluster_id: &str,
) -> anyhow::Result<()> {
    let peer_secret = secret.peer_secret()?;
    let runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = { runtime }.enable_all().build()?;
    for member in others {
        let answer = runtime.block_on(who_answers(
            &member.peer_addr,
            peer_secret.as_ref(),
            set,
            cluster_id,
        ));
        if let Some(name) = answer.map_err(anyhow::Error::msg)? {
            bail!(
                "{name} answers at {}: when a majority of the set can run, start it instead; otherwise stop \
                {name} first and continue with the replica whose last entry is the newest",
                member.peer_addr
            );
        }
    }
    Ok(())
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
        let start = directory.start();
        let from = checkpoint.map_or(start, |mark| mark.position.max(start));
        let mut walk = directory.log.walk(from, None);
        let mut end = Self {
            last: None,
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
