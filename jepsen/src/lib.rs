//! Tests RaftMQ, and the Java servers beside it, under faults, and checks what clients saw.
//!
//! A run starts a cluster of real processes (`raftmq_testbed::faults`). The [`nemesis`] makes faults by a plan that
//! follows from one seed. The clients of a [`workload`] write every request and its outcome into a [`history`];
//! [`value`] has its fields. Afterwards the [`checker`] reads the history as operations ([`ops`]) and compares the
//! replicas' files. Clients, history and checkers are those of `mqverify`, in `raftmq_verify`.
//!
//! [`sim`] does the same with simulated machines, and repeats a run exactly. [`hostile`] sends servers every request
//! they know, right and wrong. [`week`] runs README's cluster through faults and an operator's tasks.
//! `soak` runs it for hours under load, and `progress` with a sick machine. `witness_model` searches all states of a model of the witness.
//! [`cli`] has the commands, [`run`] one run, [`report`] its page.

pub mod checker;
pub mod cli;
mod half_messages;
pub mod hostile;
pub mod nemesis;
mod progress;
pub mod run;
mod run_dir;
mod settings_file;
pub mod sim;
mod soak;
pub mod week;
mod witness_model;
