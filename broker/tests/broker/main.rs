//! Tests of real brokers, grouped as the source is. `harness` starts the brokers.

use raftmq_testbed::system::free_port;

mod access;
mod admin;
mod attach;
mod clients;
mod config;
mod console;
mod consume;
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
mod round_trips;
mod schedule;
mod tiered;
mod transactions;
