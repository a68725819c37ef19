//! What all protocols of one broker set share: its services, and the requests that wait for a leader or go to their home set.
//!
//! The services do not know codes, headers and bodies. One refuses a request with a
//! [`raftmq_broker_core::failure::Reason`], and each protocol turns that into a code of its own.

pub(crate) mod home_set;
pub(crate) mod waiting_room;

use std::sync::Arc;

use raftmq_broker_core::access::Access;
use raftmq_broker_core::admin::replica::OldestMessage;
use raftmq_broker_core::admin::resend::Resends;
use raftmq_broker_core::admin::tables::Tables;
use raftmq_broker_core::admin::views::board::Boards;
use raftmq_broker_core::admin::views::lags::Lags;
use raftmq_broker_core::attach::Attach;
use raftmq_broker_core::clients::Clients;
use raftmq_broker_core::consume::locks::QueueLocks;
use raftmq_broker_core::consume::offsets::Offsets;
use raftmq_broker_core::consume::pop::Pops;
use raftmq_broker_core::consume::pull::Pulls;
use raftmq_broker_core::container::OwnProcess;
use raftmq_broker_core::error::BrokerError;
use raftmq_broker_core::produce::Produce;
use raftmq_broker_core::retention::Retention;
use raftmq_broker_core::schedule::Timers;
use raftmq_broker_core::set::BrokerSet;
use raftmq_broker_core::transaction::Transactions;
use raftmq_remoting::budget::Budget;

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
    pub tables: Arc<Tables>,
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
        let pops = Arc::new(Pops::new(set.clone(), clients.clone()));
        let timers = Arc::new(Timers::new(set.clone()));
        let transactions = Arc::new(Transactions::new(set.clone(), clients.clone()));
        Ok(Self {
            access,
            attach: Arc::new(Attach::new(set.clone())),
            pulls: Arc::new(Pulls::new(
                set.clone(),
                clients.clone(),
                offsets.clone(),
                pops.clone(),
            )),
            pops,
            produce: Arc::new(Produce::new(set.clone(), timers.clone(), locks.clone())),
            retention: Arc::new(Retention::new(
                set.clone(),
                timers.clone(),
                transactions.clone(),
            )),
            resends: Arc::new(Resends::new(set.clone(), clients.clone())),
            boards: Arc::default(),
            lags: Arc::default(),
            tables: Arc::default(),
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
