//! At its start the broker looks up the names in its settings, and uses their addresses.

use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs, UdpSocket};
use std::sync::mpsc;
use std::time::Duration;

use raftmq_broker_core::config::{Config, default_ip, is_loopback_host};
use raftmq_broker_core::error::BrokerError;
use raftmq_remoting::settings_text::host_and_port;

/// Longest wait for the addresses of a name: DNS may be silent.
const LOOK_UP: Duration = Duration::from_secs(5);

/// The addresses of a name, those of IPv4 first, like Java. Empty: DNS does not know the name, or does not answer in time. May block.
fn look_up(host: &str) -> Vec<IpAddr> {
    if let Ok(ip) = host.trim_matches(['[', ']']).parse() {
        return vec![ip];
    }
    let (found, answer) = mpsc::channel();
    let host = host.to_owned();
    std::thread::spawn(move || {
        let all = (host.as_str(), 0).to_socket_addrs();
        let all = all.into_iter().flatten().map(|addr| addr.ip());
        let mut all: Vec<IpAddr> = all.collect();
        all.sort_by_key(IpAddr::is_ipv6);
        // The caller may have given up.
        let _ = found.send(all);
    });
    answer.recv_timeout(LOOK_UP).unwrap_or_default()
}

/// Whether a name server is on this machine, under any of its names.
pub fn is_here(name_server: &str) -> bool {
    if is_loopback_host(name_server) {
        return true;
    }
    // Only addresses of this machine can be bound. Nothing is sent.
    let own = |ip: &IpAddr| ip.is_loopback() || UdpSocket::bind((*ip, 0)).is_ok();
    host_and_port(name_server).is_some_and(|(host, _)| look_up(host).iter().any(own))
}

/// Replaces the names of this machine in the settings by addresses. Returns also the address for message ids. May block.
///
/// # Errors
/// DNS does not know a name.
pub fn settle(mut config: Config) -> Result<(Config, IpAddr), BrokerError> {
    let local = [
        ("bindAddress", &mut config.bind_address),
        ("peerBindAddress", &mut config.peer_bind),
        ("metricsPromExporterHost", &mut config.http_host),
    ];
    for (key, host) in local.into_iter().filter(|(_, host)| !host.is_empty()) {
        let Some(ip) = look_up(host).first().copied() else {
            return Err(BrokerError::BadSetting {
                key: key.to_owned(),
                value: host.clone(),
                expected: "an address or a name of this machine, and nobody knows this name"
                    .to_owned(),
            });
        };
        *host = ip.to_string();
    }
    let ip = look_up(&config.ip1).first().copied().unwrap_or_else(|| {
        let ip = default_ip().parse().unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
        tracing::warn!(
            "nobody knows the address of brokerIP1={}: clients are told the name, and message ids have {ip}",
            config.ip1
        );
        ip
    });
    Ok((config, ip))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_this_machine_become_addresses() {
        let named = Config {
            bind_address: "localhost".to_owned(),
            ip1: "localhost".to_owned(),
            ..Config::default()
        };
        let (settled, ip) = settle(named).unwrap();
        assert_eq!(settled.bind_address, "127.0.0.1");
        assert!(settled.http_host.is_empty() && ip.is_loopback());
        assert_eq!(settled.told(10911), "localhost:10911");
        assert!(is_here("localhost:9876") && is_here("127.0.1.1:9876") && is_here("[::1]:9876"));
        // An address for documentation, which no machine has.
        assert!(!is_here("192.0.2.77:9876"));
    }
}
