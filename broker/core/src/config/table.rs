//! Every setting of the broker. Files, command lines and everything that is said of settings come from here.

use raftmq_remoting::body::MessageRequestMode;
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
    /// The cluster to which this set belongs. Default `DefaultCluster`.
    cluster: String = "brokerClusterName", "DefaultCluster".to_owned();
    /// The name of the broker set, which is the same on all its replicas. Default: the name in the store. An empty
    /// store uses `broker-a`, or the host name if the broker creates its set automatically.
    name: String = "brokerName", "broker-a".to_owned();
    /// The sets that this process holds, separated by `;`. They share all other settings, and `NAME.key=value`
    /// overrides a key for one set. The first set listens on `listenPort`, the second on `listenPort`+10, and so on.
    /// Default none: the process holds only `brokerName`.
    broker_names: String = "brokerNames", String::new();
    /// The id of this slave at the name servers, 1 or higher. It applies only with `brokerRole=SLAVE`: the master has
    /// id 0, and the set assigns the ids of other replicas. Default 0.
    broker_id: i64 = "brokerId", 0;
    /// The client port. The second ("VIP") port is 2 lower. Default 10911; with 0, the system chooses both.
    listen_port: u16 = "listenPort", 10911, 0..=65535;
    /// An additional client port, which gRPC clients use by default. Every client port serves all protocols. Default
    /// 8081; 0 disables it.
    grpc_port: u16 = "grpcServerPort", 8081, 0..=65535;
    /// An additional client port, for remoting clients of RocketMQ's proxy. If it is in use, the broker only warns.
    /// Default 0 (disabled), or 8080 with `--enable-proxy`.
    proxy_port: u16 = "remotingListenPort", 0, 0..=65535;
    /// A `HOST:PORT` that reaches any running broker, such as a load balancer. Routes advertise it as the master, with
    /// PORT for the first set, PORT+10 for the second, and so on. Replicas then share their clients. Default none.
    @live external_address: String = "externalAddress", String::new();
    /// The local port to which PORT of `externalAddress` must lead. PORT+10 must lead to this port+10, and so on. Every
    /// broker listens there for every set of the cluster. Default 0, which means `listenPort`+4.
    external_listen_port: u16 = "externalListenPort", 0, 0..=65535;
    /// Assigns one set the port PORT+10*index of `externalAddress`, with an index up to 99. Default -1: the set keeps
    /// its port, or takes a free one.
    @live external_index: i32 = "externalPortIndex", -1, -1..=99;
    /// If false, only clients that request routes from `externalAddress` or another broker port get that address.
    /// Clients of the name servers, and gRPC clients of a broker's own address, get the brokers' own addresses. Default
    /// true.
    @live external_in_routes: bool = "namesrvRoutesUseExternalAddress", true;
    /// TLS for clients: `disabled`, `permissive` (the client decides) or `enforcing`. Default `permissive`.
    tls_mode: TlsMode = "tls.server.mode", TlsMode::Permissive;
    /// A PEM file with the broker's certificate chain. The broker reloads it when it changes. Default none: the broker
    /// generates a self-signed certificate.
    tls_certificate: String = "tls.server.certPath", String::new();
    /// A PEM file with the unencrypted key for `tls.server.certPath`.
    tls_key: String = "tls.server.keyPath", String::new();
    /// Whether TLS clients must present a certificate: `none`, `optional` or `require`. Default `none`.
    tls_clients: ClientCertificates = "tls.server.need.client.auth", ClientCertificates::None;
    /// A PEM file with the CA certificates for verifying clients. The broker reloads it when it changes.
    tls_clients_trusted: String = "tls.server.trustCertPath", String::new();
    /// Whether this broker uses TLS to connect to name servers and other sets. Default false.
    tls_client: bool = "tls.enable" | "useTLS", false;
    /// A PEM file with the CA certificates for verifying name servers and other sets. Default none: the broker accepts
    /// any certificate, as RocketMQ's clients do.
    tls_trusted: String = "tls.client.trustCertPath", String::new();
    /// A PEM file with this broker's client certificate, for name servers and other sets that request one. Default
    /// none.
    tls_client_certificate: String = "tls.client.certPath", String::new();
    /// A PEM file with the unencrypted key for `tls.client.certPath`.
    tls_client_key: String = "tls.client.keyPath", String::new();
    /// The load balancers that may report a client's address with the PROXY protocol: addresses, or networks such as
    /// `10.0.1.0/28`, separated by `;`. Default none.
    trusted_proxies: Networks = "proxyProtocolTrusted", Networks::default();
    /// If true, connections from the addresses in `proxyProtocolTrusted` to the external ports (`externalListenPort`)
    /// must begin with a PROXY header, or the broker closes them. On the other client ports the header stays optional,
    /// because brokers connect there without one. Default false.
    proxy_header_required: bool = "proxyProtocolRequired", false;
    /// Whether a broker without users [refuses clients from the internet](security.md#protected-mode). Default true.
    protected_mode: bool = "protectedMode", true;
    /// The address or host name at which clients reach this broker. The address is part of message ids. Default: this
    /// machine's outgoing IPv4 address.
    ip1: String = "brokerIP1", default_ip();
    /// The address or host name at which the other replicas reach this one, unless `raftPeers` names it. See
    /// `enabledKeys`. Default: `brokerIP1`.
    ip2: String = "brokerIP2", String::new();
    /// Keys that older versions ignored, separated by `;`. Unless it is listed here, `brokerIP2` only causes a warning
    /// in a set that replicates at its `brokerIP1`, and so does `defaultMessageRequestMode` in a set that an older
    /// version created. Default none.
    enabled_keys: String = "enabledKeys", String::new();
    /// The local address of the client ports. `::` accepts [IPv6](deploy.md#ipv6) and IPv4. Default `0.0.0.0`.
    bind_address: String = "bindAddress", "0.0.0.0".to_owned();
    /// The name servers, as `host:port` separated by `;`. A list set with `mqadmin` applies until a replica's file
    /// names other servers. Default: the environment variable `NAMESRV_ADDR`. Without name servers, clients need
    /// another source of routes.
    @live namesrv_addr: String = "namesrvAddr", String::new();
    /// Whether `namesrvAddr` is a DNS name that resolves to several addresses. Default false.
    look_up_name_servers: bool = "fetchNameSrvAddrByDnsLookup", false;
    /// The interval of the lookups for `fetchNameSrvAddrByDnsLookup`, in ms. Default 120000, from 1000 to one day.
    look_up_ms: i64 = "updateNameServerAddrPeriod", 120_000;
    /// Whether the broker fetches the name servers from
    /// `http://rmqAddressServerDomain:8080/rocketmq/rmqAddressServerSubGroup` if `namesrvAddr` is empty. Default false.
    ask_address_server: bool = "fetchNamesrvAddrByAddressServer", false;
    /// The interval of requests to the address server, in ms. Default 10000, from 100 to one day.
    ask_address_server_ms: i64 = "fetchNamesrvAddrInterval", 10_000;
    /// The host of the address server, with its port if that is not 8080. Default `jmenv.tbsite.net`, as in RocketMQ.
    address_server: String = "rmqAddressServerDomain" | "rocketmq.namesrv.domain", "jmenv.tbsite.net".to_owned();
    /// The last part of the address server's URL. Default `nsaddr`.
    address_server_group: String = "rmqAddressServerSubGroup" | "rocketmq.namesrv.domain.subgroup", "nsaddr".to_owned();
    /// Whether the broker also registers at the name servers that `--cluster` runs next to the members of the cluster's sets, if
    /// `namesrvAddr` does not list them. Default false; `--cluster` enables it.
    register_at_members: bool = "registerAtMemberNameServers", false;
    /// The interval of full registrations at the name servers, in ms. Default 30000, from 10000 to 60000.
    register_period_ms: u64 = "registerNameServerPeriod", 30_000, 10_000..=60_000;
    /// The timeout of a registration at a name server, in ms. Default 24000 as in RocketMQ, from 100 to 60000.
    register_timeout_ms: u64 = "registerBrokerTimeoutMills", 24_000, 100..=60_000;
    /// The directory for `broker.log` and its rotated files, ten of 64 MiB. Default none: the broker logs to stderr,
    /// with a copy in `~/logs/rocketmqlogs`.
    log_dir: String = "logDir", String::new();
    /// The log format: `text`, or `json` for one object per line. Default `text`.
    log_format: LogFormat = "logFormat", LogFormat::Text;
    /// The log level: `error`, `warn` or `info`. It can differ by module, as in `warn,raftmq_raft=info`. Default: the
    /// environment variable `RUST_LOG`, or else `info`.
    @live log_level: LogLevel = "logLevel", LogLevel::default();
    /// The region that the broker writes into every message and send response. Default `DefaultRegion`.
    region: String = "regionId", "DefaultRegion".to_owned();
    /// Whether send responses tell clients to record traces. Default true.
    trace_on: bool = "traceOn", true;

    // ---- storage ----------------------------------------------------------------------------------------------
    /// The directory for all data files. Default `$HOME/store`.
    store_dir: String = "storePathRootDir", default_store_dir();
    /// This key has no effect, because a store is one directory. A path outside `storePathRootDir` causes a warning,
    /// which `mqadmin check` repeats.
    unused_log_path: String = "storePathCommitLog", String::new();
    /// The size of a commitlog segment, in bytes. It is fixed when the set is created. Default 1073741824, from 1 MiB
    /// to 2 GiB minus one byte.
    segment_size: u64 = "mappedFileSizeCommitLog", 1 << 30, (1 << 20)..=i64::from(i32::MAX);
    /// Whether an entry counts as stored only on disk (`SYNC_FLUSH`) or in the page cache (`ASYNC_FLUSH`). A leader's
    /// `SYNC_FLUSH` applies to all replicas of its set, and to their successors. Default `SYNC_FLUSH`, or `ASYNC_FLUSH`
    /// if the broker starts with `ASYNC_MASTER` or `ackQuorum=leader`. A slave follows its master.
    @live flush: FlushDiskType = "flushDiskType", FlushDiskType::Sync;
    /// The interval of background flushes with `ASYNC_FLUSH`, in ms. Default 500, from 1 to 60000.
    flush_interval_ms: u64 = "flushIntervalCommitLog", 500, 1..=60_000;
    /// The minimum number of 4 KiB pages for a background flush. Default 4, from 0 to 262144 (1 GiB).
    flush_least_pages: u64 = "flushCommitLogLeastPages", 4, 0..=262_144;
    /// The time after which the broker also flushes fewer pages than that minimum, in ms. Default 10000, from 1
    /// to 3600000.
    flush_thorough_ms: u64 = "flushCommitLogThoroughInterval", 10_000, 1..=3_600_000;
    /// Whether the broker fills a new segment with zeros before using it. Default false.
    warm_segments: bool = "warmMapedFileEnable", false;
    /// The rate at which the broker verifies the log's checksums in the background, in bytes per second. Default 8 MiB,
    /// up to 16 GiB; 0 disables it.
    scrub_rate: u64 = "scrubBytesPerSecond", 8 << 20, 0..=(16 << 30);
    /// This key has no effect, because messages are always indexed by key and unique id. Default true.
    message_index: bool = "messageIndexEnable", true;
    /// The maximum number of messages that a query by key returns. Default 64, from 1 to 1024.
    @live max_query: usize = "maxMsgsNumBatch", 64, 1..=1024;
    /// The maximum number of messages that a query by unique id returns. Default 32, from 1 to 1024.
    @live default_query: usize = "defaultQueryMaxNum", 32, 1..=1024;
    /// `SYNC_MASTER` acknowledges a send when a majority has the message, and `ASYNC_MASTER` when the master has it. A
    /// `SLAVE` joins the master of its `brokerName`, and a `SYNC_MASTER` waits for it. Default `SYNC_MASTER`. RocketMQ
    /// defaults to `ASYNC_MASTER`, which can lose acknowledged messages when the master fails.
    @live role: BrokerRole = "brokerRole", BrokerRole::SyncMaster;
    /// The replicas that must have a message before the broker acknowledges it: `leader`, `majority` or `all` (all
    /// voters that are in sync). This key overrides `brokerRole`. Default: the level of `brokerRole`.
    @live ack_quorum: AckQuorum = "ackQuorum", AckQuorum::Role;
    /// RocketMQ's key for `ackQuorum=all`. It applies only if `ackQuorum` is not set. Default false.
    @live all_ack: bool = "allAckInSyncStateSet", false;
    /// The broker refuses sends while fewer replicas are in sync. This applies with `ackQuorum=all`, and with
    /// `SYNC_MASTER` and a witness. Default 1, from 1 to 9.
    @live min_in_sync: u32 = "minInSyncReplicas", 1, 1..=9;
    /// The number of copies that a send requires. With `raftPeers`, the maximum is their majority, for which
    /// `SYNC_MASTER` always waits. Without it, the maximum is 2: a master without a slave then returns
    /// SLAVE_NOT_AVAILABLE, if it created its set automatically or once had a slave. So does a promoted slave or a
    /// recovered set, which inherits a value above 1. With 0 in the file, the set keeps the value that it has. Default 1, up to 9.
    @live in_sync: u32 = "inSyncReplicas", 1, 0..=9;
    /// The lag, in ms, after which sends stop waiting for a slave, for the other replica of a set with a witness, or
    /// for a voter with `ackQuorum=all`. Default 1000, from 200 to 60000.
    @live in_sync_timeout_ms: u64 = "inSyncTimeoutMs", 1_000, 200..=60_000;
    /// The amount of uncommitted log, in bytes, above which `ASYNC_MASTER` also waits for the majority. Default 64 MiB,
    /// up to 64 GiB.
    @live async_max_uncommitted: u64 = "asyncMaxUncommittedBytes", 64 << 20, 0..=(64 << 30);

    // ---- moving in --------------------------------------------------------------------------------------------
    /// The `host:port` of a RocketMQ broker that a new set follows until `mqadmin cutover`. Default none.
    import_from: String = "importFrom", String::new();
    /// The maximum rate at which the set copies that broker's log, in bytes per second. Default 0 (unlimited);
    /// otherwise from 64 KiB to 64 GiB.
    @live import_rate: u64 = "importBytesPerSecond", 0, 0..=(64 << 30);

    // ---- retention --------------------------------------------------------------------------------------------
    /// The number of hours after which a message expires. With a tiered store, it then leaves the local disk regardless
    /// of `deleteWhen`, and stays in the bucket. Default 72, from 0 to 2147483647.
    @live file_reserved_hours: u32 = "fileReservedTime", 72, 0..=i64::from(i32::MAX);
    /// The hours of the day at which the broker deletes expired messages, in local time and separated by `;`.
    /// Default 04.
    @live delete_when: DeleteWhen = "deleteWhen", DeleteWhen::default();
    /// The interval of checks for expired messages, in ms. Default 10000, from 1000 to 3600000.
    @live clean_interval_ms: u64 = "cleanResourceInterval", 10_000, 1_000..=3_600_000;
    /// The disk usage, in percent, from which the broker deletes expired messages regardless of `deleteWhen`. Default
    /// 75, from 0 to 100. As in RocketMQ, the effective value is limited to between 10 and 95.
    @live disk_max_used: u32 = "diskMaxUsedSpaceRatio", 75, 0..=100;
    /// The disk usage, in percent, from which a disk is [low on space](full-disk.md). Default 85, from 1 to 100.
    @live disk_clean_forcibly: u32 = "diskSpaceCleanForciblyRatio", 85, 1..=100;
    /// The disk usage, in percent, from which the broker refuses sends. Default 95 (90 in RocketMQ), from 1
    /// to 100.
    @live disk_warning: u32 = "diskSpaceWarningLevelRatio", 95, 1..=100;
    /// Whether a set deletes unexpired messages when a majority of its disks is low on space, even if they are not
    /// consumed. Default false (true in RocketMQ).
    @live clean_forcibly: bool = "cleanFileForciblyEnable", false;

    // ---- object storage ---------------------------------------------------------------------------------------
    /// The bucket for the continuous backup and for old messages: `s3://bucket/prefix`, or `file:///path` for an
    /// existing directory that all replicas share. You cannot change or remove it while messages exist only there.
    /// Default none.
    tiered_url: String = "tieredStoreUrl", String::new();
    /// The directory for a `file://` bucket, if `messageStorePlugIn` names RocketMQ's tiering plug-in and
    /// `tieredStoreUrl` is not set. Default none.
    plug_in_path: String = "tieredStoreFilePath", String::new();
    /// The address of the S3 server without the bucket, such as `https://s3.eu-central-1.amazonaws.com`, or
    /// `http://host:port` without TLS. It is required for `s3://`. The broker uses no proxy to reach it.
    tiered_endpoint: String = "tieredStoreEndpoint", String::new();
    /// The region of the bucket. Default `us-east-1`.
    tiered_region: String = "tieredStoreRegion", String::new();
    /// The S3 address style: `path`, or `virtual` for servers that expect the bucket in the host name, such as Alibaba
    /// OSS and Tencent COS. Default `path`.
    tiered_address_style: String = "tieredStoreAddressStyle", String::new();
    /// Whether S3 uploads carry a SHA-256 checksum header. A bucket with Object Lock and a default retention requires
    /// it, but not every server accepts it. Default false.
    tiered_checksum: bool = "tieredStoreChecksumEnable", false;
    /// A file with the lines `aws_access_key_id=…` and `aws_secret_access_key=…`, like AWS's `credentials`. The broker
    /// reads it for each request, so you can rotate keys without a restart. If `tieredStoreRole` is an ARN, the file
    /// holds the web identity token instead. Default none.
    tiered_credentials_file: String = "tieredStoreCredentialsFile", String::new();
    /// A role to use instead of keys: `instance` for the machine's role, or a role's ARN for a pod's web identity.
    /// Default none.
    tiered_role: String = "tieredStoreRole", String::new();
    /// The address of the service that issues the role's keys: the machine's metadata service, or the token service
    /// (STS). It is required with `tieredStoreRole`.
    tiered_role_endpoint: String = "tieredStoreRoleEndpoint", String::new();
    /// The number of hours for which the bucket keeps messages, but never less than `fileReservedTime`. Fractions are
    /// allowed. Default 72; -1 means forever.
    @live tiered_reserved: Hours = "tieredStoreFileReservedTime", Hours(72.0);
    /// The bytes of log that each replica keeps locally, in addition to segments that are not uploaded yet. Older
    /// segments leave the disk before `fileReservedTime`. Default 0 (unlimited).
    @live local_log_bytes: u64 = "tieredStoreLocalLogBytes", 0, 0..=i64::MAX;
    /// The number of hours that a restore from the bucket can go back. Fractions are allowed. Default 24.
    @live backup_reserved: Hours = "tieredStoreBackupReservedTime", Hours(24.0);
    /// The interval of log uploads, in ms. Default 10000, from 10 to 3600000.
    @live upload_interval_ms: u64 = "tieredStoreUploadInterval", 10_000, 10..=3_600_000;
    /// Abandons a permanently lost bucket, with all messages that exist only there. The value is the id in the broker's
    /// error or warning. It takes effect once, when a majority of the voters has it. Default none.
    @live tiered_abandon: String = "tieredStoreAbandon", String::new();
    /// After a restore, `recover-alone` or `electMaster`, `OLD:NEW` lets the set with cluster id `NEW` delete the
    /// objects of cluster id `OLD` as they expire. Separate several pairs with commas. Default none.
    @live tiered_adopt: Adopt = "tieredStoreAdopt", Adopt::default();

    // ---- the replicated set -----------------------------------------------------------------------------------
    /// All replicas of the set, including this one, with their peer ports: `n0-host:port;n1-host:port`. Default none.
    raft_peers: String = "raftPeers" | "dLegerPeers", String::new();
    /// This replica's name in the set. Default `n0` with `raftPeers` or in a set of one replica. A replica that joins a
    /// set gets its name from the set.
    raft_self_id: String = "raftSelfId" | "dLegerSelfId", String::new();
    /// The name of this machine's failure domain. `mqadmin` asks for confirmation before it puts two replicas of a set
    /// into the same one. Default none.
    rack: String = "rack", String::new();
    /// The name of the Raft group. Default: `brokerName`.
    raft_group: String = "raftGroup" | "dLegerGroup", String::new();
    /// The commitlog is always replicated. If a file sets this key to true, `ASYNC_MASTER` counts as `SYNC_MASTER`, as
    /// with DLedger. Default true.
    dleger: bool = "enableDLegerCommitLog", true;
    /// The name of the replica that should lead whenever possible. Default none.
    @live preferred_leader: String = "preferredLeaderId", String::new();
    /// Whether [a sick machine](members.md#a-sick-machine) loses its leaderships and gRPC clients. It is reported in any
    /// case. Default true.
    @live avoid_sick: bool = "avoidSickMachines", true;
    /// The number of voters that the set should have, up to 9. Default 0: as many as it was created with, or three once
    /// it has two slaves, or a witness and a third replica.
    @live replicas: u32 = "raftReplicas", 0, 0..=9;
    /// The `host:port` of the [witness](layouts.md#two-replicas-and-a-witness) that lets a set of two replicas elect
    /// its master. Default none.
    @live witness: String = "raftWitness", String::new();
    /// Whether this replica is a [standby at a second site](second-site.md), which never gets a vote. Default false.
    standby: bool = "raftStandby", false;
    /// Enables RocketMQ's controller mode: the brokers with this `brokerName` elect their master, with one
    /// address of `controllerAddr` as their witness. `brokerId`, `brokerRole` and `allAckInSyncStateSet` then have no
    /// effect. Default false.
    controller_mode: bool = "enableControllerMode", false;
    /// The controllers for `enableControllerMode`, as `host:port` separated by `;`. Default none.
    controller_addr: String = "controllerAddr", String::new();
    /// Whether the leader raises the set's version as soon as all members support a newer one. After that, older
    /// binaries cannot be members. Default false: you run `mqadmin finalizeUpgrade`.
    @live auto_finalize: bool = "autoFinalizeUpgrade", false;
    /// The time, in ms, after which an unresponsive voter becomes a learner, if a learner can replace it. Default 0
    /// (never); otherwise from 5000 to 604800000 (one week).
    @live evict_after_ms: u64 = "replicaEvictAfterMs", 0, 0..=604_800_000;
    /// The port for traffic between replicas. Default 0, which means this replica's port in `raftPeers`, or else
    /// `haListenPort`, or else `listenPort`+1.
    peer_port: u16 = "peerListenPort", 0, 0..=65535;
    /// The local address of the peer port. Default: `bindAddress`, or the loopback address if all replicas are on this
    /// machine.
    peer_bind: String = "peerBindAddress", String::new();
    /// A file with the replicas' secrets, one per line. It must be the same on all replicas. A replica uses the first
    /// secret and accepts all. Default none.
    peer_secret_file: String = "peerSecretFile", String::new();
    /// Whether replicas must prove that they know the secret: `required`, `accept` (also accepts replicas without it,
    /// during a migration) or `off`. Default `required` with `peerSecretFile`. Without a secret, a new replica does not
    /// open its peer port to other machines.
    peer_auth: PeerAuth = "peerAuth", PeerAuth::Auto;
    /// The interval of the leader's heartbeats, in ms. Default 100, from 10 to 10000.
    heartbeat_ms: u64 = "heartbeatIntervalMs", 100, 10..=10_000;
    /// The shortest pause before a failed election is repeated, in ms. The pause is random, up to
    /// `electionTimeoutMaxMs`. It must exceed `heartbeatIntervalMs`. Default 300, from 50 to 60000.
    election_min_ms: u64 = "electionTimeoutMinMs", 300, 50..=60_000;
    /// The time without a heartbeat after which followers elect a new leader, in ms. The leader's lease is a tenth
    /// shorter. It must exceed `electionTimeoutMinMs`. Default 600, from 100 to 120000.
    election_max_ms: u64 = "electionTimeoutMaxMs", 600, 100..=120_000;
    /// Whether followers with a large lag catch up at a fixed maximum rate. If false, the leader throttles them only
    /// while they slow down producers. Default false.
    catch_up_limited: bool = "haFlowControlEnable", false;
    /// The rate for `haFlowControlEnable`, in bytes per second. Default 100 MiB, from 64 KiB to 64 GiB.
    catch_up_rate: u64 = "maxHaTransferByteInSecond", 100 << 20, (64 << 10)..=(64 << 30);
    /// The maximum time from the arrival of a send to its response, in ms. Clients wait 3 s. Default 2500, from 100
    /// to 60000.
    ack_timeout_ms: u64 = "ackTimeoutMs", 2_500, 100..=60_000;
    /// The time for which a request waits while the set has no leader, in ms. Default 2000, from 0 to 60000.
    waiting_room_ms: u64 = "waitingRoomMs", 2_000, 0..=60_000;
    /// The total size of the requests that may wait while the set has no leader, in bytes. Default 64 MiB, from 1 MiB
    /// to 4 GiB.
    waiting_room_bytes: usize = "waitingRoomBytes", 64 << 20, (1 << 20)..=(4 << 30);
    /// The maximum time for which a stopping broker serves its remaining clients, in ms. Default 35000, from 0
    /// to 600000.
    drain_timeout_ms: u64 = "drainTimeout", 35_000, 0..=600_000;

    // ---- topics and groups ------------------------------------------------------------------------------------
    /// Whether a send to a missing topic creates it from the template TBW102. Default true.
    @live auto_create_topic: bool = "autoCreateTopicEnable", true;
    /// Whether topics may have the attribute `message.type=MIXED`. Default false.
    @live mixed_message_type: bool = "enableMixedMessageType", false;
    /// Whether the broker creates a consumer group on first use. Default true.
    @live auto_create_group: bool = "autoCreateSubscriptionGroup", true;
    /// The number of queues of TBW102, which is the maximum for an automatically created topic. Default 8, from 1
    /// to 1024.
    default_topic_queues: i32 = "defaultTopicQueueNums", 8, 1..=1024;
    /// Whether clients may use the topic that is named after the cluster. Default true.
    cluster_topic: bool = "clusterTopicEnable", true;
    /// Whether clients may use the topic that is named after the broker. Default true.
    broker_topic: bool = "brokerTopicEnable", true;
    /// Whether the broker creates the trace topic. Default false.
    trace_topic: bool = "traceTopicEnable", false;
    /// The name of the trace topic. Default `RMQ_SYS_TRACE_TOPIC`.
    trace_topic_name: String = "msgTraceTopicName", TRACE_TOPIC.to_owned();
    /// The number of queues of RocketMQ's revive topic for POP. Default 8, from 1 to 1024.
    revive_queues: i32 = "reviveQueueNum", 8, 1..=1024;
    /// Whether clients may write (2), read (4) or do both (6) on this broker. Default 6, from 0 to 7.
    @live permission: i32 = "brokerPermission", 6, 0..=7;
    /// Whether a set refuses sends once `brokerPermission` has forbidden them for 40 s. Otherwise it only leaves the producers'
    /// routes, as in RocketMQ. `mqadmin removeSet` sets it. Default false.
    @live refuse_when_read_only: bool = "refuseSendsWhenReadOnly", false;

    // ---- messages ---------------------------------------------------------------------------------------------
    /// The maximum size of a message body, in bytes. Default 4 MiB, from 1 KiB to 15 MiB (a frame holds 16 MiB).
    @live max_message_size: usize = "maxMessageSize", 4 << 20, 1024..=(15 << 20);
    /// The delays of levels 1, 2 and so on, as numbers with the unit s, m, h or d. Default: RocketMQ's 18 levels.
    delay_levels: DelayLevels = "messageDelayLevel", DelayLevels::default();
    /// Whether the broker also stores a reply after delivering it to the waiting client. Default true.
    @live store_replies: bool = "storeReplyMessageEnable", true;
    /// The seconds after which [a queue counts as stuck](monitoring.md#a-consumer-lags). Default 120; 0 disables the report.
    @live stuck_queue_seconds: u64 = "stuckQueueSeconds", 120, 0..=604_800;
    /// Whether the broker applies offset resets itself. If false, it notifies the consumers, which must be online.
    /// Default true.
    @live server_side_reset: bool = "useServerSideResetOffset", true;
    /// Light message queues are not supported. If true, the broker refuses a send that names one in
    /// `INNER_MULTI_DISPATCH`. If false, it ignores that property, as RocketMQ does. Default false.
    light_queues: bool = "enableLmq", false;
    /// Whether the broker refuses transactional sends. Default false.
    @live reject_transaction: bool = "rejectTransactionMessage", false;
    /// The time before the broker first checks an open transaction with its producer, in ms. A message's
    /// `CHECK_IMMUNITY_TIME_IN_SECONDS` overrides it. Default 6000, from 0 to one day.
    @live transaction_timeout_ms: u64 = "transactionTimeOut", 6_000, 0..=86_400_000;
    /// The number of checks after which the message goes to `TRANS_CHECK_MAX_TIME_TOPIC`. Default 15, from 1 to 10000.
    @live transaction_check_max: u32 = "transactionCheckMax", 15, 1..=10_000;
    /// The interval of checks for open transactions, in ms. Default 30000, from 100 to one day.
    @live transaction_check_interval_ms: u64 = "transactionCheckInterval", 30_000, 100..=86_400_000;
    /// Whether the broker accepts timer messages (`TIMER_DELIVER_MS`, `TIMER_DELAY_SEC` or `TIMER_DELAY_MS`). Default
    /// true.
    @live timer_wheel: bool = "timerWheelEnable", true;
    /// The maximum delay of a timer message, in seconds. Default 259200 (three days), from 1 to ten years.
    @live timer_max_delay_s: i64 = "timerMaxDelaySec", 259_200, 1..=315_360_000;
    /// Whether producers can recall a timer message before its delivery (`RECALL_MESSAGE`). Default false.
    @live recall: bool = "recallMessageEnable", false;
    /// Whether the broker accepts recalls while `brokerPermission` forbids writing. Default true.
    @live recall_when_not_writable: bool = "allowRecallWhenBrokerNotWriteable", true;
    /// The maximum number of sends in flight. The broker refuses further sends with SYSTEM_BUSY. Default 200000, from 1
    /// to one million.
    @live send_capacity: usize = "sendThreadPoolQueueCapacity", 200_000, 1..=1_000_000;

    // ---- pulling ----------------------------------------------------------------------------------------------
    /// Whether a pull that finds no message waits as long as its client requests. If false, it waits
    /// `shortPollingTimeMills`. Default true.
    @live long_polling: bool = "longPollingEnable", true;
    /// The maximum wait of a pull with `longPollingEnable=false`, in ms. Default 1000, from 1 to 60000.
    @live short_polling_ms: u64 = "shortPollingTimeMills", 1_000, 1..=60_000;
    /// Whether the broker serves `LITE_PULL_MESSAGE` (361). Default true.
    @live lite_pull: bool = "litePullMessageEnable", true;
    /// Whether subscriptions may filter by message properties with SQL92. Default false.
    @live property_filter: bool = "enablePropertyFilter", false;
    /// Whether followers serve pulls of committed messages. Default false: they forward pulls to the master.
    @live slave_read: bool = "slaveReadEnable", false;
    /// The maximum bytes in a pull response with recent messages, as defined by `accessMessageInMemoryMaxRatio`.
    /// Default 256 KiB, from 1 KiB to 8 MiB.
    @live max_bytes_memory: usize = "maxTransferBytesOnMessageInMemory", 256 << 10, 1024..=(8 << 20);
    /// The maximum number of recent messages in a pull response. Default 32, from 1 to 1024.
    @live max_count_memory: usize = "maxTransferCountOnMessageInMemory", 32, 1..=1024;
    /// The maximum bytes in a pull response with older messages. Default 64 KiB, from 1 KiB to 8 MiB.
    @live max_bytes_disk: usize = "maxTransferBytesOnMessageInDisk", 64 << 10, 1024..=(8 << 20);
    /// The maximum number of older messages in a pull response. Default 8, from 1 to 1024.
    @live max_count_disk: usize = "maxTransferCountOnMessageInDisk", 8, 1..=1024;
    /// The percentage of memory, or of a container's limit, for the recent messages of all sets in a process. Messages
    /// further from the end of the log count as older. Default 40, from 1 to 100.
    memory_ratio: u64 = "accessMessageInMemoryMaxRatio", 40, 1..=100;
    /// This key has no effect, because messages are always sent without a copy. Default true.
    transfer_by_heap: bool = "transferMsgByHeap", true;

    /// Whether push consumers that let the broker assign their queues use `PULL` or `POP`, unless
    /// `mqadmin setConsumeMode` has decided that. See `enabledKeys`. Default `PULL`.
    @live request_mode: MessageRequestMode = "defaultMessageRequestMode", MessageRequestMode::Pull;
    /// With `defaultMessageRequestMode=POP`, the number of other consumers whose queues a consumer also pops. Default -1:
    /// all consumers pop all queues.
    @live pop_share: i32 = "defaultPopShareQueueNum", -1;
    /// The maximum number of in-flight POP messages per group and queue. Default 10000, from 1 to ten million.
    @live pop_inflight_threshold: usize = "popInflightMessageThreshold", 10_000, 1..=10_000_000;
    /// Whether the broker responds to an unordered pop before a majority has stored it. After a fail-over, the last
    /// popped messages are then redelivered before their invisible time ends. Default false.
    @live pop_answer_before_commit: bool = "popAnswerBeforeCommit", false;
    /// Whether the highest priority value is the most urgent. Default true.
    @live priority_asc: bool = "priorityOrderAsc", true;
    /// The percentage of pops that take retries before new messages. Default 20, from 0 to 100.
    @live pop_retry_percent: i32 = "popFromRetryProbability", 20, 0..=100;
    /// The same percentage for pops that take messages by priority. Default 0, from 0 to 100.
    @live priority_retry_percent: i32 = "popFromRetryProbabilityForPriority", 0, 0..=100;
    /// Whether a POP retry keeps its queue, and thus its priority among the retries. Default false.
    @live separate_retry_queues: bool = "useSeparateRetryQueue", false;
    /// Whether POP retry topics have names that are unique for each pair of group and topic. Default false.
    @live retry_topic_v2: bool = "enableRetryTopicV2", false;

    // ---- metrics and health -----------------------------------------------------------------------------------
    /// With `PROM`, the broker serves `/metrics`, `/healthz` and `/readyz` over HTTP. Default `DISABLE`.
    metrics_exporter: MetricsExporter = "metricsExporterType", MetricsExporter::Disable;
    /// Whether the broker serves `/healthz` and `/readyz` even without metrics. Default false.
    health_check: bool = "healthCheckEnable", false;
    /// The port for metrics and health checks. Default 5557; with 0, the system chooses it.
    http_port: u16 = "metricsPromExporterPort", 5557, 0..=65535;
    /// The local address of the metrics port. Default: `bindAddress`.
    http_host: String = "metricsPromExporterHost", String::new();

    // ---- console ------------------------------------------------------------------------------------------------
    /// The port of the console and its JSON API. Default 8088; 0 disables it.
    console_port: u16 = "consolePort", 8088, 0..=65535;
    /// The local address of the console port. Unless it is a loopback address, the console uses TLS, and only
    /// authenticated users can make changes. Default `127.0.0.1`.
    console_host: String = "consoleHost", "127.0.0.1".to_owned();
    /// Additional host names by which browsers reach the console, separated by `;`. IP addresses, `localhost`,
    /// `brokerIP1` and the machine's name need no entry. Default none.
    console_names: String = "consoleNames", String::new();
    /// A directory from which the broker reads the console's pages, for development. Default none: it uses the pages in
    /// the binary.
    console_dir: String = "consoleDir", String::new();

    // ---- clients ----------------------------------------------------------------------------------------------
    /// Whether the broker notifies consumers when the members of their group change. Default true.
    @live notify_ids_changed: bool = "notifyConsumerIdsChangedEnable", true;
    /// The time without a heartbeat after which the broker removes a client, in ms. Default 120000, from 1000
    /// to 600000.
    @live channel_expired_ms: u64 = "channelExpiredTimeout", 120_000, 1_000..=600_000;
    /// The time after which the broker closes an idle connection, in seconds. Default 120, from 1 to 3600.
    channel_idle_s: u64 = "serverChannelMaxIdleTimeSeconds", 120, 1..=3_600;
    /// The number of threads for client connections, up to 256. Default 0, which means half the number of CPU cores.
    worker_threads: usize = "serverWorkerThreads", 0, 0..=256;

    /// Limits for topics, groups, users and client addresses, such as
    /// `Topic:Orders=1000/s,5MiB/s;Group:*=10MiB/s;User:shop=200/s`. `*` matches any text, as in `Topic:pay-*`.
    /// Messages above a quota wait; with `,refuse`, such a send fails with code 2.
    /// `Client:*=100connections,500inFlight` limits open connections and concurrent sends. Default none.
    @live quotas: Quotas = "quotas", Quotas::default();

    // ---- access control ---------------------------------------------------------------------------------------
    /// Whether clients must sign their requests as a user. Default false.
    authentication: bool = "authenticationEnabled", false;
    /// Whether an unsigned request acts as the user in the common name of the client's certificate. Default false.
    by_certificate: bool = "authenticationByCertificate", false;
    /// Whether the broker also stores audit records in the topic `RMQ_SYS_AUDIT_TOPIC`. Default false.
    audit_topic: bool = "auditTopicEnable", false;
    /// Whether policies decide what a user may do. Default false.
    authorization: bool = "authorizationEnabled", false;
    /// The requests that need no signature, separated by `,`. Use codes, or names such as
    /// `apache.rocketmq.v2.QueryRouteRequest`. Default none.
    authentication_whitelist: String = "authenticationWhitelist", String::new();
    /// The requests that every user may make, in the format of `authenticationWhitelist`. Default none.
    authorization_whitelist: String = "authorizationWhitelist", String::new();
    /// A super user that the set creates unless it has had one of that name: `{"username":"…","password":"…"}`. Default
    /// none.
    init_user: Account = "initAuthenticationUser", Account::default();
    /// The super user for this broker's requests to other sets and name servers: `{"accessKey":"…","secretKey":"…"}`.
    /// This set creates it like `initAuthenticationUser`. Default none.
    inner_client: Account = "innerClientAuthenticationCredentials", Account::default();
    /// Whether the name server in this process accepts registrations only from that user, and changes only from
    /// [users with a permission](security.md#name-servers). Default false.
    protect_name_server: bool = "protectNameServer", false;
    /// A file with the keys that encrypt stored passwords, one per line. It must be the same on all replicas. The first
    /// key encrypts, and all keys decrypt. Default none: passwords are stored in plain text, as in RocketMQ.
    password_key_file: String = "authenticationKeyFile", String::new();
    /// The maximum age of a gRPC client's signature, in ms. Default 0 (unlimited, as in RocketMQ); otherwise from 1000
    /// to one day. Java clients sign their local time, so with a limit they must run in UTC.
    authentication_skew_ms: u64 = "authenticationMaxSkewMs", 0, 0..=86_400_000;
}
