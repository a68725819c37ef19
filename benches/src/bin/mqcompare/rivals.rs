//! The settings and processes of three Kafka nodes and of three NATS servers. Each listens on 127.0.0.1 only: for its
//! peers on one of `peer_ports`, and for clients on the port below.

use std::path::Path;
use std::time::Instant;

use raftmq_testbed::TestbedError;
use raftmq_testbed::process::{Program, ServerProcess};

use super::servers::{LOOK_EVERY, Paths, START_LIMIT};

/// All that differs from Kafka's defaults, but for addresses and paths.
const KAFKA_SETTINGS: &str = "\
process.roles=broker,controller
controller.listener.names=CONTROLLER
default.replication.factor=3
min.insync.replicas=2
auto.create.topics.enable=false
# No metrics for JMX.
metric.reporters=
# The kernel sizes the sockets' buffers, as it does for the other systems.
socket.send.buffer.bytes=-1
socket.receive.buffer.bytes=-1
replica.socket.receive.buffer.bytes=-1
# The pause during the other clusters' turns is no failure.
broker.session.timeout.ms=3600000
controller.quorum.fetch.timeout.ms=3600000
replica.lag.time.max.ms=3600000
# A deleted topic frees the disk at once.
log.initial.task.delay.ms=100
log.segment.delete.delay.ms=100
";

/// The addresses for clients, separated by commas.
pub fn client_addresses(peer_ports: &[u16]) -> String {
    joined(peer_ports, |_, port| format!("127.0.0.1:{}", port - 1))
}

fn joined(ports: &[u16], each: impl Fn(usize, u16) -> String) -> String {
    let all: Vec<_> = ports
        .iter()
        .enumerate()
        .map(|(node, port)| each(node, *port))
        .collect();
    all.join(",")
}

/// Formats the nodes' directories and starts them.
///
/// # Errors
/// A file cannot be written, or a program fails.
pub async fn start_kafka(
    paths: &Paths,
    dir: &Path,
    peer_ports: &[u16],
) -> Result<Vec<ServerProcess>, TestbedError> {
    let voters = joined(peer_ports, |node, port| format!("{node}@127.0.0.1:{port}"));
    let files = write_settings(dir, peer_ports, |node, port, data| {
        let clients = format!("PLAINTEXT://127.0.0.1:{}", port - 1);
        format!(
            "{KAFKA_SETTINGS}node.id={node}\ncontroller.quorum.voters={voters}\nlog.dirs={data}\n\
             listeners={clients},CONTROLLER://127.0.0.1:{port}\nadvertised.listeners={clients}\n"
        )
    })?;
    let format = start(paths, dir, "kafka-format", 0, &files)?;
    let deadline = Instant::now() + START_LIMIT;
    while format.ended().is_none() && Instant::now() < deadline {
        tokio::time::sleep(LOOK_EVERY).await;
    }
    if !format.ended().is_some_and(|status| status.success()) {
        format.check()?;
        let (what, seconds) = ("kafka-format did not end".to_owned(), START_LIMIT.as_secs());
        return Err(TestbedError::Timeout { what, seconds });
    }
    start_each(paths, dir, "kafka", &files)
}

/// # Errors
/// A file cannot be written, or the script cannot be run.
pub fn start_nats(
    paths: &Paths,
    dir: &Path,
    peer_ports: &[u16],
) -> Result<Vec<ServerProcess>, TestbedError> {
    let routes = joined(peer_ports, |_, port| format!("\"nats://127.0.0.1:{port}\""));
    let files = write_settings(dir, peer_ports, |node, port, data| {
        format!(
            "server_name: n{node}\nlisten: 127.0.0.1:{}\njetstream {{ store_dir: \"{data}\" }}\n\
             cluster {{ name: compare, listen: 127.0.0.1:{port}, routes: [{routes}] }}\n",
            port - 1
        )
    })?;
    start_each(paths, dir, "nats", &files)
}

/// Writes a file for each node. `text` gets the node's number, peer port and data directory.
fn write_settings(
    dir: &Path,
    peer_ports: &[u16],
    text: impl Fn(usize, u16, &str) -> String,
) -> Result<Vec<String>, TestbedError> {
    let write = |(node, port): (usize, &u16)| {
        let data = dir.join(format!("n{node}")).to_string_lossy().into_owned();
        let file = format!("{data}.conf");
        std::fs::write(&file, text(node, *port, &data)).map_err(TestbedError::io(&file))?;
        Ok(file)
    };
    peer_ports.iter().enumerate().map(write).collect()
}

fn start_each(
    paths: &Paths,
    dir: &Path,
    program: &str,
    files: &[String],
) -> Result<Vec<ServerProcess>, TestbedError> {
    let each = files.chunks(1).enumerate();
    each.map(|(node, file)| start(paths, dir, program, node, file))
        .collect()
}

fn start(
    paths: &Paths,
    dir: &Path,
    program: &str,
    node: usize,
    files: &[String],
) -> Result<ServerProcess, TestbedError> {
    let name = format!("{program}-{node}");
    let mut args = vec![dir.to_string_lossy().into_owned(), program.to_owned()];
    args.extend_from_slice(files);
    ServerProcess::start(Program {
        log: dir.join(format!("{name}.log")),
        name,
        path: paths.rivals_run.clone(),
        args,
    })
}
