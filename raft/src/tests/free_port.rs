//! Ports that belong to one test until its process ends. The tests of other crates use this file, too.
//!
//! A test needs such a port when it must know the number before it listens, when it listens there again after a stop, or
//! when nobody else may answer there. The reservation is a UDP socket with the same number: other threads and processes
//! cannot bind it, the TCP port stays free for the test, and the system releases it even when the process is killed.

use std::net::{TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::Mutex;

/// Above RocketMQ's default ports. Below those that `testbed` chooses for its clusters, and below the ephemeral range,
/// from which the system serves port 0 and outgoing connections.
const PORTS: Range<u16> = 12_000..20_000;

static RESERVATIONS: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());

/// Reserves one port.
pub fn free_port() -> u16 {
    free_ports(1)
}

/// Reserves `count` ports in a row, and returns the first.
pub fn free_ports(count: u16) -> u16 {
    free_ports_at(&Vec::from_iter(0..count))
}

/// Reserves the ports at these offsets from a base, and returns the base.
pub fn free_ports_at(offsets: &[u16]) -> u16 {
    let span = offsets.iter().max().expect("an offset");
    let bases = PORTS.start..PORTS.end - span;
    // Processes that start together have neighbouring ids. The factor keeps them from competing for the same ports.
    let start = (std::process::id() as usize).wrapping_mul(257) % bases.len();
    let mut reservations = RESERVATIONS.lock().expect("not poisoned");
    for base in bases.clone().cycle().skip(start).take(bases.len()) {
        let sockets = offsets.iter().map(|offset| reserve(base + offset));
        if let Some(sockets) = sockets.collect::<Option<Vec<_>>>() {
            reservations.extend(sockets);
            return base;
        }
    }
    panic!("no free ports in {PORTS:?}");
}

fn reserve(port: u16) -> Option<UdpSocket> {
    // First, so that the probe below never takes a port from the test that has reserved it.
    let reservation = UdpSocket::bind(("127.0.0.1", port)).ok()?;
    TcpListener::bind(("127.0.0.1", port)).ok()?;
    Some(reservation)
}
