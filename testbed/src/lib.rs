//! What benchmarks and fault tests share: clusters of real processes on this machine.
//!
//! - [`machines`] are bare machines with addresses, names and disks, for a test that starts the programs itself.
//! - [`faults`] starts one broker set whose network, disks, clocks, files and members can be made to fail.
//!   [`faults::production`] starts the cluster that users run: three machines, 1 ms apart, with users and TLS. Begin there.
//! - [`cluster`] starts a name server and broker sets and waits until they serve. With [`cluster::loopback`] a test
//!   chooses each broker's command line.
//! - [`load`] sends and receives messages and counts what is lost; it also measures how long a set takes no writes.
//! - [`netns`] gives each broker a network namespace whose links can be cut.
//! - [`programs`] knows the server programs and their settings; [`process`] runs one of them.
//! - [`security`] creates a cluster's secrets, user and certificates; clients connect with its [`access`].
//! - [`s3_mock`] is an S3 server whose faults can be switched while it runs.
//! - [`chart`] draws measurements as SVG.
//!
//! Modules import downwards in this order only.

pub mod access;
pub mod chart;
pub mod cluster;
mod error;
pub mod faults;
pub mod load;
pub mod machines;
pub mod netns;
pub mod proc_stat;
pub mod process;
pub mod programs;
pub mod random;
pub mod s3_mock;
pub mod security;
pub mod stop;
pub mod system;

pub use cluster::{Cluster, ClusterOptions, Layout};
pub use error::TestbedError;
