//! The public paths of 1.0.0 and of earlier releases, generated from their source. This file only has to compile. Remove nothing from it.

#![allow(unused_imports)]

#[rustfmt::skip]
const _: () = {
    { use raftmq_benches::{BenchError}; }
    { use raftmq_benches::alarm::{Alarm}; }
    { use raftmq_benches::feed::{Feed, MESSAGES_PER_ENTRY, key, topic, unique_id}; }
    { use raftmq_benches::interval::{Interval}; }
    { use raftmq_benches::local::{LocalStore, Submitted}; }
    { use raftmq_benches::modes::{Load, Sample}; }
    { use raftmq_benches::modes::figures::{Figure, LATENCIES, Series, Value, figures, latencies}; }
    { use raftmq_benches::modes::table::{Table, ratio_text, value_text}; }
    { use raftmq_benches::page::{begin, each, html_table, number}; }
    { use raftmq_benches::page::curves::{BOW, CIRCLE, Curve, DIAMOND, DOWN, HOURGLASS, PLUS, SQUARE, UP, svg}; }
    { use raftmq_benches::page_cache::{Evicted, evict}; }
    { use raftmq_benches::samples::{Figure, Samples, ms}; }
    { use raftmq_benches::scale::{Case, FILE_NAME, Figure, Goal, read}; }
    { use raftmq_broker::{BrokerError, Config, Founding, LostLogEnd, Service, exit, process}; }
    { use raftmq_broker::access::{Access, ClaimedIdentity, PasswordProof, RequestName, Requester, Rights, check, run}; }
    { use raftmq_broker::access::audit::{Audit, Record, run, shortened, store}; }
    { use raftmq_broker::access::policy::{Action, MAX_ENTRIES, Policies, PolicyEntry, Resource, ResourceKind, ResourcePattern, retries};
        }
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
    { use raftmq_broker::door::console::asked::{Asked, List, MissingSet, PartOfName, Query, Reply, decoded}; }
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
    { use raftmq_broker::door::remoting::requests::{AnswerSize, Handler, LostAnswer, REQUESTS, RequestRow, RunsOn, find, shows_offsets};
        }
    { use raftmq_broker::door::routes::{ASKED_BY_BROKER, MAX_PEERS, NoRoute, Routes, of_process}; }
    { use raftmq_broker::door::siblings::{Entered, Siblings}; }
    { use raftmq_broker::exit::{CONFIG, FAILED, HOPELESS, STORE_REFUSED, code}; }
    { use raftmq_broker::filter::{BY_CLASS, BadFilter, MessageFilter, OwnRetries, TagFilter, is_tag_type}; }
    { use raftmq_broker::grpc::{GrpcDoor, entry, run, store_fifo_sets}; }
    { use raftmq_broker::http::{HttpDoor}; }
    { use raftmq_broker::listener::entrance::{ConnectionOrigin, Entrance, GrpcConnection}; }
    { use raftmq_broker::listener::external_ports::{ExternalPorts, LocalReplica}; }
    { use raftmq_broker::message::{copy, encode_as}; }
    { use raftmq_broker::message::compression::{GZIP, MAX_DECOMPRESSED, beginning, decompress, gunzip, plain}; }
    { use raftmq_broker::message::duplicates::{checked_id, hash_of, is_equal}; }
    { use raftmq_broker::message::old_batches::{shown, with_own_properties}; }
    { use raftmq_broker::message::priority::{PRIORITY_FACTOR, is_by_priority, queue_of}; }
    { use raftmq_broker::message::properties::{DELIVERED, EARLIER_TRIES, MAX_PROPERTIES, SendOptions, Stamps, Timer, build, build_batch,
        rebuild}; }
    { use raftmq_broker::message::tries::{Tries}; }
    { use raftmq_broker::node::{BLOCKING_THREADS, Node, NodeSettings, Say, SetSettings, Start}; }
    { use raftmq_broker::node::cluster::{ClusterLine, Copied, Layout, read, read_layout, read_with_witness}; }
    { use raftmq_broker::node::first_start::{choose_name, founding, unnamed}; }
    { use raftmq_broker::node::rejoin::{before_start}; }
    { use raftmq_broker::node::second_site::{add_further_sets, forbid_creation, refuse_beside_promoted}; }
    { use raftmq_broker::node::settings::{MAX_SETS, NodeSettings, Root, SetSettings}; }
    { use raftmq_broker::process::{Absence, Founding, LostLogEnd, Service, Shared, prospect}; }
    { use raftmq_broker::process::default_name::{choose, host_name}; }
    { use raftmq_broker::process::exit::{CONFIG, FAILED, HOPELESS, STORE_REFUSED, code}; }
    { use raftmq_broker::process::shared::{Shared}; }
    { use raftmq_broker::remoting::{ClientPort, Door, hand_over_slave_offsets, reaches_leader, share_clients}; }
    { use raftmq_broker::remoting::external::{ExternalClientPort, ExternalClients, RoutesOnlyPort, disconnect, follow_contact,
        follow_port}; }
    { use raftmq_broker::remoting::permission::{Field, Permission}; }
    { use raftmq_broker::remoting::requests::{AnswerSize, Handler, LostAnswer, REQUESTS, RequestRow, RunsOn, find, shows_offsets}; }
    { use raftmq_broker::replica::{Absence, Founding, LostLogEnd, Service, Shared, prospect}; }
    { use raftmq_broker::replica::default_name::{choose, host_name}; }
    { use raftmq_broker::replica::exit::{CONFIG, FAILED, HOPELESS, STORE_REFUSED, code}; }
    { use raftmq_broker::replica::shared::{Shared}; }
    { use raftmq_broker::services::{Services}; }
    { use raftmq_broker::set::{BrokerSet, Place, StateChanges, blocking}; }
    { use raftmq_broker::set::clock_steps::{ClockStep, ClockSteps}; }
    { use raftmq_broker::set::cold_reads::{ColdReads}; }
    { use raftmq_broker::set::consume_modes::{put}; }
    { use raftmq_broker::set::counting::{Election, Elections, LeaderChange, elections, samples}; }
    { use raftmq_broker::set::creation::{Creations, MAX_TOPICS_OF_SET, default_group, plain_topic, with_retry_queues}; }
    { use raftmq_broker::set::disk::{Disk, forcibly_percent, note_shortage, space_after_cleaning, used_percent, watch}; }
    { use raftmq_broker::set::drain::{run}; }
    { use raftmq_broker::set::duplicates::{Candidate, DuplicateCheck, Verdict, run}; }
    { use raftmq_broker::set::duplicates::first_copy::{FirstCopy}; }
    { use raftmq_broker::set::duplicates::home_sets::{ById, Candidate, Candidates, HomeSets, HomeTable, ranked}; }
    { use raftmq_broker::set::evidence::{Confirmed, Evidence, LocalState, MasterOrSlave, MemberChange, OnSlaveDisk, ServedLocally,
        Written, confirmed}; }
    { use raftmq_broker::set::expiring::{Location, after_bucket, checked_first, earliest_time, first_in_set, first_stored, locate,
        locate_between, may_be_elsewhere, newest_cold_time, offset_at, retry_expired, search_offset}; }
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
    { use raftmq_broker::set::name_claim::{NameConflicts, erase_command, header, note_founding}; }
    { use raftmq_broker::set::name_servers::{find_all, run}; }
    { use raftmq_broker::set::quotas::{Connected, Meter, Sender, Sending, Turn}; }
    { use raftmq_broker::set::read::cold_reads::{ColdReads}; }
    { use raftmq_broker::set::read::entries::{Entries}; }
    { use raftmq_broker::set::read::expiring::{Location, after_bucket, checked_first, earliest_time, first_in_set, first_stored, locate,
        locate_between, may_be_elsewhere, newest_cold_time, offset_at, retry_expired, search_offset}; }
    { use raftmq_broker::set::read::lookup::{ColdQueue, Lookup, Matches, Queued, message_at_offset, read_local}; }
    { use raftmq_broker::set::register::{Registrations, run}; }
    { use raftmq_broker::set::registration::external::{ExternalState, is_wanted, refresh, serves}; }
    { use raftmq_broker::set::registration::external::choose::{run}; }
    { use raftmq_broker::set::registration::external::directory::{Directory, Entry, ask_name_servers}; }
    { use raftmq_broker::set::registration::find_set::{BrokerClients, OF_RAFTMQ, brokers, brokers_at, joins_only_slaves, own_peer_port,
        run}; }
    { use raftmq_broker::set::registration::member_name_servers::{BELOW_PEER_PORT, MemberNameServers}; }
    { use raftmq_broker::set::registration::name_claim::{NameConflicts, erase_command, header, note_founding}; }
    { use raftmq_broker::set::registration::name_servers::{find_all, run}; }
    { use raftmq_broker::set::registration::queries::{cluster_info, cluster_infos, member_group, members}; }
    { use raftmq_broker::set::registration::register::{Registrations, run}; }
    { use raftmq_broker::set::registration::successor::{check, watch}; }
    { use raftmq_broker::set::settings::{Settings, is_overridden, longer_retention, missing_rank, policy, rank, refresh,
        registered_addr, update, with_inherited}; }
    { use raftmq_broker::set::successor::{check, watch}; }
    { use raftmq_broker::set::system_topics::{run}; }
    { use raftmq_broker::set::topic_sets::{Spread, TopicSets, is_current, weight}; }
    { use raftmq_broker::set::topics::consume_modes::{put}; }
    { use raftmq_broker::set::topics::creation::{Creations, MAX_TOPICS_OF_SET, default_group, plain_topic, with_retry_queues}; }
    { use raftmq_broker::set::topics::fifo_sets::{ByGroup, FifoSets, forget, updates, with_change}; }
    { use raftmq_broker::set::topics::new_queues::{CONSUMER_GROUPS, NewQueues, WITH_OFFSETS, propose}; }
    { use raftmq_broker::set::topics::system_topics::{run}; }
    { use raftmq_broker::set::topics::topic_sets::{Spread, TopicSets, is_current, weight}; }
    { use raftmq_broker::set::write::disk::{Disk, forcibly_percent, note_shortage, space_after_cleaning, used_percent, watch}; }
    { use raftmq_broker::set::write::drain::{run}; }
    { use raftmq_broker::set::write::evidence::{Confirmed, Evidence, LocalState, MasterOrSlave, MemberChange, OnSlaveDisk,
        ServedLocally, Written, confirmed}; }
    { use raftmq_broker_console::{Console, ConsoleDoor, MayChange}; }
    { use raftmq_broker_console::asked::{Asked, List, MissingSet, PartOfName, Query, Reply, decoded}; }
    { use raftmq_broker_console::routes::{BASE, ROUTES, Route, find, openapi}; }
    { use raftmq_broker_console::sets::{At, CHANGE_TIME, OwnSet, SetLine}; }
    { use raftmq_broker_core::access::{Access, ClaimedIdentity, PasswordProof, RequestName, Requester, Rights, check, run}; }
    { use raftmq_broker_core::access::audit::{Audit, Record, run, shortened, store}; }
    { use raftmq_broker_core::access::policy::{Action, MAX_ENTRIES, Policies, PolicyEntry, Resource, ResourceKind, ResourcePattern,
        retries}; }
    { use raftmq_broker_core::access::records::{READ, owning_topic}; }
    { use raftmq_broker_core::admin::audit::{AuditView, latest}; }
    { use raftmq_broker_core::admin::consumption::{OffsetCopy, ShownOffset, copy_offsets, copy_warning, correction, earliest_store_time,
        of_all_groups, of_group, oldest_message, pull_mode_warning, store_time_at, time_span, topic_stats, topics_of}; }
    { use raftmq_broker_core::admin::groups::{delete, put}; }
    { use raftmq_broker_core::admin::messages::{BodyView, Keyed, MessageRow, MessageView, QueuePart, keyed, one, row}; }
    { use raftmq_broker_core::admin::offsets::{QueueTarget, Target, targets}; }
    { use raftmq_broker_core::admin::replica::{CoursePoint, DiskSpace, FollowedBroker, LeaderElected, OldestMessage, ReplicaFacts,
        course, facts}; }
    { use raftmq_broker_core::admin::replication::{replication}; }
    { use raftmq_broker_core::admin::resend::{Job, JobState, MAX_CHOSEN, MAX_PER_SECOND, OF_DELIVERY, OffsetRanges, ResendRequest,
        ResendResponse, Resends, Selection, is_resent, resent_count}; }
    { use raftmq_broker_core::admin::resend::job::{run}; }
    { use raftmq_broker_core::admin::reserve_time::{warning, with_change}; }
    { use raftmq_broker_core::admin::runtime::{Runtime, runtime}; }
    { use raftmq_broker_core::admin::stored::{Mark, Search, marked, queue_entries}; }
    { use raftmq_broker_core::admin::tables::{Tables}; }
    { use raftmq_broker_core::admin::tiered::{status}; }
    { use raftmq_broker_core::admin::topics::{MAX_QUEUES, TopicAttributes, delete, distinct, hiding_warning, put}; }
    { use raftmq_broker_core::admin::views::board::{Board, Boards, GroupNumbers, Mark, Online, TopicKind, TopicNumbers, consumes,
        groups, kind_of}; }
    { use raftmq_broker_core::admin::views::browse::{browse}; }
    { use raftmq_broker_core::admin::views::details::{Details, details, queue_waits_since, span, times}; }
    { use raftmq_broker_core::admin::views::group_view::{GroupEvent, GroupHere, GroupMember, GroupQueue, GroupSettings, MemberWant,
        here}; }
    { use raftmq_broker_core::admin::views::lags::{LagPoint, Lags, POINTS, STEP, run}; }
    { use raftmq_broker_core::admin::views::life::{Life, LifeEvent, OtherMessage, life}; }
    { use raftmq_broker_core::admin::views::pending::{FlyingRow, HalfRow, PendingHere, TimerRow, flying, halves, here, timers}; }
    { use raftmq_broker_core::admin::views::question::{AT, LEADER, NAME, Question, question}; }
    { use raftmq_broker_core::admin::views::reports::{group_progress, part_count, topic_usage}; }
    { use raftmq_broker_core::admin::views::settings_view::{SettingView, all}; }
    { use raftmq_broker_core::admin::views::topic_view::{ProducerSeen, TopicGroup, TopicHere, TopicQueue, TopicSettings, TopicStorage,
        here, perm_name, producers, type_of}; }
    { use raftmq_broker_core::admin::views::values::{Attribute, Big, Field, FieldShape, Known, Maybe, Schemas, Shape, Text,
        answer_schema, answers, attribute, field, object, request_schema, requests}; }
    { use raftmq_broker_core::admin::visible::{Visible}; }
    { use raftmq_broker_core::attach::{Attach, run, status}; }
    { use raftmq_broker_core::clients::{Clients, Consumer, ConsumerKind, Counts, GroupName, GroupView, HeartbeatSender, ProducerKind,
        Puller, SCAN, run}; }
    { use raftmq_broker_core::clients::line::{ClientQuestion, HalfMessage, Line, Notice, OffsetReset}; }
    { use raftmq_broker_core::clients::lookup::{Consumer, Producer}; }
    { use raftmq_broker_core::clients::lost::{Sighting}; }
    { use raftmq_broker_core::clients::memberships::{Event, Events, Member, Step, Wanted}; }
    { use raftmq_broker_core::clients::overview::{GroupOnline}; }
    { use raftmq_broker_core::clients::sharing::{Departure, Feed, Pending, SharedConnection, Update}; }
    { use raftmq_broker_core::config::{AckQuorum, BrokerRole, Config, FlushDiskType, IMPORTANT, MetricsExporter, Networks, Notes,
        PeerAuth, PeerEntry, Said, default_ip, instead, is_loopback_host, is_unused, note}; }
    { use raftmq_broker_core::config::adopt::{Adopt}; }
    { use raftmq_broker_core::config::delay_levels::{DEFAULT_LEVELS, DelayLevels}; }
    { use raftmq_broker_core::config::delete_when::{DeleteWhen}; }
    { use raftmq_broker_core::config::external::{MAX_PORTS, nth_port}; }
    { use raftmq_broker_core::config::hours::{Hours}; }
    { use raftmq_broker_core::config::quotas::{Quota, QuotaKind, Quotas}; }
    { use raftmq_broker_core::consume::account::{Account, Seat}; }
    { use raftmq_broker_core::consume::assignment::{ConsumeMode, assign}; }
    { use raftmq_broker_core::consume::by_tag::{find}; }
    { use raftmq_broker_core::consume::check::{ConsumerCheck, ConsumerRefusal, ForbiddenType, ReadKind, unreadable}; }
    { use raftmq_broker_core::consume::give_back::{SentBackMessage, dead_letter, give_back}; }
    { use raftmq_broker_core::consume::lag::{next_offset, queues_of_all_topics}; }
    { use raftmq_broker_core::consume::locks::{LOCK_LIFE, QueueLocks, check_names, run}; }
    { use raftmq_broker_core::consume::offsets::{ConsumerProgress, Offsets, run}; }
    { use raftmq_broker_core::consume::pop::{DeadLetter, InvisibleTimeChange, MAX_MESSAGES, PopOutcome, PopPurpose, PopRequest,
        PoppedMessages, PoppedPart, Pops, WaitingPop, is_retry, pop_id}; }
    { use raftmq_broker_core::consume::pop::delivery::{BadInvisibleTime, grpc_changed_ms, grpc_invisible_ms, remoting_invisible_ms}; }
    { use raftmq_broker_core::consume::pop::handle::{Handle, IN_ORDER, REVIVE_QUEUE, mark, retries}; }
    { use raftmq_broker_core::consume::pop::revive::{run}; }
    { use raftmq_broker_core::consume::pop::set_back::{run}; }
    { use raftmq_broker_core::consume::pull::{CheckedPull, PullRequest, PullResult, PullStatus, Pulls, Selector, TOO_MANY_WAIT,
        WaitingPull}; }
    { use raftmq_broker_core::consume::replica_choice::{LEADER, ReplicaChoice, is_first_offset}; }
    { use raftmq_broker_core::consume::resets::{NewOffsets, ResetRequest, reset, too_old}; }
    { use raftmq_broker_core::consume::slave_offsets::{SlaveOffset, SlaveOffsets, run, save_applied}; }
    { use raftmq_broker_core::consume::waiting::{ConsumerRequest, LongPolling, NewMessages, WaitingConsumer, WaitingConsumers,
        WaitingGroup, run_woken, watch}; }
    { use raftmq_broker_core::container::{Container, OwnProcess}; }
    { use raftmq_broker_core::error::{BrokerError}; }
    { use raftmq_broker_core::failure::{FAQ, Failure, Reason, Refusal}; }
    { use raftmq_broker_core::filter::{BY_CLASS, BadFilter, MessageFilter, OwnRetries, TagFilter, is_tag_type}; }
    { use raftmq_broker_core::forward::hop::{ASKED_SET, CLIENT, CONNECTION, COUNT, FIELDS, HOME, LEFT_MS, REFUSED, TERM, USER,
        USUAL_BYTES, without}; }
    { use raftmq_broker_core::forward::peer_connector::{peer_connector}; }
    { use raftmq_broker_core::forward::routes::{ASKED_BY_BROKER, MAX_PEERS, NoRoute, Routes, of_process}; }
    { use raftmq_broker_core::forward::siblings::{Entered, Siblings}; }
    { use raftmq_broker_core::message::{copy, encode_as}; }
    { use raftmq_broker_core::message::compression::{GZIP, MAX_DECOMPRESSED, beginning, decompress, gunzip, plain}; }
    { use raftmq_broker_core::message::duplicates::{checked_id, hash_of, is_equal}; }
    { use raftmq_broker_core::message::old_batches::{shown, with_own_properties}; }
    { use raftmq_broker_core::message::priority::{PRIORITY_FACTOR, is_by_priority, queue_of}; }
    { use raftmq_broker_core::message::properties::{DELIVERED, EARLIER_TRIES, MAX_PROPERTIES, SendOptions, Stamps, Timer, build,
        build_batch, rebuild}; }
    { use raftmq_broker_core::message::tries::{Tries}; }
    { use raftmq_broker_core::names::{AUDIT_TOPIC, AUTO_CREATE_TOPIC, CHECK_MAX_TIME_TOPIC, DLQ_PREFIX, HALF_TOPIC, MAX_CLIENT_ID,
        MAX_NAMED_TOPIC, MAX_NEW_GROUP_LENGTH, MAX_TEXT, MAX_TOPIC_LENGTH, PopTopic, RETRY_PREFIX, SCHEDULE_TOPIC, SELF_TEST_TOPIC,
        SYSTEM_GROUPS, TIMER_TOPIC, check_text, check_topic, dlq_topic, is_dlq_topic, is_group_name, is_reply_topic, is_retry_topic,
        is_send_forbidden, is_system_group, is_system_topic, is_text, retry_topic, system_topics, topics_at_start}; }
    { use raftmq_broker_core::produce::{Found, Outgoing, Prepared, Produce, Send, Sent, find_queue, find_topic, stored_reply, too_big};
        }
    { use raftmq_broker_core::random::{random_below}; }
    { use raftmq_broker_core::retention::{Cleaners, Retention, run}; }
    { use raftmq_broker_core::retention::unconsumed::{run}; }
    { use raftmq_broker_core::schedule::{MAX_BATCH, Timers, run}; }
    { use raftmq_broker_core::schedule::levels::{progress}; }
    { use raftmq_broker_core::schedule::moves::{first_before, move_all, pending_before}; }
    { use raftmq_broker_core::schedule::recall::{MAX_UNDER_WAY, RecallError, RecalledMessage, handle, set_of}; }
    { use raftmq_broker_core::set::{BrokerSet, Place, StateChanges, blocking}; }
    { use raftmq_broker_core::set::clock_steps::{ClockStep, ClockSteps}; }
    { use raftmq_broker_core::set::counting::{Election, Elections, LeaderChange, elections, samples}; }
    { use raftmq_broker_core::set::duplicates::{Candidate, DuplicateCheck, Verdict, run}; }
    { use raftmq_broker_core::set::duplicates::first_copy::{FirstCopy}; }
    { use raftmq_broker_core::set::duplicates::home_sets::{ById, Candidate, Candidates, HomeSets, HomeTable, ranked}; }
    { use raftmq_broker_core::set::following::{ImportFact}; }
    { use raftmq_broker_core::set::health::{StatusCache, failure, hindrances}; }
    { use raftmq_broker_core::set::quotas::{Connected, Meter, Sender, Sending, Turn}; }
    { use raftmq_broker_core::set::read::cold_reads::{ColdReads}; }
    { use raftmq_broker_core::set::read::entries::{Entries}; }
    { use raftmq_broker_core::set::read::expiring::{Location, after_bucket, checked_first, earliest_time, first_in_set, first_stored,
        locate, locate_between, may_be_elsewhere, newest_cold_time, offset_at, retry_expired, search_offset}; }
    { use raftmq_broker_core::set::read::lookup::{ColdQueue, Lookup, Matches, Queued, message_at_offset, read_local}; }
    { use raftmq_broker_core::set::registration::external::{ExternalState, is_wanted, refresh, serves}; }
    { use raftmq_broker_core::set::registration::external::choose::{run}; }
    { use raftmq_broker_core::set::registration::external::directory::{Directory, Entry, ask_name_servers}; }
    { use raftmq_broker_core::set::registration::find_set::{BrokerClients, OF_RAFTMQ, brokers, brokers_at, joins_only_slaves,
        own_peer_port, run}; }
    { use raftmq_broker_core::set::registration::member_name_servers::{BELOW_PEER_PORT, MemberNameServers}; }
    { use raftmq_broker_core::set::registration::name_claim::{NameConflicts, erase_command, header, note_founding}; }
    { use raftmq_broker_core::set::registration::name_servers::{find_all, run}; }
    { use raftmq_broker_core::set::registration::queries::{cluster_info, cluster_infos, member_group, members}; }
    { use raftmq_broker_core::set::registration::register::{Registrations, run}; }
    { use raftmq_broker_core::set::registration::successor::{check, watch}; }
    { use raftmq_broker_core::set::settings::{Settings, is_overridden, longer_retention, missing_rank, policy, rank, refresh,
        registered_addr, update, with_inherited}; }
    { use raftmq_broker_core::set::topics::consume_modes::{put}; }
    { use raftmq_broker_core::set::topics::creation::{Creations, MAX_TOPICS_OF_SET, default_group, plain_topic, with_retry_queues}; }
    { use raftmq_broker_core::set::topics::fifo_sets::{ByGroup, FifoSets, forget, updates, with_change}; }
    { use raftmq_broker_core::set::topics::new_queues::{CONSUMER_GROUPS, NewQueues, WITH_OFFSETS, propose}; }
    { use raftmq_broker_core::set::topics::system_topics::{run}; }
    { use raftmq_broker_core::set::topics::topic_sets::{Spread, TopicSets, is_current, weight}; }
    { use raftmq_broker_core::set::write::disk::{Disk, forcibly_percent, note_shortage, space_after_cleaning, used_percent, watch}; }
    { use raftmq_broker_core::set::write::drain::{run}; }
    { use raftmq_broker_core::set::write::evidence::{Confirmed, Evidence, LocalState, MasterOrSlave, MemberChange, OnSlaveDisk,
        ServedLocally, Written, confirmed}; }
    { use raftmq_broker_core::stats::{DelayLevels, SAMPLE, Stats, Totals}; }
    { use raftmq_broker_core::stats::explained::{METRICS, describe, help}; }
    { use raftmq_broker_core::stats::exporter::{CountedSend, Exporter, STORAGE_LABELS, consumer_gauges, histogram, recorder}; }
    { use raftmq_broker_core::stats::items::{ItemStats, MAX_ITEMS}; }
    { use raftmq_broker_core::stats::latency::{BOUNDS, Latency}; }
    { use raftmq_broker_core::stats::series::{Family, MAX_SERIES, OTHERS, Series, header}; }
    { use raftmq_broker_core::task::{boxed}; }
    { use raftmq_broker_core::transaction::{TransactionEnd, Transactions, run}; }
    { use raftmq_broker_core::transaction::moves::{first_before, move_all}; }
    { use raftmq_bucket::{BadOption, Bucket, BucketError, BucketUrl, Checksum, Counts, Faults, Faulty, LIST_PAGE, Memory, Object, Page,
        S3Options, SimulatedBucket, UPLOAD_BUFFER, Upload, open, open_with}; }
    { use raftmq_client::{Admin, ClientConfig, ClientError, ClientTls, ConsumeFrom, ConsumeStatus, Credentials, Filter, Message,
        MessageModel, MessageQueue, Producer, ProducerConfig, PullConsumer, PullResult, PullStatus, PushConfig, PushConsumer,
        ReceivedMessage, SendResult, SendStatus, Subscription, TopicRoute}; }
    { use raftmq_client::admin::{Admin, BrokerSet, Call, Failure, ORDER_NAMESPACE, Response, Responses, Transport, parse_order_conf,
        send_each}; }
    { use raftmq_client::admin::changes::{Change, TopicOutcome, clone_offsets, consumer_groups, delete_group, delete_topic,
        duplicate_notes, put_group, put_topic, reset_offsets, set_consume_mode, update_settings}; }
    { use raftmq_client::admin::health::{Finding, Level, SetState, StoreState, duration, how_to_accept_one_copy, judge, spare_voters,
        unavailable}; }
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
    { use raftmq_jepsen::nemesis::{Fault, FaultClass, FaultCount, FaultNeeds, FaultOutcome, FaultPlan, FaultRun, FaultSummary,
        catalogue, drive}; }
    { use raftmq_jepsen::nemesis::schedule::{Schedule, ScheduleStep, ScheduledFault}; }
    { use raftmq_jepsen::ops::{AckOp, FaultEvent, HistoryError, MaxOffsetRead, NEVER, OpOutcome, OpSpan, Ops, PollOp, PopOp, RecallOp,
        RegisterOp, SendBackOp, SendOp}; }
    { use raftmq_jepsen::report::{named, page, words}; }
    { use raftmq_jepsen::run::{JudgeOptions, RunOptions, judge, test}; }
    { use raftmq_jepsen::settings::{AckLevel, ClientProtocol, ColdReads, FlushMode, ServerKind, Settings}; }
    { use raftmq_jepsen::sim::{Fault, MemberCounts, Options, Outcome, SimulateArgs, run, simulate}; }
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
    { use raftmq_namesrv::route_table::{DEFAULT_HEARTBEAT_TIMEOUT, MASTER_ID, MAX_BYTES, MAX_MEMBERS, MinIdChange, NameTaken,
        PROBE_TIMEOUT, Registered, Registration, RegistrationError, RouteTable, UnitTopics}; }
    { use raftmq_proto::{Duration, ROCKETMQ_DESCRIPTION, Timestamp, raft, rocketmq}; }
    { use raftmq_raft::{AckLevel, AppliedLog, AppliedState, Arrived, Boundary, ChangeError, Command, FetchLimits, Fetched, FlushEvery,
        FlushMode, ForeignMessages, HandOver, Leadership, LogWindow, Member, MemberLog, Node, Observer, OffsetCommit, Peer, PeerSecret,
        PeerStream, PlacedMessage, Policy, Proposal, ProposeError, Purpose, QueueEntry, QueuePart, RaftError, Replica, ReplicaOptions,
        ReplicaRole, ReplicaStatus, Role, SETTINGS_NAMESPACE, SealedLog, SetStatus, Short, Space, StoreError, Stored, TimerKey,
        TrimPoint, Uploads, WITNESS_NAME, WitnessNode, WitnessStatus, decoders}; }
    { use raftmq_raft::decoders::{about, append_request, append_response, identity, membership, vote}; }
    { use raftmq_raft::environment::{Body, EntriesPort, Environment, Net, PeerChannel, PeerPort, PeerResponse, SimulatedNetwork, http};
        }
    { use raftmq_raft::environment::blocking::{in_place, one_thread, run}; }
    { use raftmq_raft::environment::clock::{now, since}; }
    { use raftmq_raft::environment::coarse_timer::{CoarseTimer}; }
    { use raftmq_raft::environment::heartbeats::{Beat, Heartbeats, Leading}; }
    { use raftmq_raft::environment::locks::{EarlyLock, Locks}; }
    { use raftmq_raft::environment::peer_secret::{CommentUse, HANDSHAKE, PeerConnector, PeerSecret}; }
    { use raftmq_raft::environment::peer_stream::{KEEP_ALIVE, PeerStream, Purpose}; }
    { use raftmq_raft::environment::process::{ENTRIES_IN_FLIGHT, Process}; }
    { use raftmq_raft::environment::short_timer::{ShortTimer}; }
    { use raftmq_raft::environment::suspended::{NOTICEABLE, slept}; }
    { use raftmq_raft::environment::take_overs::{TakeOvers}; }
    { use raftmq_raft::environment::tasks::{Tasks}; }
    { use raftmq_raft::rescue::{Alone, Amend, Ancestor, Append, ChooseName, Identity, JOIN_ONLY, Members, OFFSET_GAP, Origin,
        OwnMembership, REPLACED, Registered, Source, Surveyor, Tally, ancestors, drafts, go_alone, go_alone_as, has_had_election,
        list_sets, members, new_id, replaced_ancestors, replaced_by, running_sets, start_amended_generation, start_generation,
        unqueried, vote_term, who_answers, write_pending_jump}; }
    { use raftmq_raft::witness::{Witness, WitnessOptions}; }
    { use raftmq_remoting::{Body, Budget, ByteStr, Channel, ClientOptions, ExtFields, FrameError, Handler, Header, HeaderError,
        LanguageCode, RemotingClient, RemotingCommand, RemotingError, Replier, Request, SerializeType, Server, ServerOptions, body,
        request_code, response_code}; }
    { use raftmq_remoting::body::{AccessExplained, AclInfo, AttachPlan, AttachState, AttachStatus, AttachedQueue, BacklogAtRisk,
        BatchAck, BatchAckMessageRequestBody, BitSet, BrokerData, BrokerMemberGroup, BrokerStatsData, BrokerStatsItem,
        CheckClientRequestBody, ClusterInfo, Connection, ConsumeFromWhere, ConsumeMessageDirectlyResult, ConsumeQueueData,
        ConsumeResult, ConsumeStats, ConsumeStatsList, ConsumeType, ConsumerConnection, ConsumerData, ConsumerLoss, ConsumerOffsets,
        ConsumerRunningInfo, CreateTopicListRequestBody, CustomizedRetryPolicy, DEFAULT_QUEUE_NUMS, DUPLICATE_WINDOW, DataVersion,
        DeleteSubscriptionGroupListRequestBody, DeleteTopicListRequestBody, ExponentialRetryPolicy, ExternalPort, Flow, FreeBucket,
        GetBrokerMemberGroupResponseBody, GetConsumerListByGroupResponseBody, GetConsumerStatusBody, GroupClients, GroupList,
        GroupProgress, GroupRetryPolicy, GroupRetryPolicyType, HaClientRuntimeInfo, HaConnectionRuntimeInfo, HaRuntimeInfo,
        HeartbeatData, KVTable, Lag, LockBatchRequestBody, LockBatchResponseBody, MAX_DUPLICATE_WINDOW_S, MAX_INFLATED, MessageModel,
        MessageQueue, MessageQueueAssignment, MessageQueueForC, MessageQueueMap, MessageRequestMode, OffsetWrapper, PolicyEntryInfo,
        PolicyInfo, ProcessStatus, ProducerConnection, ProducerData, ProducerInfo, ProducerTableInfo, QueryAssignmentRequestBody,
        QueryAssignmentResponseBody, QueryConsumeQueueResponseBody, QueryConsumeTimeSpanBody, QueryCorrectionOffsetBody,
        QuerySubscriptionResponseBody, QueueData, QueueTimeSpan, RaftReplica, RaftRole, RaftStatus, RaftWitness, RegisterBodyError,
        RegisterBrokerBody, ReplicaOfProcess, ResetOffsetBody, ResetOffsetBodyForC, SetMessageRequestModeRequestBody,
        SimpleSubscriptionData, SubscriptionData, SubscriptionGroupConfig, SubscriptionGroupList, SubscriptionGroupWrapper,
        TieredStatus, TopicConfig, TopicConfigSerializeWrapper, TopicFilterType, TopicList, TopicOffset, TopicRouteData,
        TopicStatsTable, TopicUsage, UnconsumedReport, UserInfo}; }
    { use raftmq_remoting::budget::{Budget, INBOUND_BYTES, MAX_PEERS, PEER_FLOOR}; }
    { use raftmq_remoting::bytestr::{ByteStr}; }
    { use raftmq_remoting::channel::{CLOSED_BY_PEER, Channel, MAX_INFLIGHT_BYTES, MAX_OUTBOUND_BYTES, MAX_PENDING, RemotingError,
        corked, next_id}; }
    { use raftmq_remoting::client::{ClientOptions, MAX_BACKOFF, MIN_BACKOFF, RemotingClient}; }
    { use raftmq_remoting::clock::{machine_ms, uptime_ms}; }
    { use raftmq_remoting::codes::{NAME_SERVER_NOT_READY, response}; }
    { use raftmq_remoting::codes::request::{unfold}; }
    { use raftmq_remoting::command::{Body, FLAG_ONEWAY, FLAG_RESPONSE, LanguageCode, RemotingCommand, SerializeType}; }
    { use raftmq_remoting::ext::{ExtFields, FieldsReader, MAX_EXT_FIELDS, Name}; }
    { use raftmq_remoting::frame::{Answer, FrameError, FrameReader, INITIAL_READ_BUFFER, MAX_FRAME_LENGTH, MAX_HEADER_LENGTH,
        MAX_JSON_DEPTH, MAX_READ_CHUNK, Value, decode_frame, encode, encode_head}; }
    { use raftmq_remoting::handler::{Handler, Replier, Request}; }
    { use raftmq_remoting::header::{AckMessageRequestHeader, AclRequestHeader, AddBrokerRequestHeader,
        AddWritePermOfBrokerRequestHeader, AddWritePermOfBrokerResponseHeader, AttachRequestHeader, AttachStatusRequestHeader,
        BrokerHeartbeatRequestHeader, ChangeInvisibleTimeRequestHeader, ChangeInvisibleTimeResponseHeader,
        CheckTransactionStateRequestHeader, CloneGroupOffsetRequestHeader, ConsumeMessageDirectlyResultRequestHeader,
        ConsumerSendMsgBackRequestHeader, CreateTopicRequestHeader, DeleteKVConfigRequestHeader, DeleteSubscriptionGroupRequestHeader,
        DeleteTopicFromNamesrvRequestHeader, DeleteTopicRequestHeader, EndTransactionRequestHeader, ExplainAccessRequestHeader, Field,
        GetBrokerConfigResponseHeader, GetBrokerConsumeStatsRequestHeader, GetBrokerMemberGroupRequestHeader,
        GetConsumeStatsRequestHeader, GetConsumerConnectionListRequestHeader, GetConsumerListByGroupRequestHeader,
        GetConsumerRunningInfoRequestHeader, GetConsumerStatusRequestHeader, GetEarliestMsgStoretimeRequestHeader,
        GetEarliestMsgStoretimeResponseHeader, GetKVConfigRequestHeader, GetKVConfigResponseHeader, GetKVListByNamespaceRequestHeader,
        GetMaxOffsetRequestHeader, GetMaxOffsetResponseHeader, GetMinOffsetRequestHeader, GetMinOffsetResponseHeader,
        GetProducerConnectionListRequestHeader, GetRouteInfoRequestHeader, GetSubscriptionGroupConfigRequestHeader,
        GetTopicConfigRequestHeader, GetTopicStatsInfoRequestHeader, GetTopicsByClusterRequestHeader, Header, HeaderError,
        HeartbeatResponseHeader, ListAclsRequestHeader, ListUsersRequestHeader, NotificationRequestHeader, NotificationResponseHeader,
        NotifyConsumerIdsChangedRequestHeader, NotifyMinBrokerIdChangeRequestHeader, PeekMessageRequestHeader, PollingInfoRequestHeader,
        PollingInfoResponseHeader, PopMessageRequestHeader, PopMessageResponseHeader, PullMessageRequestHeader,
        PullMessageResponseHeader, PutKVConfigRequestHeader, QueryConsumeQueueRequestHeader, QueryConsumeTimeSpanRequestHeader,
        QueryConsumerOffsetRequestHeader, QueryConsumerOffsetResponseHeader, QueryCorrectionOffsetRequestHeader,
        QueryDataVersionRequestHeader, QueryDataVersionResponseHeader, QueryMessageRequestHeader, QueryMessageResponseHeader,
        QuerySubscriptionByConsumerRequestHeader, QueryTopicConsumeByWhoRequestHeader, QueryTopicsByConsumerRequestHeader,
        RaftAddReplicaRequestHeader, RaftDrainRequestHeader, RaftRemoveReplicaRequestHeader, RaftTransferLeaderRequestHeader,
        RecallMessageRequestHeader, RecallMessageResponseHeader, RegisterBrokerRequestHeader, RegisterBrokerResponseHeader,
        RegisterTopicRequestHeader, RemoveBrokerRequestHeader, ReplyMessageRequestHeader, ResetOffsetRequestHeader,
        SearchOffsetRequestHeader, SearchOffsetResponseHeader, SendMessageResponseHeader, SetClaimHeader, UnRegisterBrokerRequestHeader,
        UnregisterClientRequestHeader, UpdateConsumerOffsetRequestHeader, UserRequestHeader, ViewBrokerStatsDataRequestHeader,
        ViewMessageRequestHeader, WipeWritePermOfBrokerRequestHeader, WipeWritePermOfBrokerResponseHeader}; }
    { use raftmq_remoting::header::extra::{ACCEPT_DATA_LOSS, ACCESS_KEY, BROKER_NAME, EXTERNAL_PORT, HOME_SET, INDEX_TYPE,
        IS_SUB_CHANGE, IS_SUPPORT_HEART_BEAT_V2, MASTER_SILENT_MS, MSG_REGION, NAMESPACE, NAME_HELD_BY, OWN_ADDRESSES, PARTIAL_TOPICS,
        REAL_OFFSETS, REGISTER_PERIOD, REPLACED_SETS, SECURITY_TOKEN, SET_MEMORY, SIGNATURE, STALE_SET, STANDBY, SUCCESSOR_OF, SURVEY,
        TRACE_ON, UNIQUE_KEY_QUERY, ZONE_MODE, ZONE_NAME}; }
    { use raftmq_remoting::header::set_memory::{NAMESPACE, NONE, OTHER_CLUSTER, REPLICATED}; }
    { use raftmq_remoting::json::{Dialect, JsonError, Limits, MAX_DEPTH, from_part, from_request, from_slice, lenient_number,
        null_as_default, standardize, to_bytes, to_bytes_in}; }
    { use raftmq_remoting::json_file::{from_slice, from_value, is_key, members, truth}; }
    { use raftmq_remoting::logging::{LogLimit}; }
    { use raftmq_remoting::message::{BatchError, BatchItem, FIXED_LENGTH, IdError, MAGIC_BLANK, MAGIC_V1, MAGIC_V2,
        MAX_PROPERTIES_LENGTH, MAX_TOPIC_LENGTH, MAX_V1_TOPIC_LENGTH, NewMessage, PHYSICAL_OFFSET_POSITION, QUEUE_OFFSET_POSITION,
        RecordError, SYS_FLAG_POSITION, StoredRecord, body_crc, java_hash, move_record, offset_msg_id, parse_offset_msg_id,
        push_offset_msg_id, stamp, tags_code, unique_id}; }
    { use raftmq_remoting::message::batch::{BatchError, BatchItem, all_properties, decode, encode, first_properties}; }
    { use raftmq_remoting::message::inner_batch::{MAX_MESSAGES, PROPERTIES_LENGTH, count, queue_offsets, stamp, with_count}; }
    { use raftmq_remoting::message::perm::{INHERIT, PRIORITY, READ, WRITE, is_inherited, is_readable, is_valid, is_writable}; }
    { use raftmq_remoting::message::properties::{Builder, KEY_SEPARATOR, NAME_VALUE_SEPARATOR, PROPERTY_SEPARATOR, TRANSIENT_PREFIX,
        encode, get, get_all, is_encodable, iter, keys, remove, set, split_keys}; }
    { use raftmq_remoting::message::sysflag::{BORN_HOST_V6, COMPRESSED, COMPRESSION_LZ4, COMPRESSION_MASK, COMPRESSION_ZLIB,
        COMPRESSION_ZSTD, INNER_BATCH, MULTI_TAGS, NEED_UNWRAP, STORE_HOST_V6, TRANSACTION_COMMIT, TRANSACTION_MASK,
        TRANSACTION_PREPARED, TRANSACTION_ROLLBACK, transaction_type}; }
    { use raftmq_remoting::message::sysflag::pull::{CLASS_FILTER, COMMIT_OFFSET, SUBSCRIPTION, SUSPEND}; }
    { use raftmq_remoting::message::sysflag::unit::{UNIT, UNIT_SUB}; }
    { use raftmq_remoting::names::{AUDIT_TOPIC, AUTO_CREATE_TOPIC, BENCHMARK_TOPIC, CHECK_MAX_TIME_TOPIC, DLQ_PREFIX, HALF_TOPIC,
        MAX_GROUP_LENGTH, MAX_NEW_GROUP_LENGTH, MAX_TOPIC_LENGTH, NameError, OFFSET_MOVED_TOPIC, OP_HALF_TOPIC, RETRY_PREFIX,
        REVIVE_TOPIC_PREFIX, SCHEDULE_TOPIC, SELF_TEST_TOPIC, SYNC_MEMBER_TOPIC_PREFIX, SYSTEM_GROUPS, SYSTEM_TOPICS,
        SYSTEM_TOPIC_PREFIX, TIMER_TOPIC, TRACE_TOPIC, check_group, check_topic, dlq_topic, is_client_group, is_dlq_topic,
        is_retry_topic, is_send_forbidden, is_system_group, retry_topic}; }
    { use raftmq_remoting::offset_jump::{MIN_JUMP, count_at_least, is_after_jump, is_jump, is_of_other_jump, is_target, target}; }
    { use raftmq_remoting::open_files::{FileCache, add_cache, make_room_after, set_limit, share, with_room}; }
    { use raftmq_remoting::pages::{PAGE_ROWS, PageRequest, Table, TableReader}; }
    { use raftmq_remoting::parts::{COUNT, MAX_PARTS, Part}; }
    { use raftmq_remoting::printable::{indented, json, line, lines, to_stderr}; }
    { use raftmq_remoting::random::{splitmix64}; }
    { use raftmq_remoting::request_code::{unfold}; }
    { use raftmq_remoting::server::{Adopter, DEFAULT_IDLE, DEFAULT_MAX_CONNECTIONS, Entrance, Server, ServerOptions}; }
    { use raftmq_remoting::settings_text::{MIN_SECRET, Pair, SecretFile, Text, addresses, count_secrets, decode, host_and_port,
        is_blank, is_host, narrow, pairs, pairs_of_java, secrets, trim}; }
    { use raftmq_remoting::signature::{Credentials, Key}; }
    { use raftmq_remoting::slices::{Slices}; }
    { use raftmq_remoting::stream::{Connector, ResetOnDeath, Stream}; }
    { use raftmq_remoting::survey::{CopyState, LogCopy, LogEnd, Step, Surplus, Survey, WitnessRecord}; }
    { use raftmq_remoting::tls::{ClientCertificates, ClientTls, HANDSHAKE, ServerTls, TlsEntrance, TlsMode, TlsOptions, client_name,
        crypto}; }
    { use raftmq_remoting::unread::{Unread}; }
    { use raftmq_remoting::version::{CURRENT_VERSION, V3_0_11, V3_4_9, V4_9_3, V4_9_4, V5_0_0, describe}; }
    { use raftmq_server::{print}; }
    { use raftmq_server::account::{Account}; }
    { use raftmq_server::allocator::{Jemalloc, use_common_arena}; }
    { use raftmq_server::arguments::{java_home_directory, java_options, java_properties, settings, with_two_dashes}; }
    { use raftmq_server::java_security::{JavaSecurity}; }
    { use raftmq_server::limits::{memory_bytes, raise_open_files}; }
    { use raftmq_server::logging::{COPY_VARIABLE, LogFormat, LogLevel, Logging, Logs, recent, set_level, start, start_with_copies}; }
    { use raftmq_server::settings::{Row, Setting, asks_for_security, refuse_stray_words, switches_security_on}; }
    { use raftmq_server::signals::{StopSignals}; }
    { use raftmq_store::{Applied, AppliedState, Arrived, Command, DecodedCommand, DeletionCount, DirectoryLock, Effects, Env, Import,
        LastApplied, Machine, OffsetCommit, PendingTransaction, QueueEnd, Result, Rewind, Stop, Store, StoreError, TakenPop, TakenTimer,
        TimerKey, install, is_store, manifest, pops, refuse_foreign, sabotage, stored_trim}; }
    { use raftmq_store::commitlog::{AppendBatch, CLOCK_WAS_AHEAD_MS, CommitLog, DirectWrites, Done, Drive, EarlierSegments, EntryId,
        FlushEvery, FlushPolicy, LogOptions, LogWindow, ParsedEntry, TailBudget, WriteProgress, log_time}; }
    { use raftmq_store::commitlog::damage::{Damage}; }
    { use raftmq_store::commitlog::draft::{Draft, EntryPlace, PlacedMessage}; }
    { use raftmq_store::commitlog::entry_index::{EntryIndex, IndexPoint, POINT_EVERY}; }
    { use raftmq_store::commitlog::format::{COMMAND_HEADER_LEN, COMMAND_MAGIC, ENTRY_MAGIC, EntryHeader, EntryKind, FORMAT_VERSION,
        HEADER_LEN, MAX_ENTRY_LEN, MAX_SEGMENT_SIZE, MIN_SEGMENT_SIZE, PAD_HEADER_LEN, PAD_MAGIC, Record, check_entry, compute_crc,
        pad_header, parse_segment_name, read_u32, records, segment_name}; }
    { use raftmq_store::commitlog::marks::{Mark, Marker, NEVER_SHORTENED, boot_id, is_never_shortened}; }
    { use raftmq_store::commitlog::queue_offsets::{QueueOffsets}; }
    { use raftmq_store::commitlog::tail::{LogTail, RawEntry, TailBudget}; }
    { use raftmq_store::commitlog::vote::{VoteFile, read}; }
    { use raftmq_store::consume_queue::{ConsumeQueue, ENTRIES_PER_FILE, ENTRY_LEN, EarlierEntries, MAX_IN_MEMORY, MAX_OPEN_FILES,
        MAX_TAIL, OpenedTable, PackingLimits, QueueEntry, QueueTable, TableCut}; }
    { use raftmq_store::crc::{crc32c, crc32c_append}; }
    { use raftmq_store::housekeeping::{Housekeeper, HousekeepingCounters, TICK}; }
    { use raftmq_store::invariant::{FATAL_VARIABLE, violated, violated_by_log}; }
    { use raftmq_store::io_error::{ErrorMeaning, is_damage, is_no_space, meaning, meaning_of_text}; }
    { use raftmq_store::java_log::{Cutter, Found, Piece, Progress, TakenOver, delay_levels, position_here, take_over}; }
    { use raftmq_store::key_index::{GapBuilder, Inspected, KeyIndex, KeyIndexStats, MAX_DESCRIPTORS, MessageKeys, RUN_BYTES,
        RUN_ENTRIES, hashes, inspect, key_hash, segments}; }
    { use raftmq_store::key_query::{has_key, query}; }
    { use raftmq_store::kv::{Batch, Family, FrozenKv, Kv, MemoryKv, Pair, Pairs, ReadOnlyKv, RocksKv, RocksShared, WaitingKv, for_each};
        }
    { use raftmq_store::manifest::{ColdQueue, ColdRange, DataObject, DroppedObject, Extent, Hole, IndexObject, MAX_HOLES, ManifestRows,
        Replay, TopicOffsets, stored_up_to}; }
    { use raftmq_store::pops::{InFlight, InOrder, Later, MAX_KEPT_MS, PLACES, Pop, PopAck, PopChange, PopId, Popped, RenewingClient,
        bit}; }
    { use raftmq_store::recent_sends::{MAX_BYTES, RecentSends, hash_of}; }
    { use raftmq_store::sabotage::{BUILT_IN, Sabotage, on}; }
    { use raftmq_store::snapshots::{FrozenState, KEPT, Snapshot, SnapshotCheck, SnapshotHeader, SnapshotItem, SnapshotReader, Snapshots,
        check}; }
    { use raftmq_store::storable::{MAX_ACCEPTED_PROPERTIES, MAX_ATTEMPT_LEN, MAX_FIRST_TOPIC_LEN, MAX_NAME_LEN, MAX_TOPIC_LEN,
        PROPERTY_ROOM, attempt, command, commit, imports, inner_batches, message, name, queue_end, queue_id, topic}; }
    { use raftmq_store::stored::{MAX_QUEUE_ID, MAX_QUEUE_OFFSET, has_keys, queued_view}; }
    { use raftmq_store::testing::{Crash, Fault, FaultOp, FaultyFs, KvDisk, SimFs}; }
    { use raftmq_store::testing::sabotage::{BUILT_IN, Sabotage, on}; }
    { use raftmq_store::time_index::{Boundary, offset_at}; }
    { use raftmq_store::version::{ANY_TOPIC, COMMITS_NEED_TOPICS, DUPLICATE_WINDOW, FIRST, IMPORTS, INNER_BATCHES, MARKED_COMMITS,
        NEWEST, POPS, SLAVES, STANDBY, TIERED_STORE, WITNESS}; }
    { use raftmq_store::vfs::{File, FileSystem, ReadOnlyFs, RealFs, Space, replace_or_write_over}; }
    { use raftmq_testbed::{Cluster, ClusterOptions, Layout, TestbedError}; }
    { use raftmq_testbed::chart::{Band, Chart, Mark, STYLE, Series, escaped, file}; }
    { use raftmq_testbed::cluster::{Broker, CLUSTER_NAME, Cluster, ClusterOptions, Layout, MAX_REPLICAS, MAX_SETS, PORT_STEP,
        own_bin_dir}; }
    { use raftmq_testbed::cluster::loopback::{LoopbackMachines, NAME_SERVER_BELOW, TestProcess, address, first_port}; }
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
    { use raftmq_testbed::proc_stat::{DiskIo, ProcessUsage, anonymous_memory, own_descriptors}; }
    { use raftmq_testbed::process::{Program, ServerProcess}; }
    { use raftmq_testbed::programs::{BrokerPlace, CLUSTER_NAME, CONSOLE_PORT, MAX_REPLICAS, ServerCommand, Servers, key_value}; }
    { use raftmq_testbed::random::{Random}; }
    { use raftmq_testbed::s3_mock::{BUCKET, S3Mock, SECRET_KEY, WEB_IDENTITY_TOKEN}; }
    { use raftmq_testbed::stop::{StopSignal}; }
    { use raftmq_testbed::system::{blocking, is_root, run_program}; }
    { use raftmq_testbed::system::free_port::{free_port, free_ports, free_ports_at}; }
    { use raftmq_tiered::{Settings, Successors, TieredSet, TieredStore, UploadStatus, VerifiedUploads, Writer, bucket, check_access,
        run}; }
    { use raftmq_tiered::attachment::{AccessCheck, Attachment, Status, check_url}; }
    { use raftmq_tiered::backup::{BackupError, BackupStatus, Description, Progress, too_many_objects}; }
    { use raftmq_tiered::backup::adoptions::{Adoptions}; }
    { use raftmq_tiered::backup::restore::{Backup, Detour, Gap, Occurrence, Plan, Problem, Reader, StepBack, Unreachable, Verified,
        survey}; }
    { use raftmq_tiered::bucket::{BadOption, Bucket, BucketError, BucketUrl, Checksum, Counts, Faults, Faulty, LIST_PAGE, Memory,
        Object, Page, S3Options, SimulatedBucket, UPLOAD_BUFFER, Upload, open, open_with}; }
    { use raftmq_tiered::format::{BLOCK_LEN, Block, Builder, DataPlan, Directory, Extent, FormatError, Layout, MAX_DATA_OBJECTS,
        MAX_EXTENT_LEN, PlannedQueue, QueueIndex, QueuePage, Root, TablePage, VERSION, data_header, decode_block, is_cold_topic,
        message_key, position_key, verify}; }
    { use raftmq_tiered::names::{Area, ObjectName, SetFolder, escape, unescape}; }
    { use raftmq_tiered::read::{Access, CACHE_BYTES, ColdError, ColdMessage, ColdMessages, ColdReader, DEADLINE, Fetch, KeyMatches,
        ReadStatus, Reads, Source}; }
    { use raftmq_tiered::retention::{DeletionStatus, ExpiryStatus, KeptForRestores, RESERVE_TIME, Retention, RetentionRules,
        note_reserve_time, parse_reserve_time, reserve_time}; }
};
