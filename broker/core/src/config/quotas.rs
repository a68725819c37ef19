//! Quotas: limits for topics, groups, users and addresses of clients.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

/// The object of a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QuotaKind {
    /// Messages sent to the topic.
    Topic,
    /// Messages consumed by the group.
    Group,
    /// Messages sent by the user.
    User,
    /// Messages sent from this IP address, and its connections.
    Client,
}

/// A quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quota {
    /// Messages a second.
    pub messages: Option<u64>,
    /// Bytes a second.
    pub bytes: Option<u64>,
    /// Sends at the same time. Further ones are refused.
    pub in_flight: Option<u64>,
    /// Open connections to a replica. Further ones are refused.
    pub connections: Option<u64>,
    /// Messages beyond the quota are refused and not delayed.
    pub refuses: bool,
}

/// `Topic:Orders=1000/s,5MiB/s;User:*=200/s,refuse;Client:*=50connections,16inFlight`. A `*` in a name stands for any text.
/// Each name that matches gets the whole quota.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quotas(BTreeMap<QuotaKind, BTreeMap<String, Quota>>);

const EXPECTED: &str = "quotas like Topic:Orders=1000/s,5MiB/s;Group:*=10MiB/s;User:shop=200/s,refuse;Client:*=50connections";
/// Units of limits for the same time, and not for a second.
const IN_FLIGHT: &str = "inFlight";
const CONNECTIONS: &str = "connections";

impl QuotaKind {
    const ALL: [(Self, &'static str); 4] = [
        (Self::Topic, "Topic"),
        (Self::Group, "Group"),
        (Self::User, "User"),
        (Self::Client, "Client"),
    ];

    fn name(self) -> &'static str {
        let found = Self::ALL.iter().find(|(kind, _)| *kind == self);
        found.map_or("", |(_, name)| name)
    }
}

impl fmt::Display for QuotaKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Whether a pattern with at least one `*` covers a name.
fn matches(pattern: &str, name: &str) -> bool {
    let rest = || {
        let (prefix, pattern) = pattern.split_once('*')?;
        let (middle, suffix) = pattern.rsplit_once('*').unwrap_or(("", pattern));
        let rest = name.strip_prefix(prefix)?.strip_suffix(suffix)?;
        (middle.split('*')).try_fold(rest, |rest, part| Some(rest.split_once(part)?.1))
    };
    rest().is_some()
}

impl Quotas {
    /// The quota of a topic, a group, a user or an address: its own, or that of the longest pattern that matches.
    pub fn find(&self, kind: QuotaKind, name: &str) -> Option<&Quota> {
        let of_kind = self.0.get(&kind)?;
        of_kind.get(name).or_else(|| {
            let matching = of_kind.iter().filter(|(pattern, _)| matches(pattern, name));
            Some(matching.max_by_key(|(pattern, _)| pattern.len())?.1)
        })
    }

    /// Whether there is a quota of this kind.
    pub fn has(&self, kind: QuotaKind) -> bool {
        self.0.contains_key(&kind)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromStr for Quota {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let mut quota = Self::default();
        for word in text.split(',').map(str::trim) {
            if word == "refuse" {
                quota.refuses = true;
                continue;
            }
            let count = |unit| word.strip_suffix(unit).map(str::parse::<u64>);
            if let Some(count) = count(IN_FLIGHT) {
                quota.in_flight = Some(count.map_err(|_| ())?);
                continue;
            }
            if let Some(count) = count(CONNECTIONS) {
                quota.connections = Some(count.map_err(|_| ())?);
                continue;
            }
            let amount = word.strip_suffix("/s").ok_or(())?;
            let digits = amount.trim_end_matches(|c: char| !c.is_ascii_digit());
            let number: u64 = digits.parse().map_err(|_| ())?;
            let unit = match &amount[digits.len()..] {
                "" => {
                    quota.messages = Some(number).filter(|n| *n > 0);
                    continue;
                }
                "KiB" => 1 << 10,
                "MiB" => 1 << 20,
                "GiB" => 1 << 30,
                _ => return Err(()),
            };
            quota.bytes = number.checked_mul(unit).filter(|n| *n > 0);
        }
        let limits = [
            quota.messages,
            quota.bytes,
            quota.in_flight,
            quota.connections,
        ];
        match limits.iter().any(Option::is_some) {
            true => Ok(quota),
            false => Err(()),
        }
    }
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bytes = self.bytes.map(|bytes| match bytes {
            n if n % (1 << 30) == 0 => format!("{}GiB/s", n >> 30),
            n if n % (1 << 20) == 0 => format!("{}MiB/s", n >> 20),
            n => format!("{}KiB/s", n >> 10),
        });
        let messages = self.messages.map(|n| format!("{n}/s"));
        let in_flight = self.in_flight.map(|n| format!("{n}{IN_FLIGHT}"));
        let connections = self.connections.map(|n| format!("{n}{CONNECTIONS}"));
        let refuses = self.refuses.then(|| "refuse".to_owned());
        let all = [messages, bytes, in_flight, connections, refuses];
        f.write_str(&all.into_iter().flatten().collect::<Vec<_>>().join(","))
    }
}

impl FromStr for Quotas {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut all = Self::default();
        for entry in text.split(';').map(str::trim).filter(|e| !e.is_empty()) {
            let read = || {
                let (of, quota) = entry.split_once('=')?;
                let (kind, name) = of.split_once(':')?;
                let kind = QuotaKind::ALL
                    .into_iter()
                    .find(|(_, known)| *known == kind)?;
                let (kind, quota): (_, Quota) = (kind.0, quota.parse().ok()?);
                let name = match kind {
                    // No administrator could connect to remove it.
                    QuotaKind::Client if name == "*" && quota.connections == Some(0) => {
                        return None;
                    }
                    QuotaKind::Client if name != "*" => {
                        let addr: IpAddr = name.parse().ok()?;
                        addr.to_canonical().to_string()
                    }
                    // A name of blanks stays: no value that a set may have stored becomes invalid.
                    _ if name.trim().is_empty() => name.to_owned(),
                    _ => name.trim().to_owned(),
                };
                // Other settings limit the messages that a group has in flight.
                let fits = match kind {
                    QuotaKind::Client => true,
                    QuotaKind::Group => quota.connections.or(quota.in_flight).is_none(),
                    _ => quota.connections.is_none(),
                };
                (fits && !name.is_empty()).then_some((kind, name, quota))
            };
            let (kind, name, quota) = read().ok_or(EXPECTED)?;
            all.0.entry(kind).or_default().insert(name, quota);
        }
        Ok(all)
    }
}

impl fmt::Display for Quotas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = self.0.iter().flat_map(|(kind, names)| {
            let one = move |(name, quota): (&String, &Quota)| format!("{kind}:{name}={quota}");
            names.iter().map(one)
        });
        f.write_str(&all.collect::<Vec<_>>().join(";"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_pattern_limits_a_name() {
        let text = "Topic:*=1/s;Topic:pay-*=2/s;Topic:pay-eu-*=3/s;Topic: pay-eu-q =4/s;Topic:*-test-*x=5/s";
        let quotas: Quotas = text.parse().unwrap();
        for (name, messages) in [
            ("pay", 1),
            ("repay-q", 1),
            ("pay-", 2),
            ("pay-q", 2),
            ("pay-eu-r", 3),
            ("pay-eu-q", 4),
            ("a-test-x", 5),
            ("a-test-xy", 1),
        ] {
            let quota = quotas.find(QuotaKind::Topic, name).unwrap();
            assert_eq!(quota.messages, Some(messages), "{name}");
        }
    }

    #[test]
    fn quotas_are_read_and_shown() {
        let text = "Topic:%RETRY%g=5MiB/s;Topic:Orders=1000/s,5KiB/s;User:*=200/s,refuse;\
            Client:*=1/s,16inFlight,50connections;Client:10.0.0.7=5connections";
        let quotas: Quotas = text.parse().unwrap();
        assert_eq!(quotas.to_string(), text);
        let of = |kind, name| quotas.find(kind, name).copied();
        assert_eq!(of(QuotaKind::Topic, "Orders").unwrap().bytes, Some(5 << 10));
        assert!(of(QuotaKind::User, "anybody").unwrap().refuses);
        assert_eq!(
            (of(QuotaKind::Topic, "T"), of(QuotaKind::Group, "g")),
            (None, None)
        );
        let other: Quotas = "Client:::ffff:10.0.0.7=0connections".parse().unwrap();
        assert_eq!(other.to_string(), "Client:10.0.0.7=0connections");
        assert!("".parse::<Quotas>().unwrap().is_empty());
        for wrong in [
            "Orders=1/s",
            "Topic:=1/s",
            "Topic:T=",
            "Topic:T=1",
            "Topic:T=0/s",
            "Topic:T=refuse",
            "Topic:T=1MB/s",
            "Topic:T=1é/s",
            "Topic:T=99999999999999999999/s",
            "Topic:T=99999999999999GiB/s",
            "Client:c=1/s",
            "Client:*=connections",
            "Client:*=0connections",
            "User:u=5connections",
            "Group:g=5inFlight",
            "Server:*=1/s",
        ] {
            assert!(wrong.parse::<Quotas>().is_err(), "{wrong}");
        }
    }
}
