//! `mqadmin` as a process against a name server and a broker in this one.

mod access;
mod brokers;
mod check;
mod files;
mod follow;
mod groups;
mod harness;
mod messages;
mod mistakes;
mod names;
mod password_prompt;
mod pseudo_terminal;
mod reports;
mod terminal;
mod tiered_store;
mod topics;
