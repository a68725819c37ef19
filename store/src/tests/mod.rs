//! The store as a whole against a model, on a simulated disk ([`crate::testing::SimFs`]).
//!
//! `world` runs random histories. `crash` ends them at any point, also at every single operation, and once more during
//! recovery. `rot` damages each kind of file, `disk` simulates realistic failures of a disk, `install` interrupts the
//! installation of a snapshot, `imports` takes over the log of another broker. Then everything derived is compared with what the log implies (`reference`). The control
//! is a disk that ignores fsync: the tests must detect it.

mod crash;
mod disk;
mod earlier_log;
mod failing_files;
mod full;
mod imports;
mod inner_batches;
mod install;
mod many_timers;
mod reference;
mod repair;
mod rot;
mod unreadable_rows;
mod waiting_kv;
pub mod world;
