//! `protectedMode`: the addresses that a server without users accepts.
//!
//! These are private addresses, the networks of this machine, and the machines of the cluster. The first public address starts a
//! task that follows the latter two. So a server on a private network never looks anything up.

mod own_networks;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_remoting::settings_text::host_and_port;
use tokio::sync::{Notify, watch};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use own_networks::Network;

/// Longest wait for a search. Clients wait 3 s for their first response.
const MAX_WAIT: Duration = Duration::from_millis(1_500);
/// Time between two searches, and its minimum while unknown addresses connect.
const INTERVAL: Duration = Duration::from_secs(10);
const MIN_INTERVAL: Duration = Duration::from_millis(250);
/// A host counts so long after it was last listed, because name servers may be down or have just started.
const KEEP: Duration = Duration::from_secs(600);
const MAX_HOSTS: usize = 1_024;

/// Whether an address is of a loopback, private, shared (RFC 6598) or link-local range.
pub fn is_private(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => {
            let is_shared = matches!(ip.octets(), [100, 64..128, ..]);
            ip.is_loopback() || ip.is_private() || ip.is_link_local() || is_shared
        }
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}

/// The error for a client that is not accepted.
pub fn refusal(client: IpAddr) -> String {
    format!(
        "this server has no users, so it refuses the public address {}: give it users with mqbroker --security-dir, \
         or accept everybody with protectedMode=false",
        client.to_canonical()
    )
}

/// Lists machines of the cluster, each as `host:port`.
type Source = Box<dyn Fn() -> Pin<Box<dyn Future<Output = Vec<String>> + Send>> + Send + Sync>;

/// See the module's text.
#[derive(Default)]
pub struct AcceptedAddresses {
    search: Arc<Search>,
    task: OnceLock<JoinSet<()>>,
}

#[derive(Default)]
struct Search {
    sources: Mutex<Vec<Source>>,
    found: watch::Sender<Found>,
    wanted: Notify,
}

#[derive(Default)]
struct Found {
    networks: Vec<Network>,
    /// The addresses of each host, and when it was last listed.
    hosts: BTreeMap<String, (Vec<IpAddr>, Instant)>,
    /// The numbers of searches that have begun and ended.
    begun: u64,
    ended: u64,
}

impl Found {
    fn has(&self, ip: IpAddr) -> bool {
        let ip = ip.to_canonical();
        self.networks.iter().any(|network| network.contains(ip))
            || self.hosts.values().any(|(ips, _)| ips.contains(&ip))
    }

    /// Without `ips` the host keeps its addresses, so that a failure of DNS excludes no member.
    fn note(&mut self, host: &str, ips: Vec<IpAddr>) {
        let old = self.hosts.remove(host).map(|(ips, _)| ips);
        let ips = Some(ips).filter(|ips| !ips.is_empty()).or(old);
        if let Some(ips) = ips.filter(|_| self.hosts.len() < MAX_HOSTS) {
            self.hosts.insert(host.to_owned(), (ips, Instant::now()));
        }
    }
}

impl AcceptedAddresses {
    /// Also accepts the machines that `list` returns, each as `host:port`.
    pub fn add_machines<F>(&self, list: impl Fn() -> F + Send + Sync + 'static)
    where
        F: Future<Output = Vec<String>> + Send + 'static,
    {
        let source: Source = Box::new(move || Box::pin(list()));
        self.search.sources.lock().push(source);
    }

    /// Starts the searches before the first public address connects. Call it inside a Tokio runtime.
    pub fn start(&self) {
        self.task.get_or_init(|| {
            let mut task = JoinSet::new();
            task.spawn(self.search.clone().run());
            task
        });
    }

    /// Whether an address is accepted by what is known now.
    pub fn has(&self, ip: IpAddr) -> bool {
        is_private(ip) || self.search.found.borrow().has(ip)
    }

    /// Whether an address is accepted. An unknown one may be that of a new member, so it waits for the next search.
    pub async fn find(&self, ip: IpAddr) -> bool {
        if self.has(ip) {
            return true;
        }
        let mut found = self.search.found.subscribe();
        let next = found.borrow().begun + 1;
        self.start();
        self.search.wanted.notify_one();
        let is_decided = |found: &Found| found.ended >= next || found.has(ip);
        drop(timeout(MAX_WAIT, found.wait_for(is_decided)).await);
        self.has(ip)
    }
}

impl Search {
    async fn run(self: Arc<Self>) {
        loop {
            self.found.send_modify(|found| found.begun += 1);
            let mut parts = JoinSet::new();
            for source in &*self.sources.lock() {
                parts.spawn(self.clone().resolve(source()));
            }
            if let Ok(networks) = spawn_blocking(own_networks::read).await {
                self.found.send_modify(|found| found.networks = networks);
            }
            while parts.join_next().await.is_some() {}
            self.found.send_modify(|found| {
                found.hosts.retain(|_, (_, listed)| listed.elapsed() < KEEP);
                found.ended += 1;
            });
            sleep(MIN_INTERVAL).await;
            let _ = timeout(INTERVAL, self.wanted.notified()).await;
        }
    }

    /// Looks up one name at a time, because each look-up holds a thread until DNS responds.
    async fn resolve(self: Arc<Self>, listed: impl Future<Output = Vec<String>>) {
        let listed = listed.await;
        let hosts = listed.iter().filter_map(|addr| host_and_port(addr));
        let mut hosts = Vec::from_iter(hosts.map(|(host, _)| host.trim_matches(['[', ']'])));
        hosts.sort_by_key(|host| (host.parse::<IpAddr>().is_err(), *host));
        hosts.dedup();
        for host in hosts.into_iter().take(MAX_HOSTS) {
            let addrs = tokio::net::lookup_host((host, 0)).await;
            let ips = addrs.into_iter().flatten();
            let ips = Vec::from_iter(ips.map(|addr| addr.ip().to_canonical()));
            self.found.send_modify(|found| found.note(host, ips));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn private_ranges_end_where_they_should() {
        let private = "127.9.9.9 10.0.0.1 172.16.0.1 172.31.255.255 192.168.1.1 100.64.0.0 100.127.255.255 169.254.7.7 \
                       ::1 fc00::1 fdff::1 fe80::1 ::ffff:10.0.0.1 ::ffff:127.0.0.1";
        let public = "0.0.0.0 11.0.0.1 172.15.255.255 172.32.0.0 100.63.255.255 100.128.0.0 203.0.113.9 \
                      :: 2001:db8::1 ::ffff:203.0.113.9 ::10.0.0.1 64:ff9b::10.0.0.1 2002:a00:1::1";
        for (list, expected) in [(private, true), (public, false)] {
            for ip in list.split_whitespace() {
                assert_eq!(is_private(ip.parse().unwrap()), expected, "{ip}");
            }
        }
    }

    #[test]
    fn a_host_follows_dns_and_keeps_its_address_while_dns_fails() {
        let [old, new] = [1, 2].map(|last| IpAddr::from([203, 0, 113, last]));
        let mut found = Found::default();
        found.note("mq", vec![old]);
        found.note("mq", Vec::new());
        assert!(found.has(old) && found.has("::ffff:203.0.113.1".parse().unwrap()));
        found.note("mq", vec![new]);
        assert!(found.has(new) && !found.has(old));
    }
}
