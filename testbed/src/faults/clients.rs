//! How clients and tools reach a cluster.

use std::process::{Command, Stdio};

use super::FaultyCluster;
use crate::TestbedError;
use crate::access::ClientAccess;
use crate::programs::Servers;
use crate::security::Security;
use crate::system::blocking;

impl FaultyCluster {
    /// The super user and the CA, if the cluster has them.
    pub fn access(&self) -> ClientAccess {
        self.security
            .as_ref()
            .map(Security::access)
            .cloned()
            .unwrap_or_default()
    }

    /// The environment variables of `mqadmin` and the other tools.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        let mut variables = vec![("NAMESRV_ADDR", self.namesrv_addr())];
        variables.extend(self.security.iter().flat_map(Security::environment));
        variables
    }

    /// Runs `mqadmin` with these arguments, separated by blanks, and returns its stdout.
    ///
    /// # Errors
    /// It fails; the error has its output.
    pub async fn mqadmin(&self, args: &str) -> Result<String, TestbedError> {
        let Servers::RaftMq(bin_dir) = &self.options.servers else {
            return Err(TestbedError::Failed(
                "the Java servers come without mqadmin".to_owned(),
            ));
        };
        let program = bin_dir.join("mqadmin");
        let mut command = Command::new(&program);
        command
            .args(args.split(' '))
            .env_clear()
            .envs(self.environment())
            .stdin(Stdio::null());
        let output = blocking(move || command.output().map_err(TestbedError::io(program))).await?;
        let [stdout, stderr] =
            [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        match output.status.success() {
            true => Ok(stdout.into_owned()),
            false => Err(TestbedError::Failed(format!(
                "mqadmin {args}: {stdout}{}",
                stderr.trim()
            ))),
        }
    }
}
