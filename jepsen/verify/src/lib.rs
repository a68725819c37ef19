//! Checks a cluster by what its clients see.
//!
//! The clients of a [`workload`] write every request and its outcome into a [`history`]; [`value`] has its fields.
//! Afterwards the [`checker`] reads the history as operations ([`ops`]), and the [`report`] explains its verdict.
//! `raftmq-jepsen` does this with clusters that it starts, and [`external`], which is `mqverify`, with any running cluster.

pub mod checker;
pub mod edn;
pub mod external;
pub mod history;
pub mod ops;
pub mod report;
pub mod settings;
pub mod value;
pub mod workload;
