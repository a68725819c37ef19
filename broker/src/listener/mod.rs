//! Client connections before a protocol reads them: ports, TLS, the PROXY header, and the relay to the leader.

mod authority;
pub(crate) mod delegate;
pub mod entrance;
pub mod external_ports;
mod proxy_protocol;
mod relay;
mod silence;
