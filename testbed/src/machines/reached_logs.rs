//! A machine's process has an empty environment, so it needs help to record for `scripts/unreached-logs`.

use std::path::Path;

use super::Machines;
use crate::TestbedError;

const VARIABLE: &str = "RAFTMQ_REACHED_LOGS";

impl Machines {
    /// As [`Self::start`]. If this process records the warnings and errors that it reaches, the program does so, too.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub fn start_recording(
        &mut self,
        machine: usize,
        program: &Path,
        args: &[String],
    ) -> Result<(), TestbedError> {
        let Ok(record) = std::env::var(VARIABLE) else {
            return self.start(machine, program, args);
        };
        let before = [
            format!("{VARIABLE}={record}"),
            program.display().to_string(),
        ];
        self.start(
            machine,
            Path::new("/usr/bin/env"),
            &[&before, args].concat(),
        )
    }
}
