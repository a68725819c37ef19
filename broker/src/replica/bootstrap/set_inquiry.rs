//! Asks all name servers whether a set exists, and decides when "no" can be believed. Silence is no answer.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use raftmq_broker_core::config::Config;
use raftmq_broker_core::set::registration::{name_claim, name_servers, queries};
use raftmq_remoting::client::RemotingClient;
use raftmq_remoting::header::{extra, set_memory};

/// Pause between two inquiries.
pub const ROUND: Duration = Duration::from_millis(250);
/// Longest wait for a response.
const RESPONSE: Duration = Duration::from_secs(3);
/// Time in which running brokers register again at a name server that has just started.
const RECONNECT: Duration = Duration::from_secs(2);
/// A set that was seen counts as existing for so long: its brokers may be restarting.
pub const SEEN_LATELY: Duration = Duration::from_secs(30);

/// Why a set may exist, the strongest evidence first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The broker at this address is registered under the name.
    Registered(String),
    /// An operator has removed the set from the cluster.
    Removed,
    /// A name server remembers that the set has several members. With the command that erases this.
    Remembered(String),
    /// This name server has the name in another cluster.
    OtherCluster(String),
    /// This name server has not responded.
    Silent(String),
    /// Why DNS or the address server has not named all name servers.
    NameServersNotFound(String),
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Registered(addr) => write!(
                f,
                "the set exists, with a broker at {addr}. For a further set choose another brokerName"
            ),
            Self::Removed => {
                f.write_str("this set was removed from the cluster. Choose another brokerName")
            }
            Self::Remembered(command) => write!(
                f,
                "the name servers remember this set with several members. Start one of the others. If all their data is lost for good: {command}"
            ),
            Self::OtherCluster(addr) => write!(
                f,
                "the name server {addr} has this brokerName in another cluster. Check brokerName and brokerClusterName"
            ),
            Self::Silent(addr) => write!(
                f,
                "the name server {addr} does not respond, and may know the set"
            ),
            Self::NameServersNotFound(why) => write!(f, "the name servers are not found: {why}"),
        }
    }
}

/// The result of one inquiry. `Ok`: no name server knows the set, and that has to stay so for this long.
pub type Finding = Result<Duration, Obstacle>;

/// The client and the settings of the broker that asks.
pub struct Inquiry {
    pub client: RemotingClient,
    pub config: Arc<Config>,
    /// The broker's address for clients. A registration there is left from before its directory was emptied.
    pub own_addr: String,
}

impl Inquiry {
    /// Asks every name server about the set with this name.
    pub async fn ask(&self, name: &str) -> Finding {
        let all = name_servers::find_all(&self.config).await;
        let all = all.map_err(Obstacle::NameServersNotFound)?;
        let findings = join_all(all.iter().map(|addr| self.ask_one(addr, name, &all))).await;
        match findings.iter().filter_map(|f| f.as_ref().err()).min() {
            Some(obstacle) => Err(obstacle.clone()),
            None => Ok(findings.into_iter().flatten().max().unwrap_or_default()),
        }
    }

    async fn ask_one(&self, addr: &str, name: &str, all: &[String]) -> Finding {
        let silent = || Obstacle::Silent(addr.to_owned());
        let set = (&*self.config.cluster, name);
        let reply = queries::member_group(&self.client, addr, set, RESPONSE).await;
        let reply = reply.ok_or_else(silent)?;
        let Some(memory) = reply.ext.get(extra::SET_MEMORY) else {
            return self.ask_without_memory(addr, name).await;
        };
        self.refuse_others(queries::members(&reply).ok_or_else(silent)?.into_values())?;
        match memory {
            set_memory::NONE => Ok(RECONNECT),
            set_memory::REMOVED => Err(Obstacle::Removed),
            set_memory::OTHER_CLUSTER => Err(Obstacle::OtherCluster(addr.to_owned())),
            _ => Err(Obstacle::Remembered(name_claim::erase_command(all, name))),
        }
    }

    /// Such a name server may have just started, and knows every running broker only after a registration period. RocketMQ 4 has
    /// no request for one set.
    async fn ask_without_memory(&self, addr: &str, name: &str) -> Finding {
        let info = queries::cluster_info(&self.client, addr, RESPONSE).await;
        let mut info = info.ok_or_else(|| Obstacle::Silent(addr.to_owned()))?;
        if let Some(set) = info.broker_addr_table.remove(name) {
            if set.cluster != self.config.cluster {
                return Err(Obstacle::OtherCluster(addr.to_owned()));
            }
            self.refuse_others(set.broker_addrs.into_values())?;
        }
        Ok(Duration::from_millis(self.config.register_period_ms) + RECONNECT)
    }

    fn refuse_others(&self, mut addrs: impl Iterator<Item = String>) -> Result<(), Obstacle> {
        let other = addrs.find(|addr| *addr != self.own_addr);
        other.map_or(Ok(()), |addr| Err(Obstacle::Registered(addr)))
    }
}

/// For how long no name server has known a set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Absence {
    since: Option<Instant>,
    last_seen: Option<Instant>,
}

impl Absence {
    /// Notes a finding. Returns the time until the set counts as absent; `None`: it may exist.
    pub fn note(&mut self, finding: &Finding, now: Instant) -> Option<Duration> {
        let Ok(needed) = finding else {
            self.since = None;
            if matches!(finding, Err(Obstacle::Registered(_))) {
                self.last_seen = Some(now);
            }
            return None;
        };
        let unknown = *self.since.get_or_insert(now) + *needed;
        let unseen = self.last_seen.map_or(now, |at| at + SEEN_LATELY);
        Some(unknown.max(unseen).saturating_duration_since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_is_absent_after_an_unbroken_run_of_answers() {
        let (start, mut absence) = (Instant::now(), Absence::default());
        let mut left = |finding: &Finding, at| {
            let left = absence.note(finding, start + Duration::from_secs(at));
            left.map(|left| left.as_secs())
        };
        let unknown = Ok(Duration::from_secs(10));
        assert_eq!(left(&unknown, 0), Some(10));
        assert_eq!(left(&Err(Obstacle::Silent(String::new())), 9), None);
        assert_eq!(left(&unknown, 10), Some(10));
        assert_eq!(left(&unknown, 20), Some(0));
        assert_eq!(left(&Err(Obstacle::Registered(String::new())), 21), None);
        assert_eq!(left(&unknown, 22), Some(29));
        assert_eq!(left(&unknown, 51), Some(0));
    }
}
