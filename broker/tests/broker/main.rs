//! Tests of real brokers, grouped as the source is. `harness` starts the brokers.

mod access;
mod admin;
mod attach;
mod clients;
mod config;
mod console;
mod consume;
#[path = "../../../raft/src/tests/free_port.rs"]
mod free_port;
mod grpc;
mod harness;
mod http;
mod node;
mod pairs;
#[path = "harness/process.rs"]
mod process;
mod produce;
mod registration;
mod replica;
mod retention;
mod schedule;
mod tiered;
mod transactions;
