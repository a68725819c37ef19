//! RocketMQ's Java clients with their default settings, one process for each protocol (`interop/progress`). RaftMQ's own clients
//! leave a bad address sooner, and would hide a fault.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use raftmq_testbed::TestbedError;
use tokio::time::sleep;

use super::checker::{Event, EventKind};
use super::target::{SETS, Target};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../interop/progress");
/// Each protocol has a topic of its name, producers and consumer groups. A gRPC client connects to a random replica of each set,
/// so it takes more groups to meet the sick one.
const PROTOCOLS: [(&str, usize, usize); 2] = [("remoting", 2, 2), ("grpc", 3, 6)];
/// The first start also installs the clients.
const START_LIMIT: Duration = Duration::from_secs(600);
const POLL: Duration = Duration::from_secs(1);
/// The time for backlogs from the start, and for the JVM's compiler.
const WARM_UP: Duration = Duration::from_secs(10);

/// The processes and the files with their output. Dropping it ends them.
pub struct JavaClients(Vec<(Child, PathBuf)>);

impl JavaClients {
    /// Returns when every client has used every set.
    pub async fn start(
        cluster: &impl Target,
        variables: &[(&str, String)],
    ) -> Result<Self, TestbedError> {
        let (mut clients, mut expected, began) = (Self(Vec::new()), 0, Instant::now());
        for (protocol, producers, groups) in PROTOCOLS {
            if protocol == "grpc" && !cluster.has_grpc() {
                continue;
            }
            cluster.create_topic(protocol).await?;
            let log = cluster.dir().join(format!("logs/{protocol}.log"));
            let output = File::create(&log).map_err(TestbedError::io(&log))?;
            let child = Command::new(SCRIPT)
                .args([protocol, &producers.to_string(), &groups.to_string()])
                .envs(variables.iter().cloned())
                .stdin(Stdio::piped())
                .stderr(output.try_clone().map_err(TestbedError::io(&log))?)
                .stdout(output)
                .spawn();
            clients
                .0
                .push((child.map_err(TestbedError::io(SCRIPT))?, log));
            expected += (producers + groups) * SETS.len();
            while BTreeSet::from_iter(clients.events()?.iter().filter_map(Event::progress)).len()
                < expected
            {
                if began.elapsed() > START_LIMIT {
                    return Err(TestbedError::Failed(format!(
                        "the {protocol} clients do not reach all sets"
                    )));
                }
                sleep(POLL).await;
            }
        }
        sleep(WARM_UP).await;
        Ok(clients)
    }

    /// Returns all events so far. It fails if a process has ended.
    pub fn events(&mut self) -> Result<Vec<Event>, TestbedError> {
        let mut events = Vec::new();
        for (child, log) in &mut self.0 {
            if let Ok(Some(status)) = child.try_wait() {
                return Err(TestbedError::Failed(format!(
                    "clients have ended with {status}: see {}",
                    log.display()
                )));
            }
            let text = std::fs::read(&log).map_err(TestbedError::io(&log))?;
            events.extend(
                String::from_utf8_lossy(&text)
                    .split_inclusive('\n')
                    .filter_map(parse),
            );
        }
        Ok(events)
    }
}

impl Drop for JavaClients {
    fn drop(&mut self) {
        for (child, _) in &mut self.0 {
            // This closes its standard input, which ends it.
            let _ = child.wait();
        }
    }
}

/// Skips other output, and a line that is still being written.
fn parse(line: &str) -> Option<Event> {
    let (ms, client, set, kind) = match Vec::from_iter(line.strip_suffix('\n')?.split(' '))[..] {
        ["SENT", ms, client, set] => (ms, client, set, EventKind::Sent),
        ["FAILED", ms, client, ..] => (ms, client, "", EventKind::Failed),
        ["RECEIVED", ms, client, set, born_ms] => (
            ms,
            client,
            set,
            EventKind::Received {
                born_ms: born_ms.parse().ok()?,
            },
        ),
        _ => return None,
    };
    Some(Event {
        ms: ms.parse().ok()?,
        client: client.to_owned(),
        set: set.to_owned(),
        kind,
    })
}
