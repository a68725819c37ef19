//! Divides the byte budget among the loads.

use raftmq_benches::modes::Load;
use raftmq_testbed::TestbedError;

use super::cluster::failed;
use super::disks::{Disk, MIB, least_room};
use super::load::{IN_FLIGHT, MAX_IN_FLIGHT};
use crate::Args;

/// The bytes that a replica stores for a message beside its body and its topic's name: header, properties, queue entry and key index.
const MESSAGE_OVERHEAD: u64 = 256;
/// A load with fewer messages would be over before its senders have all started.
const MIN_MESSAGES: u64 = 2 * MAX_IN_FLIGHT as u64;
/// One part in so many of the budget is not planned, because a load ends a few milliseconds after it has used its share.
const SPARE_PART: u64 = 10;

/// The loads of a round, and how much they may send.
pub struct Plan {
    pub loads: Vec<Load>,
    /// The bytes of one message on a disk.
    message_bytes: u64,
    /// Messages of all loads.
    budget: u64,
    /// Messages of one load.
    share: u64,
}

impl Plan {
    /// Returns the plan, and its description for the operator.
    ///
    /// # Errors
    /// The budget or the disks have too little room.
    pub fn new(args: &Args, disks: &[Disk]) -> Result<(Self, String), TestbedError> {
        let options = &args.compare;
        let rates = options.rates.iter().copied().map(Load::Rate);
        let mut loads = Vec::from_iter(rates);
        let effect = if options.rates_only {
            let highest = options.rates.iter().max().unwrap_or(&0);
            format!("send up to {highest} messages per second")
        } else {
            loads.extend(IN_FLIGHT.map(Load::InFlight));
            "load the cluster fully: other clients will be slower (--rates-only avoids that)"
                .to_owned()
        };
        let count = (loads.len() * options.levels.len()) as u64 * u64::from(options.rounds);
        let message_bytes = u64::from(args.size) + args.topic.len() as u64 + MESSAGE_OVERHEAD;
        let (disk, room) = least_room(disks).ok_or_else(|| failed("the cluster has no set"))?;
        let bytes = room.min(options.budget_mib * MIB);
        let budget = bytes / message_bytes;
        let space = format!(
            "The fullest disk is that of {}: {} MiB are free, and {} MiB of messages fit before a disk counts as full.",
            disk.addr,
            disk.total.saturating_sub(disk.used) / MIB,
            room / MIB,
        );
        // A load ends with its senders' messages in flight.
        let share = ((budget - budget / SPARE_PART) / count).saturating_sub(MAX_IN_FLIGHT.into());
        if share < MIN_MESSAGES {
            return Err(failed(format!(
                "a budget of {} MiB is too small for {count} loads: raise --budget-mib, or lower --rounds or --size. {space}",
                bytes / MIB
            )));
        }
        let minutes = count as f64 * (args.seconds as f64 + args.warm_up) / 60.0;
        let announcement = format!(
            "{count} loads take about {} min, and {effect}.\n\
             Their messages take up to {} MiB on each replica, and stay there until they expire.\n{space}",
            minutes.ceil(),
            bytes / MIB,
        );
        let plan = Self {
            loads,
            message_bytes,
            budget,
            share,
        };
        Ok((plan, announcement))
    }

    /// Other clients fill the disks, too, so they are read again before each load.
    ///
    /// # Errors
    /// The load might exceed the budget, or fill a disk.
    pub fn share_for_next_load(&self, sent: u64, disks: &[Disk]) -> Result<u64, TestbedError> {
        let needed = self.share + u64::from(MAX_IN_FLIGHT);
        match least_room(disks) {
            Some((disk, room)) if room < needed * self.message_bytes => Err(failed(format!(
                "stopped: the next load could fill the disk of {}",
                disk.addr
            ))),
            _ if sent + needed > self.budget => Err(failed("stopped: the budget is used up")),
            _ => Ok(self.share),
        }
    }
}
