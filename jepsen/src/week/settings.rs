//! The command line of each broker, as the manual gives it for the layout.

use std::path::PathBuf;

use raftmq_remoting::security_dir::PEER_SECRET;
use raftmq_testbed::security::Security;

use super::plan::setup::{Feature, Layout, Setup};
use super::plan::{FOUNDERS, Plan};

/// The port of the first set at the load balancer.
pub const EXTERNAL_PORT: u16 = 10911;
/// All machines use this host's directory of `mqadmin initSecurity`. Its certificate has all their names and future addresses.
pub const SECURED_HOST: &str = "machines";
const EVERY_HOUR: &str = "00;01;02;03;04;05;06;07;08;09;10;11;12;13;14;15;16;17;18;19;20;21;22;23";

/// Why the machines of `--cluster` have `--join` in their line.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Join {
    /// They have returned after `promoteStandby`.
    Standby,
    /// The promoted standby is the first of them.
    FirstHost,
}

/// The brokers' settings. A change reaches a broker at its next start.
pub struct Settings {
    pub setup: Setup,
    /// The usable part of the user's file.
    pub file: Option<PathBuf>,
    pub security: Security,
    /// The directory with the bucket.
    pub share: PathBuf,
    balancer: String,
    /// The set does not exist yet.
    pub is_first_start: bool,
    /// The single broker has got two more replicas.
    pub has_grown: bool,
    pub join: Option<Join>,
    /// In the layout with a standby, the machines of `--cluster` and the machine of `--standby`.
    pub sites: ([usize; FOUNDERS], usize),
    pub has_secret: bool,
    /// `peerAuth=accept`, while the secret is being added.
    pub is_secret_optional: bool,
    /// Brokers start with the older binary in this directory.
    pub old_bin_dir: Option<PathBuf>,
}

impl Settings {
    pub fn new(plan: &Plan, dir: PathBuf, security: Security, balancer: String) -> Self {
        Self {
            setup: plan.setup.clone(),
            file: None,
            share: dir,
            security,
            balancer,
            is_first_start: true,
            has_grown: false,
            join: None,
            sites: ([0, 1, 2], FOUNDERS),
            has_secret: plan.setup.has_secret(),
            is_secret_optional: false,
            old_bin_dir: plan.old_bin_dir.clone(),
        }
    }

    pub fn secret(&self) -> String {
        match self.security.host_dir(SECURED_HOST) {
            Some(dir) => format!("{dir}/{PEER_SECRET}"),
            None => self.security.peer_secret(),
        }
    }

    pub fn bucket_dir(&self) -> PathBuf {
        self.share.join("bucket")
    }

    pub fn bucket_url(&self) -> String {
        format!("file://{}", self.bucket_dir().display())
    }

    /// A default segment is as large as the whole disk, and no run would fill one.
    pub fn segment_bytes(&self) -> usize {
        match self.setup.has(Feature::SmallSegments) {
            true => 1 << 20,
            false => 4 << 20,
        }
    }

    /// Whether the machine has a slave's file. Its role may be another one.
    pub fn is_slave(&self, machine: usize) -> bool {
        self.setup.layout == Layout::Pair && machine > 0
    }

    /// The arguments of `mqbroker`. `hosts` has those of all machines.
    pub fn arguments(&self, machine: usize, hosts: &[String], name_servers: &str) -> Vec<String> {
        let (layout, secret) = (self.setup.layout, self.secret());
        let mut line = Vec::new();
        if let Some(file) = &self.file {
            line.extend(["-c".to_owned(), file.display().to_string()]);
        }
        if layout == Layout::Three && machine < FOUNDERS {
            let list = hosts[..FOUNDERS].join(",");
            line.extend(["--cluster".to_owned(), list]);
            if self.security.host_dir(SECURED_HOST).is_none() {
                line.extend(["--secret".to_owned(), secret]);
            }
        } else if layout == Layout::Standby {
            let (first_site, standby) = self.sites;
            let list = first_site.map(|one| hosts[one].as_str()).join(",");
            line.extend(["--cluster".to_owned(), list, "--secret".to_owned(), secret]);
            let join = self.join.filter(|_| machine != standby);
            if join != Some(Join::FirstHost) {
                line.extend(["--standby".to_owned(), hosts[standby].clone()]);
            }
            line.extend(join.map(|_| "--join".to_owned()));
        } else if layout == Layout::Witness {
            let (list, witness) = (hosts[..2].join(","), hosts[FOUNDERS].clone());
            line.extend(["--cluster".to_owned(), list, "--secret".to_owned(), secret]);
            line.extend(["--witness".to_owned(), witness]);
        } else {
            line.extend(["-n".to_owned(), name_servers.to_owned()]);
            // With a secret, an empty broker waits for its set.
            if self.is_first_start && machine == 0 && self.has_secret {
                line.push("--bootstrap".to_owned());
            }
            line.push("brokerName=broker-a".to_owned());
            line.push(format!("brokerIP1={}", hosts[machine]));
            if self.has_secret {
                line.push(format!("peerSecretFile={secret}"));
            }
            line.extend((self.is_secret_optional).then(|| "peerAuth=accept".to_owned()));
            let name = format!("raftSelfId=n{machine}");
            line.extend(match layout {
                Layout::Three => vec![name, "registerAtMemberNameServers=true".to_owned()],
                Layout::Single if self.has_grown => vec![name, "raftReplicas=3".to_owned()],
                Layout::Pair if machine > 0 => {
                    vec![format!("brokerId={machine}"), "brokerRole=SLAVE".to_owned()]
                }
                Layout::Single | Layout::Pair | Layout::Witness | Layout::Standby => Vec::new(),
            });
        }
        line.push(format!("mappedFileSizeCommitLog={}", self.segment_bytes()));
        line.extend(match self.security.host_dir(SECURED_HOST) {
            Some(dir) => vec!["--security-dir".to_owned(), dir],
            None => self.security.broker_settings(),
        });
        let features = self.setup.features.iter();
        line.extend(features.flat_map(|feature| self.of_feature(*feature, machine)));
        line
    }

    fn of_feature(&self, feature: Feature, machine: usize) -> Vec<String> {
        let is_slave = self.is_slave(machine);
        let settings: &[&str] = match feature {
            Feature::Bucket => {
                // Objects are deleted after 360 intervals at the earliest.
                let interval_ms = match self.setup.has(Feature::FastBucket) {
                    true => 100,
                    false => 1000,
                };
                &[
                    &format!("tieredStoreUrl={}", self.bucket_url()),
                    &format!("tieredStoreUploadInterval={interval_ms}"),
                ]
            }
            Feature::ColdReads => &[
                "fileReservedTime=0",
                "tieredStoreFileReservedTime=720",
                &format!("deleteWhen={EVERY_HOUR}"),
            ],
            Feature::FastBucket => &["tieredStoreBackupReservedTime=0.01"],
            Feature::ExternalAddress => &[&format!(
                "externalAddress={}:{EXTERNAL_PORT}",
                self.balancer
            )],
            Feature::AsyncMaster if !is_slave => &["brokerRole=ASYNC_MASTER"],
            Feature::SyncFlush => &["flushDiskType=SYNC_FLUSH"],
            Feature::MasterFlushes if !is_slave => &["flushDiskType=SYNC_FLUSH"],
            Feature::AsyncFlush | Feature::MasterFlushes => &["flushDiskType=ASYNC_FLUSH"],
            Feature::MixedTimeouts if machine == 0 => &["electionTimeoutMaxMs=5000"],
            Feature::ForcedDeletion => &["cleanFileForciblyEnable=true"],
            Feature::EarlyPops => &["popAnswerBeforeCommit=true"],
            Feature::ShortIntervals => &[
                "cleanResourceInterval=1000",
                "transactionCheckInterval=3000",
                "registerNameServerPeriod=10000",
            ],
            Feature::SmallCaches => &[
                "accessMessageInMemoryMaxRatio=1",
                "waitingRoomBytes=1048576",
                "sendThreadPoolQueueCapacity=24",
                "popInflightMessageThreshold=40",
                "asyncMaxUncommittedBytes=65536",
            ],
            _ => &[],
        };
        settings.iter().map(|&setting| setting.to_owned()).collect()
    }
}
