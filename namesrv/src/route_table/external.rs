//! The `externalAddress` of a set in routes. It reaches any living replica, so it stands for the master also while there is none.
//!
//! A route with a master attracts producers. So a set that has had no master for longer than a fail-over takes loses its write
//! permission in routes. Clients keep a route for 30 s, so it must not lose the permission sooner.
//!
//! Members are always kept under their own addresses: fencing by term and unregistering depend on them.

use std::time::{Duration, Instant};

use raftmq_remoting::body::{ExternalPort, TopicRouteData};

use super::{BrokerSet, MASTER_ID, Registrations, RouteTable};

/// The longest time without a master that counts as a fail-over.
const LONGEST_FAIL_OVER: Duration = Duration::from_secs(8);

/// The first and the last scan that have found a set without a master.
pub(super) struct Outage {
    since: Instant,
    until: Instant,
}

impl BrokerSet {
    /// Is called with each scan for silent brokers. The registration of a master ends the outage.
    pub(super) fn note_outage(&mut self, now: Instant) {
        if !self.members.contains_key(&MASTER_ID) {
            let since = self.outage.as_ref().map_or(now, |outage| outage.since);
            self.outage = Some(Outage { since, until: now });
        }
    }

    /// Whether the length of an outage decides about the write permission, and not the registration of a slave.
    pub(super) fn has_external_address(&self) -> bool {
        self.external_port().is_some_and(|port| port.confirmed)
    }

    /// Whether routes lead to this set although it cannot take a message.
    pub(super) fn has_long_outage(&self) -> bool {
        self.has_missed_fail_over() && self.has_external_address()
    }

    pub(super) fn has_missed_fail_over(&self) -> bool {
        let is_long = |outage: &Outage| outage.until - outage.since >= LONGEST_FAIL_OVER;
        self.outage.as_ref().is_some_and(is_long)
    }

    /// The master has the newest state. Without one, a follower may still have the claim that the others know to be confirmed.
    fn external_port(&self) -> Option<&ExternalPort> {
        if let Some(master) = self.members.get(&MASTER_ID) {
            return master.external.as_ref();
        }
        let ports = self.members.values().filter_map(|m| m.external.as_ref());
        ports.min_by_key(|port| !port.confirmed)
    }
}

impl Registrations {
    pub(super) fn external_ports(&self) -> impl Iterator<Item = (&String, &ExternalPort)> {
        let sets = self.sets.iter();
        sets.filter_map(|(name, set)| Some((name, set.external_port()?)))
    }
}

impl RouteTable {
    /// How long ago the master of a set was last heard. None: no master is registered.
    pub(crate) fn master_silence(
        &self,
        cluster: &str,
        broker_name: &str,
        now: Instant,
    ) -> Option<Duration> {
        let state = self.state.read();
        let set = state.sets.get(broker_name);
        let master = set
            .filter(|set| set.cluster == cluster)?
            .members
            .get(&MASTER_ID)?;
        Some(now.saturating_duration_since(master.seen))
    }

    /// Makes the external address of each set its master in a route. Followers keep their own addresses.
    pub fn use_external_addresses(&self, route: &mut TopicRouteData) {
        let state = self.state.read();
        for data in &mut route.broker_datas {
            let set = state.sets.get(&data.broker_name);
            let port = set.and_then(BrokerSet::external_port);
            let Some(port) = port.filter(|port| port.confirmed && port.in_routes) else {
                continue;
            };
            let mut all = state.external_ports();
            if !all.any(|(name, other)| *name != data.broker_name && port.conflicts_with(other)) {
                data.broker_addrs.insert(MASTER_ID, port.address.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::TopicConfig;
    use raftmq_remoting::message::perm;

    use super::*;
    use crate::route_table::Registration;

    fn port(index: u16) -> ExternalPort {
        ExternalPort {
            cluster: "c".to_owned(),
            index,
            address: format!("mq:{index}"),
            confirmed: true,
            in_routes: true,
            ..ExternalPort::default()
        }
    }

    fn register(table: &RouteTable, set: &str, id: i64, external: Option<ExternalPort>) {
        let mut registration = Registration {
            cluster: "c".to_owned(),
            broker_name: set.to_owned(),
            addr: format!("{set}:{id}"),
            broker_id: id,
            // The slave of a pair registers so.
            enable_acting_master: (set == "pair" && id != 0).then_some(true),
            external,
            ..Registration::default()
        };
        let topics = &mut registration.body.topic_config_serialize_wrapper;
        let config = TopicConfig {
            perm: perm::READ | perm::WRITE,
            ..TopicConfig::default()
        };
        let two = ["T", "U"].map(|topic| (topic.to_owned(), config.clone()));
        topics.topic_config_table.extend(two);
        table.register(registration, Instant::now()).unwrap();
    }

    fn addresses(table: &RouteTable) -> Vec<String> {
        let mut route = table.route("T", false).unwrap();
        table.use_external_addresses(&mut route);
        let sets = route.broker_datas.into_iter();
        let all = sets.flat_map(|set| set.broker_addrs);
        all.map(|(id, addr)| format!("{id}={addr}")).collect()
    }

    #[test]
    fn the_external_address_outlives_the_master() {
        let table = RouteTable::default();
        let claim = ExternalPort {
            confirmed: false,
            ..port(7)
        };
        register(&table, "a", 0, Some(port(0)));
        register(&table, "a", 1, Some(claim));
        register(&table, "a", 2, Some(port(0)));
        assert_eq!(addresses(&table), ["0=mq:0", "1=a:1", "2=a:2"]);
        let info = table.cluster_info();
        assert_eq!(info.broker_addr_table["a"].broker_addrs[&0], "a:0");
        table.unregister("a", "a:0");
        assert_eq!(addresses(&table), ["0=mq:0", "1=a:1", "2=a:2"]);
        // A master without an external address.
        register(&table, "a", 0, None);
        assert_eq!(addresses(&table), ["0=a:0", "1=a:1", "2=a:2"]);
    }

    #[test]
    fn a_port_is_in_routes_only_while_one_set_has_it() {
        let table = RouteTable::default();
        let with = |confirmed, in_routes, index| ExternalPort {
            confirmed,
            in_routes,
            ..port(index)
        };
        register(&table, "a", 0, Some(port(0)));
        for (of_b, expected) in [
            (with(false, true, 0), ["0=mq:0", "0=b:0"]),
            (with(true, true, 0), ["0=a:0", "0=b:0"]),
            (with(true, false, 1), ["0=mq:0", "0=b:0"]),
            (with(true, true, 1), ["0=mq:0", "0=mq:1"]),
        ] {
            register(&table, "b", 0, Some(of_b));
            assert_eq!(addresses(&table), expected);
        }
    }

    #[test]
    fn a_set_loses_its_write_permission_only_after_some_seconds_without_a_master() {
        for (set, order) in [("pair", [0, 1]), ("pair", [1, 0]), ("three", [0, 1])] {
            let (table, start) = (RouteTable::default(), Instant::now());
            let is_writable_after = |seconds| {
                table.evict(start + Duration::from_secs(seconds));
                perm::is_writable(table.route("T", false).unwrap().queue_datas[0].perm)
            };
            for id in order {
                register(&table, set, id, Some(port(0)));
            }
            assert!(is_writable_after(0) && is_writable_after(20));
            // A short outage does not count towards the next one.
            for outage in [25, 40] {
                register(&table, set, 0, Some(port(0)));
                register(&table, set, order[1], Some(port(0)));
                table.unregister(set, &format!("{set}:0"));
                assert!(is_writable_after(outage), "{set} {order:?}");
                assert!(is_writable_after(outage + 5), "{set} {order:?}");
            }
            assert!(!is_writable_after(50), "{set} {order:?}");
            register(&table, set, 1, Some(port(0)));
            assert!(!is_writable_after(51), "{set} {order:?}");
            register(&table, set, 0, Some(port(0)));
            assert!(is_writable_after(52), "{set} {order:?}");
        }
    }
}
