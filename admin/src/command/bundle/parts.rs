//! The files in the archive.

use std::collections::BTreeMap;

use raftmq_client::{Admin, ClientError};
use raftmq_remoting::clock::machine_ms;
use serde::Serialize;

use super::metrics;
use crate::command::check;
use crate::sets::{BrokerSet, told};
use crate::{brokers, output, times};

/// The files by name, and what could not be had.
pub struct Parts {
    pub files: BTreeMap<String, String>,
    pub missing: Vec<String>,
    /// Seconds since 1970.
    pub taken_at_s: u64,
}

impl Parts {
    /// Asks everything that is registered.
    pub async fn gather(admin: &Admin, cluster: Option<&str>) -> Self {
        let mut parts = Self {
            files: BTreeMap::new(),
            missing: Vec::new(),
            taken_at_s: u64::try_from(machine_ms() / 1000).unwrap_or_default(),
        };
        let findings = check::all(admin, cluster).await;
        parts.add("check.txt", check::render(&findings));
        for addr in admin.name_servers() {
            let name = format!("name-servers/{}", file_name(addr));
            let settings = admin.name_server_config_at(addr).await;
            parts.take(&format!("{name}/settings.txt"), settings.map(lines));
            // A name server gives its log to nobody.
            parts.add(&format!("{name}/log.txt"), format!("A built-in name server logs with its broker. For mqnamesrv or a witness, take the log from the machine of {addr}.\n"));
            let known = admin.cluster_info_at(addr).await;
            parts.take(&format!("{name}/brokers.json"), known.map(json));
        }
        match brokers::registered(admin, cluster).await {
            Ok(sets) => {
                for set in &sets {
                    parts.add_set(admin, set).await;
                }
            }
            Err(e) => parts.missing.push(format!("brokers: {e:#}")),
        }
        parts
    }

    async fn add_set(&mut self, admin: &Admin, set: &BrokerSet) {
        for addr in &set.addrs {
            let name = format!("brokers/{}-{}", set.name, file_name(addr));
            // Each replica has a view of its own, and they may differ.
            let status = admin.raft_status(addr).await;
            let is_silent = matches!(status, Err(ClientError::NotSent { .. }));
            self.take(&format!("{name}/raftStatus.json"), status.map(json));
            if is_silent {
                continue;
            }
            let figures = admin.runtime_info(addr).await;
            self.take(&format!("{name}/brokerStatus.txt"), figures.map(lines));
            let process = admin.process_status(addr).await;
            self.take(&format!("{name}/process.json"), process.map(json));
            self.take(&format!("{name}/log.txt"), admin.recent_log(addr).await);
            let settings = admin.broker_config(addr).await;
            if let Ok(settings) = &settings {
                match metrics::fetch(addr, settings).await {
                    Ok(text) => self.add(&format!("{name}/metrics.txt"), text),
                    Err(e) => self.missing.push(format!("{name}/metrics.txt: {e:#}")),
                }
            }
            self.take(&format!("{name}/settings.txt"), settings.map(lines));
        }
    }

    fn add(&mut self, name: &str, text: String) {
        self.files.insert(name.to_owned(), text);
    }

    fn take(&mut self, name: &str, found: Result<String, ClientError>) {
        match found {
            Ok(text) => self.add(name, text),
            Err(e) => self.missing.push(format!("{name}: {}", told(&e))),
        }
    }

    /// The first file.
    pub fn readme(&self) -> String {
        let time = times::to_the_second(machine_ms());
        let version = raftmq_remoting::program_version!();
        let mut text = format!(
            "Collected by `mqadmin bundle` ({version}) on {time}.\n\
             It contains no messages and no passwords. It does contain addresses and the names of topics and groups.\n"
        );
        if !self.missing.is_empty() {
            text.push_str("\nMissing:\n");
            text.extend(self.missing.iter().map(|what| format!("- {what}\n")));
        }
        text
    }
}

/// A name for a file, without what has a meaning in a path.
fn file_name(text: &str) -> String {
    let plain = |c: char| match c.is_ascii_alphanumeric() || "-_.".contains(c) {
        true => c,
        false => '_',
    };
    text.chars().map(plain).collect()
}

fn lines(settings: BTreeMap<String, String>) -> String {
    let lines = settings.iter();
    lines
        .map(|(key, value)| format!("{key}={value}\n"))
        .collect()
}

fn json(found: impl Serialize) -> String {
    output::pretty(&found)
}
