//! The public paths of the released crates, generated from their source. This file only has to compile. Remove nothing from it.

#![allow(unused_imports)]

#[rustfmt::skip]
const _: () = {
    { use raftmq_benches::{BenchError}; }
    { use raftmq_benches::alarm::{Alarm}; }
    { use raftmq_benches::feed::{Feed, MESSAGES_PER_ENTRY, key, topic, unique_id}; }
    { use raftmq_benches::local::{LocalStore, Submitted}; }
    { use raftmq_benches::page_cache::{Evicted, evict}; }
    { use raftmq_benches::samples::{Figure, Samples, ms}; }
    { use raftmq_broker::{BrokerError, Config, Founding, LostLogEnd, Service, exit, process}; }
    { use raftmq_broker::access::{Access, ClaimedIdentity, PasswordProof, RequestName, Requester, Rights, check, run}; }
    { use raftmq_broker::access::audit::{Audit, Record, run, shortened, store}; }
    { use raftmq_broker::access::policy::{Action, MAX_ENTRIES, Policies, PolicyEntry, Resource, ResourceKind, ResourcePattern, retries}; }
    { use raftmq_broker::access::records::{READ, owning_topic}; }
    { use raftmq_broker::config::{AckQuorum, BrokerRole, Config, FlushDiskType, IMPORTANT, MetricsExporter, Networks, Notes, PeerAuth,
        PeerEntry, Said, default_ip, instead, is_loopback_host, is_unused, note}; }
    { use raftmq_broker::config::adopt::{Adopt}; }
    { use raftmq_broker::config::delay_levels::{DEFAULT_LEVELS, DelayLevels}; }
    { use raftmq_broker::config::delete_when::{DeleteWhen}; }
    { use raftmq_broker::config::external::{MAX_PORTS, nth_port}; }
    { use raftmq_broker::config::hours::{Hours}; }
    { use raftmq_broker::config::quotas::{Quota, QuotaKind, Quotas}; }
    { use raftmq_broker::container::{Container, OwnProcess}; }
    { use raftmq_broker::door::{Services}; }
    { use raftmq_broker::door::console::{Console, ConsoleDoor, MayChange}; }
    { use raftmq_broker::door::console::asked::{Asked, List, PartOfName, Query, Reply, decoded}; }
    { use raftmq_broker::door::console::routes::{BASE, ROUTES, Route, find, openapi}; }
    { use raftmq_broker::door::console::sets::{At, CHANGE_TIME, OwnSet, SetLine}; }
    { use raftmq_broker::door::entrance::{ConnectionOrigin, Entrance, GrpcConnection}; }
    { use raftmq_broker::door::external_ports::{ExternalPorts, LocalReplica}; }
    { use raftmq_broker::door::grpc::{GrpcDoor, entry, run, store_fifo_sets}; }
    { use raftmq_broker::door::http::{HttpDoor}; }
    { use raftmq_broker::door::remoting::{ClientPort, Door, hand_over_slave_offsets, reaches_leader, share_clients}; }
    { use raftmq_broker::door::remoting::external::{ExternalClientPort, ExternalClients, RoutesOnlyPort, disconnect, follow_contact,
        follow_port}; }
    { use raftmq_broker::door::remoting::permission::{Field, Permission}; }
    { use raftmq_broker::door::remoting::requests::{AnswerSize, Handler, LostAnswer, REQUESTS, RequestRow, RunsOn, find}; }
    { use raftmq_broker::door::routes::{ASKED_BY_BROKER, MAX_PEERS, NoRoute, Routes, of_process}; }
    { use raftmq_broker::door::siblings::{Entered, Siblings}; }
    { use raftmq_broker::filter::{BY_CLASS, BadFilter, MessageFilter, TagFilter, is_tag_type}; }
    { use raftmq_broker::message::{copy}; }
    { use raftmq_broker::message::compression::{GZIP, beginning, decompress, gunzip, plain}; }
    { use raftmq_broker::message::duplicates::{checked_id, hash_of, is_equal}; }
    { use raftmq_broker::message::priority::{PRIORITY_FACTOR, is_by_priority, queue_of}; }
    { use raftmq_broker::message::properties::{MAX_PROPERTIES, SendOptions, Stamps, Timer, build, build_batch, rebuild}; }
    { use raftmq_broker::node::{BLOCKING_THREADS, Node, NodeSettings, Say, SetSettings, Start}; }
    { use raftmq_broker::node::cluster::{ClusterLine, read}; }
    { use raftmq_broker::node::first_start::{choose_name, founding, unnamed}; }
    { use raftmq_broker::node::rejoin::{before_start}; }
    { use raftmq_broker::node::settings::{MAX_SETS, NodeSettings, Root, SetSettings}; }
    { use raftmq_broker::replica::{Absence, Founding, LostLogEnd, Service, Shared, prospect}; }
    { use raftmq_broker::replica::default_name::{choose, host_name}; }
    { use raftmq_broker::replica::exit::{CONFIG, FAILED, HOPELESS, STORE_REFUSED, code}; }
    { use raftmq_broker::replica::shared::{Shared}; }
    { use raftmq_broker::set::{BrokerSet, Place, StateChanges, blocking}; }
    { use raftmq_broker::set::clock_steps::{ClockStep, ClockSteps}; }
    { use raftmq_broker::set::cold_reads::{ColdReads}; }
    { use raftmq_broker::set::consume_modes::{put}; }
    { use raftmq_broker::set::counting::{Election, Elections, LeaderChange, elections, samples}; }
    { use raftmq_broker::set::creation::{Creations, default_group, plain_topic, with_retry_queues}; }
    { use raftmq_broker::set::disk::{Disk, forcibly_percent, note_shortage, space_after_cleaning, used_percent, watch}; }
    { use raftmq_broker::set::drain::{run}; }
    { use raftmq_broker::set::duplicates::{Candidate, DuplicateCheck, Verdict, run}; }
    { use raftmq_broker::set::evidence::{Confirmed, Evidence, LocalState, MasterOrSlave, MemberChange, OnSlaveDisk, ServedLocally, Written,
        confirmed}; }
    { use raftmq_broker::set::expiring::{Location, after_bucket, checked_first, earliest_time, first_stored, locate, locate_between,
        may_be_elsewhere, newest_cold_time, offset_at, retry_expired, search_offset}; }
    { use raftmq_broker::set::external::{ExternalState, is_wanted, refresh, serves}; }
    { use raftmq_broker::set::external::choose::{run}; }
    { use raftmq_broker::set::external::directory::{Directory, Entry, ask_name_servers}; }
    { use raftmq_broker::set::fifo_sets::{ByGroup, FifoSets, forget, updates, with_change}; }
    { use raftmq_broker::set::find_set::{BrokerClients, OF_RAFTMQ, brokers, brokers_at, joins_only_slaves, own_peer_port, run}; }
    { use raftmq_broker::set::first_copy::{FirstCopy}; }
    { use raftmq_broker::set::following::{ImportFact}; }
    { use raftmq_broker::set::health::{StatusCache, failure, hindrances}; }
    { use raftmq_broker::set::home_sets::{ById, Candidate, Candidates, HomeSets, HomeTable, ranked}; }
    { use raftmq_broker::set::lookup::{ColdQueue, Lookup, Matches, Queued, message_at_offset, read_local}; }
    { use raftmq_broker::set::member_name_servers::{BELOW_PEER_PORT, MemberNameServers}; }
    { use raftmq_broker::set::name_claim::{NameConflicts, header, note_founding}; }
    { use raftmq_broker::set::name_servers::{find_all, run}; }
    { use raftmq_broker::set::quotas::{Connected, Meter, Sender, Sending, Turn}; }
    { use raftmq_broker::set::register::{Registrations, run}; }
    { use raftmq_broker::set::settings::{Settings, is_overridden, missing_rank, policy, rank, refresh, registered_addr, update}; }
    { use raftmq_broker::set::successor::{check, watch}; }
    { use raftmq_broker::set::system_topics::{run}; }
    { use raftmq_broker::set::topic_sets::{Spread, TopicSets, is_current, weight}; }
    { use raftmq_bucket::{BadOption, Bucket, BucketError, BucketUrl, Counts, Faults, Faulty, LIST_PAGE, Memory, Object, Page, S3Options,
        SimulatedBucket, UPLOAD_BUFFER, Upload, open}; }
    { use raftmq_client::{Admin, ClientConfig, ClientError, ClientTls, ConsumeFrom, ConsumeStatus, Credentials, Filter, Message,
        MessageModel, MessageQueue, Producer, ProducerConfig, PullConsumer, PullResult, PullStatus, PushConfig, PushConsumer,
        ReceivedMessage, SendResult, SendStatus, Subscription, TopicRoute}; }
    { use raftmq_client::admin::{Admin, BrokerSet, Call, Failure, ORDER_NAMESPACE, Response, Responses, Transport, parse_order_conf,
        send_each}; }
    { use raftmq_client::admin::changes::{Change, TopicOutcome, consumer_groups, delete_group, delete_topic, duplicate_notes, put_group,
        put_topic, reset_offsets, update_settings}; }
    { use raftmq_client::admin::health::{Finding, Level, SetState, StoreState, duration, judge, spare_voters, unavailable}; }
    { use raftmq_client::admin::members::{Quorum, drain_refusal, leader, named, newer_version, obstacle, sets_of_process}; }
    { use raftmq_client::consumer::{ConsumeFrom, ConsumeStatus, Filter, PullConsumer, PullResult, PullStatus, PushConfig, PushConsumer,
        Subscription}; }
    { use raftmq_client::consumer::push::{ConsumeStatus, PushConfig, PushConsumer, allocate}; }
    { use raftmq_client::producer::{Producer, ProducerConfig, SendResult, SendStatus}; }
    { use raftmq_fuzz::{CONTROL, TARGETS, Target, prepare}; }
    { use raftmq_fuzz::mutations::{mutate}; }
    { use raftmq_jepsen::checker::{Evidence, check}; }
    { use raftmq_jepsen::checker::cold::{check}; }
    { use raftmq_jepsen::checker::consumed_then_lost::{check}; }
    { use raftmq_jepsen::checker::coverage::{check}; }
    { use raftmq_jepsen::checker::delay::{SKEW_MS, check}; }
    { use raftmq_jepsen::checker::duplicates::{check}; }
    { use raftmq_jepsen::checker::final_log::{FinalLog, FinalQueue, NOTHING, QueueCopy}; }
    { use raftmq_jepsen::checker::log_linear::{check}; }
    { use raftmq_jepsen::checker::max_offset::{check}; }
    { use raftmq_jepsen::checker::offset_jumps::{close}; }
    { use raftmq_jepsen::checker::offset_regression::{check}; }
    { use raftmq_jepsen::checker::order::{check}; }
    { use raftmq_jepsen::checker::other_sets::{FAULT, check}; }
    { use raftmq_jepsen::checker::panics::{check, scan}; }
    { use raftmq_jepsen::checker::pop::{check}; }
    { use raftmq_jepsen::checker::recovery::{HEALED, STOPPED, check}; }
    { use raftmq_jepsen::checker::register::{build_porcupine, check, porcupine}; }
    { use raftmq_jepsen::checker::replicas::{AllowedDifferences, check}; }
    { use raftmq_jepsen::checker::retry::{check}; }
    { use raftmq_jepsen::checker::total_queue::{check}; }
    { use raftmq_jepsen::checker::verdict::{Anomalies, Valid, Verdict}; }
    { use raftmq_jepsen::checker::wgl::{MOST_OPS, Op, SearchResult, check}; }
    { use raftmq_jepsen::cli::{JudgeArgs, main}; }
    { use raftmq_jepsen::edn::{export}; }
    { use raftmq_jepsen::history::{Event, EventKind, HistoryRecorder, NemesisName, Process}; }
    { use raftmq_jepsen::hostile::field_values::{LearnedValues, key, odd, properties, right}; }
    { use raftmq_jepsen::hostile::frame::{FrameDamage, RawRequest, spoil}; }
    { use raftmq_jepsen::hostile::generator::{GeneratedRequest, RequestGenerator, Server}; }
    { use raftmq_jepsen::hostile::grpc::{attack}; }
    { use raftmq_jepsen::hostile::peer_port::{attack}; }
    { use raftmq_jepsen::hostile::remoting::{AnswerCounts, Attack, attack}; }
    { use raftmq_jepsen::hostile::replay::{replay}; }
    { use raftmq_jepsen::hostile::replica_state::{ReplicaState, metadata}; }
    { use raftmq_jepsen::hostile::request_body::{body, restore}; }
    { use raftmq_jepsen::hostile::request_forms::{BROKER_FORMS, BodyKind, FieldKind, NAMESRV_FORMS, RequestForm, other, other_codes}; }
    { use raftmq_jepsen::hostile::run::{HostileOutcome, HostilePlan, peer_ports, restore, run, shared}; }
    { use raftmq_jepsen::hostile::unauthorized::{begin, judge, settings}; }
    { use raftmq_jepsen::nemesis::{Fault, FaultClass, FaultCount, FaultNeeds, FaultOutcome, FaultPlan, FaultRun, FaultSummary, catalogue,
        drive}; }
    { use raftmq_jepsen::nemesis::schedule::{Schedule, ScheduleStep, ScheduledFault}; }
    { use raftmq_jepsen::ops::{AckOp, FaultEvent, HistoryError, MaxOffsetRead, NEVER, OpOutcome, OpSpan, Ops, PollOp, PopOp, RecallOp,
        RegisterOp, SendBackOp, SendOp}; }
    { use raftmq_jepsen::report::{named, page, words}; }
    { use raftmq_jepsen::run::{JudgeOptions, RunOptions, judge, test}; }
    { use raftmq_jepsen::settings::{AckLevel, ClientProtocol, ColdReads, FlushMode, ServerKind, Settings}; }
    { use raftmq_jepsen::sim::{Fault, Options, Outcome, SimulateArgs, run, simulate}; }
    { use raftmq_jepsen::value::{Value}; }
    { use raftmq_jepsen::week::{PROGRAMS, RESULTS, run}; }
    { use raftmq_jepsen::week::plan::{FOUNDERS, Plan, PlannedStep, Step}; }
    { use raftmq_jepsen::workload::{Clients, Workload}; }
    { use raftmq_jepsen::workload::client::{ClientContext, ClientThread, ClusterAddrs, RequestFailure, TopicQueue}; }
    { use raftmq_jepsen::workload::pop::{PopConsumers, run}; }
    { use raftmq_jepsen::workload::retry::{MOST_TIMES, RetryActivity, again_queue, dead_queue, run}; }
    { use raftmq_jepsen::workload::timer::{BROKER, LONGEST_MS, PENDING_TOPIC, PendingRecalls, fill, run}; }
    { use raftmq_jepsen::workload::transaction::{ANSWERERS, BROKER, HalfMessage, LastStateCheck, answer, is_committed, run}; }
    { use raftmq_jepsen::workload::value::{MOST_SENDERS, body, due_of_timer, number, of, of_body, sender, timer_body}; }
    { use raftmq_namesrv::{ConfigError, KvError, NameServer, NamesrvConfig, NamesrvError, RouteTable, server_tls}; }
    { use raftmq_namesrv::config::{NamesrvConfig}; }
    { use raftmq_namesrv::handler::{NamesrvHandler}; }
    { use raftmq_namesrv::kv_config::{KvChange, KvConfig, MAX_KV_BYTES, ORDER_TOPIC_CONFIG}; }
    { use raftmq_namesrv::name_server::{NameServer, server_tls}; }
    { use raftmq_namesrv::route_table::{DEFAULT_HEARTBEAT_TIMEOUT, MASTER_ID, MAX_BYTES, MAX_MEMBERS, MinIdChange, NameTaken, PROBE_TIMEOUT,
        Registered, Registration, RegistrationError, RouteTable, UnitTopics}; }
    { use raftmq_proto::{Duration, ROCKETMQ_DESCRIPTION, Timestamp, raft, rocketmq}; }
    { use raftmq_raft::{AckLevel, AppliedLog, AppliedState, Arrived, Boundary, ChangeError, Command, FetchLimits, Fetched, FlushEvery,
        FlushMode, ForeignMessages, HandOver, Leadership, LogWindow, Member, MemberLog, Node, Observer, OffsetCommit, Peer, PeerSecret,
        PeerStream, PlacedMessage, Policy, Proposal, ProposeError, Purpose, QueueEntry, RaftError, Replica, ReplicaOptions, ReplicaRole,
        ReplicaStatus, Role, SealedLog, SetStatus, Short, Space, StoreError, Stored, TimerKey, TrimPoint, Uploads, decoders}; }
    { use raftmq_raft::environment::{Body, EntriesPort, Environment, Net, PeerChannel, PeerPort, PeerResponse, SimulatedNetwork, http}; }
    { use raftmq_raft::environment::blocking::{in_place, one_thread, run}; }
    { use raftmq_raft::environment::clock::{now, since}; }
    { use raftmq_raft::environment::coarse_timer::{CoarseTimer}; }
    { use raftmq_raft::environment::heartbeats::{Beat, Heartbeats, Leading}; }
    { use raftmq_raft::environment::locks::{EarlyLock, Locks}; }
    { use raftmq_raft::environment::peer_secret::{HANDSHAKE, PeerConnector, PeerSecret}; }
    { use raftmq_raft::environment::peer_stream::{KEEP_ALIVE, PeerStream, Purpose}; }
    { use raftmq_raft::environment::process::{ENTRIES_IN_FLIGHT, Process}; }
    { use raftmq_raft::environment::short_timer::{ShortTimer}; }
    { use raftmq_raft::environment::suspended::{NOTICEABLE, slept}; }
    { use raftmq_raft::environment::take_overs::{TakeOvers}; }
    { use raftmq_raft::environment::tasks::{Tasks}; }
    { use raftmq_raft::rescue::{Alone, ChooseName, Identity, JOIN_ONLY, Members, OFFSET_GAP, OwnMembership, Source, go_alone, go_alone_as,
        list_sets, members, new_id, running_sets, vote_term, who_answers}; }
    { use raftmq_remoting::{Body, Budget, ByteStr, Channel, ClientOptions, ExtFields, FrameError, Handler, Header, HeaderError,
        LanguageCode, RemotingClient, RemotingCommand, RemotingError, Replier, Request, SerializeType, Server, ServerOptions, body,
        request_code, response_code}; }
    { use raftmq_remoting::budget::{Budget, INBOUND_BYTES, MAX_PEERS, PEER_FLOOR}; }
    { use raftmq_remoting::bytestr::{ByteStr}; }
    { use raftmq_remoting::channel::{CLOSED_BY_PEER, Channel, MAX_INFLIGHT_BYTES, MAX_OUTBOUND_BYTES, MAX_PENDING, RemotingError, corked,
        next_id}; }
    { use raftmq_remoting::client::{ClientOptions, MAX_BACKOFF, MIN_BACKOFF, RemotingClient}; }
    { use raftmq_remoting::clock::{machine_ms, uptime_ms}; }
    { use raftmq_remoting::codes::{NAME_SERVER_NOT_READY, response}; }
    { use raftmq_remoting::codes::request::{unfold}; }
    { use raftmq_remoting::command::{Body, FLAG_ONEWAY, FLAG_RESPONSE, LanguageCode, RemotingCommand, SerializeType}; }
    { use raftmq_remoting::ext::{ExtFields, FieldsReader, MAX_EXT_FIELDS, Name}; }
    { use raftmq_remoting::frame::{Answer, FrameError, FrameReader, INITIAL_READ_BUFFER, MAX_FRAME_LENGTH, MAX_HEADER_LENGTH,
        MAX_JSON_DEPTH, MAX_READ_CHUNK, Value, decode_frame, encode, encode_head}; }
    { use raftmq_remoting::handler::{Handler, Replier, Request}; }
    { use raftmq_remoting::header::{Field, Header, HeaderError}; }
    { use raftmq_remoting::header::extra::{ACCESS_KEY, BROKER_NAME, EXTERNAL_PORT, HOME_SET, INDEX_TYPE, IS_SUB_CHANGE,
        IS_SUPPORT_HEART_BEAT_V2, MSG_REGION, NAMESPACE, NAME_HELD_BY, OWN_ADDRESSES, REGISTER_PERIOD, SECURITY_TOKEN, SET_MEMORY,
        SIGNATURE, SUCCESSOR_OF, TRACE_ON, UNIQUE_KEY_QUERY, ZONE_MODE, ZONE_NAME}; }
    { use raftmq_remoting::header::set_memory::{NAMESPACE, NONE, OTHER_CLUSTER, REPLICATED}; }
    { use raftmq_remoting::json::{Dialect, JsonError, Limits, MAX_DEPTH, from_part, from_request, from_slice, lenient_number,
        null_as_default, standardize, to_bytes, to_bytes_in}; }
    { use raftmq_remoting::logging::{LogLimit}; }
    { use raftmq_remoting::message::{BatchError, BatchItem, FIXED_LENGTH, IdError, MAGIC_BLANK, MAGIC_V1, MAGIC_V2, MAX_PROPERTIES_LENGTH,
        MAX_TOPIC_LENGTH, MAX_V1_TOPIC_LENGTH, NewMessage, PHYSICAL_OFFSET_POSITION, QUEUE_OFFSET_POSITION, RecordError, SYS_FLAG_POSITION,
        StoredRecord, body_crc, java_hash, move_record, offset_msg_id, parse_offset_msg_id, push_offset_msg_id, stamp, tags_code,
        unique_id}; }
    { use raftmq_remoting::message::batch::{BatchError, BatchItem, all_properties, decode, encode, first_properties}; }
    { use raftmq_remoting::message::inner_batch::{MAX_MESSAGES, PROPERTIES_LENGTH, count, queue_offsets, stamp, with_count}; }
    { use raftmq_remoting::message::perm::{INHERIT, PRIORITY, READ, WRITE, is_inherited, is_readable, is_valid, is_writable}; }
    { use raftmq_remoting::message::properties::{Builder, KEY_SEPARATOR, NAME_VALUE_SEPARATOR, PROPERTY_SEPARATOR, TRANSIENT_PREFIX, encode,
        get, get_all, is_encodable, iter, keys, remove, set, split_keys}; }
    { use raftmq_remoting::message::sysflag::{BORN_HOST_V6, COMPRESSED, COMPRESSION_LZ4, COMPRESSION_MASK, COMPRESSION_ZLIB,
        COMPRESSION_ZSTD, INNER_BATCH, MULTI_TAGS, NEED_UNWRAP, STORE_HOST_V6, TRANSACTION_COMMIT, TRANSACTION_MASK, TRANSACTION_PREPARED,
        TRANSACTION_ROLLBACK, transaction_type}; }
    { use raftmq_remoting::message::sysflag::pull::{CLASS_FILTER, COMMIT_OFFSET, SUBSCRIPTION, SUSPEND}; }
    { use raftmq_remoting::message::sysflag::unit::{UNIT, UNIT_SUB}; }
    { use raftmq_remoting::names::{AUDIT_TOPIC, AUTO_CREATE_TOPIC, BENCHMARK_TOPIC, CHECK_MAX_TIME_TOPIC, DLQ_PREFIX, HALF_TOPIC,
        MAX_GROUP_LENGTH, MAX_NEW_GROUP_LENGTH, MAX_TOPIC_LENGTH, NameError, OFFSET_MOVED_TOPIC, OP_HALF_TOPIC, RETRY_PREFIX,
        REVIVE_TOPIC_PREFIX, SCHEDULE_TOPIC, SELF_TEST_TOPIC, SYNC_MEMBER_TOPIC_PREFIX, SYSTEM_GROUPS, SYSTEM_TOPICS, SYSTEM_TOPIC_PREFIX,
        TIMER_TOPIC, TRACE_TOPIC, check_group, check_topic, dlq_topic, is_client_group, is_dlq_topic, is_retry_topic, is_send_forbidden,
        is_system_group, retry_topic}; }
    { use raftmq_remoting::open_files::{FileCache, add_cache, make_room_after, set_limit, share, with_room}; }
    { use raftmq_remoting::printable::{indented, json, line, lines, to_stderr}; }
    { use raftmq_remoting::random::{splitmix64}; }
    { use raftmq_remoting::server::{Adopter, DEFAULT_IDLE, DEFAULT_MAX_CONNECTIONS, Entrance, Server, ServerOptions}; }
    { use raftmq_remoting::settings_text::{Pair, Text, addresses, count_secrets, decode, host_and_port, is_blank, is_host, narrow, pairs,
        pairs_of_java, secrets, trim}; }
    { use raftmq_remoting::signature::{Credentials, Key}; }
    { use raftmq_remoting::slices::{Slices}; }
    { use raftmq_remoting::stream::{Connector, ResetOnDeath, Stream}; }
    { use raftmq_remoting::tls::{ClientCertificates, ClientTls, HANDSHAKE, ServerTls, TlsEntrance, TlsMode, TlsOptions, client_name,
        crypto}; }
    { use raftmq_remoting::unread::{Unread}; }
    { use raftmq_remoting::version::{CURRENT_VERSION, V3_0_11, V3_4_9, V4_9_3, V4_9_4, V5_0_0, describe}; }
    { use raftmq_server::{print}; }
    { use raftmq_server::account::{Account}; }
    { use raftmq_server::allocator::{Jemalloc, use_common_arena}; }
    { use raftmq_server::arguments::{java_home_directory, java_properties, settings, with_two_dashes}; }
    { use raftmq_server::limits::{memory_bytes, raise_open_files}; }
    { use raftmq_server::logging::{COPY_VARIABLE, LogFormat, LogLevel, Logging, Logs, recent, set_level, start, start_with_copies}; }
    { use raftmq_server::settings::{Row, Setting, asks_for_security}; }
    { use raftmq_server::signals::{StopSignals}; }
    { use raftmq_store::{Applied, AppliedState, Arrived, Command, DecodedCommand, DirectoryLock, Effects, Env, Import, LastApplied, Machine,
        OffsetCommit, PendingTransaction, QueueEnd, Result, Rewind, Stop, Store, StoreError, TakenPop, TakenTimer, TimerKey, install,
        is_store, manifest, pops, refuse_foreign, sabotage, stored_trim}; }
    { use raftmq_store::commitlog::{AppendBatch, CLOCK_WAS_AHEAD_MS, CommitLog, DirectWrites, Done, Drive, EarlierSegments, EntryId,
        FlushEvery, FlushPolicy, LogOptions, LogWindow, ParsedEntry, TailBudget, WriteProgress, log_time}; }
    { use raftmq_store::commitlog::damage::{Damage}; }
    { use raftmq_store::commitlog::draft::{Draft, EntryPlace, PlacedMessage}; }
    { use raftmq_store::commitlog::entry_index::{EntryIndex, IndexPoint, POINT_EVERY}; }
    { use raftmq_store::commitlog::format::{COMMAND_HEADER_LEN, COMMAND_MAGIC, ENTRY_MAGIC, EntryHeader, EntryKind, FORMAT_VERSION,
        HEADER_LEN, MAX_ENTRY_LEN, MAX_SEGMENT_SIZE, MIN_SEGMENT_SIZE, PAD_HEADER_LEN, PAD_MAGIC, Record, check_entry, compute_crc,
        pad_header, parse_segment_name, read_u32, records, segment_name}; }
    { use raftmq_store::commitlog::marks::{Mark, Marker, NEVER_SHORTENED, boot_id}; }
    { use raftmq_store::commitlog::queue_offsets::{QueueOffsets}; }
    { use raftmq_store::commitlog::tail::{LogTail, RawEntry, TailBudget}; }
    { use raftmq_store::commitlog::vote::{VoteFile, read}; }
    { use raftmq_store::consume_queue::{ConsumeQueue, ENTRIES_PER_FILE, ENTRY_LEN, EarlierEntries, MAX_IN_MEMORY, MAX_OPEN_FILES, MAX_TAIL,
        OpenedTable, QueueEntry, QueueTable, TableCut}; }
    { use raftmq_store::housekeeping::{Housekeeper, HousekeepingCounters, TICK}; }
    { use raftmq_store::io_error::{ErrorMeaning, is_damage, is_no_space, meaning, meaning_of_text}; }
    { use raftmq_store::java_log::{Cutter, Found, Piece, Progress, TakenOver, delay_levels, position_here, take_over}; }
    { use raftmq_store::key_index::{GapBuilder, Inspected, KeyIndex, KeyIndexStats, MAX_DESCRIPTORS, MessageKeys, RUN_BYTES, RUN_ENTRIES,
        hashes, inspect, key_hash, segments}; }
    { use raftmq_store::key_query::{has_key, query}; }
    { use raftmq_store::kv::{Batch, Family, FrozenKv, Kv, MemoryKv, Pair, ReadOnlyKv, RocksKv, RocksShared, WaitingKv, for_each}; }
    { use raftmq_store::recent_sends::{MAX_BYTES, RecentSends, hash_of}; }
    { use raftmq_store::snapshots::{FrozenState, KEPT, Snapshot, SnapshotCheck, SnapshotHeader, SnapshotItem, SnapshotReader, Snapshots,
        check}; }
    { use raftmq_store::storable::{MAX_ACCEPTED_PROPERTIES, MAX_ATTEMPT_LEN, MAX_FIRST_TOPIC_LEN, MAX_NAME_LEN, MAX_TOPIC_LEN,
        PROPERTY_ROOM, attempt, command, commit, imports, inner_batches, message, name, queue_end, queue_id, topic}; }
    { use raftmq_store::stored::{MAX_QUEUE_ID, MAX_QUEUE_OFFSET, has_keys, queued_view}; }
    { use raftmq_store::testing::{Crash, Fault, FaultOp, FaultyFs, KvDisk, SimFs}; }
    { use raftmq_store::testing::sabotage::{BUILT_IN, Sabotage}; }
    { use raftmq_store::time_index::{Boundary, offset_at}; }
    { use raftmq_store::version::{ANY_TOPIC, COMMITS_NEED_TOPICS, DUPLICATE_WINDOW, FIRST, IMPORTS, INNER_BATCHES, NEWEST, POPS, SLAVES,
        TIERED_STORE}; }
    { use raftmq_store::vfs::{File, FileSystem, ReadOnlyFs, RealFs, Space, replace_or_write_over}; }
    { use raftmq_testbed::{Cluster, ClusterOptions, Layout, TestbedError}; }
    { use raftmq_testbed::chart::{Band, Chart, Mark, STYLE, Series, escaped, file}; }
    { use raftmq_testbed::cluster::{Broker, CLUSTER_NAME, Cluster, ClusterOptions, Layout, MAX_REPLICAS, MAX_SETS, own_bin_dir}; }
    { use raftmq_testbed::faults::{BUCKET_PREFIX, FaultyCluster, FaultyClusterOptions, OwnDisks, membership}; }
    { use raftmq_testbed::faults::disk::{ReplicaDisk, SharedMounts}; }
    { use raftmq_testbed::faults::file_damage::{DamagedByte, FILE_KINDS, FileKind, flip_bits, truncate_file}; }
    { use raftmq_testbed::faults::machine::{FAKETIME, FakeMachine, sweep}; }
    { use raftmq_testbed::faults::packet::{PacketFaults, PacketOutcome, PacketSimulator, reset_of}; }
    { use raftmq_testbed::faults::packet_relay::{PacketRelay}; }
    { use raftmq_testbed::faults::release::{Release}; }
    { use raftmq_testbed::faults::replica::{ProcessEnd, copy}; }
    { use raftmq_testbed::load::{MessageTally}; }
    { use raftmq_testbed::load::grpc::{GrpcClient, GrpcFailure, PulledMessages, resource}; }
    { use raftmq_testbed::load::prober::{EndRegression, ProbeAck, Prober, Regressions}; }
    { use raftmq_testbed::load::tally::{MessageCounts, MessageTally, RecentAcks, run_number}; }
    { use raftmq_testbed::load::traffic::{SteadyProducer, TrafficOptions, start_consumer}; }
    { use raftmq_testbed::machines::{Machines, isolated}; }
    { use raftmq_testbed::netns::{IP, Link, LinkFault, NetworkEnd, NetworkNamespaces}; }
    { use raftmq_testbed::proc_stat::{DiskIo, ProcessUsage, own_descriptors}; }
    { use raftmq_testbed::process::{Program, ServerProcess}; }
    { use raftmq_testbed::programs::{BrokerPlace, CLUSTER_NAME, CONSOLE_PORT, MAX_REPLICAS, ServerCommand, Servers, key_value}; }
    { use raftmq_testbed::random::{Random}; }
    { use raftmq_testbed::s3_mock::{BUCKET, S3Mock, SECRET_KEY, WEB_IDENTITY_TOKEN}; }
    { use raftmq_testbed::stop::{StopSignal}; }
    { use raftmq_testbed::system::{blocking, is_root, run_program}; }
    { use raftmq_tiered::{Settings, Successors, TieredSet, TieredStore, UploadStatus, Writer, bucket, check_access, run}; }
    { use raftmq_tiered::attachment::{AccessCheck, Attachment, Status, check_url}; }
    { use raftmq_tiered::backup::{BackupError, BackupStatus, Description, Progress}; }
    { use raftmq_tiered::backup::adoptions::{Adoptions}; }
    { use raftmq_tiered::backup::restore::{Backup, Plan, Reader, Unreachable}; }
    { use raftmq_tiered::format::{BLOCK_LEN, Block, Builder, DataPlan, Directory, Extent, FormatError, Layout, MAX_DATA_OBJECTS,
        MAX_EXTENT_LEN, PlannedQueue, QueueIndex, QueuePage, Root, TablePage, VERSION, data_header, decode_block, is_cold_topic,
        message_key, position_key, verify}; }
    { use raftmq_tiered::names::{Area, ObjectName, SetFolder, escape, unescape}; }
    { use raftmq_tiered::read::{Access, CACHE_BYTES, ColdError, ColdMessage, ColdMessages, ColdReader, DEADLINE, Fetch, KeyMatches,
        ReadStatus, Reads, Source}; }
    { use raftmq_tiered::retention::{DeletionStatus, ExpiryStatus, RESERVE_TIME, Retention, RetentionRules, note_reserve_time,
        parse_reserve_time, reserve_time}; }
};
