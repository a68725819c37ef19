//! Starts brokers in this process, and talks to them.
//!
//! Every such broker is a [`Replica`]. [`TestBroker`], [`Cluster`], [`Pair`] and [`Host`] only arrange replicas: as a set of one, a
//! set of several, a master with slaves, and several sets in one process. A test calls `Service::start` itself only when the start is
//! its subject.

// The paths are for `memory.rs` and the tests of `mqstore`, which include this file.
#[path = "harness/client.rs"]
mod client;
#[path = "harness/cluster.rs"]
mod cluster;
#[path = "harness/host.rs"]
mod host;
#[path = "harness/machine.rs"]
mod machine;
#[path = "harness/names.rs"]
mod names;
#[path = "harness/pair.rs"]
mod pair;
#[path = "harness/pops.rs"]
mod pops;
#[path = "harness/replica.rs"]
mod replica;
#[path = "harness/requests.rs"]
mod requests;
#[path = "harness/responses.rs"]
mod responses;
#[path = "harness/settings.rs"]
mod settings;
#[path = "harness/single.rs"]
mod single;
#[path = "harness/wait.rs"]
mod wait;

// Those programs use only a part of the harness.
#[allow(unused_imports)]
pub use self::{
    client::*, cluster::*, host::*, machine::*, names::*, pair::*, pops::*, replica::*,
    requests::*, responses::*, settings::*, single::*, wait::*,
};
