//! Starts a [`Cluster`] with README's line, `mqbroker --cluster A,B,C --security-dir DIR`. Each machine runs a name server.

use raftmq_client::Admin;

use super::{Broker, Cluster, ClusterOptions, PORT_STEP, process_name, set_name};
use crate::error::TestbedError;
use crate::process::{Program, ServerProcess};
use crate::programs::{ServerCommand, Servers};
use crate::security::Security;

const NAME_SERVER_PORT: u16 = 9876;
const CLIENT_PORT: u16 = 10911;
/// Brokers take settings from these variables, and those of the developer's shell are meant for another cluster.
const NOT_INHERITED: [&str; 4] = ["NAMESRV_ADDR", "ROCKETMQ_HOME", "JAVA_OPT", "JAVA_OPT_EXT"];

impl Cluster {
    /// As [`Self::start`]. The machines need namespaces, because they use the default ports.
    pub(crate) fn start_with_cluster_line(
        options: ClusterOptions,
        security: &Security,
    ) -> Result<Self, TestbedError> {
        let Servers::RaftMq(bin_dir) = &options.servers else {
            return Err(TestbedError::Failed(
                "only RaftMQ's brokers have --cluster".to_owned(),
            ));
        };
        let mqbroker = bin_dir.join("mqbroker");
        if !mqbroker.is_file() {
            return Err(TestbedError::NoProgram(mqbroker));
        }
        let logs = options.dir.join("logs");
        std::fs::create_dir_all(&logs).map_err(TestbedError::io(&logs))?;
        let hosts = Vec::from_iter((0..options.replicas).map(|machine| options.host(machine)));
        let sets = Vec::from_iter((0..options.sets).map(set_name));

        let mut line = vec!["--cluster".to_owned(), hosts.join(",")];
        if sets.len() != hosts.len() {
            line.push(format!("brokerNames={}", sets.join(";")));
        }
        line.extend(
            options
                .settings
                .iter()
                .map(|(key, value)| format!("{key}={value}")),
        );

        let mut processes = Vec::new();
        for (machine, host) in hosts.iter().enumerate() {
            let name = process_name(options.layout, 0, machine);
            let mut command = ServerCommand {
                path: mqbroker.clone(),
                args: [security.broker_args(host), line.clone()].concat(),
                settings: String::new(),
            };
            let store = options.dir.join(&name).join("store");
            command
                .args
                .push(format!("storePathRootDir={}", store.display()));
            options.wrap(machine, &mut command);
            let mut env = vec!["/usr/bin/env".to_owned()];
            env.extend(NOT_INHERITED.map(|name| format!("--unset={name}")));
            command.wrap(&env);
            processes.push(ServerProcess::start(Program {
                log: logs.join(format!("{name}.log")),
                name,
                path: command.path,
                args: command.args,
            })?);
        }

        let mut brokers = Vec::new();
        for (set, port) in sets.iter().zip((CLIENT_PORT..).step_by(PORT_STEP.into())) {
            brokers.extend(hosts.iter().zip(&processes).map(|(host, process)| Broker {
                set: set.clone(),
                addr: format!("{host}:{port}"),
                process: process.clone(),
            }));
        }
        let name_servers = Vec::from_iter(
            hosts
                .iter()
                .map(|host| format!("{host}:{NAME_SERVER_PORT}")),
        );
        let client = security.access().config(&name_servers.join(";"));
        Ok(Self {
            namesrv: processes[0].clone(),
            brokers,
            options,
            admin: Admin::with_config(client.clone())?,
            client,
        })
    }
}
