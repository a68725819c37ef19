//! Parts that several benchmarks use.
//!
//! - [`local`] opens and fills a store without a broker; [`feed`] makes its messages.
//! - [`page_cache`] drops files from memory, so that the next reader reads the disk.
//! - [`alarm`] is a timer exact to some ten microseconds; [`samples`] computes percentiles of a few dozen times.
//! - [`interval`] computes confidence intervals; [`page`] has the tables and charts of the HTML pages.
//! - [`modes`] has the samples, figures and tables of a comparison of replication modes.
//! - [`access`] reads the user and TLS settings of a load, and explains a refusal.
//! - [`prepare`] creates the topics and groups of a load, and leaves existing ones alone.
//! - [`scale`] is the format of the results of `mqscale`.
//!
//! Clusters of real processes and their load are in `raftmq-testbed`.

pub mod access;
pub mod alarm;
mod error;
pub mod feed;
pub mod interval;
pub mod local;
pub mod modes;
pub mod page;
pub mod page_cache;
pub mod prepare;
pub mod samples;
pub mod scale;

pub use error::BenchError;

// Only the micro-benchmarks use it, so cargo would warn of an unused dependency. Cargo.toml says why it is no dev-dependency.
use criterion as _;
