//! The types of the broker's settings, and their text in a file.

use std::fmt::Display;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use ipnet::IpNet;
use raftmq_server::settings::Setting;
use raftmq_server::text_settings;

use super::delay_levels::DelayLevels;
use super::delete_when::DeleteWhen;
use super::quotas::Quotas;

/// When a send is answered (`brokerRole`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerRole {
    /// When a majority has persisted the message.
    SyncMaster,
    /// When the master has persisted the message.
    AsyncMaster,
    /// It joins a master, and takes that one's role when it leads.
    Slave,
}

/// When an entry of the log counts as persisted (`flushDiskType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushDiskType {
    /// After the write to the page cache.
    Async,
    /// After fdatasync.
    Sync,
    /// As in the master's settings: the default of a slave.
    OfMaster,
}

/// Which replicas must hold a message before its send is answered (`ackQuorum`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckQuorum {
    /// Depends on `allAckInSyncStateSet` and `brokerRole`.
    Role,
    Leader,
    Majority,
    /// All voters that are in sync.
    All,
}

/// How metrics are exported (`metricsExporterType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricsExporter {
    Disable,
    /// Prometheus fetches them.
    Prom,
}

/// IP addresses and networks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Networks(Vec<IpNet>);

impl Networks {
    pub fn contains(&self, ip: IpAddr) -> bool {
        self.0.iter().any(|net| net.contains(&ip.to_canonical()))
    }
}

/// Whether replicas prove to each other that they belong to the set (`peerAuth`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerAuth {
    /// If they have a secret. Without one, the peer port of a new replica is not open to other machines.
    Auto,
    /// Never: every connection to the peer port counts as a replica.
    Off,
    /// Replicas without a secret are accepted, too.
    Accept,
    Required,
}

impl Setting for BrokerRole {
    fn read(text: &str, _: Option<RangeInclusive<i64>>) -> Result<Self, String> {
        match text {
            "SYNC_MASTER" => Ok(Self::SyncMaster),
            "ASYNC_MASTER" => Ok(Self::AsyncMaster),
            "SLAVE" => Ok(Self::Slave),
            _ => Err("SYNC_MASTER or ASYNC_MASTER, or SLAVE".to_owned()),
        }
    }
    fn show(&self) -> String {
        match self {
            Self::SyncMaster => "SYNC_MASTER".to_owned(),
            Self::AsyncMaster => "ASYNC_MASTER".to_owned(),
            Self::Slave => "SLAVE".to_owned(),
        }
    }
}

/// Implements [`Setting`] for types with a few words. The first word of a value is the one that is shown.
macro_rules! words {
    ($($Type:ident, $expected:literal: $($word:literal => $Value:ident),*;)*) => {$(
        impl Setting for $Type {
            fn read(text: &str, _: Option<RangeInclusive<i64>>) -> Result<Self, String> {
                match text {
                    $( $word => Ok(Self::$Value), )*
                    _ => Err($expected.to_owned()),
                }
            }

            fn show(&self) -> String {
                let words = [$( ($word, Self::$Value) ),*];
                let found = words.iter().find(|(_, value)| value == self);
                found.map_or("", |(word, _)| word).to_owned()
            }
        }
    )*};
}
words! {
    FlushDiskType, "ASYNC_FLUSH or SYNC_FLUSH": "ASYNC_FLUSH" => Async, "SYNC_FLUSH" => Sync;
    AckQuorum, "leader, majority or all": "role" => Role, "" => Role, "leader" => Leader, "majority" => Majority, "all" => All;
    PeerAuth, "off, accept or required": "auto" => Auto, "" => Auto, "off" => Off, "accept" => Accept, "required" => Required;
}

text_settings!(DelayLevels, DeleteWhen, Networks, Quotas);

impl std::str::FromStr for Networks {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let all = text.split(';').map(str::trim).filter(|one| !one.is_empty());
        let read = |one: &str| one.parse().or_else(|_| one.parse().map(IpAddr::into));
        let read = all
            .map(read)
            .collect::<Result<_, std::net::AddrParseError>>();
        read.map(Self)
            .map_err(|_| "addresses or networks like 10.0.0.0/8, ';' between them".to_owned())
    }
}

impl Display for Networks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let all: Vec<String> = self.0.iter().map(IpNet::to_string).collect();
        f.write_str(&all.join(";"))
    }
}

impl Setting for MetricsExporter {
    fn read(text: &str, _: Option<RangeInclusive<i64>>) -> Result<Self, String> {
        match text.to_ascii_uppercase().as_str() {
            // The other exporters do not exist here. Reading the settings warns of them.
            "DISABLE" | "0" | "OTLP_GRPC" | "1" | "LOG" | "3" => Ok(Self::Disable),
            "PROM" | "2" => Ok(Self::Prom),
            _ => Err("DISABLE or PROM".to_owned()),
        }
    }
    fn show(&self) -> String {
        match self {
            Self::Disable => "DISABLE".to_owned(),
            Self::Prom => "PROM".to_owned(),
        }
    }
}
