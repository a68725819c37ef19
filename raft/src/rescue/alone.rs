//! Starts a new generation: makes a directory a set of one voter with a new cluster id. It keeps all entries of its log.
//!
//! Why no replica of the old set can take part in the new one:
//!
//! - Every call between replicas carries the cluster id, so the replicas of the two sets refuse each other. The new id
//!   is written before anything else changes. So a directory with the new membership can never talk to the old set.
//! - The only voter has a node id that no membership of the old set ever had, and a new incarnation. So no earlier
//!   vote, lease or acknowledgement can be for it.
//!
//! Why all entries of the log count as committed: the majority that committed entries is gone for good, and from now on
//! this replica commits alone. A leader that was elected with this log would have committed its uncommitted entries as
//! well.
//!
//! The log notes how many voters there were. The set has as many again when replicas have joined
//! (`members/voter_count.rs`).
//!
//! The log also records the old set as an ancestor (`generation.rs`). Queue offsets jump at the first start, because their new
//! values depend on the time at which the set serves (`log/pending_jump.rs`).
//!
//! If the process is killed in between, the directory belongs to a set in which it has no vote: it neither leads nor
//! serves. Run the tool again then.

use std::collections::BTreeMap;
use std::path::Path;

use openraft::entry::RaftEntry;
use raftmq_store::commitlog::draft::Draft;
use raftmq_store::commitlog::tail::RawEntry;
use raftmq_store::commitlog::{EntryId, FlushPolicy, LogOptions};
use raftmq_store::sabotage::{self, Sabotage};
use raftmq_store::version::NEWEST;
use raftmq_store::{AppliedState, Command, Effects, Machine, Store, StoreError};

use super::generation::{self, Ancestor, Origin};
use super::{members, voters_to_be};
use crate::environment::Environment;
use crate::error::RaftError;
use crate::identity::{Identity, OwnMembership, new_id};
use crate::log::pending_jump;
use crate::log::role::TERMS_A_SECOND;
use crate::log::types::{LeaderId, LogEntry, Membership, Vote, encode_membership, encode_stored};
use crate::log::vote::{decode_vote, encode_vote};
use crate::members::{promises, voter_count};
use crate::options::{Member, Node};
use crate::wire::compatibility::refuse_newer;

/// Entries applied between two writes of the metadata.
const APPLY_CHUNK: usize = 64;
/// Bytes of commands in one entry: less than the smallest segment.
const ENTRY_BYTES: usize = 16 * 1024;
/// Bytes of log read at once.
const READ: usize = 4 * 1024 * 1024;

/// The new set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alone {
    /// The new id of the set.
    pub cluster_id: String,
    /// Node id of its only member.
    pub node_id: u64,
    /// Its first term.
    pub term: u64,
    /// The last entry of the log, with the new membership.
    pub last_index: u64,
    /// Number of voters of the old set. The new set gets as many when replicas have joined.
    pub voters: usize,
    /// The voters and learners of the old set.
    pub old_members: Vec<Member>,
    /// Sentences for the operator about the promises that the new set inherits.
    pub notes: Vec<String>,
}

/// No clock and no election makes a term from here on, which stands for the year 4147: such a term is forged.
const MADE_UP: u64 = TERMS_A_SECOND << 36;

/// A term above all terms of earlier sets with this name: so name servers prefer the new leader to an old one that
/// comes back. It is made from the clock, so it is also above the terms of sets that were made in this way before.
///
/// A forged term in a vote is ignored: no other replica could join a set that continued from it. Terms in the log
/// always count, because terms there never go back.
fn next_term(logged: u64, voted: u64, now_ms: i64) -> u64 {
    let by_clock = now_ms.max(0).unsigned_abs() / 1_000 * TERMS_A_SECOND;
    let voted = if voted < MADE_UP { voted } else { 0 };
    let known = logged.max(voted);
    by_clock.max((known / TERMS_A_SECOND + 1) * TERMS_A_SECOND)
}

/// Makes the store in `dir` a set of one, named `set`, whose member is called `name`. `progress` gets the number of
/// bytes of each applied entry. The caller has to hold the lock of the directory.
///
/// # Errors
/// Damage of the log, I/O, or a set that needs a newer program.
pub fn go_alone(
    dir: &Path,
    segment_size: u64,
    (set, name): (&str, &str),
    progress: &mut dyn FnMut(u64),
) -> Result<Alone, RaftError> {
    go_alone_as(dir, segment_size, (set, &|_| name.to_owned()), progress)
}

/// Chooses the name of a new set's member from the voters and learners of the old set.
pub type ChooseName<'a> = &'a dyn Fn(&[Member]) -> String;

/// As [`go_alone`], for a name that depends on the old set.
///
/// # Errors
/// As those of [`go_alone`].
pub fn go_alone_as(
    dir: &Path,
    segment_size: u64,
    (set, name): (&str, ChooseName<'_>),
    progress: &mut dyn FnMut(u64),
) -> Result<Alone, RaftError> {
    start_generation(dir, segment_size, (set, name), Origin::Recovery, progress)
}

/// As [`go_alone_as`], for any origin.
///
/// # Errors
/// As those of [`go_alone`].
pub fn start_generation(
    dir: &Path,
    segment_size: u64,
    (set, name): (&str, ChooseName<'_>),
    origin: Origin<'_>,
    progress: &mut dyn FnMut(u64),
) -> Result<Alone, RaftError> {
    let amend: Amend<'_> = &mut |_, _| Ok(());
    start_amended_generation(dir, segment_size, (set, name), (origin, amend), progress)
}

/// Adds entries to the log, durably.
pub type Append<'a> = &'a mut dyn FnMut(Vec<Draft>) -> Result<(), RaftError>;
/// Gets the state at the end of the old log, and appends the first entries of the new set.
pub type Amend<'a> = &'a mut dyn FnMut(&AppliedState, Append<'_>) -> Result<(), RaftError>;

/// As [`start_generation`], with entries that depend on the old state.
///
/// # Errors
/// As those of [`go_alone`], and those of `amend`.
pub fn start_amended_generation(
    dir: &Path,
    segment_size: u64,
    (set, name): (&str, ChooseName<'_>),
    origin: (Origin<'_>, Amend<'_>),
    progress: &mut dyn FnMut(u64),
) -> Result<Alone, RaftError> {
    let environment = Environment::real();
    start_generation_on(
        &environment,
        dir,
        segment_size,
        (set, name),
        origin,
        progress,
    )
}

/// As [`start_amended_generation`], with the files and the clock of `environment`.
pub(super) fn start_generation_on(
    environment: &Environment,
    dir: &Path,
    segment_size: u64,
    (set, name): (&str, ChooseName<'_>),
    origin: (Origin<'_>, Amend<'_>),
    progress: &mut dyn FnMut(u64),
) -> Result<Alone, RaftError> {
    let env = &environment.storage;
    let mut options = LogOptions::new(segment_size, FlushPolicy::Sync);
    options.drive = environment.drive;
    options.boot.clone_from(&environment.boot);
    let store = Store::open_on(env, dir, &options)?;
    let done = refuse_newer(dir, store.state.set_version(), NEWEST)
        .and_then(|()| change(environment, dir, &store, (set, name), origin, progress));
    if done.is_err() {
        store.log.close();
        return done;
    }
    Store::settle(env, dir, &options)?;
    generation::finish(env.fs.as_ref(), dir)?;
    store.close(env, dir)?;
    done
}

fn change(
    environment: &Environment,
    dir: &Path,
    store: &Store,
    (set, name): (&str, ChooseName<'_>),
    (origin, amend): (Origin<'_>, Amend<'_>),
    progress: &mut dyn FnMut(u64),
) -> Result<Alone, RaftError> {
    let env = &environment.storage;
    let Some(last) = store.log.bounds().1 else {
        return Err(StoreError::Refused(format!("the log in {} is empty", dir.display())).into());
    };
    apply(store, progress)?;
    let (old, voters, set_version) = {
        let machine = store.machine.lock();
        let stored = machine.membership();
        let old = stored.map(members).transpose()?.unwrap_or_default();
        let voters = stored.map(voters_to_be).transpose()?.unwrap_or(0);
        // After an earlier rescue it may still have had fewer voters than before.
        let voters = voters.max(voter_count::noted(machine.state()));
        (old, voters, machine.state().set_version())
    };
    let voted = store.log.vote().map(|bytes| decode_vote(&bytes));
    let voted = voted.transpose()?.map_or(0, |vote| vote.leader_id.term);
    let before = Identity::read(env.fs.as_ref(), dir)?.and_then(|identity| identity.membership);
    let old_members = [&old.voters[..], &old.learners].concat();
    let name = name(&old_members);
    let has_slaves = old_members.iter().any(|member| member.slave);
    // A backup has no identity. So only the log tells of slaves that have not joined again since an earlier recovery.
    let ancestors = generation::ancestors(&store.state);
    let lost_slaves = promises::had_slave(&store.state) && ancestors.iter().any(|a| a.members > 1);
    // Slaves without a secret must be able to join the new set, too.
    let founded_by_itself =
        has_slaves || lost_slaves || before.as_ref().is_some_and(|own| own.founded_by_itself);
    let mut commands = vec![voter_count::note(voters)];
    let parent = match origin {
        Origin::Recovery => before.as_ref().map(|own| (own.cluster_id.as_str(), true)),
        Origin::Restore {
            cluster_id,
            replace,
        } => Some((cluster_id, replace)),
        Origin::Import => None,
    };
    if origin != Origin::Import {
        let written = pending_jump::write(env.fs.as_ref(), dir);
        written.map_err(|e| StoreError::io(format!("write into {}", dir.display()), e))?;
    }
    let cluster_id = new_id();
    if let Some((parent_id, replaced)) = parent.filter(|_| !sabotage::on(Sabotage::ForgetAncestor))
    {
        let parent = Ancestor {
            cluster_id: parent_id.to_owned(),
            successor_id: cluster_id.clone(),
            last_index: last.index,
            last_term: last.term,
            end_position: store.log.end(),
            members: old_members.len(),
            replaced,
        };
        commands.push(generation::begin(
            env.fs.as_ref(),
            dir,
            &store.state,
            parent,
        )?);
    }
    let mut drafts = drafts(&commands, set_version)?;
    let highest = old
        .highest_id
        .max(before.map_or(0, |belongs| belongs.node_id));
    let now_ms = (environment.machine_ms)();
    let (node_id, term) = (highest + 1, next_term(last.term, voted, now_ms));
    let incarnation = new_id();
    let node = Node {
        name: name.clone(),
        broker_id: node_id,
        incarnation: incarnation.clone(),
        // The replica adds its addresses when it starts.
        ..Node::default()
    };
    let identity = Identity {
        set: set.to_owned(),
        incarnation,
        membership: Some(OwnMembership {
            cluster_id: cluster_id.clone(),
            node_id,
            name,
            members: vec![(node_id, node.clone())],
            version: set_version,
            founded_by_itself,
            ..OwnMembership::default()
        }),
    };
    identity.save(env.fs.as_ref(), dir)?;

    let vote = Vote {
        leader_id: LeaderId {
            term,
            voted_for: node_id,
        },
        committed: false,
    };
    store.log.wait(|done| {
        store.log.save_vote(encode_vote(&vote), done);
        Ok(())
    })?;
    let nodes = BTreeMap::from([(node_id, node)]);
    let membership = Membership::new(vec![[node_id].into()], nodes);
    let membership = membership.map_err(|e| RaftError::Fatal(e.to_string()))?;
    // The membership comes last: it tells that all steps are done.
    drafts.push(Draft::membership(&encode_membership(&membership)));
    let applied = store.machine.lock().applied();
    let (mut last_index, log_ms) = (last.index, applied.map_or(0, |mark| mark.store_timestamp));
    let mut append = |drafts: Vec<Draft>| -> Result<(), RaftError> {
        if drafts.is_empty() {
            return Ok(());
        }
        let written = store.log.wait(|done| {
            let mut batch = store.log.append();
            for draft in drafts {
                last_index += 1;
                let index = last_index;
                batch.push_draft(EntryId { term, index }, draft, log_ms)?;
            }
            batch.submit(done);
            Ok(())
        });
        Ok(written?)
    };
    amend(&store.state, &mut append)?;
    append(drafts)?;
    apply(store, progress)?;
    Ok(Alone {
        cluster_id,
        node_id,
        term,
        last_index,
        voters,
        old_members,
        notes: promises::notes_for_successor(&store.state, set),
    })
}

/// Entries with these commands.
pub fn drafts(commands: &[Command], set_version: u32) -> Result<Vec<Draft>, StoreError> {
    let (mut drafts, mut draft, mut bytes) = (Vec::new(), Draft::for_set(set_version, 0), 0);
    for command in commands {
        if bytes >= ENTRY_BYTES {
            drafts.push(std::mem::replace(
                &mut draft,
                Draft::for_set(set_version, 0),
            ));
            bytes = 0;
        }
        match draft.push_command(command) {
            // A name from a log of the first version, under which nothing can be stored any more.
            Err(StoreError::Unstorable(why)) => tracing::warn!(why, "a command is left out"),
            pushed => pushed?,
        }
        bytes += command.encode().len();
    }
    drafts.push(draft);
    Ok(drafts)
}

/// Applies all entries of the log.
fn apply(store: &Store, progress: &mut dyn FnMut(u64)) -> Result<(), RaftError> {
    while apply_next(store, progress)? {}
    Ok(())
}

/// Applies up to [`READ`] bytes of the log. False: all was applied before.
fn apply_next(store: &Store, progress: &mut dyn FnMut(u64)) -> Result<bool, RaftError> {
    let next = store.machine.lock().applied().map_or(0, |a| a.index + 1);
    let Some(last) = store.log.bounds().1.filter(|last| last.index >= next) else {
        return Ok(false);
    };
    let entries = store.log.read_entries(next, last.index + 1, READ)?;
    if entries.first().map(|first| first.header.index) != Some(next) {
        return Err(StoreError::corrupt("log", format!("no entry {next}")).into());
    }
    for chunk in entries.chunks(APPLY_CHUNK) {
        let mut machine = store.machine.lock();
        for raw in chunk {
            let size = raw.bytes.len() as u64;
            apply_one(&mut machine, raw)?;
            // The log may later begin at any boundary between two segments: each needs a snapshot.
            if let Some(pending) = machine.take_pending() {
                store.snapshots.write(&pending)?;
            }
            progress(size);
        }
        machine.finish()?;
        if let Some(applied) = machine.applied() {
            store.log.set_committed(applied.position, applied.index);
        }
    }
    Ok(true)
}

fn apply_one(machine: &mut Machine, raw: &RawEntry) -> Result<(), RaftError> {
    let entry = LogEntry::stored(raw.clone())?;
    let membership = entry.get_membership();
    let encoded = membership.map(|m| encode_stored(entry.log_id, &m, machine.membership()));
    machine.apply(raw, encoded.as_deref(), &mut Effects::default())?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use raftmq_store::Env;
    use raftmq_store::kv::{Batch, Family};

    use super::*;

    #[test]
    fn the_store_of_a_newer_program_is_refused_and_stays_in_its_set() {
        const SEGMENT: u64 = 1 << 20;
        let dir = tempfile::tempdir().expect("temp dir");
        let env = Env::real();
        let options = LogOptions::new(SEGMENT, FlushPolicy::Sync);
        let store = Store::open_on(&env, dir.path(), &options).expect("opens");
        let first = EntryId { term: 1, index: 0 };
        store
            .log
            .wait(|done| {
                let mut batch = store.log.append();
                batch.push_draft(first, Draft::blank(), 0)?;
                batch.submit(done);
                Ok(())
            })
            .expect("appended");
        apply(&store, &mut |_| {}).expect("applied");
        store.close(&env, dir.path()).expect("closes");
        drop(store);
        let metadata = (env.open_kv)(&dir.path().join("metadata")).expect("opens");
        let mut newer = Batch::default();
        newer.put(Family::Meta, "set_version", (NEWEST + 1).to_be_bytes());
        metadata.write(&newer).expect("written");
        metadata.flush().expect("flushed");
        metadata.close();
        let made = go_alone(dir.path(), SEGMENT, ("set", "n0"), &mut |_| {});
        let refused = made.expect_err("refused").to_string();
        assert!(refused.contains("start a newer one"), "{refused}");
        let identity = Identity::read(env.fs.as_ref(), dir.path());
        assert_eq!(identity.expect("reads").map(|i| i.set), None);
    }

    #[test]
    fn a_forged_vote_does_not_decide_from_which_term_a_set_goes_on() {
        let next_term = |logged, voted| next_term(logged, voted, 1_800_000_000_000);
        let usual = next_term(7, 9);
        assert!(usual < MADE_UP);
        let forged = next_term(7, (1 << 62) - 1);
        assert!((usual..usual + (1 << 30)).contains(&forged), "{forged}");
        // A set that began with a clock a hundred years ahead.
        let ahead = usual + (3_000_000_000 << 20);
        assert!(next_term(7, ahead) > ahead);
        let logged = MADE_UP + 5;
        assert!(next_term(logged, 9) > logged, "an entry counts as it is");
    }
}
