//! Doors translate between the bytes of a protocol and the typed requests and results of the services. They hold no
//! rule of delivery, and no door imports another.
//!
//! Each protocol has a folder with its codes, headers and bodies, which the services do not know. A service refuses a
//! request with a [`crate::failure::Reason`], and each door turns that into a code of its protocol.

mod authority;
pub mod console;
mod delegate;
pub mod entrance;
pub mod external_ports;
pub mod grpc;
mod home_set;
mod hop;
pub mod http;
mod peer_connector;
mod proxy_protocol;
mod relay;
pub mod remoting;
pub mod routes;
pub mod siblings;
mod silence;
mod waiting_room;

use std::sync::Arc;

use raftmq_remoting::budget::Budget;

use crate::access::Access;
use crate::admin::board::Boards;
use crate::admin::lags::Lags;
use crate::admin::replica::OldestMessage;
use crate::admin::resend::Resends;
use crate::attach::Attach;
use crate::clients::Clients;
use crate::consume::locks::QueueLocks;
use crate::consume::offsets::Offsets;
use crate::consume::pop::Pops;
use crate::consume::pull::Pulls;
use crate::container::OwnProcess;
use crate::error::BrokerError;
use crate::produce::Produce;
use crate::retention::Retention;
use crate::schedule::Timers;
use crate::set::BrokerSet;
use crate::transaction::Transactions;
use waiting_room::WaitingRoom;

/// The services of one broker set, which all doors share.
#[derive(Clone)]
pub struct Services {
    pub set: Arc<BrokerSet>,
    pub access: Arc<Access>,
    pub attach: Arc<Attach>,
    pub clients: Arc<Clients>,
    pub locks: Arc<QueueLocks>,
    pub offsets: Arc<Offsets>,
    pub pulls: Arc<Pulls>,
    pub pops: Arc<Pops>,
    pub timers: Arc<Timers>,
    pub transactions: Arc<Transactions>,
    pub produce: Arc<Produce>,
    pub retention: Arc<Retention>,
    pub resends: Arc<Resends>,
    /// For the console.
    pub boards: Arc<Boards>,
    pub lags: Arc<Lags>,
    pub oldest: Arc<OldestMessage>,
    pub waiting_room: Arc<WaitingRoom>,
    /// Memory that the requests on all client connections share.
    pub request_memory: Arc<Budget>,
    /// The process, which may hold other sets.
    pub process: OwnProcess,
}

impl Services {
    /// The services around one replica. The sets of a process share the memory for requests.
    ///
    /// # Errors
    /// A file in the settings cannot be used.
    pub fn new(
        set: Arc<BrokerSet>,
        request_memory: Arc<Budget>,
        process: OwnProcess,
    ) -> Result<Self, BrokerError> {
        let access = Arc::new(Access::new(set.clone())?);
        let clients = Arc::new(Clients::new(set.clone()));
        let locks = Arc::new(QueueLocks::default());
        let offsets = Arc::new(Offsets::new(set.clone(), clients.clone()));
        let timers = Arc::new(Timers::new(set.clone()));
        let transactions = Arc::new(Transactions::new(set.clone(), clients.clone()));
        Ok(Self {
            access,
            attach: Arc::new(Attach::new(set.clone())),
            pulls: Arc::new(Pulls::new(set.clone(), clients.clone(), offsets.clone())),
            pops: Arc::new(Pops::new(set.clone(), clients.clone())),
            produce: Arc::new(Produce::new(set.clone(), timers.clone(), locks.clone())),
            retention: Arc::new(Retention::new(
                set.clone(),
                timers.clone(),
                transactions.clone(),
            )),
            resends: Arc::new(Resends::new(set.clone(), clients.clone())),
            boards: Arc::default(),
            lags: Arc::default(),
            oldest: Arc::default(),
            waiting_room: Arc::new(WaitingRoom::new(set.clone())),
            request_memory,
            process,
            set,
            clients,
            locks,
            offsets,
            timers,
            transactions,
        })
    }
}
