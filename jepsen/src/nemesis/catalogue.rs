//! All faults by name, with their requirements and functions.

use std::future::Future;
use std::pin::Pin;

use raftmq_testbed::TestbedError;

use super::context::{FaultContext, FaultOutcome, FaultRun};
use super::{
    bucket, clocks, disks, files, hostile_clients, members, network, packets, pair, power,
    processes, retention, upgrade,
};
use raftmq_testbed::faults::{FaultyCluster, OwnDisks};

/// What a fault needs of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultNeeds {
    /// Network namespaces, which need root.
    pub network: bool,
    /// A disk for each process, which needs root.
    pub disks: bool,
    /// Several sets, and disks for the last of them alone, which need root.
    pub set_disks: bool,
    /// libfaketime.
    pub clocks: bool,
    /// A tiered store.
    pub bucket: bool,
    /// RaftMQ's servers.
    pub raftmq: bool,
    /// A cluster of one set.
    pub one_set: bool,
    /// Replicas that begin with an older release.
    pub old_release: bool,
    /// A master with one slave.
    pub pair: bool,
}

const NOTHING: FaultNeeds = FaultNeeds {
    network: false,
    disks: false,
    set_disks: false,
    clocks: false,
    bucket: false,
    raftmq: false,
    one_set: false,
    old_release: false,
    pair: false,
};
const NETWORK: FaultNeeds = FaultNeeds {
    network: true,
    ..NOTHING
};
const DISKS: FaultNeeds = FaultNeeds {
    disks: true,
    ..NOTHING
};
const RAFTMQ_DISKS: FaultNeeds = FaultNeeds {
    raftmq: true,
    one_set: true,
    ..DISKS
};
const SET_DISKS: FaultNeeds = FaultNeeds {
    set_disks: true,
    ..NOTHING
};
const BOTH: FaultNeeds = FaultNeeds {
    network: true,
    ..DISKS
};
const CLOCKS: FaultNeeds = FaultNeeds {
    clocks: true,
    ..NOTHING
};
const RAFTMQ_CLOCKS: FaultNeeds = FaultNeeds {
    raftmq: true,
    one_set: true,
    ..CLOCKS
};
const TRANSFERS: FaultNeeds = FaultNeeds {
    raftmq: true,
    ..NOTHING
};
const BUCKET: FaultNeeds = FaultNeeds {
    bucket: true,
    ..TRANSFERS
};
const RAFTMQ: FaultNeeds = FaultNeeds {
    one_set: true,
    ..TRANSFERS
};
const OLD_RELEASE: FaultNeeds = FaultNeeds {
    old_release: true,
    ..RAFTMQ
};
const PAIR: FaultNeeds = FaultNeeds {
    pair: true,
    ..RAFTMQ
};
const PAIR_NETWORK: FaultNeeds = FaultNeeds {
    network: true,
    ..PAIR
};

/// They need a separate name server, a fourth machine, and ports without TLS.
const NOT_IN_PRODUCTION: [&str; 3] = ["namesrv-kill", "grow-shrink", "hostile-clients"];

impl FaultNeeds {
    /// # Errors
    /// The cluster lacks something.
    pub fn check(&self, fault: &str, cluster: &FaultyCluster) -> Result<(), TestbedError> {
        let has = cluster.options();
        let missing = [
            (
                cluster.is_production() && NOT_IN_PRODUCTION.contains(&fault),
                "a run without --production",
            ),
            (self.network && !has.network, "a network of its own (root)"),
            (
                self.disks && has.disks != OwnDisks::Processes,
                "disks of its own (root), and no fault beside it that needs other ones",
            ),
            (
                self.set_disks && has.disks != OwnDisks::LastSet,
                "disks for one of several sets (root, --sets 3)",
            ),
            (self.one_set && has.sets > 1, "a cluster of one set"),
            (
                self.clocks && !has.clocks,
                "clocks of its own (libfaketime)",
            ),
            (self.bucket && !has.bucket, "a bucket"),
            (self.raftmq && !cluster.is_raftmq(), "RaftMQ's servers"),
            (
                self.old_release && has.old_bin_dir.is_none(),
                "an older release (--old-bin-dir)",
            ),
            (
                self.pair && !cluster.is_pair(),
                "a master with one slave (--slaves 1)",
            ),
            (cluster.replicas() < 2, "more than one replica"),
        ];
        match missing.iter().find(|(is_missing, _)| *is_missing) {
            Some((_, what)) => Err(TestbedError::Failed(format!("{fault} needs {what}"))),
            None => Ok(()),
        }
    }
}

/// What a fault disturbs. Two faults of different classes may overlap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultClass {
    Links,
    Packets,
    Processes,
    Disks,
    Clocks,
    Names,
    Bucket,
    Clients,
    /// Never overlaps, and begins only when the set is whole. Together with another fault it could destroy more than a
    /// minority.
    Alone,
}

impl FaultClass {
    pub fn goes_with(self, other: Self) -> bool {
        self != other && self != Self::Alone && other != Self::Alone
    }
}

type FaultFuture<'a> =
    Pin<Box<dyn Future<Output = Result<FaultOutcome, TestbedError>> + Send + 'a>>;

/// A fault.
pub struct Fault {
    pub name: &'static str,
    /// What it does, in one line.
    pub says: &'static str,
    /// Which replicas or files it affects. The plan names one after a colon, or the seed chooses.
    pub options: &'static [&'static str],
    pub needs: FaultNeeds,
    pub class: FaultClass,
    /// What it may lose by design; None: no acknowledged message.
    pub may_lose: Option<&'static str>,
    pub(super) run: for<'a> fn(&'a FaultContext, &'a FaultRun) -> FaultFuture<'a>,
}

/// A fault of a plan.
pub struct PlannedFault {
    /// Its name in the plan.
    pub name: String,
    pub fault: &'static Fault,
    pub option: Option<&'static str>,
}

/// Looks up the faults of a plan.
///
/// # Errors
/// There is no such fault, or it has no such option.
pub fn wanted(names: &[String]) -> Result<Vec<PlannedFault>, TestbedError> {
    let find = |name: &String| {
        let (fault, option) = match name.split_once(':') {
            Some((fault, option)) => (fault, Some(option)),
            None => (name.as_str(), None),
        };
        let fault = FAULTS.iter().find(|f| f.name == fault);
        let fault =
            fault.ok_or_else(|| TestbedError::Failed(format!("there is no fault {name}")))?;
        let known = |o: &str| fault.options.iter().find(|k| **k == o).copied();
        let option = match option {
            None => None,
            Some(text) => Some(known(text).ok_or_else(|| {
                let known = fault.options.join(", ");
                TestbedError::Failed(format!("the options of {} are: {known}", fault.name))
            })?),
        };
        Ok(PlannedFault {
            name: name.clone(),
            fault,
            option,
        })
    };
    names.iter().map(find).collect()
}

/// All faults.
pub fn catalogue() -> &'static [Fault] {
    FAULTS
}

const ANYBODY: &[&str] = &["leader", "follower", "minority", "majority", "all"];
const SOME: &[&str] = &["leader", "follower", "minority"];
const MEMBERS: &[&str] = &["leader", "follower"];
const LINKS: &[&str] = &["all", "leader", "follower", "clients"];
const FILES: &[&str] = &[
    "segment",
    "sparse-index",
    "queue",
    "key-index",
    "metadata",
    "snapshot",
    "marks",
];
const COPIES: &[&str] = &["segment", "queue", "key-index", "metadata", "snapshot"];
const UNSYNCED: Option<&str> =
    Some("ASYNC_FLUSH, and a majority without power: what was acknowledged and not yet flushed");
const UNCOPIED: Option<&str> =
    Some("ASYNC_MASTER: what was acknowledged and had not reached the slave");

macro_rules! fault {
    ($name:literal, $run:path, $options:expr, $needs:expr, $class:ident, $may_lose:expr, $says:literal) => {
        Fault {
            name: $name,
            says: $says,
            options: $options,
            needs: $needs,
            class: FaultClass::$class,
            may_lose: $may_lose,
            run: |context, fault| Box::pin($run(context, fault)),
        }
    };
}

#[rustfmt::skip]
static FAULTS: &[Fault] = &[
    fault!("partition-halves", network::halves, &[], NETWORK, Links, None, "two groups of replicas do not reach each other"),
    fault!("partition-leader", network::partition_leader, &[], NETWORK, Links, None, "the leader reaches nobody, clients included"),
    fault!("isolate-leader", network::isolate_leader, &[], NETWORK, Links, None, "the leader reaches no other replica; clients reach it"),
    fault!("partition-ring", network::partition_ring, &[], NETWORK, Links, None, "every replica reaches a majority, each another one (three replicas: bridge)"),
    fault!("bridge", network::bridge, &[], NETWORK, Links, None, "two groups reach each other only through one replica, which passes nothing on"),
    fault!("one-way", network::one_way, SOME, NETWORK, Links, None, "a replica hears nobody, or nobody hears it"),
    fault!("flapping", network::flapping, SOME, NETWORK, Links, None, "all links of a replica go down and up every 100 to 500 ms"),
    fault!("delay", packets::delay, LINKS, NETWORK, Packets, None, "packets take 50 to 150 ms"),
    fault!("loss", packets::loss, LINKS, NETWORK, Packets, None, "10 to 30 % of packets are lost"),
    fault!("throttle", packets::throttle, LINKS, NETWORK, Packets, None, "1 MB/s passes"),
    fault!("reset", packets::reset, LINKS, NETWORK, Packets, None, "1 % of segments become resets of their connections"),
    fault!("duplicate", packets::duplicate, LINKS, NETWORK, Packets, None, "20 % of packets come twice"),
    fault!("reorder", packets::reorder, LINKS, NETWORK, Packets, None, "20 % of packets are overtaken by others"),
    fault!("kill", processes::kill, ANYBODY, NOTHING, Processes, None, "kill -9, started again later"),
    fault!("restart", processes::restart, SOME, NOTHING, Processes, None, "kill -9, started again after 100 ms; repeated every 1 to 2 s"),
    fault!("restart-storm", processes::restart_storm, ANYBODY, NOTHING, Processes, None, "killed and started every 100 to 400 ms"),
    fault!("pause", processes::pause, ANYBODY, NOTHING, Processes, None, "SIGSTOP, later SIGCONT"),
    fault!("stop", processes::stop, SOME, NOTHING, Processes, None, "SIGTERM, started again later"),
    fault!("restart-beside-isolated-leader", processes::restart_beside_isolated_leader, &[], NETWORK, Alone, None, "the leader is isolated, and the voters that it needed until then are killed and started at once, beside others that wait to elect"),
    fault!("power", power::power, ANYBODY, DISKS, Alone, UNSYNCED, "everything not fsynced is gone, back in another boot"),
    fault!("power-leader-fast", power::leader_fast, &[], DISKS, Alone, None, "the leader loses power and is back at once"),
    fault!("part-kill", power::part_kill, &[], BOTH, Alone, None, "a minority is cut off while others take writes; then one of those loses power, the rest is cut off, and it restarts beside the minority"),
    fault!("pause-kill", power::pause_kill, &[], DISKS, Alone, None, "the same with SIGSTOP in place of cuts"),
    fault!("wipe-two", power::wipe_two, &[], RAFTMQ, Alone, None, "a majority comes back with empty directories: nobody may lead; then it gets them back"),
    fault!("disk-full", disks::full, ANYBODY, DISKS, Disks, None, "no room on the disk"),
    fault!("disk-taken", disks::taken, ANYBODY, RAFTMQ_DISKS, Alone, Some("messages whose part of the log was given up"), "no room on the disk until the replica makes some"),
    fault!("disk-hang", disks::hang, ANYBODY, DISKS, Disks, None, "writes wait, 5 s at most"),
    fault!("disk-slow", disks::slow, ANYBODY, DISKS, Disks, None, "writes wait 50 to 300 ms again and again"),
    fault!("fsync-error", disks::fsync_error, SOME, DISKS, Alone, None, "every write and fsync fails under a running replica"),
    fault!("set-disk", disks::one_set, MEMBERS, SET_DISKS, Alone, None, "every write and fsync of one set fails under a running process, which serves its other sets on"),
    fault!("bitflip", files::bitflip, FILES, RAFTMQ, Alone, None, "bits of a file of a minority flip while it is dead"),
    fault!("truncate", files::cut_short, FILES, RAFTMQ, Alone, None, "a file of a minority loses its end while it is dead"),
    fault!("old-copy", files::old_copy, COPIES, RAFTMQ, Alone, None, "a minority finds its files of one kind as they were before"),
    fault!("trim-past", retention::trim_past, &[], RAFTMQ, Alone, Some("messages whose part of the log was given up"), "a follower is dead while the log is given up beyond what it has"),
    fault!("clock-jump", clocks::jump, ANYBODY, CLOCKS, Clocks, None, "clocks are up to minutes off"),
    fault!("clock-days", clocks::days, SOME, RAFTMQ_CLOCKS, Clocks, None, "clocks of a minority are days ahead, then behind, and messages of an hour ago are deleted"),
    fault!("clock-skew", clocks::skew, ANYBODY, CLOCKS, Clocks, None, "clocks run fast, slow or nearly stand"),
    fault!("clock-strobe", clocks::strobe, ANYBODY, CLOCKS, Clocks, None, "clocks jump to and fro every 20 to 200 ms"),
    fault!("grow-shrink", members::grow_shrink, &[], RAFTMQ, Alone, None, "an empty replica joins and votes, then it or an old one leaves"),
    fault!("wipe-rejoin", members::wipe_rejoin, SOME, RAFTMQ, Alone, None, "a replica loses its directory and joins again"),
    fault!("transfer", members::transfer, &[], TRANSFERS, Processes, None, "leadership is handed to others, again and again"),
    fault!("drain", members::drain, &[], TRANSFERS, Processes, None, "machines are emptied of leadership, and the sets return to those that should lead them"),
    fault!("transfer-dead", members::transfer_dead, &[], TRANSFERS, Processes, None, "leadership is to go to a replica that was just killed"),
    fault!("lose-master", pair::lose_master, &[], PAIR_NETWORK, Alone, UNCOPIED, "a pair's master is cut off from its slave, loses its disk and starts empty; then electMaster promotes the slave"),
    fault!("depose-master", pair::depose_master, &[], PAIR_NETWORK, Alone, UNCOPIED, "electMaster promotes the slave while the master runs and reaches nobody; the old master must end when the links are back"),
    fault!("swap-master", pair::swap_master, &[], PAIR, Alone, None, "electMaster swaps the roles of a running master and its slave"),
    fault!("upgrade", upgrade::rolling, upgrade::ORDERS, OLD_RELEASE, Alone, None, "replicas of an older release are upgraded in this order, go back, go forward again, and the set's version is raised; killed at each step"),
    fault!("hostile-clients", hostile_clients::run, &[], RAFTMQ, Clients, None, "strangers send the brokers every request there is, right ones and wrong ones"),
    fault!("bucket-down", bucket::down, &[], BUCKET, Bucket, None, "every request to the bucket fails"),
    fault!("bucket-errors", bucket::errors, &[], BUCKET, Bucket, None, "requests to the bucket fail, some after they took effect"),
    fault!("bucket-hang", bucket::hang, &[], BUCKET, Bucket, None, "requests to the bucket get no response"),
    fault!("bucket-slow", bucket::slow, &[], BUCKET, Bucket, None, "requests to the bucket take effect seconds later, and out of order"),
    fault!("bucket-wrong-bytes", bucket::wrong_bytes, &[], BUCKET, Bucket, None, "half of the reads from the bucket have a wrong byte"),
    fault!("bucket-drop-writes", bucket::drop_writes, &[], BUCKET, Bucket, None, "half of the writes to the bucket succeed and leave no object"),
    fault!("bucket-lose", bucket::lose, &[], BUCKET, Alone, None, "half of the cold objects are gone for a while, and a leader restarts with an empty cache"),
    fault!("namesrv-kill", processes::kill_namesrv, &[], NOTHING, Names, None, "the name server is killed, started again later"),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn names(all: &[&str]) -> Vec<String> {
        all.iter().map(|n| (*n).to_owned()).collect()
    }

    #[test]
    fn every_fault_has_a_name_of_its_own_and_options_that_mean_something() {
        for (place, fault) in FAULTS.iter().enumerate() {
            assert!(FAULTS[..place].iter().all(|f| f.name != fault.name));
            assert!(!fault.says.is_empty() && !fault.name.contains(':'));
            for option in fault.options {
                let known = ANYBODY.contains(option)
                    || upgrade::ORDERS.contains(option)
                    || *option == "clients";
                let kind = raftmq_testbed::faults::file_damage::FileKind::named(option).is_some();
                assert!(known != kind, "{option}");
            }
        }
        assert!(FAULTS.len() >= 37);
    }

    #[test]
    fn unknown_names_and_options_are_refused() {
        let found = wanted(&names(&["kill:leader", "pause", "bitflip:queue"])).unwrap();
        assert_eq!(found[0].option, Some("leader"));
        assert_eq!((found[1].fault.name, found[1].option), ("pause", None));
        for wrong in ["melt", "kill:nobody", "partition-halves:leader", "kill:"] {
            assert!(wanted(&names(&[wrong])).is_err(), "{wrong}");
        }
    }
}
