//! The services of one broker set, without the protocols that clients speak.
//!
//! This crate is a part of `raftmq-broker`. Its public items are for that crate and for the console, and may change.
//!
//! Layers, from the top. Imports run down only:
//!
//! | layer | its job | does not know |
//! |---|---|---|
//! | [`forward`] | finds the leader or the set that gets a request | what the request means |
//! | [`admin`], [`produce`], [`retention`], [`transaction`], [`consume`], [`schedule`], [`clients`], [`access`], [`attach`] | the services: rules, each with its own state | sockets, codes, protocols |
//! | [`set`] | one replica of one broker set: its log and state, settings in force, registration | clients |
//! | [`stats`], [`filter`], [`message`], [`names`], [`config`], … | functions and state that belong to no set | the set |

pub mod access;
pub mod admin;
pub mod attach;
pub mod clients;
pub mod config;
pub mod consume;
pub mod container;
pub mod error;
pub mod failure;
pub mod filter;
pub mod forward;
pub mod message;
pub mod names;
pub mod produce;
pub mod random;
pub mod retention;
pub mod schedule;
pub mod set;
pub mod stats;
pub mod task;
pub mod transaction;
