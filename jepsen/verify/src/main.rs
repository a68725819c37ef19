//! `mqverify`: see [`raftmq_verify::external`].

fn main() -> std::process::ExitCode {
    raftmq_verify::external::main()
}
