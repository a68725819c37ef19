//! Requests about the process that holds this set and maybe others: PROCESS_STATUS (7007), RECENT_LOG (7021), and
//! ADD_BROKER (902) and REMOVE_BROKER (903) of RocketMQ's broker container.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use raftmq_broker_core::container::Container;
use raftmq_broker_core::failure::{Reason, Refusal};
use raftmq_broker_core::set::blocking;
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_broker_core::task::boxed;
use raftmq_raft::rescue::CREATE_SET;
use raftmq_remoting::body::{ProcessStatus, ReplicaOfProcess};
use raftmq_remoting::header::{AddBrokerRequestHeader, RemoveBrokerRequestHeader, extra};
use raftmq_remoting::settings_text;
use raftmq_server::logging;
use raftmq_store::vfs::{FileSystem, RealFs};

use super::Door;
use super::call::Call;
use super::response::Response;

/// Longest settings of a new set, bytes.
const MAX_SETTINGS: u64 = 64 * 1024;

/// PROCESS_STATUS.
pub fn status(door: &Arc<Door>, call: Call, local: LocalState) {
    let config = door.set.config();
    let stopped = door.process.container().map(|process| process.stopped());
    let mut stopped: BTreeMap<_, _> = stopped.unwrap_or_default().into_iter().collect();
    let sets = door.siblings.all().into_iter().map(|(set, door)| {
        let client_addr = door.map(|door| door.set.client_addr.clone());
        let why = || "it starts".to_owned();
        ReplicaOfProcess {
            stopped: match client_addr {
                Some(_) => String::new(),
                None => stopped.remove(&set).unwrap_or_else(why),
            },
            client_addr: client_addr.unwrap_or_default(),
            set,
        }
    });
    let sets = sets.collect();
    let own = door.set.replica.role().me.clone();
    let name = match &config.raft_self_id[..] {
        "" => own.name,
        name => name.to_owned(),
    };
    call.found(
        local,
        &ProcessStatus {
            name,
            cluster: config.cluster.clone(),
            rack: config.rack.clone(),
            peer_addr: own.peer_addr,
            sets,
        },
    );
}

/// RECENT_LOG: the last lines of the process's log, as text.
pub fn recent_log(_: &Arc<Door>, call: Call, local: LocalState) {
    call.reply(Response::success(local).with_body(logging::recent()));
}

/// ADD_BROKER. With [`extra::ACCEPT_DATA_LOSS`] the replica may exist already, and disregards records of an earlier set.
pub fn add(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: AddBrokerRequestHeader = header!(call);
    let path = header.config_path.filter(|path| !path.is_empty());
    let body = call.cmd.body.to_bytes();
    let accepts_loss = call.cmd.ext.get(extra::ACCEPT_DATA_LOSS) == Some("true");
    let own = door.set.clone();
    change(door, call, local, |container| {
        Box::pin(async move {
            let text = match path {
                Some(path) => blocking(move || file(Path::new(&path))).await,
                None => Some(Ok(body.to_vec())),
            };
            let text = text.ok_or_else(|| refused("the process ends"))??;
            let settings = settings_text::pairs(&text).map_err(refused)?;
            let name = settings.iter().rfind(|pair| pair.key == "brokerName");
            let name = name.map(|pair| pair.value.clone()).unwrap_or_default();
            let find = || {
                own.siblings()
                    .into_iter()
                    .find(|set| set.config().name == name)
            };
            if !accepts_loss || find().is_none() {
                let settings = settings.into_iter().map(|pair| (pair.key, pair.value));
                container.add_set(settings.collect()).await?;
            }
            if let Some(set) =
                find().filter(|set| accepts_loss && set.replica.cluster_id().is_none())
            {
                let file = Path::new(&set.config().store_dir).join(CREATE_SET);
                let written = blocking(move || RealFs.replace(&file, &[])).await;
                written
                    .ok_or_else(|| refused("the process ends"))?
                    .map_err(|e| refused(format!("write {CREATE_SET}: {e}")))?;
            }
            Ok(())
        })
    });
}

/// REMOVE_BROKER.
pub fn remove(door: &Arc<Door>, call: Call, local: LocalState) {
    let header: RemoveBrokerRequestHeader = header!(call);
    change(door, call, local, |container| {
        container.remove_set(header.broker_name)
    });
}

fn change(
    door: &Arc<Door>,
    call: Call,
    local: LocalState,
    make: impl FnOnce(Arc<dyn Container>) -> BoxFuture<'static, Result<(), Refusal>>,
) {
    let door = door.clone();
    let changed = door.process.container().map(make);
    door.set.runtime.clone().spawn(boxed(async move {
        let (client, code) = (call.client, call.cmd.code);
        let done = match changed {
            Ok(changed) => changed.await,
            Err(refusal) => Err(refusal),
        };
        match &done {
            Ok(()) => tracing::info!(%client, code, "an administrator has changed the sets of this process"),
            Err(refusal) => {
                tracing::warn!(%client, code, reason = refusal.remark, "the sets of this process stay as they are");
            }
        }
        door.finish(call, done.map(|()| local).map_err(Into::into));
    }));
}

fn refused(why: impl ToString) -> Refusal {
    Refusal::new(Reason::InvalidParameter, why.to_string())
}

/// Reads a settings file. A device or a pipe could have no end.
fn file(path: &Path) -> Result<Vec<u8>, Refusal> {
    let unreadable = |e: std::io::Error| refused(format!("{}: {e}", path.display()));
    let about = std::fs::metadata(path).map_err(unreadable)?;
    if !about.is_file() || about.len() > MAX_SETTINGS {
        return Err(refused(format!(
            "{} is no settings file of up to {MAX_SETTINGS} bytes",
            path.display()
        )));
    }
    std::fs::read(path).map_err(unreadable)
}
