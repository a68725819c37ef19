//! Tests of the replica as a whole, in one process: real stores in temporary directories, real peer ports.

mod cluster;
mod conformance;
mod earlier_log;
mod emptied;
mod failing_files;
mod former_port;
mod free_port;
mod full_disk;
mod hostile_peers;
mod invariants;
mod late_apply;
mod lease;
mod membership;
mod offset_jumps;
mod older_leader;
mod pair;
mod peer_secret;
mod reserved_ports;
mod restarted_leader;
mod several_sets;
mod sharp_edges;
mod slow_connections;
mod storage;
mod support;
mod versions;
mod waiting_room;
