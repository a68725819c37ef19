//! Replicas that start, join, lead and follow.

mod cluster;
mod cut_off_leader;
mod first_leaders;
mod joining;
pub mod late_joiners;
mod restart;
mod self_founding;
