//! Conditions at a name server that stop applications. It reports them in its response to each registration.

use std::collections::BTreeMap;

use raftmq_remoting::RemotingCommand;
use raftmq_remoting::header::extra;
use raftmq_remoting::settings_text::host_and_port;

use crate::set::BrokerSet;

pub(super) struct NameServerReport {
    is_read_only: bool,
    certificate_expiry: Option<i64>,
}

impl NameServerReport {
    pub fn of(response: &RemotingCommand) -> Self {
        let expiry = response.ext.get(extra::CERTIFICATE_EXPIRY);
        Self {
            is_read_only: response.ext.contains(extra::READ_ONLY_CLUSTER),
            certificate_expiry: expiry.and_then(|seconds| seconds.parse().ok()),
        }
    }
}

impl BrokerSet {
    /// Whether some name server has no writable set of this cluster.
    pub fn has_read_only_route(&self) -> bool {
        self.registrations
            .reports
            .lock()
            .values()
            .any(|one| one.is_read_only)
    }

    /// Returns when the certificates of name servers expire, in seconds since 1970. With `--cluster`, a replica reports that of its own machine.
    pub fn name_server_certificates(&self) -> BTreeMap<String, i64> {
        let host = |addr: &str| Some(host_and_port(addr)?.0.to_owned());
        let hosts = Vec::from_iter(
            self.replica
                .role()
                .members
                .iter()
                .map(|one| host(&one.client_addr)),
        );
        let reports = self.registrations.reports.lock();
        let elsewhere = reports
            .iter()
            .filter(|(addr, _)| !self.config().register_at_members || !hosts.contains(&host(addr)));
        elsewhere
            .filter_map(|(addr, report)| Some((addr.clone(), report.certificate_expiry?)))
            .collect()
    }
}
