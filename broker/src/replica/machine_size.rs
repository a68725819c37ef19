//! Bounds that grow with the machine. Those for a small machine would cap the throughput of a large one.

use raftmq_raft::environment::process::ENTRIES_IN_FLIGHT;
use raftmq_remoting::budget::INBOUND_BYTES;

/// The smallest bounds suffice for this number of processors.
const PROCESSORS_PER_STEP: usize = 8;
/// The memory for client connections grows by this factor at most.
const MAX_REQUEST_STEPS: usize = 8;
/// It grows only up to this fraction of the memory that the process may use.
const REQUESTS_DIVISOR: usize = 16;
/// The entries in flight grow by this factor at most. Full entries then reach the bound on their bytes.
const MAX_ENTRY_STEPS: usize = 4;

/// The resources that the process may use.
#[derive(Clone, Copy)]
pub struct MachineSize {
    pub processors: usize,
    /// Bytes.
    pub memory: usize,
}

impl MachineSize {
    /// Reads the limits of this process, which may be those of its container.
    pub fn of_process() -> Self {
        let memory = raftmq_server::limits::memory_bytes();
        Self {
            processors: std::thread::available_parallelism().map_or(1, usize::from),
            memory: usize::try_from(memory).unwrap_or(usize::MAX),
        }
    }

    /// Bytes that all client connections may hold together.
    pub fn request_memory(self) -> usize {
        let wanted = INBOUND_BYTES * self.steps(MAX_REQUEST_STEPS);
        wanted
            .min(self.memory / REQUESTS_DIVISOR)
            .max(INBOUND_BYTES)
    }

    /// Entries that a leader may have in flight. They limit its bytes for each round trip to a follower.
    pub fn entries_in_flight(self) -> usize {
        ENTRIES_IN_FLIGHT * self.steps(MAX_ENTRY_STEPS)
    }

    fn steps(self, most: usize) -> usize {
        (self.processors / PROCESSORS_PER_STEP).clamp(1, most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_grow_with_the_processors_and_stay_within_the_memory() {
        let bounds = |processors, gib: usize| {
            let memory = gib << 30;
            let machine = MachineSize { processors, memory };
            (machine.request_memory() >> 20, machine.entries_in_flight())
        };
        assert_eq!(bounds(1, 1), (96, 4));
        assert_eq!(bounds(15, 512), (96, 4));
        assert_eq!(bounds(16, 64), (192, 8));
        assert_eq!(bounds(64, 256), (768, 16));
        assert_eq!(bounds(256, 1024), (768, 16));
        // A container with a limit on its memory alone sees all processors of its host.
        assert_eq!(bounds(64, 1), (96, 16));
        assert_eq!(bounds(64, 4), (256, 16));
    }
}
