//! A replica whose peer port has changed listens at the former one, too, until every other member knows the new one. So
//! a set that moves to the common port of a process is reached all the time, also by a member that was down.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use raftmq_remoting::settings_text::host_and_port;

use crate::options::ReplicaOptions;
use crate::service::ports::Entered;
use crate::shared::Shared;
use crate::wire::dial::ask_status;

/// Pause between two looks.
const LOOK: Duration = Duration::from_secs(1);
/// Longest wait for a member's answer.
const ANSWER: Duration = Duration::from_millis(500);

/// Where the former port listens. `None`: there is none to be kept.
pub fn bind(options: &ReplicaOptions) -> Option<SocketAddr> {
    let (_, port) = host_and_port(options.former_peer.as_ref()?)?;
    let former = SocketAddr::new(options.peer_bind.ip(), port);
    (former != options.peer_bind).then_some(former)
}

/// The place at the former port.
#[derive(Clone, Default)]
pub struct FormerPort(Arc<Mutex<Option<Entered>>>);

impl FormerPort {
    pub fn new(entered: Option<Entered>) -> Self {
        Self(Arc::new(Mutex::new(entered)))
    }

    /// Leaves it, and waits until the port is free.
    pub async fn leave(&self) {
        let entered = self.0.lock().take();
        if let Some(entered) = entered {
            entered.leave().await;
        }
    }

    /// Leaves it when every other member knows the new port.
    pub async fn leave_when_known(self, shared: Arc<Shared>) {
        if self.0.lock().is_none() {
            return;
        }
        let new = &shared.options.peer_advertise;
        loop {
            tokio::time::sleep(LOOK).await;
            // `None`: a member is silent.
            let Some(known) = known_addresses(&shared).await else {
                continue;
            };
            *shared.told_peer_addr.lock() = new.clone();
            if known.iter().all(|addr| addr == new) {
                break;
            }
        }
        self.leave().await;
        tracing::info!(
            new,
            "all members know the new peer port: the former one is closed"
        );
    }
}

/// The addresses at which the members reach this replica, its own view included.
async fn known_addresses(shared: &Shared) -> Option<Vec<String>> {
    let (_, call) = shared.core.get()?;
    let role = shared.role.borrow().clone();
    let own = role.members.iter().find(|m| m.node_id == call.from)?;
    let others = role.members.iter().filter(|m| m.node_id != call.from);
    let asked = others.map(|member| async {
        let net = &shared.environment.net;
        let answer = ask_status(net, &member.peer_addr, member.node_id, call, ANSWER).await;
        let known = answer.ok()?.caller_addr;
        (!known.is_empty()).then_some(known)
    });
    let known: Option<Vec<String>> = join_all(asked).await.into_iter().collect();
    known.map(|mut known| {
        known.push(own.peer_addr.clone());
        known
    })
}
