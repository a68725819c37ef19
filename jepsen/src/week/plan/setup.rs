//! The cluster of a week and its load.

use std::collections::BTreeSet;

use clap::ValueEnum;
use raftmq_testbed::random::Random;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Layout {
    /// README's three machines with three sets.
    #[default]
    Three,
    /// One broker, and a name server on another machine.
    Single,
    /// A master and its slave with RocketMQ's settings, and a name server on another machine.
    Pair,
    /// Two machines with two sets, and their witness on another machine. No seed chooses it.
    Witness,
    /// README's three machines, and a standby on a fourth. No seed chooses it.
    Standby,
}

/// A difference from the defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Feature {
    /// tieredStoreUrl, with an upload every second.
    Bucket,
    /// Segments leave the disks as soon as they are in the bucket.
    ColdReads,
    /// The bucket's periods are so short that objects are joined, pruned and deleted within the run.
    FastBucket,
    /// externalAddress, behind a load balancer.
    ExternalAddress,
    /// duplicate.window on the topics.
    DuplicateWindow,
    /// Authentication and authorization.
    Users,
    /// brokerRole=ASYNC_MASTER.
    AsyncMaster,
    /// flushDiskType=ASYNC_FLUSH, unless one of the next two overrides it.
    AsyncFlush,
    /// flushDiskType=SYNC_FLUSH, also with ASYNC_MASTER.
    SyncFlush,
    /// In a pair, the master's file has SYNC_FLUSH, and the slave's ASYNC_FLUSH.
    MasterFlushes,
    /// cleanFileForciblyEnable=true, with which a broker of a pair may lack the oldest messages, too.
    ForcedDeletion,
    /// The first machine has a longer electionTimeoutMaxMs than the others.
    MixedTimeouts,
    /// popAnswerBeforeCommit.
    EarlyPops,
    /// Segments of 1 MiB.
    SmallSegments,
    /// The cleaner runs every second, and transactions are checked every 3 s.
    ShortIntervals,
    /// Small caches and queues.
    SmallCaches,
    /// A hard limit of 1024 open files.
    FewFiles,
    /// Each producer sends a message every 2 s, and nothing else is sent.
    Idle,
    /// Each producer sends up to 30 messages a second, beside bursts at the highest rate.
    FullLoad,
    /// Each set has so many queues that they share one file, and so many topics that it registers only their changes.
    LargeTable,
    /// Enforced TLS with a private CA. No seed chooses it.
    Tls,
    /// A round trip of 1 ms between the machines. No seed chooses it.
    RoundTrip,
}

impl Feature {
    /// With them, [`Layout::Three`] is the production cluster.
    pub const PRODUCTION: [Self; 3] = [Self::Users, Self::Tls, Self::RoundTrip];

    /// The share of the seeds that have it, among those that can.
    fn probability(self) -> f64 {
        match self {
            Self::SmallSegments | Self::ShortIntervals => 0.8,
            Self::Bucket | Self::ColdReads | Self::LargeTable | Self::AsyncFlush => 0.5,
            Self::MasterFlushes | Self::FastBucket | Self::DuplicateWindow => 0.3,
            Self::Idle | Self::FullLoad => 0.1,
            _ => 0.2,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Setup {
    pub layout: Layout,
    pub features: BTreeSet<Feature>,
}

impl Setup {
    pub fn draw(seed: u64, random: &mut Random) -> Self {
        let layout = match random.below(10) {
            0 => Layout::Single,
            1..=4 => Layout::Pair,
            _ => Layout::Three,
        };
        let mut setup = Self {
            layout,
            features: BTreeSet::new(),
        };
        for &feature in Feature::value_variants() {
            // Numbers of its own, so that every seed keeps the steps that it has in released versions.
            let random = match feature {
                Feature::LargeTable => &mut Random::new(!seed),
                Feature::AsyncFlush => &mut Random::new(!seed.rotate_left(32)),
                Feature::ForcedDeletion => &mut Random::new(!seed.rotate_left(16)),
                Feature::Tls | Feature::RoundTrip => continue,
                _ => &mut *random,
            };
            if random.chance(feature.probability()) && setup.obstacle(feature).is_none() {
                setup.features.insert(feature);
            }
        }
        setup
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Why the setup cannot have this feature.
    pub fn obstacle(&self, feature: Feature) -> Option<&'static str> {
        match feature {
            Feature::ColdReads | Feature::FastBucket if !self.has(Feature::Bucket) => {
                Some("it needs a bucket")
            }
            Feature::MasterFlushes if self.layout != Layout::Pair => Some("it needs a pair"),
            Feature::FullLoad if self.has(Feature::Idle) => Some("the cluster is idle"),
            _ => None,
        }
    }

    /// RocketMQ's files for a pair have no secret, and work without one until there are users.
    pub fn has_secret(&self) -> bool {
        self.layout != Layout::Pair || self.has(Feature::Users)
    }

    /// Whether an acknowledged message is on the disks.
    pub fn flushes(&self) -> bool {
        let by_default = !self.has(Feature::AsyncFlush) && !self.has(Feature::AsyncMaster);
        by_default || self.has(Feature::SyncFlush) || self.has(Feature::MasterFlushes)
    }
}
