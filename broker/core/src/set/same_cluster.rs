//! Which sets of a process belong together. One process may hold sets of different clusters, and consumers of one cluster do not
//! find a message that was passed to another.

use super::BrokerSet;

impl BrokerSet {
    /// Whether the two sets may pass messages to each other: they have one cluster name, and their lists of name servers
    /// overlap. A set without such a list has its routes from the process or from an address server, so only its name counts.
    pub fn is_in_cluster_of(&self, other: &Self) -> bool {
        let (own, theirs) = (self.config(), other.config());
        own.cluster == theirs.cluster
            && (own.namesrv_addr == theirs.namesrv_addr
                || own.namesrv_addr.is_empty()
                || theirs.namesrv_addr.is_empty()
                || self.shares_name_server(other))
    }

    /// Whether a route of one set can have the other. Name servers put the sets of all their clusters into a topic's route.
    pub fn shares_routes_with(&self, other: &Self) -> bool {
        self.is_in_cluster_of(other) || self.shares_name_server(other)
    }

    /// Whether the sets are known to be in different clusters. Until both have reached their name servers, different
    /// addresses may be two spellings of the same one.
    pub fn is_apart_from(&self, other: &Self) -> bool {
        let has_reached_all = |set: &Self| {
            (set.name_servers().iter()).all(|addr| set.registrations.is_registered_at(addr))
        };
        // The last test is repeated because a registration may have ended since the first one.
        self.config().cluster != other.config().cluster
            || !self.is_in_cluster_of(other)
                && has_reached_all(self)
                && has_reached_all(other)
                && !self.is_in_cluster_of(other)
    }

    fn shares_name_server(&self, other: &Self) -> bool {
        let theirs = other.name_servers();
        self.name_servers().iter().any(|own| {
            theirs.contains(own)
                || self.registrations.reached_at(own).is_some_and(|socket| {
                    (theirs.iter()).any(|addr| other.registrations.reached_at(addr) == Some(socket))
                })
        })
    }
}
