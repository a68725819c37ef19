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

    /// The local address of the port, and of the witness. `::` accepts IPv6 and IPv4.
    bind_address: IpAddr = "bindAddress", IpAddr::V4(Ipv4Addr::UNSPECIFIED);
    /// The keys that `mqadmin updateNamesrvConfig` must not change, separated by `;`.
    config_black_list: String = "configBlackList", "configBlackList;configStorePath;kvConfigPath".to_owned();
    /// The path of the settings file. It is only displayed.
    config_store_path: PathBuf = "configStorePath", home().join("namesrv/namesrv.properties");
    /// Entries of the form `ID-host:port`, separated by `;`, for `enableControllerInNamesrv`. The witness listens on
    /// the port of its own entry, or else on 9878.
    controller_peers: String = "controllerDLegerPeers", String::new();
    /// The id of this process's entry in `controllerDLegerPeers`.
    controller_self_id: String = "controllerDLegerSelfId", "n0".to_owned();
    /// The witness keeps its file in the subdirectory `witness-PORT` of this directory.
    controller_store_path: PathBuf = "controllerStorePath", home().join("controller");
    /// Whether the name server removes a set's queues from a topic when a RocketMQ master no longer registers it.
    @live delete_topic_with_broker_registration: bool = "deleteTopicWithBrokerRegistration", false;
    /// Whether the name server serves `GET_ALL_TOPIC_LIST_FROM_NAMESERVER`.
    @live enable_all_topic_list: bool = "enableAllTopicList", true;
    /// Whether this process also runs a [witness](layouts.md#two-replicas-and-a-witness).
    enable_controller: bool = "enableControllerInNamesrv", false;
    /// Whether the name server serves the lists of topics by cluster, of system topics and of unit topics.
    @live enable_topic_list: bool = "enableTopicList", true;
    /// The user with which brokers and administrators must sign requests that make changes:
    /// `{"accessKey":"…","secretKey":"…"}`. If it is empty, only `protectedMode` limits changes.
    inner_client: Account = "innerClientAuthenticationCredentials", Account::default();
    /// The file that holds the key-value configuration.
    kv_config_path: PathBuf = "kvConfigPath", home().join("namesrv/kvConfig.json");
    /// The port for brokers and clients. With 0, the system chooses it.
    listen_port: u16 = "listenPort", 9876, 0..=65_535;
    /// The directory for log files. If it is empty, the name server logs to stderr, with a copy in
    /// `~/logs/rocketmqlogs`.
    log_dir: String = "logDir", String::new();
    /// The log format: `text`, or `json` for one object per line.
    log_format: LogFormat = "logFormat", LogFormat::Text;
    /// The log level: `error`, `warn` or `info`. If it is empty, the environment variable `RUST_LOG` applies, or else
    /// `info`.
    @live log_level: LogLevel = "logLevel", LogLevel::default();
    /// Whether the name server refuses route requests for `waitSecondsForService` after it starts, so that brokers have
    /// time to register.
    @live need_wait_for_service: bool = "needWaitForService", false;
    /// Whether the name server notifies the members of a set when their lowest broker id changes.
    @live notify_min_broker_id_changed: bool = "notifyMinBrokerIdChanged", false;
    /// Whether routes include the order configuration of their topic.
    @live order_message_enable: bool = "orderMessageEnable", false;
    /// A file with the secret of the replicas that use the witness. Leave it empty if they have none.
    peer_secret_file: String = "peerSecretFile", String::new();
    /// Whether a name server without users [refuses changes from the internet](security.md#protected-mode).
    protected_mode: bool = "protectedMode", true;
    /// Whether registration responses include the order configuration.
    @live return_order_topic_config_to_broker: bool = "returnOrderTopicConfigToBroker", true;
    /// The interval of checks for inactive brokers, in ms, from 100 to 600000.
    @live scan_not_active_broker_interval: u64 = "scanNotActiveBrokerInterval", 5000, 100..=600_000;
    /// The time after which the name server closes an idle connection, in seconds, from 1 to 86400.
    server_channel_max_idle_time_seconds: u64 = "serverChannelMaxIdleTimeSeconds", 120, 1..=86_400;
    /// Whether the member with the lowest id appears as the master of a set that has none, if the set requests this.
    @live support_acting_master: bool = "supportActingMaster", false;
    /// A PEM file with the name server's certificate. If it is empty, the name server generates a self-signed
    /// certificate.
    tls_certificate: String = "tls.server.certPath", String::new();
    /// A PEM file with the key for `tls.server.certPath`.
    tls_key: String = "tls.server.keyPath", String::new();
    /// TLS for clients: `disabled`, `permissive` (the client decides) or `enforcing`.
    tls_mode: TlsMode = "tls.server.mode", TlsMode::Permissive;
    /// Whether TLS clients must present a certificate: `none`, `optional` or `require`.
    tls_clients: ClientCertificates = "tls.server.need.client.auth", ClientCertificates::None;
    /// A PEM file with the CA certificates for verifying clients. The name server reloads it when it changes.
    tls_clients_trusted: String = "tls.server.trustCertPath", String::new();
    /// The wait for `needWaitForService`, in seconds, from 0 to 3600.
    @live wait_seconds_for_service: u64 = "waitSecondsForService", 45, 0..=3600;
}

fn home() -> PathBuf {
    std::env::var_os("HOME").map_or_else(|| PathBuf::from("."), PathBuf::from)
}
