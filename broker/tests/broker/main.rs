//! A real broker of one replica, driven through the remoting client. One file a behaviour.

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
mod produce;
mod registration;
mod replica;
mod replicas;
mod retention;
mod schedule;
mod tiered;
mod transactions;
