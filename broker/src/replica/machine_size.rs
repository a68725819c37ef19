//! Bounds that grow with the machine. Those for a small machine would cap the throughput of a large one.

use raftmq_remoting::budget::INBOUND_BYTES;

/// The smallest bounds suffice for this number of processors.
const PROCESSORS_PER_STEP: usize = 8;
/// The memory for client connections grows by this factor at most.
const MAX_REQUEST_STEPS: usize = 8;
/// It grows only up to this fraction of the memory that the process may use.
const REQUESTS_DIVISOR: usize = 16;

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
        let steps = (self.processors / PROCESSORS_PER_STEP).clamp(1, MAX_REQUEST_STEPS);
        (INBOUND_BYTES * steps)
            .min(self.memory / REQUESTS_DIVISOR)
            .max(INBOUND_BYTES)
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
            machine.request_memory() >> 20
        };
        assert_eq!(bounds(1, 1), 96);
        assert_eq!(bounds(15, 512), 96);
        assert_eq!(bounds(16, 64), 192);
        assert_eq!(bounds(64, 256), 768);
        assert_eq!(bounds(256, 1024), 768);
        // A container with a limit on its memory alone sees all processors of its host.
        assert_eq!(bounds(64, 1), 96);
        assert_eq!(bounds(64, 4), 256);
    }
}
