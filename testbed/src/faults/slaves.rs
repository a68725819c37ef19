//! A master with slaves ([`Layout::MasterAndSlaves`](crate::Layout)): the operator's command that makes a slave the master.

use super::FaultyCluster;
use crate::TestbedError;
use crate::programs::Servers;
use crate::system::{blocking, run_program};

impl FaultyCluster {
    /// Whether the set is a master with one slave, which has no vote.
    pub fn is_pair(&self) -> bool {
        self.options.master_and_slaves && self.replicas() == 2
    }

    /// Runs `mqadmin electMaster -y` for a slave. If the survey shows a loss, it accepts that: the faults that promote a
    /// slave lose what only the master and its bucket had.
    ///
    /// # Errors
    /// The slave is not registered, or the command fails; the error has its output.
    pub async fn elect_master(&self, slave: usize) -> Result<(), TestbedError> {
        let Servers::RaftMq(bin_dir) = &self.options.servers else {
            return Err(TestbedError::Failed("electMaster is RaftMQ's".into()));
        };
        let info = self.admin.cluster_info().await?;
        let set = info.broker_addr_table.get(self.set());
        let mut registered = set.into_iter().flat_map(|set| &set.broker_addrs);
        let found = registered.find(|(_, addr)| **addr == self.addrs_of(0)[slave]);
        let missing = || TestbedError::Failed(format!("n{slave} is not registered"));
        let id = found.ok_or_else(missing)?.0.to_string();
        let program = bin_dir.join("mqadmin").to_string_lossy().into_owned();
        let args = [
            "electMaster",
            "-n",
            &self.namesrv,
            "-bn",
            self.set(),
            "-b",
            &id,
            "-y",
        ];
        let args = args.map(str::to_owned);
        const ACCEPT: &str = "--accept-data-loss";
        blocking(move || match run_program(&program, &args) {
            Err(refusal) if refusal.to_string().contains(ACCEPT) => {
                run_program(&program, args.iter().map(String::as_str).chain([ACCEPT]))
            }
            done => done,
        })
        .await
    }
}
