//! Every setting of the name server, sorted by key.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use raftmq_remoting::tls::{ClientCertificates, TlsMode};
use raftmq_server::account::Account;
use raftmq_server::logging::{LogFormat, LogLevel};

raftmq_server::settings! {
    /// All settings, with the defaults of a name server that was given no file.
    #[derive(Clone, Debug, PartialEq)]
    pub struct NamesrvConfig;

    /// Local address of the port.
    bind_address: IpAddr = "bindAddress", IpAddr::V4(Ipv4Addr::UNSPECIFIED);
    /// Keys that UPDATE_NAMESRV_CONFIG must not change, joined with `;`.
    config_black_list: String = "configBlackList", "configBlackList;configStorePath;kvConfigPath".to_owned();
    /// The settings file. Only shown.
    config_store_path: PathBuf = "configStorePath", home().join("namesrv/namesrv.properties");
    /// With `enableControllerInNamesrv`: entries `ID-host:port` separated by `;`. The witness listens at the port of its own entry, or at 9878.
    controller_peers: String = "controllerDLegerPeers", String::new();
    /// The id of that entry.
    controller_self_id: String = "controllerDLegerSelfId", "n0".to_owned();
    /// The witness keeps its file in a directory `witness-PORT` below this one.
    controller_store_path: PathBuf = "controllerStorePath", home().join("controller");
    /// Whether a topic loses its queues at a set when the master no longer registers it.
    @live delete_topic_with_broker_registration: bool = "deleteTopicWithBrokerRegistration", false;
    /// Whether GET_ALL_TOPIC_LIST_FROM_NAMESERVER is answered.
    @live enable_all_topic_list: bool = "enableAllTopicList", true;
    /// Whether this process also runs a [witness](layouts.md#two-replicas-and-a-witness).
    enable_controller: bool = "enableControllerInNamesrv", false;
    /// Whether the lists of topics by cluster, of system topics and of unit topics are answered.
    @live enable_topic_list: bool = "enableTopicList", true;
    /// The user that signs the requests of brokers and administrators that change something here: `{"accessKey":"…","secretKey":"…"}`. Empty:
    /// everybody may change everything.
    inner_client: Account = "innerClientAuthenticationCredentials", Account::default();
    /// File of the key-value configuration.
    kv_config_path: PathBuf = "kvConfigPath", home().join("namesrv/kvConfig.json");
    /// Port for brokers and clients. 0 lets the system choose.
    listen_port: u16 = "listenPort", 9876, 0..=65_535;
    /// Folder of the log files. Empty: the log goes to stderr, with a copy in `~/logs/rocketmqlogs`.
    log_dir: String = "logDir", String::new();
    /// `text`, or `json` for one object in each line.
    log_format: LogFormat = "logFormat", LogFormat::Text;
    /// Log level: `error`, `warn` or `info`. Empty: the variable RUST_LOG, else `info`.
    @live log_level: LogLevel = "logLevel", LogLevel::default();
    /// Whether routes are refused for `waitSecondsForService` after the start, so that brokers have time to register.
    @live need_wait_for_service: bool = "needWaitForService", false;
    /// Whether the members of a set are told when their lowest broker id changes.
    @live notify_min_broker_id_changed: bool = "notifyMinBrokerIdChanged", false;
    /// Whether routes carry the order configuration of their topic.
    @live order_message_enable: bool = "orderMessageEnable", false;
    /// File with the secret of the replicas that use the witness. Empty: they have none.
    peer_secret_file: String = "peerSecretFile", String::new();
    /// Whether registrations are answered with the order configuration.
    @live return_order_topic_config_to_broker: bool = "returnOrderTopicConfigToBroker", true;
    /// Time between two checks for silent brokers, ms.
    @live scan_not_active_broker_interval: u64 = "scanNotActiveBrokerInterval", 5000, 100..=600_000;
    /// A connection without traffic for longer is closed, s.
    server_channel_max_idle_time_seconds: u64 = "serverChannelMaxIdleTimeSeconds", 120, 1..=86_400;
    /// Whether the lowest id of a set without a master appears as its master, if the set asks for it.
    @live support_acting_master: bool = "supportActingMaster", false;
    /// PEM file with the certificate of the name server. Empty: it makes a certificate that nobody has signed.
    tls_certificate: String = "tls.server.certPath", String::new();
    /// PEM file with its key.
    tls_key: String = "tls.server.keyPath", String::new();
    /// TLS for clients: `disabled`, `permissive` (the client decides) or `enforcing`.
    tls_mode: TlsMode = "tls.server.mode", TlsMode::Permissive;
    /// Whether the name server asks clients with TLS for a certificate: `none`, `optional` or `require`.
    tls_clients: ClientCertificates = "tls.server.need.client.auth", ClientCertificates::None;
    /// PEM file with the certificates that have signed those of clients. The name server reads it again when it changes.
    tls_clients_trusted: String = "tls.server.trustCertPath", String::new();
    /// Time for `needWaitForService`, s.
    @live wait_seconds_for_service: u64 = "waitSecondsForService", 45, 0..=3600;
}

fn home() -> PathBuf {
    std::env::var_os("HOME").map_or_else(|| PathBuf::from("."), PathBuf::from)
}
