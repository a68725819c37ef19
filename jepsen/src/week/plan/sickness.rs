//! The steps of `--sick`. They are no [`Step`](super::Step)s, and have random numbers of their own, so they change no seed's other steps.

use std::fmt;
use std::str::FromStr;

use clap::ValueEnum;
use raftmq_testbed::TestbedError;
use raftmq_testbed::random::Random;

use super::model::Model;
use super::{Plan, joined, name_of};

/// The number of them that a seed chooses.
const DRAWN: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum SickFault {
    Stalls,
    FsyncHangs,
    PacketLoss,
    LargePackets,
    CutLink,
}

/// A machine keeps running with a fault until the cluster has adapted to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sickness {
    pub fault: SickFault,
    pub machine: usize,
}

impl fmt::Display for Sickness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", name_of(&self.fault), self.machine)
    }
}

impl FromStr for Sickness {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = text.split_once('@').and_then(|(fault, machine)| {
            Some(Self {
                fault: SickFault::from_str(fault, false).ok()?,
                machine: machine.parse().ok()?,
            })
        });
        let all = joined(SickFault::value_variants());
        parsed.ok_or_else(|| format!("{text} is not FAULT@MACHINE with one of {all}"))
    }
}

impl Plan {
    /// Adds these sicknesses, or those of the seed if none is chosen.
    pub(crate) fn add_sicknesses(&mut self, chosen: &[Sickness]) -> Result<(), TestbedError> {
        let (machines, mut possible) = (Model::new(&self.setup).machines, Vec::new());
        for &fault in SickFault::value_variants() {
            if machines > 1 || matches!(fault, SickFault::Stalls | SickFault::FsyncHangs) {
                possible.extend((0..machines).map(|machine| Sickness { fault, machine }));
            }
        }
        if let Some(one) = chosen.iter().find(|one| !possible.contains(one)) {
            let why = format!("--sick {one} is not possible in this layout");
            return Err(TestbedError::Failed(why));
        }
        Random::new(self.seed.rotate_left(32)).shuffle(&mut possible);
        self.sicknesses = match chosen {
            [] => possible[..DRAWN].to_vec(),
            _ => chosen.to_vec(),
        };
        Ok(())
    }

    pub(super) fn sickness_list(&self) -> Option<String> {
        let names = Vec::from_iter(self.sicknesses.iter().map(ToString::to_string));
        (!names.is_empty()).then(|| names.join(","))
    }
}
