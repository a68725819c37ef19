//! Models the cluster's state, and decides which steps are possible in it.
//!
//! The model allows no sequence that loses messages without a recovery: at most one machine has a lasting fault, and on a
//! degraded cluster at most one more loses a part of its log.

use super::setup::{Feature, Layout, Setup};
use super::step::{Kind, Step};
use super::{FOUNDERS, PlannedStep};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bucket {
    None,
    Up,
    Down,
    Full,
}

impl Bucket {
    pub fn refuses_uploads(self) -> bool {
        matches!(self, Self::Down | Self::Full)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Model {
    layout: Layout,
    has_secret: bool,
    /// The machines from 0 up to this have a broker.
    pub machines: usize,
    /// The machine with the only voter. None: the sets elect their leaders.
    pub master: Option<usize>,
    /// The lasting fault of a machine.
    pub lasting: Option<(Step, usize)>,
    /// The only machine that runs after a recovery. The others have empty disks.
    pub survivor: Option<usize>,
    /// A machine has lost a part of its log, and the cluster has not been healthy since.
    pub is_catching_up: bool,
    /// The brokers may run different binaries.
    pub is_upgrading: bool,
    pub bucket: Bucket,
    /// Messages may exist only in the bucket.
    pub has_cold_messages: bool,
    /// A backup has all changes of the metadata.
    pub has_backup: bool,
    /// A replica or the bucket may lack a change of the metadata.
    has_uncopied_change: bool,
    /// The machine of the master that the survivor has replaced.
    pub old_master: Option<usize>,
    /// The recoveries that have started a new generation.
    pub generation: usize,
    can_adopt: bool,
    done: Vec<Step>,
}

impl Model {
    pub fn new(setup: &Setup) -> Self {
        let (machines, master) = match setup.layout {
            Layout::Three | Layout::Standby => (FOUNDERS, None),
            Layout::Single => (1, Some(0)),
            Layout::Pair => (2, Some(0)),
            Layout::Witness => (2, None),
        };
        Self {
            layout: setup.layout,
            has_secret: setup.has_secret(),
            machines,
            master,
            lasting: None,
            survivor: None,
            is_catching_up: false,
            is_upgrading: false,
            bucket: match setup.has(Feature::Bucket) {
                true => Bucket::Up,
                false => Bucket::None,
            },
            has_cold_messages: setup.has(Feature::ColdReads),
            has_backup: false,
            has_uncopied_change: false,
            old_master: None,
            generation: 0,
            can_adopt: false,
            done: Vec::new(),
        }
    }

    pub fn has_standby(&self) -> bool {
        self.layout == Layout::Standby
    }

    pub fn fits_layout(&self, step: Step) -> bool {
        step.layout().is_none_or(|layout| layout == self.layout)
    }

    pub fn is_degraded(&self) -> bool {
        self.lasting.is_some() || self.survivor.is_some() || self.bucket.refuses_uploads()
    }

    /// Whether the sets have a replica that is away or gone, so that `mqadmin check` must warn.
    pub fn lacks_a_replica(&self) -> bool {
        matches!(self.lasting, Some((Step::Down | Step::Cut, _))) || self.survivor.is_some()
    }

    /// Whether the manual promises that all clients go on in spite of the lasting faults.
    pub fn must_serve(&self, is_async: bool) -> bool {
        let has_quorum = match (self.lasting, self.master) {
            (Some((Step::Down | Step::Cut, away)), Some(master)) => is_async && away != master,
            _ => self.survivor.is_none(),
        };
        // After a recovery, old messages may be only in the bucket, too.
        let needs_bucket = self.has_cold_messages || self.generation > 0;
        has_quorum && !self.is_catching_up && !(self.bucket == Bucket::Down && needs_bucket)
    }

    pub fn is_running(&self, machine: usize) -> bool {
        machine < self.machines
            && self.lasting != Some((Step::Down, machine))
            && self.survivor.is_none_or(|survivor| survivor == machine)
    }

    pub fn running(&self) -> Vec<usize> {
        (0..self.machines).filter(|m| self.is_running(*m)).collect()
    }

    pub fn has_done(&self, step: Step) -> bool {
        self.done.contains(&step)
    }

    /// A second slave has started, and the three have not become voters yet.
    fn is_growing(&self) -> bool {
        self.master.is_some() && self.machines == FOUNDERS
    }

    pub fn allows(&self, planned: &PlannedStep) -> bool {
        let can_interrupt = |(fault, machine): (Step, usize)| {
            planned.step.kind() == Kind::Command
                && Step::INTERRUPTIONS.contains(&fault)
                && self.allows_step(fault, machine)
                // The slave might be the master by then.
                && (planned.step, fault) != (Step::Swap, Step::Wipe)
        };
        self.allows_step(planned.step, planned.machine) && planned.during.is_none_or(can_interrupt)
    }

    fn allows_step(&self, step: Step, machine: usize) -> bool {
        use Step::*;
        let machines = match step {
            // Its machine is the position of a set in the list, or of a machine in `--cluster`.
            MoveSets | Restore | BackupRestore | RestoreBucket | EmptyStart | RestoreUntil => {
                self.machines.min(FOUNDERS)
            }
            _ => self.machines,
        };
        // Any other step might let the three become voters, and the model would not know.
        let ends_growth = matches!(step, Kill | Pause | Backup | Promote | Heal | Reboot);
        if machine >= machines || !self.fits_layout(step) || self.is_growing() && !ends_growth {
            return false;
        }
        // The standby has the fourth machine, so the steps that need that one are left out with it.
        let (is_healthy, has_room) = (!self.is_degraded(), self.layout == Layout::Three);
        let is_three = has_room || self.has_standby();
        let (is_new, is_running) = (!self.has_done(step), self.is_running(machine));
        let has_replicas = self.machines > 1 && self.survivor.is_none();
        let is_slave = has_replicas && self.master.is_some_and(|master| master != machine);
        let is_settled = !self.is_catching_up;
        let can_recover = is_settled && !self.has_uncopied_change && self.machines <= FOUNDERS;
        let is_bucket_intact = !self.has_done(LoseObject) && !self.has_done(DamageBackup);
        let can_damage = is_healthy && is_bucket_intact && self.generation == 0;
        // The leader may not have repaired the object yet. A restore may then refuse even with `--skip-damaged`, and the backup
        // that begins after `abandon` has no older start.
        let is_damaged = self.has_done(DamageBackup);
        let is_restorable = !is_damaged || !self.has_done(Abandon);
        // Only the first machine's file can start a set that is not README's.
        let can_restore_here = is_three || machine == 0;
        match step {
            KillAll | Reboot | RollingRestart | RecreateTopic | Rewind => true,
            Kill | Pause | Backup => is_running,
            Power => is_running && is_settled,
            PowerAll => is_settled,
            // The other replica may be the only one that is in sync.
            Wipe if self.layout == Layout::Witness => {
                has_replicas && is_running && is_settled && self.lasting.is_none()
            }
            // The procedure does not restart the witness.
            ChangeSecret if self.layout == Layout::Witness => false,
            Wipe if self.master.is_none() => has_replicas && is_running && is_settled,
            Wipe => {
                let only_copy =
                    matches!(self.lasting, Some((ShortDisk, other)) if other != machine);
                is_slave && is_running && is_settled && !only_copy
            }
            NewAddress | Replace if self.layout == Layout::Witness => is_healthy,
            NewAddress | Replace | SlowDns => is_three && is_healthy,
            FillDisk => has_replicas && is_healthy,
            LoseObject => self.bucket == Bucket::Up && can_damage && !self.has_cold_messages,
            DamageBackup => self.bucket == Bucket::Up && can_damage,
            Down | Cut | ShortDisk => has_replicas && is_settled && self.lasting.is_none(),
            BucketDown | BucketFull => self.bucket == Bucket::Up,
            Heal => !is_healthy,
            MoreQueues | ManyQueues | ChangeSettings | FewerQueues => is_new,
            AddSet => is_new && is_three,
            MoveSets => has_room && has_replicas && self.machines == FOUNDERS,
            Evict | FiveVoters => has_room && is_healthy && self.machines == FOUNDERS,
            TransferLeader | Drain => has_replicas && self.master.is_none(),
            Swap => is_slave,
            AddSlave => {
                let stays_pair =
                    self.lasting == Some((Down, machine)) || self.lasting == Some((Cut, machine));
                is_slave && is_settled && (is_healthy || stays_pair)
            }
            Grow => self.machines == 1 && is_healthy,
            ChangeSecret => is_new && self.has_secret && self.machines > 1 && is_healthy,
            AddSecret => !self.has_secret && is_healthy,
            RemoveReplica => {
                let others_are_healthy = self.lasting.is_none_or(|(_, faulty)| faulty == machine);
                // A set that a command has placed would need that command again.
                let has_own_sets = self.machines == FOUNDERS && !self.has_done(AddSet);
                let is_voter = has_replicas && self.master.is_none() && has_own_sets;
                (is_slave || is_voter) && is_settled && others_are_healthy
            }
            ReplaceDisks => self.master.is_none() && is_healthy,
            AddBucket => self.bucket == Bucket::None && self.survivor.is_none(),
            FreeBucket => self.bucket != Bucket::None,
            VerifyBucket => self.bucket == Bucket::Up && is_healthy && is_bucket_intact,
            Adopt => self.can_adopt,
            Abandon => {
                self.bucket == Bucket::Down
                    && self.lasting.is_none()
                    && self.survivor.is_none()
                    && can_recover
            }
            BackupRestore => is_healthy && can_restore_here,
            Restore => self.has_backup && can_restore_here,
            RestoreBucket | EmptyStart if !is_restorable => false,
            RestoreUntil if is_damaged => false,
            RestoreBucket => self.bucket != Bucket::None && can_recover && can_restore_here,
            EmptyStart => self.bucket == Bucket::Up && can_recover && is_three && is_healthy,
            RestoreUntil => {
                self.bucket == Bucket::Up && can_recover && can_restore_here && is_healthy
            }
            RecoverAlone => has_replicas && self.master.is_none() && can_recover,
            Promote => is_slave && can_recover,
            OldMaster => self.old_master.is_some(),
            KillWitness | PowerWitness | KillStandby => self.survivor.is_none(),
            CutWitness | WipeWitness | WipeStandby | CutStandby | SlowStandby => is_healthy,
            LoseSite | CutSite => has_replicas && can_recover && !self.bucket.refuses_uploads(),
            IgnoreStatements => is_new,
        }
    }

    /// Moves to the state after a step that it [allows](Self::allows).
    pub fn apply(&mut self, planned: &PlannedStep) {
        use Step::*;
        let PlannedStep { step, machine, .. } = *planned;
        let faults = [Some(step), planned.during.map(|(fault, _)| fault)];
        let loses_log = |fault: &Step| matches!(fault, Wipe | Power | PowerAll);
        self.is_catching_up |= self.is_degraded() && faults.iter().flatten().any(loses_log);
        if step.changes_metadata() {
            self.has_backup = false;
            self.has_uncopied_change |= self.is_degraded();
        }
        self.done.push(step);
        match step {
            Down | Cut | ShortDisk => self.lasting = Some((step, machine)),
            BucketDown => self.bucket = Bucket::Down,
            BucketFull => self.bucket = Bucket::Full,
            Heal | Reboot | Abandon => self.heal(),
            MoveSets | Evict => self.machines += 1,
            RemoveReplica => self.lasting = None,
            AddSecret => self.has_secret = true,
            Swap => self.master = Some(machine),
            AddSlave | Grow => {
                self.machines = FOUNDERS;
                if !self.is_degraded() {
                    self.heal();
                }
            }
            AddBucket => (self.bucket, self.has_cold_messages) = (Bucket::Up, true),
            Adopt => self.can_adopt = false,
            Backup => self.has_backup = true,
            OldMaster => self.old_master = None,
            Restore | BackupRestore | RestoreBucket | EmptyStart | RestoreUntil | RecoverAlone
            | Promote => self.recover(step, machine),
            // The step includes the failback.
            LoseSite | CutSite => {
                self.recover(step, machine);
                self.heal();
            }
            _ => {}
        }
    }

    fn recover(&mut self, step: Step, machine: usize) {
        // The survey may choose the other slave, or the further sets may need a command.
        let joins_at_once =
            self.is_growing() || self.machines > FOUNDERS || self.has_done(Step::AddSet);
        self.old_master = self.master.filter(|_| step == Step::Promote);
        self.master = self.master.map(|_| machine);
        (self.lasting, self.survivor) = (None, Some(machine));
        (self.has_backup, self.is_catching_up) = (false, false);
        self.has_uncopied_change = true;
        self.generation += 1;
        self.can_adopt = self.bucket != Bucket::None;
        if step == Step::RestoreBucket {
            self.bucket = Bucket::Up;
        }
        if joins_at_once || self.machines == 1 || step == Step::BackupRestore {
            self.heal();
        }
    }

    pub fn heal(&mut self) {
        if self.is_growing() {
            self.master = None;
        }
        if self.bucket.refuses_uploads() {
            self.bucket = Bucket::Up;
        }
        (self.lasting, self.survivor, self.old_master) = (None, None, None);
        (self.is_catching_up, self.has_uncopied_change) = (false, false);
    }
}
