//! The public paths of the released `raftmq_broker`. This file only has to compile. Add to it, and remove nothing.

#![allow(unused_imports)]

use raftmq_broker::access::audit::{Audit as _, Record as _, run as _, shortened as _, store as _};
use raftmq_broker::access::policy::{
    Action as _, MAX_ENTRIES as _, Policies as _, PolicyEntry as _, Resource as _,
    ResourceKind as _, ResourcePattern as _, retries as _,
};
use raftmq_broker::access::records::{READ as _, owning_topic as _};
use raftmq_broker::access::{
    Access as _, ClaimedIdentity as _, PasswordProof as _, RequestName as _, Requester as _,
    Rights as _, audit as _, check as _, policy as _, records as _, run as _,
};
use raftmq_broker::config::adopt::Adopt as _;
use raftmq_broker::config::delay_levels::{DEFAULT_LEVELS as _, DelayLevels as _};
use raftmq_broker::config::delete_when::DeleteWhen as _;
use raftmq_broker::config::external::{MAX_PORTS as _, nth_port as _};
use raftmq_broker::config::hours::Hours as _;
use raftmq_broker::config::quotas::{Quota as _, QuotaKind as _, Quotas as _};
use raftmq_broker::config::{
    AckQuorum as _, BrokerRole as _, Config as _, FlushDiskType as _, IMPORTANT as _,
    MetricsExporter as _, Networks as _, Notes as _, PeerAuth as _, PeerEntry as _, Said as _,
    adopt as _, default_ip as _, delay_levels as _, delete_when as _, external as _, hours as _,
    instead as _, is_loopback_host as _, is_unused as _, note as _, quotas as _,
};
use raftmq_broker::container::{Container as _, OwnProcess as _};
use raftmq_broker::door::console::asked::{
    Asked as _, List as _, PartOfName as _, Query as _, Reply as _, decoded as _,
};
use raftmq_broker::door::console::routes::{
    BASE as _, ROUTES as _, Route as _, find as _, openapi as _,
};
use raftmq_broker::door::console::sets::{At as _, CHANGE_TIME as _, OwnSet as _, SetLine as _};
use raftmq_broker::door::console::{
    Console as _, ConsoleDoor as _, MayChange as _, asked as _, routes as _, sets as _,
};
use raftmq_broker::door::entrance::{ConnectionOrigin as _, Entrance as _, GrpcConnection as _};
use raftmq_broker::door::external_ports::{ExternalPorts as _, LocalReplica as _};
use raftmq_broker::door::grpc::{GrpcDoor as _, entry as _, run as _, store_fifo_sets as _};
use raftmq_broker::door::http::HttpDoor as _;
use raftmq_broker::door::remoting::external::{
    ExternalClientPort as _, ExternalClients as _, RoutesOnlyPort as _, disconnect as _,
    follow_contact as _, follow_port as _,
};
use raftmq_broker::door::remoting::permission::{Field as _, Permission as _};
use raftmq_broker::door::remoting::requests::{
    AnswerSize as _, Handler as _, LostAnswer as _, REQUESTS as _, RequestRow as _, RunsOn as _,
    find as _,
};
use raftmq_broker::door::remoting::{
    ClientPort as _, Door as _, external as _, hand_over_slave_offsets as _, permission as _,
    reaches_leader as _, requests as _, share_clients as _,
};
use raftmq_broker::door::routes::{
    ASKED_BY_BROKER as _, MAX_PEERS as _, NoRoute as _, Routes as _, of_process as _,
};
use raftmq_broker::door::siblings::{Entered as _, Siblings as _};
use raftmq_broker::door::{
    Services as _, console as _, entrance as _, external_ports as _, grpc as _, http as _,
    remoting as _, routes as _, siblings as _,
};
use raftmq_broker::filter::{
    BY_CLASS as _, BadFilter as _, MessageFilter as _, TagFilter as _, is_tag_type as _,
};
use raftmq_broker::message::compression::{
    GZIP as _, beginning as _, decompress as _, gunzip as _, plain as _,
};
use raftmq_broker::message::duplicates::{checked_id as _, hash_of as _, is_equal as _};
use raftmq_broker::message::priority::{PRIORITY_FACTOR as _, is_by_priority as _, queue_of as _};
use raftmq_broker::message::properties::{
    MAX_PROPERTIES as _, SendOptions as _, Stamps as _, Timer as _, build as _, build_batch as _,
    rebuild as _,
};
use raftmq_broker::message::{
    compression as _, copy as _, duplicates as _, priority as _, properties as _,
};
use raftmq_broker::node::cluster::{ClusterLine as _, read as _};
use raftmq_broker::node::first_start::{choose_name as _, founding as _, unnamed as _};
use raftmq_broker::node::rejoin::before_start as _;
use raftmq_broker::node::settings::{
    MAX_SETS as _, NodeSettings as _, Root as _, SetSettings as _,
};
use raftmq_broker::node::{
    BLOCKING_THREADS as _, Node as _, NodeSettings as _, Say as _, SetSettings as _, Start as _,
    cluster as _, first_start as _, rejoin as _, settings as _,
};
use raftmq_broker::replica::default_name::{choose as _, host_name as _};
use raftmq_broker::replica::exit::{
    CONFIG as _, FAILED as _, HOPELESS as _, STORE_REFUSED as _, code as _,
};
use raftmq_broker::replica::shared::Shared as _;
use raftmq_broker::replica::{
    Absence as _, Founding as _, LostLogEnd as _, Service as _, Shared as _, default_name as _,
    exit as _, prospect as _, shared as _,
};
use raftmq_broker::set::clock_steps::{ClockStep as _, ClockSteps as _};
use raftmq_broker::set::cold_reads::ColdReads as _;
use raftmq_broker::set::consume_modes::put as _;
use raftmq_broker::set::counting::{
    Election as _, Elections as _, LeaderChange as _, elections as _, samples as _,
};
use raftmq_broker::set::creation::{
    Creations as _, default_group as _, plain_topic as _, with_retry_queues as _,
};
use raftmq_broker::set::disk::{
    Disk as _, forcibly_percent as _, note_shortage as _, space_after_cleaning as _,
    used_percent as _, watch as _,
};
use raftmq_broker::set::drain::run as _;
use raftmq_broker::set::duplicates::{Candidate as _, DuplicateCheck as _, Verdict as _, run as _};
use raftmq_broker::set::evidence::{
    Confirmed as _, Evidence as _, LocalState as _, MasterOrSlave as _, MemberChange as _,
    OnSlaveDisk as _, ServedLocally as _, Written as _, confirmed as _,
};
use raftmq_broker::set::expiring::{
    Location as _, after_bucket as _, checked_first as _, earliest_time as _, first_stored as _,
    locate as _, locate_between as _, may_be_elsewhere as _, newest_cold_time as _, offset_at as _,
    retry_expired as _, search_offset as _,
};
use raftmq_broker::set::external::choose::run as _;
use raftmq_broker::set::external::directory::{Directory as _, Entry as _, ask_name_servers as _};
use raftmq_broker::set::external::{
    ExternalState as _, choose as _, directory as _, is_wanted as _, refresh as _, serves as _,
};
use raftmq_broker::set::fifo_sets::{
    ByGroup as _, FifoSets as _, forget as _, updates as _, with_change as _,
};
use raftmq_broker::set::find_set::{
    BrokerClients as _, OF_RAFTMQ as _, brokers as _, brokers_at as _, joins_only_slaves as _,
    own_peer_port as _, run as _,
};
use raftmq_broker::set::first_copy::FirstCopy as _;
use raftmq_broker::set::following::ImportFact as _;
use raftmq_broker::set::health::{StatusCache as _, failure as _, hindrances as _};
use raftmq_broker::set::home_sets::{
    ById as _, Candidate as _, Candidates as _, HomeSets as _, HomeTable as _, ranked as _,
};
use raftmq_broker::set::lookup::{
    ColdQueue as _, Lookup as _, Matches as _, Queued as _, message_at_offset as _, read_local as _,
};
use raftmq_broker::set::member_name_servers::{BELOW_PEER_PORT as _, MemberNameServers as _};
use raftmq_broker::set::name_claim::{NameConflicts as _, header as _, note_founding as _};
use raftmq_broker::set::name_servers::{find_all as _, run as _};
use raftmq_broker::set::quotas::{
    Connected as _, Meter as _, Sender as _, Sending as _, Turn as _,
};
use raftmq_broker::set::register::{Registrations as _, run as _};
use raftmq_broker::set::settings::{
    Settings as _, is_overridden as _, missing_rank as _, policy as _, rank as _, refresh as _,
    registered_addr as _, update as _,
};
use raftmq_broker::set::successor::{check as _, watch as _};
use raftmq_broker::set::system_topics::run as _;
use raftmq_broker::set::topic_sets::{Spread as _, TopicSets as _, is_current as _, weight as _};
use raftmq_broker::set::{
    BrokerSet as _, Place as _, StateChanges as _, blocking as _, clock_steps as _,
    cold_reads as _, consume_modes as _, counting as _, creation as _, disk as _, drain as _,
    duplicates as _, evidence as _, expiring as _, external as _, fifo_sets as _, find_set as _,
    first_copy as _, following as _, health as _, home_sets as _, lookup as _,
    member_name_servers as _, name_claim as _, name_servers as _, quotas as _, register as _,
    settings as _, successor as _, system_topics as _, topic_sets as _,
};
use raftmq_broker::{
    BrokerError as _, Config as _, Founding as _, LostLogEnd as _, Service as _, access as _,
    config as _, container as _, door as _, exit as _, filter as _, message as _, node as _,
    process as _, replica as _, set as _,
};
