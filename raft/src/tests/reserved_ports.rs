//! The tests of `free_port.rs`. They are not in that file because several crates include it.

use std::collections::BTreeSet;
use std::net::{TcpListener, UdpSocket};

use super::free_port::{free_port, free_ports};

#[test]
fn a_reserved_port_is_free_for_tcp_and_cannot_be_reserved_again() {
    let first = free_ports(3);
    let mut ports = BTreeSet::from_iter(first..first + 3);
    assert!((0..20).all(|_| ports.insert(free_port())), "{ports:?}");
    for port in ports {
        // This is all that another process would try.
        assert!(UdpSocket::bind(("127.0.0.1", port)).is_err(), "{port}");
        TcpListener::bind(("127.0.0.1", port)).expect("free for the test");
    }
}
