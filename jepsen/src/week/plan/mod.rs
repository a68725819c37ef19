//! The cluster of a week, its steps and their machines. They follow from the seed.

pub(crate) mod everyday;
pub(crate) mod model;
pub(crate) mod setup;
pub(crate) mod shrink;
pub(crate) mod sickness;
mod step;

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use clap::ValueEnum;
use raftmq_testbed::TestbedError;
use raftmq_testbed::random::Random;

use crate::settings_file::SettingsFile;

use everyday::EverydayStep;
use model::Model;
use setup::Setup;
use sickness::Sickness;
pub(crate) use step::Kind;
pub use step::Step;

/// The machines in the list of `--cluster`. A fourth one comes with [`Step::MoveSets`] or [`Step::Evict`].
pub const FOUNDERS: usize = 3;
pub(crate) const SETS: [&str; 3] = ["broker-a", "broker-b", "broker-c"];
pub(crate) const ADDED_SET: &str = "broker-d";
/// The number of steps that a seed chooses.
const STEPS: usize = 8;
/// The slow groups work after this share of the steps. Otherwise their backlog is there during the next step, too.
const SLOW_GROUPS_WORK: f64 = 0.3;
/// A fault strikes during this share of the commands.
const INTERRUPTED: f64 = 0.5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedStep {
    pub step: Step,
    /// The machine that the step hits or begins with.
    pub machine: usize,
    /// The slow groups consume for some seconds after this step.
    pub slow_groups_work: bool,
    /// A fault that strikes during the step, and its machine.
    pub during: Option<(Step, usize)>,
}

impl fmt::Display for PlannedStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.step, self.machine)?;
        if let Some((fault, machine)) = self.during {
            write!(f, "+{fault}@{machine}")?;
        }
        f.write_str(if self.slow_groups_work { ":slow" } else { "" })
    }
}

/// An item of `--steps`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ChosenStep {
    /// The seed decides the rest.
    Name(Step),
    /// As a plan prints it.
    Exact(PlannedStep),
}

impl FromStr for ChosenStep {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = |name: &str| {
            let all = joined(Step::value_variants());
            <Step as ValueEnum>::from_str(name, false)
                .map_err(|_| format!("{name} is none of {all}"))
        };
        if !text.contains('@') {
            return name(text).map(Self::Name);
        }
        let with_machine = |text: &str| {
            let parts = text.split_once('@');
            match parts.and_then(|(step, machine)| Some((step, machine.parse().ok()?))) {
                Some((step, machine)) => Ok((name(step)?, machine)),
                None => Err(format!("{text} is not STEP@MACHINE")),
            }
        };
        let without_suffix = text.strip_suffix(":slow");
        let mut parts = without_suffix.unwrap_or(text).splitn(2, '+');
        let (step, machine) = with_machine(parts.next().unwrap_or_default())?;
        Ok(Self::Exact(PlannedStep {
            step,
            machine,
            slow_groups_work: without_suffix.is_some(),
            during: parts.next().map(with_machine).transpose()?,
        }))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    pub seed: u64,
    pub steps: Vec<PlannedStep>,
    /// A plan has either these or `steps`.
    pub(crate) everyday: Vec<EverydayStep>,
    /// One precedes each step that begins on a healthy cluster. The rest follow the last step.
    pub(crate) sicknesses: Vec<Sickness>,
    pub(crate) setup: Setup,
    /// A `broker.conf` of the user's, for all brokers.
    pub(crate) settings_file: Option<PathBuf>,
    /// The brokers begin with the binary in this directory, and are upgraded before the first step.
    pub(crate) old_bin_dir: Option<PathBuf>,
}

impl Plan {
    /// The plan of a seed. With `chosen` steps the cluster is README's, and the seed only decides the rest.
    ///
    /// # Errors
    /// A chosen step is not possible after the ones before it.
    pub fn new(seed: u64, chosen: &[Step]) -> Result<Self, TestbedError> {
        let chosen = Vec::from_iter(chosen.iter().copied().map(ChosenStep::Name));
        Self::with(seed, None, &chosen)
    }

    /// As [`Self::new`], for any setup.
    pub(crate) fn with(
        seed: u64,
        setup: Option<Setup>,
        chosen: &[ChosenStep],
    ) -> Result<Self, TestbedError> {
        let mut random = Random::new(seed);
        let setup = setup.unwrap_or_else(|| match chosen {
            [] => Setup::draw(seed, &mut random),
            _ => Setup::default(),
        });
        for &feature in &setup.features {
            if let Some(why) = setup.obstacle(feature) {
                let name = name_of(&feature);
                return Err(TestbedError::Failed(format!("--with {name}: {why}")));
            }
        }
        let (mut model, mut steps) = (Model::new(&setup), Vec::new());
        for n in 0..if chosen.is_empty() {
            STEPS
        } else {
            chosen.len()
        } {
            let planned = match chosen.get(n) {
                None => Some(draw(&model, &mut random)),
                Some(ChosenStep::Name(step)) => place(*step, &model, &mut random),
                Some(ChosenStep::Exact(planned)) => Some(*planned).filter(|p| model.allows(p)),
            };
            let why = || format!("step {} of --steps is not possible in this state", n + 1);
            let planned = planned.ok_or_else(|| TestbedError::Failed(why()))?;
            model.apply(&planned);
            steps.push(planned);
        }
        Ok(Self {
            seed,
            steps,
            everyday: Vec::new(),
            sicknesses: Vec::new(),
            setup,
            settings_file: None,
            old_bin_dir: None,
        })
    }

    /// How many of these steps the plan has.
    pub fn count(&self, steps: &[Step]) -> usize {
        let planned = self.steps.iter();
        planned.filter(|one| steps.contains(&one.step)).count()
    }

    /// The flags of `week` that give this plan.
    pub(crate) fn flags(&self) -> Vec<String> {
        let mut flags = vec![
            format!("--seed={}", self.seed),
            format!("--layout={}", name_of(&self.setup.layout)),
            format!("--{}={}", self.step_flag(), self.step_list()),
        ];
        if !self.setup.features.is_empty() {
            flags.push(format!("--with={}", joined(&self.setup.features)));
        }
        flags.extend(self.sickness_list().map(|list| format!("--sick={list}")));
        let file = self.settings_file.iter();
        flags.extend(file.map(|file| format!("--settings={}", file.display())));
        let old = self.old_bin_dir.iter();
        flags.extend(old.map(|dir| format!("--old-bin-dir={}", dir.display())));
        flags
    }

    pub(crate) fn read_settings_file(&self) -> Result<Option<SettingsFile>, TestbedError> {
        self.settings_file
            .as_deref()
            .map(SettingsFile::read)
            .transpose()
    }

    fn step_list(&self) -> String {
        let steps = self.steps.iter().map(ToString::to_string);
        let steps = steps.chain(self.everyday.iter().map(ToString::to_string));
        Vec::from_iter(steps).join(",")
    }

    fn step_flag(&self) -> &str {
        if self.is_everyday() {
            "everyday"
        } else {
            "steps"
        }
    }

    pub(crate) fn is_everyday(&self) -> bool {
        !self.everyday.is_empty()
    }

    fn has_steps(&self) -> bool {
        self.is_everyday() || !self.steps.is_empty()
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (layout, with) = (name_of(&self.setup.layout), joined(&self.setup.features));
        let (seed, flag, steps) = (self.seed, self.step_flag(), self.step_list());
        write!(f, "seed={seed} {flag}={steps} layout={layout} with={with}")?;
        self.sickness_list()
            .map_or(Ok(()), |list| write!(f, " sick={list}"))
    }
}

fn name_of(value: &impl ValueEnum) -> String {
    let value = value.to_possible_value();
    value.map_or_else(String::new, |value| value.get_name().to_owned())
}

fn joined<'a, T: ValueEnum + 'a>(values: impl IntoIterator<Item = &'a T>) -> String {
    Vec::from_iter(values.into_iter().map(name_of)).join(",")
}

/// Draws the kind of the next step first, so that the many commands do not crowd out the few recoveries. Most faults of the product
/// have needed a recovery on a cluster that was degraded already.
fn draw(model: &Model, random: &mut Random) -> PlannedStep {
    use Kind::{Command, Fault, LastingFault, Procedure, Recovery};
    let weights = match model.is_degraded() {
        false => [
            (LastingFault, 8),
            (Fault, 4),
            (Command, 4),
            (Procedure, 3),
            (Recovery, 1),
        ],
        true => [
            (LastingFault, 1),
            (Fault, 4),
            (Command, 4),
            (Procedure, 3),
            (Recovery, 8),
        ],
    };
    let kinds = weights.map(|(kind, weight)| vec![kind; weight]).concat();
    loop {
        let kind = kinds[random.below(kinds.len())];
        let all = Step::value_variants().iter();
        // Steps of other layouts stay out of the shuffle, so that they change no seed's plan.
        let of_kind = all.filter(|step| step.kind() == kind && model.fits_layout(**step));
        let mut steps = Vec::from_iter(of_kind.flat_map(|step| vec![*step; step.weight()]));
        random.shuffle(&mut steps);
        let Some(mut planned) = steps.iter().find_map(|step| place(*step, model, random)) else {
            continue;
        };
        if kind == Command && random.chance(INTERRUPTED) {
            let fault = Step::INTERRUPTIONS[random.below(Step::INTERRUPTIONS.len())];
            let during = Some((fault, random.below(model.machines)));
            let interrupted = PlannedStep { during, ..planned };
            if model.allows(&interrupted) {
                planned = interrupted;
            }
        }
        return planned;
    }
}

/// Chooses a machine for a step. None: the step is not possible.
fn place(step: Step, model: &Model, random: &mut Random) -> Option<PlannedStep> {
    let slow_groups_work = random.chance(SLOW_GROUPS_WORK);
    let on = |machine| PlannedStep {
        step,
        machine,
        slow_groups_work,
        during: None,
    };
    // The machine with a lasting fault is as likely as all others together.
    let faulty = model.lasting.map(|(_, machine)| machine);
    let machines = (0..model.machines).chain(faulty.into_iter().cycle().take(model.machines));
    let possible = Vec::from_iter(machines.map(on).filter(|one| model.allows(one)));
    random.choose(&possible).copied()
}

/// The steps that are possible in this order.
fn allowed_steps(setup: &Setup, steps: impl Iterator<Item = PlannedStep>) -> Vec<PlannedStep> {
    let mut model = Model::new(setup);
    let allowed = steps.filter(|planned| {
        let is_allowed = model.allows(planned);
        if is_allowed {
            model.apply(planned);
        }
        is_allowed
    });
    allowed.collect()
}

#[cfg(test)]
mod tests;
