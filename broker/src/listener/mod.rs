//! Client connections before a protocol reads them: ports, TLS, the PROXY header, and the relay to the leader.

mod authority;
pub(crate) mod delegate;
pub mod entrance;
pub mod external_ports;
mod port_claims;
mod proxy_protocol;
pub(crate) mod refused_grpc;
pub mod relay;
mod silence;
