//! `mqstore` as a process on stores that brokers in this process have made.

use raftmq_testbed::system::free_port;

#[allow(dead_code)]
#[path = "../../../broker/tests/broker/harness.rs"]
mod harness;
#[path = "../../../admin/tests/cluster/pseudo_terminal.rs"]
mod pseudo_terminal;

mod alone;
mod backups;
mod bucket_faults;
mod bucket_restores;
mod clusters;
mod cold_messages;
mod damaged_backups;
mod former_ids;
mod generations;
mod imports;
mod kubernetes_page;
mod looks;
mod machines;
mod moved_sets;
mod old_buckets;
mod several_sets;
mod shortened;
mod surveys;
mod terminal;
mod tool;
mod voters;
mod with_bucket;
