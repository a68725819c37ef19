//! Decides whether two addresses lead to one machine, although one may have a host name and the other an IP address.

use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use crate::settings_text::host_and_port;

/// DNS may be silent.
const MAX_LOOKUP: Duration = Duration::from_secs(1);

/// The machine behind an address, as this process sees it.
#[derive(Clone, Debug)]
pub struct Machine {
    host: String,
    ips: Vec<IpAddr>,
}

impl Machine {
    /// Resolves `host:port`. A host that DNS does not know is compared as text.
    pub async fn at(addr: &str) -> Self {
        let found = tokio::time::timeout(MAX_LOOKUP, tokio::net::lookup_host(addr)).await;
        let found = found.ok().and_then(Result::ok).into_iter().flatten();
        Self {
            host: host_and_port(addr)
                .map_or(addr, |(host, _)| host)
                .to_owned(),
            ips: found.map(|one| one.ip().to_canonical()).collect(),
        }
    }

    /// Different loopback addresses count as different machines, because a trial on one machine uses them that way.
    pub fn is_same(&self, other: &Self) -> bool {
        self.host.eq_ignore_ascii_case(&other.host)
            || self.ips.iter().any(|ip| other.ips.contains(ip))
            || self.is_loopback_of(other)
            || other.is_loopback_of(self)
    }

    /// Many systems resolve their own host name to a loopback address.
    fn is_loopback_of(&self, other: &Self) -> bool {
        // Only a local address can be bound. Nothing is sent.
        let is_local = |ip: &IpAddr| !ip.is_loopback() && UdpSocket::bind((*ip, 0)).is_ok();
        self.ips.iter().any(IpAddr::is_loopback) && other.ips.iter().any(is_local)
    }
}
