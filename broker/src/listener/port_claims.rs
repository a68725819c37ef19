//! Two brokers on one machine may want the same external port for different sets. The one that got the port cannot tell its own
//! clients from those of the other, so the other one has to tell it.
//!
//! A claim is a name in Linux's abstract socket namespace. Like a port, it belongs to a network namespace and ends with its process.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self, UnixDatagram};

/// This process wants a port that it does not have, until the claim is dropped.
pub struct Claim {
    _names: Vec<UnixDatagram>,
}

fn name(text: &str) -> io::Result<net::SocketAddr> {
    net::SocketAddr::from_abstract_name(format!("raftmq/external/{text}"))
}

/// Claims an address for the set with this index. A name that a third process holds stays with that one.
pub fn claim(addr: SocketAddr, index: u16) -> Claim {
    // The index comes first, so that no reader sees the claim without it.
    let names = [format!("{addr}/{index}"), addr.to_string()];
    let bind = |text: &String| UnixDatagram::bind_addr(&name(text).ok()?).ok();
    let mut names = Vec::from_iter(names.iter().filter_map(bind));
    // For the same reason it is dropped last.
    names.reverse();
    Claim { _names: names }
}

/// Whether another process claims this address for a set with another index. A claim of all addresses includes it.
pub fn is_claimed_for_other(addr: SocketAddr, index: u16) -> bool {
    let exists = |text: String| {
        let connect = || UnixDatagram::unbound()?.connect_addr(&name(&text)?);
        connect().is_ok()
    };
    let ips: [IpAddr; 3] = [
        addr.ip(),
        Ipv4Addr::UNSPECIFIED.into(),
        Ipv6Addr::UNSPECIFIED.into(),
    ];
    let mut addrs = ips.into_iter().map(|ip| SocketAddr::new(ip, addr.port()));
    // A claim that ends between the first two looks is none.
    addrs.any(|addr| {
        exists(addr.to_string()) && !exists(format!("{addr}/{index}")) && exists(addr.to_string())
    })
}
