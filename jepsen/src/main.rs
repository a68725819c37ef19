//! The program `raftmq-jepsen`.

use std::process::ExitCode;

// The soak judges this process's memory too, and glibc's allocator keeps more and more of the S3 mock's freed buffers.
raftmq_server::allocator!();

fn main() -> ExitCode {
    raftmq_jepsen::cli::main()
}
