//! The addresses of a broker set in a route.
//!
//! A client that has connected to a replica's own address can reach the other replicas, too, so its routes have the
//! addresses of all. A client that has connected to another address, like that of a load balancer or a port that a
//! container publishes, may reach no other. Its routes have that address for all sets to which the process behind it
//! passes calls ([`super::dispatch`]).
//!
//! With an `externalAddress`, each set has its external port in place of the replicas' addresses. A client of that address
//! always gets these ports: they choose the set also after a reconnection to another process.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use parking_lot::Mutex;
use raftmq_broker_core::set::registration::external::directory::Directory;
use raftmq_broker_core::task::boxed;
use raftmq_proto::rocketmq::{Address, AddressScheme, Broker, Endpoints};
use raftmq_remoting::body::BrokerData;
use raftmq_remoting::command::LanguageCode;
use tokio::net::lookup_host;
use tokio::sync::Semaphore;

use super::GrpcDoor;
use super::caller::Caller;

/// Addresses in a client's request.
const MAX_ADDRESSES: usize = 16;
/// Bytes of a host name, as in the DNS.
const MAX_NAME: usize = 253;
/// How long the addresses of a host name are cached.
const FRESH: Duration = Duration::from_secs(30);
/// Host names in the cache.
const MAX_NAMES: usize = 1_024;
/// Lookups at a time, and how long a call waits for one.
const MAX_LOOKUPS: usize = 4;
const LOOKUP: Duration = Duration::from_secs(1);
/// Longer than a fail-over, in which the first of the other members may be the dead one.
const CUT_OFF_AFTER: Duration = Duration::from_secs(5);

/// The addresses of a host name, and when they were looked up.
type Found = (Vec<IpAddr>, Instant);

/// Looks up host names and caches their addresses.
#[derive(Clone)]
pub struct HostLookup {
    known: Arc<Mutex<HashMap<String, Found>>>,
    lookups: Arc<Semaphore>,
}

impl Default for HostLookup {
    fn default() -> Self {
        Self {
            known: Arc::default(),
            lookups: Arc::new(Semaphore::new(MAX_LOOKUPS)),
        }
    }
}

impl HostLookup {
    /// The addresses of a host. There are none when the lookup fails or takes too long.
    async fn of(&self, host: &str) -> Vec<IpAddr> {
        if let Ok(ip) = host.parse::<IpAddr>() {
            return vec![ip.to_canonical()];
        }
        if let Some(found) = self.remembered(host) {
            return found;
        }
        let look_up = async {
            let place = self.lookups.clone().acquire_owned().await;
            if let Some(found) = self.remembered(host) {
                return found;
            }
            let (hosts, host) = (self.clone(), host.to_owned());
            // The system's lookup cannot be cancelled. It counts, and takes a thread, until it ends, even if the call
            // has stopped waiting.
            let ended = tokio::spawn(boxed(async move {
                let found = lookup_host((&*host, 0)).await;
                let found: Vec<IpAddr> =
                    found.map_or_else(|_| Vec::new(), |all| all.map(|addr| addr.ip()).collect());
                hosts.remember(&host, &found);
                drop(place);
                found
            }));
            ended.await.unwrap_or_default()
        };
        match tokio::time::timeout(LOOKUP, look_up).await {
            Ok(found) => found,
            Err(_) => {
                self.remember(host, &[]);
                Vec::new()
            }
        }
    }

    fn remembered(&self, host: &str) -> Option<Vec<IpAddr>> {
        let known = self.known.lock();
        let (found, at) = known.get(host)?;
        (at.elapsed() < FRESH).then(|| found.clone())
    }

    fn remember(&self, host: &str, found: &[IpAddr]) {
        let mut known = self.known.lock();
        if known.len() >= MAX_NAMES {
            known.retain(|_, (_, at)| at.elapsed() < FRESH);
        }
        if known.len() < MAX_NAMES {
            known.insert(host.to_owned(), (found.to_vec(), Instant::now()));
        }
    }
}

/// Host and port of a broker's address.
fn host_and_port(addr: &str) -> Option<(&str, u16)> {
    let (host, port) = addr.rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    Some((host, port.parse().ok()?))
}

/// Whether the addresses in a client's request are plausible, so that its routes may repeat them.
fn well_formed(endpoints: &Endpoints) -> bool {
    let addresses = &endpoints.addresses;
    let good = |address: &Address| {
        let host = &address.host;
        (1..=MAX_NAME).contains(&host.len())
            && host.chars().all(|c| c.is_ascii_graphic())
            && (1..=i32::from(u16::MAX)).contains(&address.port)
    };
    (1..=MAX_ADDRESSES).contains(&addresses.len()) && addresses.iter().all(good)
}

impl GrpcDoor {
    /// The addresses that the client has connected to, if they are not the replicas' own. None: it can reach the
    /// replicas. `told` are the brokers of its topic.
    pub async fn connected_to(
        &self,
        asked: Option<&Endpoints>,
        told: &[BrokerData],
    ) -> Option<Endpoints> {
        let asked = asked.filter(|asked| well_formed(asked))?;
        let mut roles = vec![self.set.replica.role()];
        if !self.siblings.is_alone() {
            let doors = self.siblings.doors();
            roles = doors.iter().map(|door| door.set.replica.role()).collect();
        }
        let told = told.iter().flat_map(|data| data.broker_addrs.values());
        let members = roles.iter().flat_map(|role| &role.members);
        let members = members.map(|member| &member.client_addr);
        let replicas: Vec<(&str, u16)> = told
            .chain(members)
            .filter_map(|addr| host_and_port(addr))
            .collect();
        let grpc_port = self.set.config().grpc_port;
        let has_others = roles.iter().any(|role| role.members.len() > 1);
        let host = |address: &'_ Address| address.host.trim_start_matches("ipv4:").to_owned();
        let hosts: Vec<String> = asked.addresses.iter().map(host).collect();
        let found = join_all(hosts.iter().map(|host| self.hosts.of(host))).await;
        let mut own = None;
        for ((address, host), ips) in asked.addresses.iter().zip(&hosts).zip(found) {
            // A replica has three client ports and registers one. A client of another port must learn the addresses of
            // the other replicas. Without other replicas it keeps its port, which may be the only one that a container
            // publishes.
            let is_port = |told: u16| {
                let others = [told.checked_sub(2), Some(grpc_port)].into_iter();
                let others = others.flatten().filter(|_| has_others);
                let mut ports = std::iter::once(told).chain(others);
                ports.any(|port| i32::from(port) == address.port)
            };
            let is_host = |known: &str| {
                let ip = known.parse::<IpAddr>().map(|ip| ip.to_canonical());
                known == host || ip.is_ok_and(|ip| ips.contains(&ip))
            };
            let mut replicas = replicas.iter();
            if replicas.any(|(known, port)| is_port(*port) && is_host(known)) {
                return None;
            }
            if !has_others
                && host_and_port(&self.set.client_addr).is_some_and(|(host, _)| is_host(host))
            {
                own.get_or_insert(address);
            }
        }
        // Some clients use only the first address. After a recovery, the others may be those of lost machines.
        // The prefix of a Node.js client's list has to stay in front.
        let own = own.filter(|_| !asked.addresses[0].host.starts_with("ipv4:"));
        let mut endpoints = asked.clone();
        endpoints
            .addresses
            .sort_by_key(|address| Some(address) != own);
        // Java's client tries them in a random order, and never accepts a route again once that has taken too long.
        if own.is_some() && self.set.replica.role().generation() > 0 {
            endpoints.addresses.truncate(1);
        }
        Some(endpoints)
    }

    /// A broker set as a route for this client describes it: with the addresses of its replicas, or with the `only` one
    /// that the client reaches.
    pub fn broker(
        &self,
        data: &BrokerData,
        caller: &Caller,
        only: Option<&Endpoints>,
    ) -> Option<Broker> {
        let endpoints = match only {
            Some(only) => only.clone(),
            None => replicas(self.connected_replicas(data).as_ref().unwrap_or(data))?,
        };
        Some(Broker {
            name: data.broker_name.clone(),
            id: 0,
            endpoints: Some(usable_by(endpoints, caller.language, caller.tls)),
        })
    }

    /// The replicas of a set without those that are sick, drained, or cut off from its leader.
    /// A client stays with an address that accepts its connection, and Java's chooses one at random.
    fn connected_replicas(&self, data: &BrokerData) -> Option<BrokerData> {
        let sibling = self.siblings.get(&data.broker_name);
        let set = sibling.as_ref().map_or(&self.set, |sibling| &sibling.set);
        // Otherwise the route is that of another set, perhaps of this one's successor.
        data.broker_addrs
            .values()
            .find(|addr| **addr == set.client_addr)?;
        let role = set.replica.role();
        let is_cut_off = match role.serving {
            true => !set.replica.is_serving(),
            false => !set.replica.had_leader_within(CUT_OFF_AFTER),
        };
        let has_others = role.voters.len() > 1 && !role.has_former_members();
        let mut addrs = Vec::from_iter(data.broker_addrs.values().cloned());
        let add_members = |addrs: &mut Vec<String>| {
            for member in role.members_without_standbys() {
                if !addrs.contains(&member.client_addr) {
                    addrs.push(member.client_addr.clone());
                }
            }
        };
        if is_cut_off && has_others {
            // The name servers in its reach may know no other member.
            add_members(&mut addrs);
            // A leader may have its lease again in a moment, and a standby may be promoted.
            match role.serving && !set.replica.has_hanging_disk() || role.me.standby {
                true => addrs.sort_by_key(|addr| *addr == set.client_addr),
                false => addrs.retain(|addr| *addr != set.client_addr),
            }
        } else {
            let avoided = set.replica.avoided_addrs();
            // The name servers in reach of a sick machine may know no other member.
            if avoided.contains(&set.client_addr) {
                add_members(&mut addrs);
            }
            addrs.retain(|addr| !avoided.contains(addr));
        }
        (!addrs.is_empty()).then(|| BrokerData {
            broker_addrs: (0..).zip(addrs).collect(),
            ..BrokerData::default()
        })
    }
}

/// Whether a client has connected to the external port of a set.
pub fn is_external(asked: &Endpoints, directory: &Directory) -> bool {
    let ports = directory.0.values();
    let mut ports = ports.filter_map(|entry| host_and_port(&entry.port.address));
    ports.any(|(host, port)| {
        let mut addresses = asked.addresses.iter().take(MAX_ADDRESSES);
        addresses
            .any(|asked| asked.host.eq_ignore_ascii_case(host) && asked.port == i32::from(port))
    })
}

/// The endpoints of one `host:port`.
pub fn single(address: &str) -> Option<Endpoints> {
    replicas(&BrokerData {
        broker_addrs: [(0, address.to_owned())].into(),
        ..BrokerData::default()
    })
}

/// The addresses of all replicas, the leader's first.
fn replicas(data: &BrokerData) -> Option<Endpoints> {
    let told = data.broker_addrs.values();
    let mut addresses: Vec<Address> = told
        .filter_map(|addr| host_and_port(addr))
        .map(|(host, port)| Address {
            host: host.to_owned(),
            port: port.into(),
        })
        .collect();
    let first = addresses.first()?;
    let scheme = match first.host.parse::<IpAddr>() {
        Ok(IpAddr::V4(_)) => AddressScheme::IPv4,
        Ok(IpAddr::V6(_)) => AddressScheme::IPv6,
        Err(_) => AddressScheme::DomainName,
    };
    match scheme {
        // Clients accept a single host name only.
        AddressScheme::DomainName => addresses.truncate(1),
        _ => addresses.retain(|address| address.host.parse::<IpAddr>().is_ok()),
    }
    Some(Endpoints {
        scheme: scheme.into(),
        addresses,
    })
}

/// Changes the addresses to a form that the client of a language can use.
fn usable_by(mut endpoints: Endpoints, language: LanguageCode, tls: bool) -> Endpoints {
    let scheme = endpoints.scheme();
    let addresses = &mut endpoints.addresses;
    match (language, scheme) {
        (LanguageCode::Java, _) => {}
        // These clients join all addresses to one name and expect it in the certificate, which no TLS library accepts.
        _ if tls => addresses.truncate(1),
        // This client joins the addresses with commas. gRPC reads that as a list when it begins with `ipv4:`.
        (LanguageCode::NodeJs, AddressScheme::IPv4)
            if addresses.len() > 1 && !addresses[0].host.starts_with("ipv4:") =>
        {
            addresses[0].host.insert_str(0, "ipv4:");
        }
        (LanguageCode::NodeJs, AddressScheme::IPv6) => addresses.truncate(1),
        _ => {}
    }
    endpoints
}

#[cfg(test)]
mod tests {
    use super::*;

    fn data(addrs: &[(i64, &str)]) -> BrokerData {
        let addrs = addrs.iter().map(|(id, addr)| (*id, (*addr).to_owned()));
        BrokerData {
            broker_addrs: addrs.collect(),
            broker_name: "a".to_owned(),
            ..Default::default()
        }
    }

    #[test]
    fn a_set_is_one_broker_with_all_its_addresses() {
        let set = data(&[(2, "10.0.0.3:1"), (0, "10.0.0.1:1"), (1, "10.0.0.2:1")]);
        let hosts = |language, tls| -> Vec<String> {
            let endpoints = usable_by(replicas(&set).unwrap(), language, tls);
            endpoints.addresses.into_iter().map(|a| a.host).collect()
        };
        let all = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
        assert_eq!(hosts(LanguageCode::Java, true), all);
        assert_eq!(hosts(LanguageCode::Go, false), all);
        assert_eq!(hosts(LanguageCode::Go, true), all[..1]);
        let of_node = ["ipv4:10.0.0.1", "10.0.0.2", "10.0.0.3"];
        assert_eq!(hosts(LanguageCode::NodeJs, false), of_node);
        assert!(replicas(&BrokerData::default()).is_none());
    }

    #[tokio::test]
    async fn a_name_is_not_found_while_too_many_are_looked_up() {
        let hosts = HostLookup::default();
        let all = hosts.lookups.clone().acquire_many_owned(MAX_LOOKUPS as u32);
        let places = all.await.unwrap();
        assert!(hosts.of("localhost").await.is_empty());
        drop(places);
        hosts.known.lock().clear();
        assert!(hosts.of("localhost").await.iter().all(IpAddr::is_loopback));
        assert!(hosts.remembered("localhost").is_some());
        assert_eq!(hosts.lookups.available_permits(), MAX_LOOKUPS);
    }

    #[test]
    fn brokers_may_have_names_instead_of_addresses() {
        let named = replicas(&data(&[(0, "mq-0.mq:10911"), (1, "mq-1.mq:10911")])).unwrap();
        assert_eq!(named.scheme(), AddressScheme::DomainName);
        let all: Vec<_> = named
            .addresses
            .iter()
            .map(|a| (&a.host[..], a.port))
            .collect();
        assert_eq!(all, [("mq-0.mq", 10_911)]);
        let six = replicas(&data(&[(0, "[::1]:10911")])).unwrap();
        assert_eq!(
            (six.scheme(), &six.addresses[0].host[..]),
            (AddressScheme::IPv6, "::1")
        );
    }
}
