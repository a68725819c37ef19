//! Ports for replicas that need each other's addresses before they start. The broker's tests use this file, too.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU16, Ordering};

/// A free port below the range of outgoing connections, so that no connection of another test uses it first.
pub fn free_port() -> u16 {
    free_ports(1)
}

/// The first of `count` free ports in a row. No other test of this program gets one of them.
pub fn free_ports(count: u16) -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let is_free = |port: u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
    (0..20_000)
        .map(|_| 12_000 + NEXT.fetch_add(count, Ordering::Relaxed) % 20_000)
        .find(|first| (*first..first + count).all(is_free))
        .expect("free ports")
}
