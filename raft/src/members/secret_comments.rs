//! Ends the use of comments as secrets. Older programs took a `#` line of `peerSecretFile` or `authenticationKeyFile` for one, and it
//! may be the only line that the members of a set have in common. So finalizing an upgrade compares their files first.
//!
//! The end is a KV config for each file. It needs no set version, because no program has to understand it to apply the log.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_proto::raft::SecretLines;
use raftmq_store::Command;

use crate::environment::peer_secret::CommentUse;
use crate::error::{ChangeError, ProposeError};
use crate::log::role::Role;
use crate::members::membership::NAMESPACE;
use crate::shared::Shared;
use crate::wire::Call;
use crate::wire::dial::ask_status;

pub const PEER_FILE: &str = "peerSecretFile";
pub const KEY_FILE: &str = "authenticationKeyFile";

/// Longest wait for a member's response.
const RESPONSE: Duration = Duration::from_secs(1);
/// Longest wait for the end to be committed.
const COMMIT: Duration = Duration::from_secs(5);

fn key(file: &str) -> String {
    format!("commentsEnded.{file}")
}

/// Whether the set has ended the use of the comments in this file.
pub fn have_ended(shared: &Shared, file: &str) -> bool {
    shared.store.state.kv(NAMESPACE, &key(file)).is_some()
}

/// The files of this replica.
pub fn own_files(shared: &Shared) -> HashMap<String, SecretLines> {
    let secret = shared.options.peer_secret.as_ref();
    let files = [
        (PEER_FILE, secret.map(|secret| secret.lines())),
        (KEY_FILE, shared.key_file.get()),
    ];
    let present =
        |(file, lines): (&str, Option<&SecretLines>)| Some((file.to_owned(), lines?.clone()));
    files.into_iter().filter_map(present).collect()
}

/// Tells the secret what the store says, when that has been opened.
pub fn start(shared: &Shared) {
    let Some(secret) = &shared.options.peer_secret else {
        return;
    };
    let is_member = shared.identity.lock().membership.is_some();
    secret.advance_comment_use(match is_member {
        true => CommentUse::Shown,
        false => CommentUse::Accepted,
    });
    apply(shared);
    let lines = secret.lines();
    if secret.comment_use() == CommentUse::Shown && lines.has_comments && !lines.secrets.is_empty()
    {
        tracing::warn!(
            "peerSecretFile has a comment, which older programs take for a secret: it is accepted as one until mqadmin finalizeUpgrade"
        );
    }
}

/// Stops accepting comments from peers, if the log says so.
pub fn apply(shared: &Shared) {
    let secret = shared.options.peer_secret.as_ref();
    if let Some(secret) = secret.filter(|_| have_ended(shared, PEER_FILE)) {
        secret.advance_comment_use(CommentUse::Ended);
    }
}

/// Ends the use of comments in a set that this run of the leader has founded by a real secret. It has called all other founders,
/// and none has shown it a comment. A failure is tried again in the leader's next round.
pub async fn end_in_new_set(shared: &Shared, role: &Role) {
    let secret = shared.options.peer_secret.as_ref();
    let is_new = secret.is_some_and(|secret| {
        secret.comment_use() == CommentUse::Accepted && !secret.lines().secrets.is_empty()
    });
    let is_founder = || {
        let identity = shared.identity.lock();
        (identity.membership.as_ref()).is_some_and(|own| !own.founders.is_empty())
    };
    if is_new
        && is_founder()
        && let Err(error) = end(shared, role, &[PEER_FILE]).await
    {
        tracing::debug!(%error, "the end of comments as secrets is not in the log yet");
    }
}

/// Whether this replica has a comment that its set still accepts.
pub fn are_pending(shared: &Shared) -> bool {
    let is_pending =
        |(file, lines): (&String, &SecretLines)| lines.has_comments && !have_ended(shared, file);
    own_files(shared).iter().any(is_pending)
}

/// Compares the members' files. Returns those whose comments can end.
///
/// # Errors
/// A member has a comment, and the members may have no other line in common.
pub async fn can_end(
    shared: &Shared,
    call: &Call,
    role: &Role,
) -> Result<Vec<&'static str>, ChangeError> {
    let own = own_files(shared);
    let mut files = vec![PEER_FILE, KEY_FILE];
    files.retain(|file| own.contains_key(*file) && !have_ended(shared, file));
    if files.is_empty() {
        return Ok(files);
    }
    let asked = role.members.iter().map(|member| async move {
        let (id, net) = (member.node_id, &shared.environment.net);
        let files = match id == call.from {
            true => own_files(shared),
            false => {
                let status = ask_status(net, &member.peer_addr, id, call, RESPONSE).await;
                status.unwrap_or_default().secret_files
            }
        };
        (member.name.as_str(), files)
    });
    let reports = join_all(asked).await;
    let mut ending = Vec::new();
    for file in files {
        let members = Vec::from_iter(reports.iter().map(|(name, files)| (*name, files.get(file))));
        let has_comments = members
            .iter()
            .any(|(_, lines)| lines.is_some_and(|lines| lines.has_comments));
        match obstacle(&members) {
            None => ending.push(file),
            Some(why) if has_comments => {
                return Err(ChangeError::Refused(format!(
                    "the set may depend on a # line of {file}, which would no longer count as a secret: {why}"
                )));
            }
            Some(_) => {}
        }
    }
    Ok(ending)
}

/// Why the members could not work together without comments. None: each knows the first secret of every other one.
fn obstacle(members: &[(&str, Option<&SecretLines>)]) -> Option<String> {
    let remedy = "give all members the same secret in the first line without #, and restart them one after the other";
    let mut known = Vec::new();
    for (name, lines) in members {
        match lines.map(|lines| &lines.secrets) {
            None => {
                return Some(format!(
                    "{name} does not respond, has an older program, or has no such file"
                ));
            }
            Some(secrets) if secrets.is_empty() => {
                return Some(format!("the file of {name} has no other line; {remedy}"));
            }
            Some(secrets) => known.push((name, secrets)),
        }
    }
    known.iter().find_map(|(user, used)| {
        let (other, _) = known.iter().find(|(_, all)| !all.contains(&used[0]))?;
        Some(format!(
            "the file of {other} lacks the secret of {user}; {remedy}"
        ))
    })
}

/// Writes the end into the log.
///
/// # Errors
/// As [`ChangeError`] says.
pub async fn end(shared: &Shared, role: &Role, files: &[&str]) -> Result<(), ChangeError> {
    for file in files {
        let command = Command::PutKv {
            namespace: NAMESPACE.to_owned(),
            key: key(file),
            value: true.to_string(),
        };
        match shared.decide(command, role.term, COMMIT).await {
            Ok(()) => apply(shared),
            Err(ProposeError::WrongTerm) => return Err(ChangeError::NoLeader),
            Err(error) => return Err(ChangeError::Unknown(error.to_string())),
        }
    }
    Ok(())
}
