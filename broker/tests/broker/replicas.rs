//! The path under which the tests of `mqstore` include the harness's [`Cluster`].

pub use crate::harness::Cluster;
