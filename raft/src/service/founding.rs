//! The answer of a founder to the replica that founds the set (`members/founding.rs`).

use raftmq_proto::raft as pb;
use tonic::Status;

use crate::identity::{JOIN_ONLY, OwnMembership};
use crate::shared::Shared;
use crate::wire::compatibility::Compatibility;

/// Members of a set at its founding, and bytes of a name or an id, that are taken from a peer.
const MAX_FOUNDERS: usize = 15;
const MAX_TEXT: usize = 255;

/// Makes this directory a founder of the set. Returns why not, if it refuses.
///
/// # Errors
/// gRPC statuses: a request that cannot be right; I/O.
pub fn accept(shared: &Shared, request: pb::FoundRequest) -> Result<Option<String>, Status> {
    let own_name = &shared.options.self_name;
    let mut identity = shared.identity.lock();
    if request.set != identity.set {
        return Ok(Some(format!("this is the set {}", identity.set)));
    }
    if let Some(membership) = &identity.membership {
        let same = membership.cluster_id == request.cluster_id;
        return Ok((!same).then(|| format!("already a member of {}", membership.cluster_id)));
    }
    // The file may be newer than this replica's response to `Hello`.
    let marker = shared.options.store_dir.join(JOIN_ONLY);
    let fs = &shared.environment.storage.fs;
    if fs.has_marker(&marker) {
        return Ok(Some(format!("it has the file {}", marker.display())));
    }
    if let Some(why) = malformed(&request) {
        return Err(Status::invalid_argument(why));
    }
    let own = request.founders.iter().find(|f| f.name == *own_name);
    let Some(own) = own.filter(|f| f.incarnation == identity.incarnation) else {
        return Ok(Some("this directory is not among the founders".to_owned()));
    };
    let founder = Compatibility::told(request.about.clone());
    let known = request.founders.iter().min_by(|a, b| a.name.cmp(&b.name));
    let name = known.map_or("the founder", |f| f.name.as_str());
    if let Some(why) = shared.compatibility.conflict(own_name, (name, &founder), 0) {
        return Ok(Some(why));
    }
    if request.version > shared.compatibility.newest {
        return Ok(Some(format!(
            "the set is to begin with version {}, the program of {own_name} knows versions up to {}",
            request.version, shared.compatibility.newest
        )));
    }
    let mut founded = identity.clone();
    founded.membership = Some(OwnMembership {
        version: request.version,
        cluster_id: request.cluster_id,
        node_id: own.node_id,
        first_leader: request.first_leader,
        founders: request
            .founders
            .into_iter()
            .map(|f| (f.node_id, f.name, f.incarnation))
            .collect(),
        name: own_name.clone(),
        ..OwnMembership::default()
    });
    founded
        .save(
            shared.environment.storage.fs.as_ref(),
            &shared.options.store_dir,
        )
        .map_err(|e| Status::internal(e.to_string()))?;
    *identity = founded;
    Ok(None)
}

/// Why a request cannot found a set. The founders stand in the order of their names, with the node ids from 1 on.
fn malformed(request: &pb::FoundRequest) -> Option<&'static str> {
    let founders = &request.founders;
    let texts = founders.iter().flat_map(|f| [&f.name, &f.incarnation]);
    let mut texts = texts.chain([&request.cluster_id]);
    let in_order = founders.is_sorted_by(|a, b| a.name < b.name);
    if founders.len() > MAX_FOUNDERS || texts.any(|t| t.is_empty() || t.len() > MAX_TEXT) {
        return Some("too many founders, or a name that is none");
    }
    if request.first_leader > founders.len() as u64 {
        return Some("a first leader that is no founder");
    }
    let counted = (1..).zip(founders).all(|(id, f)| f.node_id == id);
    let plain = request
        .cluster_id
        .bytes()
        .all(|b| b.is_ascii_alphanumeric());
    (!in_order || !counted || !plain).then_some("founders that are not in their order")
}
