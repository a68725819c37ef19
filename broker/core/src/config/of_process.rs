//! The settings that belong to a process, and not to one of the sets that it holds.

use super::Config;

/// Keys that all sets of a process have in common. `mqbroker` reads them once.
const OF_PROCESS: &[&str] = &[
    "brokerNames",
    "consoleDir",
    "consoleHost",
    "consoleNames",
    "consolePort",
    "externalListenPort",
    "grpcServerPort",
    "healthCheckEnable",
    "logDir",
    "logFormat",
    "logLevel",
    "metricsExporterType",
    "metricsPromExporterHost",
    "metricsPromExporterPort",
    "peerAuth",
    "peerSecretFile",
    "protectNameServer",
    "rack",
    "remotingListenPort",
    "serverWorkerThreads",
    "tieredStoreAddressStyle",
    "tieredStoreChecksumEnable",
    "tieredStoreCredentialsFile",
    "tieredStoreEndpoint",
    "tieredStoreRegion",
    "tieredStoreRole",
    "tieredStoreRoleEndpoint",
    "tieredStoreUrl",
    "tls.client.certPath",
    "tls.client.keyPath",
    "tls.client.trustCertPath",
    "tls.enable",
    "tls.server.certPath",
    "tls.server.keyPath",
    "tls.server.mode",
    "tls.server.need.client.auth",
    "tls.server.trustCertPath",
];

impl Config {
    /// The usual name of a setting that belongs to the process. None: it belongs to a set, or there is no such key.
    pub fn key_of_process(key: &str) -> Option<&'static str> {
        let row = Self::row(key)?;
        OF_PROCESS.contains(&row.key).then_some(row.key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_is_a_setting() {
        for key in OF_PROCESS {
            assert_eq!(Config::key_of_process(key), Some(*key));
        }
        assert_eq!(Config::key_of_process("useTLS"), Some("tls.enable"));
        assert_eq!(Config::key_of_process("flushDiskType"), None);
    }
}
