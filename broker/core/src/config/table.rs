//! Every setting of the broker. Files, command lines and everything that is said of settings come from here.

use raftmq_remoting::names::TRACE_TOPIC;
use raftmq_remoting::tls::{ClientCertificates, TlsMode};
use raftmq_server::account::Account;
use raftmq_server::logging::{LogFormat, LogLevel};

use super::adopt::Adopt;
use super::delay_levels::DelayLevels;
use super::delete_when::DeleteWhen;
use super::hours::Hours;
use super::quotas::Quotas;
use super::values::{AckQuorum, BrokerRole, FlushDiskType, MetricsExporter, Networks, PeerAuth};
use super::{default_ip, default_store_dir};

raftmq_server::settings! {
    /// All settings, with the defaults of a broker that was given no file.
    #[derive(Clone, Debug)]
    pub struct Config;

    // ---- name, ports and addresses --------------------------------------------------------------------------------
    /// Cluster of this set. Default `DefaultCluster`.
    cluster: String = "brokerClusterName", "DefaultCluster".to_owned();
    /// Name of the broker set; the same on all its replicas. Default: the name in the store. For an empty store `broker-a`, or the
    /// host's name if the broker founds its set by itself.
    name: String = "brokerName", "broker-a".to_owned();
    /// Names of the sets that this process holds, `;` between them. They share all other settings. Set 0 listens at listenPort, set 1 at
    /// listenPort+10, and so on. `NAME.key=value` sets a key for one of them. Default none: one set, brokerName.
    broker_names: String = "brokerNames", String::new();
    /// With `brokerRole=SLAVE`: this slave's id at the name servers, from 1 on. The master is id 0, and other replicas get their ids from the
    /// set. Default 0.
    broker_id: i64 = "brokerId", 0;
    /// Port for clients. The second ("VIP") port is 2 lower. Default 10911; 0 lets the system choose both.
    listen_port: u16 = "listenPort", 10911, 0..=65535;
    /// A further port for clients, where gRPC clients look by default. Every client port serves all clients. Default 8081; 0 for none.
    grpc_port: u16 = "grpcServerPort", 8081, 0..=65535;
    /// A further port for clients, where remoting clients look for RocketMQ's proxy. If it is taken, the broker only warns. Default 0: none;
    /// 8080 with `--enable-proxy`.
    proxy_port: u16 = "remotingListenPort", 0, 0..=65535;
    /// `HOST:PORT` that reaches any living broker, such as a load balancer. Routes give it as the master: PORT for the first set, PORT+10 for
    /// the second, and so on. With it, replicas share their clients. Default none.
    @live external_address: String = "externalAddress", String::new();
    /// Local port to which PORT of `externalAddress` must lead; PORT+10 to this port+10, and so on. Every broker listens there for every set of
    /// the cluster. Default 0: listenPort+4.
    external_listen_port: u16 = "externalListenPort", 0, 0..=65535;
    /// Gives one set the port PORT+10*index of `externalAddress`, up to 99. Default -1: the set keeps its port, or takes a free one.
    @live external_index: i32 = "externalPortIndex", -1, -1..=99;
    /// With false, only clients that ask `externalAddress` or another port of a broker for routes get that address. Clients of the name servers,
    /// and gRPC clients of a broker's own address, get the brokers' own. Default true.
    @live external_in_routes: bool = "namesrvRoutesUseExternalAddress", true;
    /// TLS for clients: `disabled`, `permissive` (the client decides) or `enforcing`. Default `permissive`.
    tls_mode: TlsMode = "tls.server.mode", TlsMode::Permissive;
    /// PEM file with the broker's certificate and those that signed it. The broker reads it again when it changes. Default none: the broker
    /// makes a certificate that nobody has signed.
    tls_certificate: String = "tls.server.certPath", String::new();
    /// PEM file with the key of that certificate, not encrypted.
    tls_key: String = "tls.server.keyPath", String::new();
    /// Whether the broker asks clients with TLS for a certificate: `none`, `optional` or `require`. Default `none`.
    tls_clients: ClientCertificates = "tls.server.need.client.auth", ClientCertificates::None;
    /// PEM file with the certificates that have signed those of clients. The broker reads it again when it changes.
    tls_clients_trusted: String = "tls.server.trustCertPath", String::new();
    /// Whether this broker uses TLS for name servers and other sets. Default false.
    tls_client: bool = "tls.enable" | "useTLS", false;
    /// PEM file with the certificates that have signed those of name servers and other sets. Default none: every certificate is accepted, as by
    /// RocketMQ's clients.
    tls_trusted: String = "tls.client.trustCertPath", String::new();
    /// PEM file with this broker's certificate for name servers and other sets that ask for one. Default none.
    tls_client_certificate: String = "tls.client.certPath", String::new();
    /// PEM file with the key of that certificate, not encrypted.
    tls_client_key: String = "tls.client.keyPath", String::new();
    /// Addresses of load balancers, `;` between them, or networks like `10.0.0.0/8`. They may report the client's address with the PROXY
    /// protocol. Default none.
    trusted_proxies: Networks = "proxyProtocolTrusted", Networks::default();
    /// Whether the external ports (`externalListenPort`) close a connection from an address in `proxyProtocolTrusted` that does not begin with a
    /// PROXY header. At the other client ports the header stays optional, because brokers connect there without one. Default false.
    proxy_header_required: bool = "proxyProtocolRequired", false;
    /// Address or name of this broker for clients. The address is part of message ids. Default: this machine's outgoing IPv4 address.
    ip1: String = "brokerIP1", default_ip();
    /// Local address of the client ports. Default `0.0.0.0`.
    bind_address: String = "bindAddress", "0.0.0.0".to_owned();
    /// Name servers, `host:port` with `;` between them. After a change with mqadmin, the new list counts until `namesrvAddr` in a replica's file
    /// names others. Default: the variable NAMESRV_ADDR. Without name servers clients need a route from elsewhere.
    @live namesrv_addr: String = "namesrvAddr", String::new();
    /// Whether `namesrvAddr` is a DNS name that stands for several addresses. The broker looks it up every `updateNameServerAddrPeriod`. Default
    /// false.
    look_up_name_servers: bool = "fetchNameSrvAddrByDnsLookup", false;
    /// Time between two such lookups, ms. Default 120000, from 1000 to a day.
    look_up_ms: i64 = "updateNameServerAddrPeriod", 120_000;
    /// Whether the broker asks an address server for the name servers if `namesrvAddr` is empty:
    /// `http://rmqAddressServerDomain:8080/rocketmq/rmqAddressServerSubGroup`. Default false.
    ask_address_server: bool = "fetchNamesrvAddrByAddressServer", false;
    /// Time between two such requests, ms. Default 10000, from 100 to a day.
    ask_address_server_ms: i64 = "fetchNamesrvAddrInterval", 10_000;
    /// Name or address of the address server, with its port if that is not 8080. Default RocketMQ's `jmenv.tbsite.net`.
    address_server: String = "rmqAddressServerDomain" | "rocketmq.namesrv.domain", "jmenv.tbsite.net".to_owned();
    /// Last part of the address server's URL. Default `nsaddr`.
    address_server_group: String = "rmqAddressServerSubGroup" | "rocketmq.namesrv.domain.subgroup", "nsaddr".to_owned();
    /// Whether the broker also registers at the name servers that `--cluster` runs beside the members of this process's sets, if
    /// `namesrvAddr` lacks them. `--cluster` sets it. Default false.
    register_at_members: bool = "registerAtMemberNameServers", false;
    /// Period of full registrations at the name servers, ms. Default 30000, from 10000 to 60000.
    register_period_ms: u64 = "registerNameServerPeriod", 30_000, 10_000..=60_000;
    /// Time in which a name server must answer a registration, ms. Default 24000 as in RocketMQ, from 100 to 60000.
    register_timeout_ms: u64 = "registerBrokerTimeoutMills", 24_000, 100..=60_000;
    /// Folder of the log files: `broker.log` and older ones, ten of 64 MiB. Default none: the log goes to stderr, with a copy in
    /// `~/logs/rocketmqlogs`.
    log_dir: String = "logDir", String::new();
    /// `text`, or `json` for one object in each line. Default `text`.
    log_format: LogFormat = "logFormat", LogFormat::Text;
    /// Log level: `error`, `warn` or `info`, also for parts of the program: `warn,raftmq_raft=info`. Default: the variable RUST_LOG, else
    /// `info`.
    @live log_level: LogLevel = "logLevel", LogLevel::default();
    /// Region written into every message and send answer. Default `DefaultRegion`.
    region: String = "regionId", "DefaultRegion".to_owned();
    /// Whether send answers tell clients to trace. Default true.
    trace_on: bool = "traceOn", true;

    // ---- storage ----------------------------------------------------------------------------------------------
    /// Directory of all files. Default `$HOME/store`.
    store_dir: String = "storePathRootDir", default_store_dir();
    /// Size of a commitlog segment in bytes, fixed when the set is created. Default 1073741824, from 1 MiB to 2 GiB less one.
    segment_size: u64 = "mappedFileSizeCommitLog", 1 << 30, (1 << 20)..=i64::from(i32::MAX);
    /// When an entry counts as persisted: `ASYNC_FLUSH` (page cache) or `SYNC_FLUSH` (disk). A leader's `SYNC_FLUSH` holds for all
    /// replicas of its set, and for their successors. Default `ASYNC_FLUSH`.
    @live flush: FlushDiskType = "flushDiskType", FlushDiskType::Async;
    /// Interval of background flushes with `ASYNC_FLUSH`, ms. Default 500, from 1 to 60000.
    flush_interval_ms: u64 = "flushIntervalCommitLog", 500, 1..=60_000;
    /// Least number of 4 KiB pages for a flush with `ASYNC_FLUSH`. Fewer pages wait. Default 4, from 0 to 262144 (1 GiB).
    flush_least_pages: u64 = "flushCommitLogLeastPages", 4, 0..=262_144;
    /// Time after which fewer pages are flushed, too, ms. Default 10000, from 1 to 3600000.
    flush_thorough_ms: u64 = "flushCommitLogThoroughInterval", 10_000, 1..=3_600_000;
    /// Whether a new segment is filled with zeros before its use. Default false.
    warm_segments: bool = "warmMapedFileEnable", false;
    /// How fast the checksums of the log are checked in the background, bytes a second. Default 8 MiB, up to 16 GiB; 0 for never.
    scrub_rate: u64 = "scrubBytesPerSecond", 8 << 20, 0..=(16 << 30);
    /// Messages are always indexed by key and unique id. Default true.
    message_index: bool = "messageIndexEnable", true;
    /// Most messages in the answer to a query by key. Default 64, from 1 to 1024.
    @live max_query: usize = "maxMsgsNumBatch", 64, 1..=1024;
    /// Most messages in the answer to a query by unique id. Default 32, from 1 to 1024.
    @live default_query: usize = "defaultQueryMaxNum", 32, 1..=1024;
    /// `SYNC_MASTER`: a send is answered when a majority has the message. `ASYNC_MASTER`: when the master has it. Default `SYNC_MASTER`.
    /// RocketMQ's default is the other one, which can lose acknowledged messages together with the master. `SLAVE`: this broker joins the
    /// master of its `brokerName`, and a `SYNC_MASTER` waits for it.
    @live role: BrokerRole = "brokerRole", BrokerRole::SyncMaster;
    /// Replicas that must have a message before its send is answered: `leader`, `majority` or `all` (all voters in sync). Overrides
    /// `brokerRole`. Default: as `brokerRole` says.
    @live ack_quorum: AckQuorum = "ackQuorum", AckQuorum::Role;
    /// RocketMQ's key for `ackQuorum=all`. It counts if `ackQuorum` is not set. Default false.
    @live all_ack: bool = "allAckInSyncStateSet", false;
    /// With `ackQuorum=all`, or with `SYNC_MASTER` and a witness: sends are refused while fewer replicas are in sync. Default 1, from 1 to 9.
    @live min_in_sync: u32 = "minInSyncReplicas", 1, 1..=9;
    /// Up to the majority of raftPeers, for which `SYNC_MASTER` waits in any case. Without raftPeers up to 2: then a master that has
    /// founded its set by itself, or has had a slave, answers SLAVE_NOT_AVAILABLE without one. So does a promoted slave or a
    /// recovered set, which inherits a value above 1. Default 1, from 1 to 9.
    @live in_sync: u32 = "inSyncReplicas", 1, 1..=9;
    /// Lag after which sends no longer wait for a slave, for the other replica of a set with a witness, or with `ackQuorum=all` for a voter, ms. Default 1000, from 200 to 60000.
    @live in_sync_timeout_ms: u64 = "inSyncTimeoutMs", 1_000, 200..=60_000;
    /// With more uncommitted log than this, `ASYNC_MASTER` waits for the majority, too, bytes. Default 64 MiB, up to 64 GiB.
    @live async_max_uncommitted: u64 = "asyncMaxUncommittedBytes", 64 << 20, 0..=(64 << 30);

    // ---- moving in --------------------------------------------------------------------------------------------
    /// Address of another RocketMQ broker, `host:port`, which a new set follows until it takes over (`mqadmin cutover`). Default none.
    import_from: String = "importFrom", String::new();
    /// How fast its log is copied, bytes a second. Default 0: as fast as possible; else from 64 KiB to 64 GiB.
    @live import_rate: u64 = "importBytesPerSecond", 0, 0..=(64 << 30);

    // ---- retention --------------------------------------------------------------------------------------------
    /// Hours after which a message has expired. With a tiered store, it then leaves the local disk at any hour, and stays in the bucket.
    /// Default 72, from 0 to 2147483647.
    @live file_reserved_hours: u32 = "fileReservedTime", 72, 0..=i64::from(i32::MAX);
    /// Hours of the day at which expired messages are deleted, in local time, `;` between them. Default 04.
    @live delete_when: DeleteWhen = "deleteWhen", DeleteWhen::default();
    /// Time between two checks for expired messages, ms. Default 10000, from 1000 to 3600000.
    @live clean_interval_ms: u64 = "cleanResourceInterval", 10_000, 1_000..=3_600_000;
    /// From this use of the disk on, expired messages are deleted at any hour, percent. Default 75, from 0 to 100. As in RocketMQ, values below
    /// 10 count as 10 and values above 95 as 95.
    @live disk_max_used: u32 = "diskMaxUsedSpaceRatio", 75, 0..=100;
    /// From this use of the disk on, the oldest messages are deleted although they have not expired, percent. Default 85, from 1 to 100.
    @live disk_clean_forcibly: u32 = "diskSpaceCleanForciblyRatio", 85, 1..=100;
    /// From this use of the disk on, new messages are refused, percent. Default 95, from 1 to 100; RocketMQ's is 90.
    @live disk_warning: u32 = "diskSpaceWarningLevelRatio", 95, 1..=100;
    /// Whether messages that have not expired may be deleted when the disk is nearly full. Default true.
    @live clean_forcibly: bool = "cleanFileForciblyEnable", true;

    // ---- object storage ---------------------------------------------------------------------------------------
    /// Bucket for a continuous backup and for old messages: `s3://bucket/prefix`, or `file:///path` for a directory that exists and that all
    /// replicas share. It cannot be changed or removed while messages exist only there. Default none.
    tiered_url: String = "tieredStoreUrl", String::new();
    /// With RocketMQ's `messageStorePlugIn` for tiering and without `tieredStoreUrl`: the directory for `file://`. Default none.
    plug_in_path: String = "tieredStoreFilePath", String::new();
    /// Address of the S3 server, without the bucket: `https://s3.eu-central-1.amazonaws.com`, or `http://host:port` without TLS. It is reached
    /// without a proxy. `s3://` needs it.
    tiered_endpoint: String = "tieredStoreEndpoint", String::new();
    /// Region of the bucket. Default `us-east-1`.
    tiered_region: String = "tieredStoreRegion", String::new();
    /// `path`, or `virtual` for servers that want the bucket in the host name, such as Alibaba's OSS and Tencent's COS. Default `path`.
    tiered_address_style: String = "tieredStoreAddressStyle", String::new();
    /// Whether uploads to S3 carry a SHA-256 checksum in a header. A bucket with Object Lock and a default retention needs it, and not every
    /// server accepts it. Default false.
    tiered_checksum: bool = "tieredStoreChecksumEnable", false;
    /// File with the lines `aws_access_key_id=…` and `aws_secret_access_key=…`, as AWS's `credentials`. The broker reads it for each request,
    /// so keys can change without a restart. With the ARN of a role: the file with the token of the web identity. Default none.
    tiered_credentials_file: String = "tieredStoreCredentialsFile", String::new();
    /// A role in place of keys: `instance` for that of the machine, or the ARN of a role for a pod's web identity. Default none.
    tiered_role: String = "tieredStoreRole", String::new();
    /// Address of the service that gives the role its keys: the machine's metadata service, or the token service (STS). A role needs it.
    tiered_role_endpoint: String = "tieredStoreRoleEndpoint", String::new();
    /// Hours for which the bucket keeps messages, and at least `fileReservedTime`. Fractions are allowed. Default 72; -1 for ever.
    @live tiered_reserved: Hours = "tieredStoreFileReservedTime", Hours(72.0);
    /// Bytes of log that each replica of a set keeps locally, beside the segments that are not uploaded yet. Older segments leave the disk
    /// before `fileReservedTime`. Default 0: no limit.
    @live local_log_bytes: u64 = "tieredStoreLocalLogBytes", 0, 0..=i64::MAX;
    /// Hours that a restore from the bucket can go back. Fractions are allowed. Default 24.
    @live backup_reserved: Hours = "tieredStoreBackupReservedTime", Hours(24.0);
    /// Time between two uploads of the log, ms. Default 10000, from 10 to 3600000.
    @live upload_interval_ms: u64 = "tieredStoreUploadInterval", 10_000, 10..=3_600_000;
    /// Gives up a bucket that is gone for good, with all messages that exist only there. The value is the id that the broker's error or
    /// warning names, and counts once. A majority of the voters must have it. Default none.
    @live tiered_abandon: String = "tieredStoreAbandon", String::new();
    /// After a restore, `recover-alone` or `electMaster`: `OLD:NEW` lets the set with the cluster id `NEW` delete the objects of the id `OLD` as
    /// they expire. Several pairs have commas between them. Default none.
    @live tiered_adopt: Adopt = "tieredStoreAdopt", Adopt::default();

    // ---- the replicated set -----------------------------------------------------------------------------------
    /// All replicas of the set, this one included: `n0-host:port;n1-host:port` (peer ports). Default none.
    raft_peers: String = "raftPeers" | "dLegerPeers", String::new();
    /// This replica's name in the set. Default: `n0` with `raftPeers` or in a set of one. A replica that joins a set gets a name from it.
    raft_self_id: String = "raftSelfId" | "dLegerSelfId", String::new();
    /// Name of what fails together with this machine, such as a rack. mqadmin asks before it puts two replicas of a set there. Default none.
    rack: String = "rack", String::new();
    /// Name of the replicated group. Default: brokerName.
    raft_group: String = "raftGroup" | "dLegerGroup", String::new();
    /// RocketMQ's switch for its replicated commitlog; always on here. Default true.
    dleger: bool = "enableDLegerCommitLog", true;
    /// Name of the replica that should be leader whenever possible. Default none.
    @live preferred_leader: String = "preferredLeaderId", String::new();
    /// Number of voters that the set should have, up to 9. Default 0: as many as at its start, or three when it has two slaves, or a witness and a third replica.
    @live replicas: u32 = "raftReplicas", 0, 0..=9;
    /// `host:port` of the [witness](layouts.md#two-replicas-and-a-witness), with which a set of two replicas elects its master. Default none.
    @live witness: String = "raftWitness", String::new();
    /// Whether this replica is a [standby at a second site](second-site.md), which never gets a vote. Default false.
    standby: bool = "raftStandby", false;
    /// RocketMQ's controller mode: the brokers with this `brokerName` elect their master, with the first of `controllerAddr` as their
    /// witness. `brokerId`, `brokerRole` and `allAckInSyncStateSet` have no effect then. Default false.
    controller_mode: bool = "enableControllerMode", false;
    /// With `enableControllerMode=true`: the controllers, `host:port` separated by `;`. Default none.
    controller_addr: String = "controllerAddr", String::new();
    /// Whether the leader raises the set's version when all members know a newer one. Older programs cannot be members afterwards. Default
    /// false: `mqadmin finalizeUpgrade` does it.
    @live auto_finalize: bool = "autoFinalizeUpgrade", false;
    /// A voter that is silent for longer becomes a learner, if a standby can take its place, ms. Default 0: never; else from 5000 to 604800000 (a week).
    @live evict_after_ms: u64 = "replicaEvictAfterMs", 0, 0..=604_800_000;
    /// Port for the other replicas. Default 0: the port of this replica in `raftPeers`; without peers `haListenPort`, else listenPort+1.
    peer_port: u16 = "peerListenPort", 0, 0..=65535;
    /// Local address of the peer port. Default: bindAddress, or the loopback address if all replicas are on this machine.
    peer_bind: String = "peerBindAddress", String::new();
    /// File with the secret of the replicas, one a line. A replica uses the first one and accepts all. The same file on all replicas. Default
    /// none.
    peer_secret_file: String = "peerSecretFile", String::new();
    /// Whether replicas have to prove that they know the secret: `required`, `accept` (replicas without it are accepted, too, for the time of a
    /// change), `off`. Default: `required` with peerSecretFile. Without a secret, a new replica does not open its peer port to other machines.
    peer_auth: PeerAuth = "peerAuth", PeerAuth::Auto;
    /// Leader heartbeat, ms. Default 100, from 10 to 10000.
    heartbeat_ms: u64 = "heartbeatIntervalMs", 100, 10..=10_000;
    /// Shortest pause before a failed election is repeated, ms. The pause is random, up to electionTimeoutMaxMs. Default 300, from 50 to 60000.
    election_min_ms: u64 = "electionTimeoutMinMs", 300, 50..=60_000;
    /// Time after the last heartbeat at which followers elect another leader, ms. The lease of the leader is a tenth shorter. Default 600, from 100 to 120000.
    election_max_ms: u64 = "electionTimeoutMaxMs", 600, 100..=120_000;
    /// Whether followers with a large lag get the log at a fixed highest rate. Without it they are slowed only while senders feel them. Default false.
    catch_up_limited: bool = "haFlowControlEnable", false;
    /// That rate, bytes a second. Default 100 MiB, from 64 KiB to 64 GiB.
    catch_up_rate: u64 = "maxHaTransferByteInSecond", 100 << 20, (64 << 10)..=(64 << 30);
    /// Longest time from the arrival of a send to its answer, ms. Clients wait 3 s. Default 2500, from 100 to 60000.
    ack_timeout_ms: u64 = "ackTimeoutMs", 2_500, 100..=60_000;
    /// Time a request waits while there is no leader, ms. Default 2000, from 0 to 60000.
    waiting_room_ms: u64 = "waitingRoomMs", 2_000, 0..=60_000;
    /// Bytes of requests that may wait while there is no leader. Default 64 MiB, from 1 MiB to 4 GiB.
    waiting_room_bytes: usize = "waitingRoomBytes", 64 << 20, (1 << 20)..=(4 << 30);
    /// Longest time for which a stopping broker serves clients that have not left, ms. Default 35000, from 0 to 600000.
    drain_timeout_ms: u64 = "drainTimeout", 35_000, 0..=600_000;

    // ---- topics and groups ------------------------------------------------------------------------------------
    /// Whether a send to a missing topic creates it from TBW102. Default true.
    @live auto_create_topic: bool = "autoCreateTopicEnable", true;
    /// Whether topics may have the attribute message.type=MIXED. Default false.
    @live mixed_message_type: bool = "enableMixedMessageType", false;
    /// Whether a group is created when it is first used. Default true.
    @live auto_create_group: bool = "autoCreateSubscriptionGroup", true;
    /// Queues of TBW102: the most that an automatically created topic gets. Default 8, from 1 to 1024.
    default_topic_queues: i32 = "defaultTopicQueueNums", 8, 1..=1024;
    /// Whether clients may use the topic that has the cluster's name. Default true.
    cluster_topic: bool = "clusterTopicEnable", true;
    /// Whether clients may use the topic that has the broker's name. Default true.
    broker_topic: bool = "brokerTopicEnable", true;
    /// Whether the trace topic exists. Default false.
    trace_topic: bool = "traceTopicEnable", false;
    /// Name of the trace topic. Default `RMQ_SYS_TRACE_TOPIC`.
    trace_topic_name: String = "msgTraceTopicName", TRACE_TOPIC.to_owned();
    /// Queues of RocketMQ's topic for popped messages that come back. Default 8, from 1 to 1024.
    revive_queues: i32 = "reviveQueueNum", 8, 1..=1024;
    /// What clients may do at this broker: 2 write, 4 read, 6 both. Default 6, from 0 to 7.
    @live permission: i32 = "brokerPermission", 6, 0..=7;

    // ---- messages ---------------------------------------------------------------------------------------------
    /// Largest body, bytes. Default 4 MiB, from 1 KiB to 15 MiB (a frame holds 16 MiB).
    @live max_message_size: usize = "maxMessageSize", 4 << 20, 1024..=(15 << 20);
    /// Delays of levels 1, 2, …: numbers with s, m, h or d. Default RocketMQ's 18 levels.
    delay_levels: DelayLevels = "messageDelayLevel", DelayLevels::default();
    /// Whether a reply is also stored after its delivery to the waiting client. Default true.
    @live store_replies: bool = "storeReplyMessageEnable", true;
    /// Whether the broker stores reset offsets itself. With false it tells the consumers, which must be online then. Default true.
    @live server_side_reset: bool = "useServerSideResetOffset", true;
    /// There are no light message queues. With true, a send that names one (INNER_MULTI_DISPATCH) is refused; with false the property is
    /// ignored, as in RocketMQ. Default false.
    light_queues: bool = "enableLmq", false;
    /// Whether transactional sends are refused. Default false.
    @live reject_transaction: bool = "rejectTransactionMessage", false;
    /// Time before the broker asks a producer about an open transaction, ms. CHECK_IMMUNITY_TIME_IN_SECONDS of a message overrides it. Default
    /// 6000, from 0 to a day.
    @live transaction_timeout_ms: u64 = "transactionTimeOut", 6_000, 0..=86_400_000;
    /// So often the broker asks before the message goes to TRANS_CHECK_MAX_TIME_TOPIC. Default 15, from 1 to 10000.
    @live transaction_check_max: u32 = "transactionCheckMax", 15, 1..=10_000;
    /// Time between two checks for open transactions, ms. Default 30000, from 100 to a day.
    @live transaction_check_interval_ms: u64 = "transactionCheckInterval", 30_000, 100..=86_400_000;
    /// Whether messages with TIMER_DELIVER_MS, TIMER_DELAY_SEC or TIMER_DELAY_MS are accepted. Default true.
    @live timer_wheel: bool = "timerWheelEnable", true;
    /// Longest such delay, seconds. Default 259200 (three days), from 1 to ten years.
    @live timer_max_delay_s: i64 = "timerMaxDelaySec", 259_200, 1..=315_360_000;
    /// Whether such messages can be recalled before their time (RECALL_MESSAGE). Default false.
    @live recall: bool = "recallMessageEnable", false;
    /// Whether recalls are also accepted when brokerPermission forbids writing. Default true.
    @live recall_when_not_writable: bool = "allowRecallWhenBrokerNotWriteable", true;
    /// Sends that may wait for their answers. Further ones are refused with SYSTEM_BUSY. Default 200000, from 1 to a million.
    @live send_capacity: usize = "sendThreadPoolQueueCapacity", 200_000, 1..=1_000_000;

    // ---- pulling ----------------------------------------------------------------------------------------------
    /// Whether a pull without a message waits as long as its client says. With false it waits shortPollingTimeMills. Default true.
    @live long_polling: bool = "longPollingEnable", true;
    /// Longest wait of a pull when longPollingEnable=false, ms. Default 1000, from 1 to 60000.
    @live short_polling_ms: u64 = "shortPollingTimeMills", 1_000, 1..=60_000;
    /// Whether LITE_PULL_MESSAGE (361) is served. Default true.
    @live lite_pull: bool = "litePullMessageEnable", true;
    /// Whether subscriptions may be SQL92 expressions over the properties of messages. Default false.
    @live property_filter: bool = "enablePropertyFilter", false;
    /// Whether followers serve pulls of committed messages. Default false: they forward them to the master.
    @live slave_read: bool = "slaveReadEnable", false;
    /// Most bytes in one answer to a pull of newer messages, see `accessMessageInMemoryMaxRatio`. Default 256 KiB, from 1 KiB to 8 MiB.
    @live max_bytes_memory: usize = "maxTransferBytesOnMessageInMemory", 256 << 10, 1024..=(8 << 20);
    /// Most messages in one answer to a pull of newer ones. Default 32, from 1 to 1024.
    @live max_count_memory: usize = "maxTransferCountOnMessageInMemory", 32, 1..=1024;
    /// Most bytes in one answer to a pull of older messages. Default 64 KiB, from 1 KiB to 8 MiB.
    @live max_bytes_disk: usize = "maxTransferBytesOnMessageInDisk", 64 << 10, 1024..=(8 << 20);
    /// Most messages in one answer to a pull of older ones. Default 8, from 1 to 1024.
    @live max_count_disk: usize = "maxTransferCountOnMessageInDisk", 8, 1..=1024;
    /// Share of memory for the newest messages of all sets of a process, percent; in a container, of its limit. Messages further from the end of
    /// the log count as older. Default 40, from 1 to 100.
    memory_ratio: u64 = "accessMessageInMemoryMaxRatio", 40, 1..=100;
    /// Accepted and ignored: messages are always sent without a copy. Default true.
    transfer_by_heap: bool = "transferMsgByHeap", true;

    /// Messages of a queue that a group may have in flight with POP. Default 10000, from 1 to ten million.
    @live pop_inflight_threshold: usize = "popInflightMessageThreshold", 10_000, 1..=10_000_000;
    /// Whether a pop that is not ordered is answered before a majority has stored it. After a fail-over, the messages of the last pops
    /// then come again before their invisible time is over. Default false.
    @live pop_answer_before_commit: bool = "popAnswerBeforeCommit", false;
    /// Whether the greatest priority is the most urgent one. Default true.
    @live priority_asc: bool = "priorityOrderAsc", true;
    /// Share of the pops that begin with messages that came back, percent. The others begin with new messages. Default 20, from 0 to 100.
    @live pop_retry_percent: i32 = "popFromRetryProbability", 20, 0..=100;
    /// The same for pops that take messages by priority. Default 0, from 0 to 100.
    @live priority_retry_percent: i32 = "popFromRetryProbabilityForPriority", 0, 0..=100;
    /// Whether a popped message that comes back keeps its queue, and so its priority among those that came back. Default false.
    @live separate_retry_queues: bool = "useSeparateRetryQueue", false;
    /// Whether each group and topic has a retry topic of its own for popped messages, whose name cannot be that of another pair. Default false.
    @live retry_topic_v2: bool = "enableRetryTopicV2", false;

    // ---- metrics and health -----------------------------------------------------------------------------------
    /// `PROM`: `/metrics`, `/healthz` and `/readyz` are served over HTTP. Default `DISABLE`.
    metrics_exporter: MetricsExporter = "metricsExporterType", MetricsExporter::Disable;
    /// Whether `/healthz` and `/readyz` are also served without metrics. Default false.
    health_check: bool = "healthCheckEnable", false;
    /// Port for metrics and health checks. Default 5557; 0 lets the system choose.
    http_port: u16 = "metricsPromExporterPort", 5557, 0..=65535;
    /// Local address of that port. Default: bindAddress.
    http_host: String = "metricsPromExporterHost", String::new();

    // ---- console ------------------------------------------------------------------------------------------------
    /// Port of the console and its JSON API. Default 8088; 0 for none.
    console_port: u16 = "consolePort", 8088, 0..=65535;
    /// Local address of that port. Any other than this machine's own 127.0.0.1 speaks TLS, and only users can change something there. Default
    /// `127.0.0.1`.
    console_host: String = "consoleHost", "127.0.0.1".to_owned();
    /// Further names by which browsers reach the console, `;` between them. Addresses, `localhost`, brokerIP1 and the machine's name need no
    /// entry. Default none.
    console_names: String = "consoleNames", String::new();
    /// Folder from which the console's pages are read, while somebody works on them. Default none: those in the program.
    console_dir: String = "consoleDir", String::new();

    // ---- clients ----------------------------------------------------------------------------------------------
    /// Whether the broker tells consumers when their group changes. Default true.
    @live notify_ids_changed: bool = "notifyConsumerIdsChangedEnable", true;
    /// A client without a heartbeat for longer is forgotten, ms. Default 120000, from 1000 to 600000.
    @live channel_expired_ms: u64 = "channelExpiredTimeout", 120_000, 1_000..=600_000;
    /// A connection without traffic for longer is closed, s. Default 120, from 1 to 3600.
    channel_idle_s: u64 = "serverChannelMaxIdleTimeSeconds", 120, 1..=3_600;
    /// Threads for client connections, up to 256. Default 0: half as many as processors.
    worker_threads: usize = "serverWorkerThreads", 0, 0..=256;

    /// Limits for topics, groups, users and client addresses: `Topic:Orders=1000/s,5MiB/s;Group:*=10MiB/s;User:shop=200/s`. `*` stands for all
    /// names without a quota of their own. Messages beyond a quota wait; with `,refuse` such a send fails (code 2).
    /// `Client:*=100connections,500inFlight` limits open connections and simultaneous sends. Default none.
    @live quotas: Quotas = "quotas", Quotas::default();

    // ---- access control ---------------------------------------------------------------------------------------
    /// Whether clients have to sign their requests as a user. Default false.
    authentication: bool = "authenticationEnabled", false;
    /// Whether an unsigned request acts as the user named in the client's certificate (common name). Default false.
    by_certificate: bool = "authenticationByCertificate", false;
    /// Whether the audit is also stored in the topic RMQ_SYS_AUDIT_TOPIC. Default false.
    audit_topic: bool = "auditTopicEnable", false;
    /// Whether policies decide what a user may do. Default false.
    authorization: bool = "authorizationEnabled", false;
    /// Requests that need no signature: codes, or names like `apache.rocketmq.v2.QueryRouteRequest`, `,` between them. Default none.
    authentication_whitelist: String = "authenticationWhitelist", String::new();
    /// Requests that every user may make, in the same form. Default none.
    authorization_whitelist: String = "authorizationWhitelist", String::new();
    /// A super user for a set that has no user of that name: `{"username":"…","password":"…"}`. Default none.
    init_user: Account = "initAuthenticationUser", Account::default();
    /// The super user for this broker's requests to other sets and name servers: `{"accessKey":"…","secretKey":"…"}`. This set gets the user,
    /// too, if it has none of that name. Default none.
    inner_client: Account = "innerClientAuthenticationCredentials", Account::default();
    /// File with the keys that encrypt stored passwords, one a line. The first one encrypts, all decrypt. The same file on all replicas. Default
    /// none: passwords are stored as they are, as in RocketMQ.
    password_key_file: String = "authenticationKeyFile", String::new();
    /// Greatest age of a signature of gRPC clients, ms. Default 0: any, as in RocketMQ; else from 1000 to a day. Java's clients sign their local
    /// time, so they have to run in UTC then.
    authentication_skew_ms: u64 = "authenticationMaxSkewMs", 0, 0..=86_400_000;
}
