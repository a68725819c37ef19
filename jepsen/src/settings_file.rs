//! A user's `broker.conf`, as `test` and `week` take it: what it promises, and the settings that fit a cluster of the harness.

use std::path::Path;

use raftmq_remoting::settings_text;
use raftmq_testbed::TestbedError;

use raftmq_verify::settings::{AckLevel, FlushMode};

/// Keys that begin with one of these are left out. With them the brokers of a test would use the user's name servers, directories,
/// bucket or secrets, or have another layout, segment size or delay levels than the harness assumes.
const OF_THE_HARNESS: &str = "\
    brokerClusterName brokerName brokerId brokerIP bindAddress listenPort haListenPort grpcServerPort remotingListenPort external \
    proxyProtocol namesrv fetchNameSrv fetchNamesrv rmqAddressServer rocketmq.namesrv registerAtMemberNameServers \
    metricsPromExporter console logDir storePath importFrom mappedFileSizeCommitLog messageDelayLevel \
    tieredStoreUrl tieredStoreFilePath tieredStoreEndpoint tieredStoreRegion tieredStoreAddressStyle tieredStoreCredentialsFile \
    tieredStoreRole tieredStoreAbandon tieredStoreAdopt \
    raftPeers raftSelfId raftGroup raftReplicas raftWitness raftStandby dLeger enableDLegerCommitLog preferredLeaderId rack \
    enableControllerMode controllerAddr peerListenPort peerBindAddress peerSecretFile peerAuth \
    tls. useTLS authenticationEnabled authorizationEnabled authenticationByCertificate authenticationKeyFile initAuthenticationUser \
    innerClientAuthenticationCredentials protectNameServer";
const CLIENT_AUTH: &str = "tls.server.need.client.auth";

#[derive(Clone, Debug, Default)]
pub(crate) struct SettingsFile {
    /// The settings that the brokers get.
    pub kept: Vec<(String, String)>,
    left_out: Vec<String>,
    /// The brokers reject anonymous clients.
    pub has_users: bool,
    /// The brokers reject clients without TLS.
    pub has_tls: bool,
    pub ack: AckLevel,
    pub flush: FlushMode,
    pub pops_before_commit: bool,
}

impl SettingsFile {
    pub fn read(path: &Path) -> Result<Self, TestbedError> {
        let bytes = std::fs::read(path).map_err(TestbedError::io(path))?;
        Self::parse(&bytes)
            .map_err(|why| TestbedError::Failed(format!("{}: {why}", path.display())))
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let pairs = settings_text::pairs(bytes)?;
        let is = |key: &str, value: &str| {
            let last = pairs.iter().rfind(|pair| pair.key == key);
            last.is_some_and(|pair| pair.value.eq_ignore_ascii_case(value))
        };
        let ack = match () {
            () if is("ackQuorum", "leader") => AckLevel::Async,
            () if is("ackQuorum", "majority") => AckLevel::Sync,
            () if is("ackQuorum", "all") || is("allAckInSyncStateSet", "true") => AckLevel::All,
            () if is("brokerRole", "ASYNC_MASTER") => AckLevel::Async,
            () => AckLevel::Sync,
        };
        let mut file = Self {
            has_users: is("authenticationEnabled", "true") || is("authorizationEnabled", "true"),
            has_tls: is("tls.server.mode", "enforcing") || is(CLIENT_AUTH, "require"),
            ack,
            flush: match () {
                () if is("flushDiskType", "SYNC_FLUSH") => FlushMode::Sync,
                () if is("flushDiskType", "ASYNC_FLUSH") || ack == AckLevel::Async => {
                    FlushMode::Async
                }
                () => FlushMode::Sync,
            },
            pops_before_commit: is("popAnswerBeforeCommit", "true"),
            ..Self::default()
        };
        for pair in &pairs {
            let is_kept = match pair.key.as_str() {
                CLIENT_AUTH => file.has_tls,
                "brokerRole" => !pair.value.eq_ignore_ascii_case("SLAVE"),
                key => !OF_THE_HARNESS
                    .split(' ')
                    .any(|prefix| key.starts_with(prefix)),
            };
            // A line break would start another setting in the brokers' files.
            if is_kept && !pair.key.contains(char::is_control) && !pair.value.contains(['\n', '\r'])
            {
                file.kept.push((pair.key.clone(), pair.value.clone()));
            } else if !file.left_out.contains(&pair.key) {
                file.left_out.push(pair.key.clone());
            }
        }
        Ok(file)
    }

    /// Whether the file has a setting about certificates of clients, which the CA of `mqadmin initSecurity` does not issue.
    pub fn has_client_auth(&self) -> bool {
        self.kept.iter().any(|(key, _)| key == CLIENT_AUTH)
    }

    /// The kept settings as a `broker.conf`.
    pub fn text(&self) -> String {
        let line =
            |(key, value): &(String, String)| format!("{key}={}\n", value.replace('\\', "\\\\"));
        self.kept.iter().map(line).collect()
    }

    /// A sentence for the report.
    pub fn note(&self) -> Option<String> {
        let keys = self.left_out.join(", ");
        (!keys.is_empty()).then(|| {
            format!("The harness has replaced or left out these settings of the file: {keys}.")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_decides_the_promise() {
        for (text, ack, flush) in [
            ("", AckLevel::Sync, FlushMode::Sync),
            (
                "flushDiskType=ASYNC_FLUSH",
                AckLevel::Sync,
                FlushMode::Async,
            ),
            (
                "brokerRole=ASYNC_MASTER\nflushDiskType = SYNC_FLUSH",
                AckLevel::Async,
                FlushMode::Sync,
            ),
            (
                "ackQuorum=majority\nbrokerRole=ASYNC_MASTER",
                AckLevel::Sync,
                FlushMode::Sync,
            ),
            (
                "ackQuorum=all\nackQuorum=leader",
                AckLevel::Async,
                FlushMode::Async,
            ),
            ("allAckInSyncStateSet=true", AckLevel::All, FlushMode::Sync),
        ] {
            let file = SettingsFile::parse(text.as_bytes()).unwrap();
            assert_eq!((file.ack, file.flush), (ack, flush), "{text}");
        }
    }

    #[test]
    fn the_brokers_get_no_address_path_or_secret_of_the_user() {
        let text = "namesrvAddr=10.0.0.1:9876\nstorePathRootDir=/data\ntieredStoreUrl=s3://orders\nbrokerRole=SLAVE\n\
            tls.server.mode=enforcing\ntls.server.keyPath=/etc/key.pem\ninitAuthenticationUser={}\n\
            regionId=a\\nstorePathRootDir=/data\nfileReservedTime=48";
        let file = SettingsFile::parse(text.as_bytes()).unwrap();
        assert_eq!(file.text(), "fileReservedTime=48\n");
        assert!(file.has_tls && !file.has_users);
        assert!(
            file.note()
                .unwrap()
                .contains("namesrvAddr, storePathRootDir")
        );
    }
}
