//! Looks after the objects in `log/`: notices lost ones, verifies some in each round, and deletes those that no restore needs.

use std::collections::BTreeSet;

use raftmq_raft::environment::clock;
use tokio::time::sleep;

use super::catalog::{Catalog, Stretch};
use super::names::{Key, Piece, Start, Stored};
use super::session::{End, Session, check_every};
use super::{BackupError, Result, format, former_ids, merge, upload};
use crate::proof::Deletable;

/// Upload intervals before the first round of a leader, and between two rounds: one and ten minutes by default.
const FIRST_PAUSE: u32 = 6;
const PAUSE: u32 = 60;
/// Upload intervals after a round that has failed. `check` reports the failure until a round succeeds.
const RETRY_PAUSE: u32 = 3;
/// The most objects that one round verifies, and the bytes after which it begins no further one.
const VERIFIED_OBJECTS: usize = 256;
const VERIFIED_BYTES: u64 = 64 << 20;
/// The most objects that one round deletes.
const DELETED_OBJECTS: usize = 10_000;

/// The work of one round.
struct Chores {
    /// The listing has everything that the leader believed to be there.
    is_whole: bool,
    /// The start that makes the old objects unnecessary.
    kept: Option<Start>,
    old: Vec<Stored>,
    to_verify: Vec<Stored>,
    /// The piece that is to replace a run of small ones.
    to_merge: Option<Piece>,
    /// A piece that an earlier round has uploaded, and the small ones that it replaces.
    merged: Option<(Piece, Vec<Stored>)>,
    /// The damaged objects that still exist.
    damaged: BTreeSet<Key>,
}

/// It never ends.
pub async fn run(session: &Session) {
    let set = &session.set;
    // Objects whose entries are still local come first, because they can be replaced.
    let mut verified = Key {
        position: set.replica.applied_log().positions.start,
        ..Key::default()
    };
    // A new set beside a backup has to be reported before much is sent to it. The first round reports a failure.
    let _ = tokio::join!(session.learn_sets(true), former_ids::note_others(session));
    let mut pause = FIRST_PAUSE;
    loop {
        session.learn_sets(true).await;
        let began = clock::now();
        while clock::since(began) < set.settings().upload_interval.saturating_mul(pause) {
            sleep(check_every(set)).await;
        }
        let _permit = session.upkeep_permit().await;
        let done = round(session, &mut verified).await;
        // Its deletions may be what a full bucket needs.
        let done = done.and(former_ids::look_after(session).await);
        let error = done.err().map(|error| error.to_string());
        let has_failed_before = pause == RETRY_PAUSE;
        pause = if error.is_some() { RETRY_PAUSE } else { PAUSE };
        if let Some(error) = error.as_ref().filter(|_| !has_failed_before) {
            tracing::warn!(
                error,
                "the backup in the bucket cannot be verified or pruned"
            );
        }
        let mut status = set.backup.edit();
        status.failures += u64::from(error.is_some());
        status.upkeep_error = error;
    }
}

async fn round(session: &Session, verified: &mut Key) -> Result<()> {
    let Some(end) = session.known_end() else {
        return Ok(());
    };
    let (horizon_ms, after) = (session.horizon_ms(), *verified);
    let damaged = session.damaged.lock().clone();
    let log = session.view().log;
    let source = horizon_ms.map(|horizon_ms| merge::Source {
        first_index: log.indexes.start,
        segment_size: log.segment_size,
        damage: session.set.replica.damage(),
        horizon_ms,
    });
    let examine = move |catalog: &Catalog, stretches: &[Stretch<'_>]| {
        let kept = horizon_ms.and_then(|horizon_ms| start_to_keep(stretches, horizon_ms));
        let kept_from = kept.map_or(0, |start| start.position());
        let is_old = |object: &Stored| object.lies_before(kept_from);
        let listed = catalog.objects().map(|object| object.key());
        let newest = stretches.first().zip(source.as_ref());
        Chores {
            to_merge: newest.and_then(|(stretch, source)| merge::next_run(stretch, source)),
            merged: newest.and_then(|(one, s)| merge::replaced(catalog, one, s.horizon_ms)),
            is_whole: is_whole(stretches, &end),
            kept,
            old: catalog
                .objects()
                .filter(is_old)
                .take(DELETED_OBJECTS)
                .collect(),
            to_verify: next_to_verify(stretches, kept_from, after),
            damaged: listed.filter(|key| damaged.contains(key)).collect(),
        }
    };
    let chores = session.list(examine).await?;
    *session.damaged.lock() = chores.damaged;
    if !chores.is_whole {
        session.note_loss("the listing lacks an object");
        return Ok(());
    }
    let folder = &session.writer.folder;
    if let Some((kept, horizon_ms)) = chores
        .kept
        .zip(horizon_ms)
        .filter(|_| !chores.old.is_empty())
    {
        if !is_sound(session, Stored::Start(kept)).await? {
            return Ok(());
        }
        if let Some(end) = session.end.lock().as_mut() {
            end.from_ms = end.from_ms.max(kept.time_ms);
        }
        for object in chores.old {
            if let Some(old) = Deletable::before_start(folder, object, kept, horizon_ms) {
                session.delete(&old).await?;
            }
        }
    }
    let kept_from = chores.kept.map_or(0, |start| start.position());
    if let Some((whole, replaced)) = chores.merged.filter(|(whole, _)| whole.end > kept_from)
        && is_sound(session, Stored::Piece(whole)).await?
    {
        for object in replaced {
            if let Some(merged) = Deletable::merged(folder, object, whole) {
                session.delete(&merged).await?;
            }
        }
    }
    for object in chores.to_verify {
        is_sound(session, object).await?;
        *verified = object.key();
    }
    // A merged piece takes room before it frees any.
    let has_room = session.set.backup.edit().upload_error.is_none();
    if let Some(piece) = chores.to_merge.filter(|_| has_room) {
        upload::put_piece(session, piece).await?;
    }
    Ok(())
}

/// Whether the pieces reach from the start of `end` to that end.
fn is_whole(stretches: &[Stretch<'_>], end: &End) -> bool {
    let reaches = |stretch: &Stretch<'_>| {
        stretch.last.to.index >= end.link.index && stretch.starts.contains(&end.start)
    };
    end.link == end.start.at || stretches.iter().any(reaches)
}

/// The newest start from which a restore to the time `horizon_ms` is possible.
fn start_to_keep(stretches: &[Stretch<'_>], horizon_ms: i64) -> Option<Start> {
    stretches.iter().find_map(|stretch| {
        let serves = |s: &&Start| s.time_ms <= horizon_ms && s.suffices_for(stretch.last.to);
        stretch.starts.iter().rfind(serves).copied()
    })
}

/// The objects from `kept_from` on, beginning behind `after` and going round.
fn next_to_verify(stretches: &[Stretch<'_>], kept_from: u64, after: Key) -> Vec<Stored> {
    let mut next = std::collections::BTreeMap::new();
    for stretch in stretches {
        let starts = stretch.starts.iter().filter(|start| start.key.is_some());
        let pieces = stretch.pieces.iter().map(|piece| Stored::Piece(**piece));
        for object in starts.copied().map(Stored::Start).chain(pieces) {
            let key = object.key();
            if key.position >= kept_from {
                next.insert((key <= after, key), object);
            }
            if next.len() > VERIFIED_OBJECTS {
                next.pop_last();
            }
        }
    }
    let mut bytes = 0_u64;
    let fits = |object: &Stored| {
        let before = bytes;
        bytes = bytes.saturating_add(object.key().size);
        before < VERIFIED_BYTES
    };
    next.into_values().take_while(fits).collect()
}

/// Reads an object, and notes it if it is damaged.
async fn is_sound(session: &Session, stored: Stored) -> Result<bool> {
    let object = stored.object(&session.writer.folder);
    match format::verify(session.writer.bucket.as_ref(), &object).await {
        Err(damage @ BackupError::Damaged { .. }) => {
            session.damaged.lock().insert(stored.key());
            session.note_loss(&damage.to_string());
            Ok(false)
        }
        verified => verified.map(|_| true),
    }
}
