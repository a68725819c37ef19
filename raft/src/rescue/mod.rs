//! For tools that are not a replica: they read which set a directory belongs to, make a directory a set of its own, and
//! copy a running replica. The tool has to hold the lock of the directory.

pub(crate) mod alone;
mod generation;
mod source;
pub(crate) mod succession;
pub(crate) mod survey;
mod tally;

use std::path::Path;

use raftmq_store::Result;
use raftmq_store::commitlog::vote;
use raftmq_store::vfs::{FileSystem, is_present};

pub use crate::identity::{CREATE_SET, Identity, JOIN_ONLY, OwnMembership, new_id};
pub use crate::log::pending_jump::write as write_pending_jump;
pub use alone::{Alone, ChooseName, go_alone, go_alone_as, start_generation};
pub use alone::{Amend, Append, drafts, start_amended_generation};
pub use generation::{
    Ancestor, Origin, REPLACED, REPLACED_BY, ancestors, replaced_ancestors, replaced_by,
};
/// The least offset at which a queue goes on after a jump.
pub use source::{Source, list_sets};
pub use survey::{Registered, Surveyor, unqueried};
pub use tally::Tally;

use crate::log::role::TERMS_A_SECOND;
use crate::log::types::{Vote, decode_stored, highest_id, replicas, voting_replicas, witness};
use crate::log::vote::decode_vote;
use crate::options::{Member, WitnessNode};

/// The members of a set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Members {
    /// Members that vote.
    pub voters: Vec<Member>,
    /// Members without a vote.
    pub learners: Vec<Member>,
    /// The highest node id that was ever given.
    pub highest_id: u64,
    /// The further voter of two replicas.
    pub witness: Option<WitnessNode>,
}

/// The members in an encoded membership of the metadata.
///
/// # Errors
/// [`raftmq_store::StoreError::Corrupt`].
pub fn members(stored: &[u8]) -> Result<Members> {
    let decoded = decode_stored(stored)?;
    let membership = decoded.membership();
    let voters: Vec<u64> = membership.voter_ids().collect();
    let all = replicas(membership).map(|(id, node)| Member::new(*id, node));
    let (voters, learners) = all.partition(|m| voters.contains(&m.node_id));
    Ok(Members {
        voters,
        learners,
        highest_id: highest_id(stored),
        witness: witness(membership),
    })
}

/// The number of voting replicas in an encoded membership. While it changes: after the change.
fn voters_to_be(stored: &[u8]) -> Result<usize> {
    let decoded = decode_stored(stored)?;
    let newest = decoded.membership().get_joint_config().last();
    let stays = |id: &u64| newest.is_some_and(|voters| voters.contains(id));
    Ok(voting_replicas(decoded.membership()).filter(stays).count())
}

/// The term of the last vote in a directory. `None`: it never voted. Changes nothing.
///
/// # Errors
/// [`raftmq_store::StoreError::Corrupt`]; I/O.
pub fn vote_term(fs: &dyn FileSystem, dir: &Path) -> Result<Option<u64>> {
    Ok(read_vote(fs, dir)?.map(|vote| vote.leader_id.term))
}

/// Whether there was an election in a directory since [`start_generation`]. That leaves an uncommitted vote, in a term
/// that stands for a whole second. Changes nothing.
///
/// # Errors
/// As those of [`vote_term`].
pub fn has_had_election(fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
    let is_later =
        |vote: Vote| vote.committed || !vote.leader_id.term.is_multiple_of(TERMS_A_SECOND);
    Ok(read_vote(fs, dir)?.is_some_and(is_later))
}

fn read_vote(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Vote>> {
    let path = dir.join("commitlog/vote");
    if !is_present(fs, &path)? {
        return Ok(None);
    }
    let vote = vote::read(fs, &path)?;
    vote.map(|bytes| decode_vote(&bytes)).transpose()
}
