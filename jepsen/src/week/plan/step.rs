//! The faults and operations that a week is made of.

use std::fmt;

use clap::ValueEnum;
use serde::Serialize;

use super::setup::Layout;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    /// Fault: one process is killed, and started again.
    Kill,
    /// Fault: all processes are killed, and started again.
    KillAll,
    /// Fault: a machine comes back with an empty disk.
    Wipe,
    /// Fault: a machine comes back with its disk at a new address.
    NewAddress,
    /// Fault: a machine comes back with an empty disk at a new address.
    Replace,
    /// Fault: another program keeps one disk at 88 % for a while.
    FillDisk,
    /// Fault: all processes start again while DNS is slow. The cluster's list has names then.
    SlowDns,
    /// Operation: addSet.
    AddSet,
    /// Operation: a fourth machine, and moveReplica of two sets to it.
    MoveSets,
    /// Operation: updateTopic doubles the queues of the topics without order.
    MoreQueues,
    /// Operation: a new topic with 400 queues in each set, all in use.
    ManyQueues,
    /// Operation: updateBrokerConfig. All sets must have the values from then on.
    ChangeSettings,
    /// Operation: each process is stopped with SIGTERM and started, one at a time.
    RollingRestart,
    /// Operation: mqstore backup; then all disks are lost; mqstore restore.
    BackupRestore,

    /// Fault: one process is stopped with SIGSTOP for some seconds.
    Pause,
    /// Fault: one machine loses power, and with it all that was not flushed.
    Power,
    /// Fault: all machines lose power at once.
    PowerAll,
    /// Fault: all processes are killed. This machine starts first, and the others much later.
    Reboot,
    /// Fault: the bucket loses an object whose segment is still on the disks.
    LoseObject,
    /// Fault: one byte of an object of the bucket's backup changes.
    DamageBackup,
    /// Lasting fault: a machine is down.
    Down,
    /// Lasting fault: a machine cannot reach the other brokers.
    Cut,
    /// Lasting fault: a disk was 88 % full for a while, and stays at 82 %.
    ShortDisk,
    /// Lasting fault: the bucket cannot be reached.
    BucketDown,
    /// All lasting faults end, and machines that a recovery has left empty join.
    Heal,

    /// Operation: updateTopic lowers the write queues of the topics without order.
    FewerQueues,
    /// Operation: deleteTopic and updateTopic of a topic that is in use.
    RecreateTopic,
    /// Operation: resetOffsetByTime moves two groups back to the beginning.
    Rewind,
    /// Operation: transferLeader.
    TransferLeader,
    /// Operation: drainMachine, its --undo, and rebalance.
    Drain,
    /// Operation: electMaster swaps the roles of a pair.
    Swap,
    /// Operation: a pair gets a second slave.
    AddSlave,
    /// Operation: a single broker becomes a set of three.
    Grow,
    /// Operation: a standby on a fourth machine takes the place of a silent voter.
    Evict,
    /// Operation: the replicas' secret changes in three rolling restarts.
    ChangeSecret,
    /// Operation: all disks are replaced, one at a time.
    ReplaceDisks,
    /// Operation: a rolling restart adds a bucket and a short local retention.
    AddBucket,
    /// Operation: freeBucket.
    FreeBucket,
    /// Operation: mqstore restore --verify.
    VerifyBucket,
    /// Operation: tieredStoreAdopt, after a recovery.
    Adopt,
    /// Operation: mqstore backup, while the producers go on.
    Backup,

    /// Recovery: the bucket that is down is gone for good; tieredStoreAbandon.
    Abandon,
    /// Recovery: all disks are lost; mqstore restore of the last backup.
    Restore,
    /// Recovery: all disks are lost; mqstore restore from the bucket.
    RestoreBucket,
    /// Recovery: as restore-bucket, but the brokers first start with their empty disks.
    EmptyStart,
    /// Recovery: a topic is deleted by mistake; mqstore restore --until from the bucket.
    RestoreUntil,
    /// Recovery: all other machines are lost; mqstore recover-alone.
    RecoverAlone,
    /// Recovery: the master of a pair is lost; electMaster.
    Promote,
    /// Fault: while the promoted slave restarts, the old master starts with its old directory.
    OldMaster,

    /// Operation: removeReplica takes a machine out of its sets. It joins again with an empty disk, and addReplica gives it its votes.
    RemoveReplica,
    /// Operation: a pair without a secret gets one, in two rolling restarts.
    AddSecret,
    /// Operation: a set grows to five voters, serves without two of them, and shrinks to three.
    FiveVoters,
    /// Lasting fault: the bucket can be read, and has no room.
    BucketFull,

    /// Fault: the witness is killed, and started again.
    KillWitness,
    /// Fault: the witness's machine loses power.
    PowerWitness,
    /// Fault: the witness cannot reach the replicas for a while.
    CutWitness,
    /// Fault: the witness comes back with an empty disk.
    WipeWitness,
    /// Fault: the standby is killed, and started again.
    KillStandby,
    /// Fault: the standby comes back with an empty disk.
    WipeStandby,
    /// Fault: the link to the standby is cut for a while. promoteStandby must refuse.
    CutStandby,
    /// Fault: the link to the standby is slow for a while.
    SlowStandby,
    /// Recovery: the first site loses power for good; promoteStandby; three empty machines start with --join. With @1 the
    /// old machines return first. With @2 the cluster stays at the second site with a new standby, and later loses that site, too.
    LoseSite,
    /// Recovery: as lose-site, but the first site is cut off from the standby and serves until it is fenced.
    CutSite,
    /// Control: from now on the losses that a recovery states excuse nothing. No seed chooses it.
    IgnoreStatements,
}

/// A step's kind decides how long it lasts, and whether a fault may interrupt it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// It is over when its step ends.
    Fault,
    /// It lasts until [`Step::Heal`].
    LastingFault,
    /// Commands only, so a fault may strike meanwhile. They may fail then, and are repeated.
    Command,
    /// The operator stops and starts machines.
    Procedure,
    /// Something is lost for good.
    Recovery,
}

impl Step {
    /// The faults that can strike during a command.
    pub(crate) const INTERRUPTIONS: [Self; 5] = [
        Self::Kill,
        Self::KillAll,
        Self::Pause,
        Self::Power,
        Self::Wipe,
    ];

    pub(crate) fn kind(self) -> Kind {
        use Step::*;
        match self {
            Kill | KillAll | Wipe | NewAddress | Replace | FillDisk | SlowDns | Pause | Power
            | PowerAll | Reboot | LoseObject | DamageBackup | OldMaster => Kind::Fault,
            Down | Cut | ShortDisk | BucketDown | BucketFull => Kind::LastingFault,
            AddSet | MoveSets | MoreQueues | ManyQueues | ChangeSettings | FewerQueues
            | RecreateTopic | Rewind | TransferLeader | Drain | Swap | FreeBucket
            | VerifyBucket | Adopt | Backup => Kind::Command,
            Heal | RollingRestart | BackupRestore | AddSlave | Grow | Evict | ChangeSecret
            | ReplaceDisks | AddBucket | RemoveReplica | AddSecret | FiveVoters => Kind::Procedure,
            Abandon | Restore | RestoreBucket | EmptyStart | RestoreUntil | RecoverAlone
            | Promote | LoseSite | CutSite => Kind::Recovery,
            KillWitness | PowerWitness | CutWitness | WipeWitness | KillStandby | WipeStandby
            | CutStandby | SlowStandby => Kind::Fault,
            IgnoreStatements => Kind::Procedure,
        }
    }

    /// The layout that it needs, if it hits a machine that only one layout has.
    pub(super) fn layout(self) -> Option<Layout> {
        use Step::*;
        match self {
            KillWitness | PowerWitness | CutWitness | WipeWitness => Some(Layout::Witness),
            KillStandby | WipeStandby | CutStandby | SlowStandby | LoseSite | CutSite => {
                Some(Layout::Standby)
            }
            _ => None,
        }
    }

    /// How often it is drawn among the possible steps of its kind. Steps that few states allow, or that others need, weigh more.
    pub(super) fn weight(self) -> usize {
        use Step::*;
        match self {
            IgnoreStatements => 0,
            OldMaster => 20,
            _ if self.layout().is_some() => 4,
            LoseObject | DamageBackup | AddSlave => 6,
            Backup | Heal | Adopt | Swap | VerifyBucket | Grow | Abandon | EmptyStart => 3,
            _ => 1,
        }
    }

    /// A recovery from an older copy would undo it, and the operator would have to repeat it.
    pub(super) fn changes_metadata(self) -> bool {
        use Step::*;
        matches!(
            self,
            AddSet
                | MoveSets
                | MoreQueues
                | ChangeSettings
                | FewerQueues
                | Swap
                | Grow
                | Evict
                | AddBucket
                | Abandon
                | Adopt
                | RemoveReplica
                | FiveVoters
        )
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&super::name_of(self))
    }
}
