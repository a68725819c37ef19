//! Requests of brokers: registration (103), unregistration (104), data version (322), members (901), heartbeat (904); and the notification of brokers (905).

use std::time::{Duration, Instant};

use raftmq_remoting::body::{
    ClusterInfo, DataVersion, GetBrokerMemberGroupResponseBody, KVTable, RegisterBrokerBody,
};
use raftmq_remoting::channel::RemotingError;
use raftmq_remoting::header::{
    BrokerHeartbeatRequestHeader, GetBrokerMemberGroupRequestHeader,
    NotifyMinBrokerIdChangeRequestHeader, QueryDataVersionRequestHeader,
    QueryDataVersionResponseHeader, RegisterBrokerRequestHeader, RegisterBrokerResponseHeader,
    SetClaimHeader, UnRegisterBrokerRequestHeader, extra, set_memory,
};
use raftmq_remoting::message::body_crc;
use raftmq_remoting::{Channel, RemotingCommand, json, request_code};

use super::{Answer, NamesrvHandler, Refused, json_body, parse, refusal, success};
use crate::config::NamesrvConfig;
use crate::kv_config::{KvChange, ORDER_TOPIC_CONFIG};
use crate::replaced_sets::{MAX_TEXT, Successor};
use crate::route_table::{
    MASTER_ID, MinIdChange, PROBE_TIMEOUT, Registered, Registration, RegistrationError,
};

/// The most brokers of replaced sets that are listed.
const MAX_REPLACED_BROKERS: usize = 256;
/// A broker's report that its own set was replaced counts for so long. The broker repeats it every 5 s.
const REPORT_KEPT: Duration = Duration::from_secs(20);

/// A running broker of a set that an operator has replaced.
pub(super) struct ReplacedBroker {
    pub connection: u64,
    name: String,
    addr: String,
    successor_addr: String,
    /// The id of its set and the time, if this name server has only the broker's own report.
    report: Option<(String, Instant)>,
}

impl ReplacedBroker {
    fn is_current(&self) -> bool {
        (self.report.as_ref()).is_none_or(|(_, at)| at.elapsed() < REPORT_KEPT)
    }
}

impl NamesrvHandler {
    /// The registered sets, and the brokers that are refused.
    pub(super) fn cluster_info(&self) -> ClusterInfo {
        let mut info = self.routes.cluster_info();
        for broker in self
            .replaced_brokers
            .lock()
            .iter()
            .filter(|one| one.is_current())
        {
            let refused = info.refused_brokers.entry(broker.name.clone());
            refused.or_default().insert(broker.addr.clone());
            (info.replaced_by).insert(broker.name.clone(), broker.successor_addr.clone());
        }
        info
    }

    fn forget_replaced_broker(&self, name: &str, addr: &str) {
        (self.replaced_brokers.lock()).retain(|broker| broker.name != name || broker.addr != addr);
    }

    /// Returns false if the list has no room for the broker.
    fn list_replaced_broker(&self, broker: ReplacedBroker) -> bool {
        let mut listed = self.replaced_brokers.lock();
        listed
            .retain(|one| one.is_current() && (one.name != broker.name || one.addr != broker.addr));
        let fits = listed.len() < MAX_REPLACED_BROKERS && broker.addr.len() <= MAX_TEXT;
        listed.extend(fits.then_some(broker));
        fits
    }

    pub(super) fn register(
        &self,
        cmd: &RemotingCommand,
        channel: &Channel,
        config: &NamesrvConfig,
    ) -> Answer {
        let h: RegisterBrokerRequestHeader = cmd.header()?;
        let body = cmd.body.to_bytes();
        if h.body_crc32 != 0 && i64::from(body_crc(&body)) != i64::from(h.body_crc32) {
            tracing::warn!(broker = %h.broker_name, addr = %h.broker_addr, "registration with a bad checksum");
            return Err(Refused::system_error("crc32 not match"));
        }
        let timeout = match h.heartbeat_timeout_millis {
            None => None,
            Some(ms) => match u64::try_from(ms) {
                Ok(ms) if ms > 0 => Some(Duration::from_millis(ms)),
                _ => {
                    return Err(Refused::system_error(format!(
                        "heartbeatTimeoutMillis is {ms}, not above 0"
                    )));
                }
            },
        };
        let body = RegisterBrokerBody::decode(&body, cmd.version).map_err(|e| {
            tracing::warn!(broker = %h.broker_name, addr = %h.broker_addr, error = %e, "registration not understood");
            Refused::system_error(format!("Failed to decode RegisterBrokerBody: {e}"))
        })?;
        let external = cmd.ext.get(extra::EXTERNAL_PORT);
        let external = external.map(|text| parse(&text.to_owned().into(), "ExternalPort"));
        let claim: SetClaimHeader = cmd.header()?;
        if let Some(ids) = cmd.ext.get(extra::REPLACED_SETS) {
            let successor = Successor {
                generation: claim.generation,
                id: claim.set_id.clone(),
                addr: h.broker_addr.clone(),
            };
            self.known_sets
                .note_replaced(&h.broker_name, &successor, ids);
        }
        if let Some(refusal) = self.refuse_replaced(&h, &claim, channel) {
            return Ok(refusal);
        }
        if let Some(refusal) = self.refuse_reported(&h, &claim) {
            return Ok(refusal);
        }
        if cmd.ext.contains(extra::FENCED)
            && self
                .known_sets
                .may_lack_successor(&h.broker_name, Instant::now())
        {
            return Err(Refused::system_error(
                "register broker failed: this name server has just started, and waits for the set that has replaced this one",
            ));
        }
        // RocketMQ's brokers do not say it. Their registered members are counted.
        let members = Some(claim.members).filter(|members| *members > 0);
        let (cluster, set_id) = (h.cluster_name.clone(), claim.set_id.clone());
        let is_partial = cmd.ext.contains(extra::PARTIAL_TOPICS);
        let registration = Registration {
            is_partial,
            is_standby: cmd.ext.contains(extra::STANDBY),
            cluster: h.cluster_name,
            broker_name: h.broker_name.clone(),
            addr: h.broker_addr,
            broker_id: h.broker_id,
            ha_addr: h.ha_server_addr,
            zone: cmd.ext.get(extra::ZONE_NAME).map(str::to_owned),
            timeout,
            enable_acting_master: h.enable_acting_master,
            delete_absent_topics: config.delete_topic_with_broker_registration,
            connection: channel.id(),
            claim,
            external: external.transpose()?,
            body,
        };
        let deleted = cmd.ext.get(extra::DELETED_TOPICS).unwrap_or_default();
        let deleted = deleted.split_terminator(',').collect();
        let former_addrs = cmd.ext.get(extra::FORMER_ADDRS).unwrap_or_default();
        let result =
            (self.routes).register_deleting(registration, (&deleted, former_addrs), Instant::now());
        let (registered, gone) = match result {
            Ok(done) => done,
            Err(error) => return Ok(self.refuse_registration(&error)),
        };
        if let Some(names) = cmd.ext.get(extra::REMOVED_SETS) {
            self.forget_removed(&cluster, names);
        }
        self.known_sets.save_ordered(&self.routes);
        gone.into_iter()
            .for_each(|topic| self.delete_order_conf(topic));
        let Registered {
            master,
            min_id_change,
            stale,
            replaced,
        } = registered;
        // These brokers register again at once, and learn that they must take no more messages.
        for channel in self.channels_of(&replaced) {
            channel.close("another set has the name of its broker now");
        }
        // The topics of a set come with its master.
        if h.broker_id == MASTER_ID && !stale && !is_partial {
            let period_ms = cmd.ext.get(extra::REGISTER_PERIOD);
            self.known_sets.registered(&h.broker_name, period_ms);
        }
        let registered = || {
            self.routes
                .member_group(&cluster, &h.broker_name)
                .broker_addrs
                .len()
        };
        if members.map_or_else(|| registered() > 1, |members| members > 1) {
            let cluster = members.map_or(set_memory::UNKNOWN_CLUSTER, |_| &cluster);
            self.known_sets
                .note_replicated(&h.broker_name, Some(cluster));
        } else if members.is_some() && h.broker_id == MASTER_ID && !stale {
            self.known_sets.note_replicated(&h.broker_name, None);
        }
        if let Some(change) = min_id_change {
            self.notify(change);
        }
        let (master_addr, ha_server_addr) = master.unzip();
        let mut response = success().with_header(&RegisterBrokerResponseHeader {
            ha_server_addr,
            master_addr,
        });
        if h.broker_id == MASTER_ID
            && !stale
            && self.known_sets.needs_jump(
                &h.broker_name,
                &set_id,
                cmd.ext.contains(extra::WAS_REPLACED),
            )
        {
            response = response.with_ext(extra::WAS_REPLACED, "true");
        }
        // The partial registration of an older broker cannot say that a topic is gone.
        if !stale && !config.delete_topic_with_broker_registration {
            response = response.with_ext(extra::PARTIAL_TOPICS, "true");
        }
        if self.routes.is_read_only(&cluster) {
            response.ext.set(extra::READ_ONLY_CLUSTER, "true");
        }
        if let Some(expiry) = self.tls.as_ref().and_then(|tls| tls.expiry()) {
            response.ext.set_display(extra::CERTIFICATE_EXPIRY, expiry);
        }
        if config.return_order_topic_config_to_broker
            && let Some(table) = self.kv.namespace(ORDER_TOPIC_CONFIG)
        {
            response = response.with_body(json::to_bytes(&KVTable { table }));
        }
        Ok(response)
    }

    /// Deletes the order configuration of a topic that no set has any more, unless it names a set that cannot say so now.
    fn delete_order_conf(&self, topic: String) {
        let Some(conf) = self.kv.get(ORDER_TOPIC_CONFIG, &topic) else {
            return;
        };
        let mut sets = conf.split(';').filter_map(|part| part.split_once(':'));
        if sets.all(|(set, _)| self.routes.has_master(set)) {
            let namespace = ORDER_TOPIC_CONFIG.to_owned();
            self.kv.change(
                KvChange::Delete {
                    namespace,
                    key: topic,
                },
                |written| {
                    if let Err(error) = written {
                        tracing::warn!(%error, "the order configuration of a deleted topic stays");
                    }
                },
            );
        }
    }

    /// Lists the members of a set. An empty broker also learns here whether it may found the set.
    pub(super) fn member_group(&self, cmd: &RemotingCommand) -> Answer {
        let h: GetBrokerMemberGroupRequestHeader = cmd.header()?;
        let broker_member_group = self.routes.member_group(&h.cluster_name, &h.broker_name);
        let is_elsewhere = self
            .routes
            .cluster_of(&h.broker_name)
            .is_some_and(|cluster| cluster != h.cluster_name);
        let mut response = json_body(&GetBrokerMemberGroupResponseBody {
            broker_member_group,
        })?;
        if let Some(claim) = self.routes.master_claim(&h.cluster_name, &h.broker_name) {
            response = response.with_header(&claim);
        }
        if let Some((id, _)) = self
            .routes
            .set_ids(&h.broker_name)
            .pop()
            .filter(|_| !is_elsewhere)
        {
            response = response.with_ext(extra::REGISTERED_SET, id);
        }
        if let Some(replaced) = self.known_sets.replaced(&h.broker_name) {
            response = response.with_ext(extra::REPLACED_SETS, replaced.ids());
        }
        let silence = (self.routes).master_silence(&h.cluster_name, &h.broker_name, Instant::now());
        if let Some(silence) = silence {
            response = response.with_ext(extra::MASTER_SILENT_MS, silence.as_millis().to_string());
        }
        let removed_from = self.kv.get(set_memory::REMOVED_NAMESPACE, &h.broker_name);
        let memory = match self.known_sets.is_replicated(&h.broker_name) {
            _ if removed_from.as_ref() == Some(&h.cluster_name) => set_memory::REMOVED,
            None => return Ok(response),
            Some(_) if is_elsewhere => set_memory::OTHER_CLUSTER,
            Some(true) => set_memory::REPLICATED,
            Some(false) => set_memory::NONE,
        };
        Ok(response.with_ext(extra::SET_MEMORY, memory))
    }

    /// Refuses a broker of a set that an operator has replaced.
    fn refuse_replaced(
        &self,
        h: &RegisterBrokerRequestHeader,
        claim: &SetClaimHeader,
        channel: &Channel,
    ) -> Option<RemotingCommand> {
        self.forget_replaced_broker(&h.broker_name, &h.broker_addr);
        let replaced = self.known_sets.replaced(&h.broker_name)?;
        let addr = &replaced.successor_of(&claim.set_id)?.addr;
        if let Some(change) = self.routes.unregister(&h.broker_name, &h.broker_addr) {
            self.notify(change);
        }
        self.list_replaced_broker(ReplacedBroker {
            connection: channel.id(),
            name: h.broker_name.clone(),
            addr: h.broker_addr.clone(),
            successor_addr: addr.clone(),
            report: None,
        });
        let response = refusal(Refused::system_error(format!(
            "register broker failed: an operator has replaced this set by one with a broker at {addr}. Start this broker with an \
             empty directory, so that it joins that set. If the replacement was a mistake, stop that set, empty its directories, and run \
             `mqadmin deleteKvConfig -s {} -k {}` with all name servers in -n",
            set_memory::NAMESPACE,
            h.broker_name
        )));
        let response = response.with_ext(extra::REPLACED_SETS, &claim.set_id);
        Some(response.with_ext(extra::NAME_HELD_BY, addr))
    }

    /// Refuses a broker while another member reports that their set was replaced.
    fn refuse_reported(
        &self,
        h: &RegisterBrokerRequestHeader,
        claim: &SetClaimHeader,
    ) -> Option<RemotingCommand> {
        let listed = self.replaced_brokers.lock();
        let reporter = listed.iter().find(|one| {
            let is_of_set = (one.report.as_ref()).is_some_and(|(id, _)| *id == claim.set_id);
            is_of_set && one.name == h.broker_name && one.is_current()
        })?;
        let (addr, successor) = (&reporter.addr, &reporter.successor_addr);
        let response = refusal(Refused::system_error(format!(
            "register broker failed: the member at {addr} reports that an operator has replaced this set by one with a broker at {successor}"
        )));
        let response = response.with_ext(extra::REPORTED_BY, addr);
        Some(response.with_ext(extra::NAME_HELD_BY, successor))
    }

    fn refuse_registration(&self, error: &RegistrationError) -> RemotingCommand {
        let response = refusal(Refused::system_error(error));
        let RegistrationError::NameTaken(taken) = error else {
            return response;
        };
        for channel in self.channels_of(&taken.to_probe) {
            // Any response shows that the broker is alive, also "not supported".
            let probe = RemotingCommand::request(request_code::BROKER_HEARTBEAT);
            let silent = channel.clone();
            channel.invoke_with(probe, PROBE_TIMEOUT, move |result| {
                if matches!(result, Err(RemotingError::Timeout { .. })) {
                    silent.close("its broker does not answer, and another set wants the name");
                }
            });
        }
        let response = response.with_ext(extra::NAME_HELD_BY, &taken.holder);
        match taken.is_original {
            true => response.with_ext(extra::FORMER_ADDRS, &taken.holder),
            false => response,
        }
    }

    fn channels_of(&self, connections: &[u64]) -> Vec<Channel> {
        let channels = self.channels.lock();
        let open = connections.iter().filter_map(|id| channels.get(id));
        open.cloned().collect()
    }

    pub(super) fn unregister(&self, cmd: &RemotingCommand, channel: &Channel) -> Answer {
        let h: UnRegisterBrokerRequestHeader = cmd.header()?;
        if let Some(change) = self.routes.unregister(&h.broker_name, &h.broker_addr) {
            self.notify(change);
        }
        let text = |key| (cmd.ext.get(key)).filter(|text| (1..=MAX_TEXT).contains(&text.len()));
        let Some((id, successor)) = text(extra::REPLACED_SETS).zip(text(extra::NAME_HELD_BY))
        else {
            self.forget_replaced_broker(&h.broker_name, &h.broker_addr);
            return Ok(success());
        };
        let is_listed = self.list_replaced_broker(ReplacedBroker {
            connection: channel.id(),
            name: h.broker_name.clone(),
            addr: h.broker_addr,
            successor_addr: successor.to_owned(),
            report: Some((id.to_owned(), Instant::now())),
        });
        if is_listed {
            // The other members register again at once, and are refused.
            let members = self.routes.set_ids(&h.broker_name).into_iter();
            let connections =
                members.filter_map(|(of, connection)| (of == id).then_some(connection));
            for member in self.channels_of(&Vec::from_iter(connections)) {
                member.close("a member reports that its set was replaced");
            }
        }
        Ok(success())
    }

    pub(super) fn heartbeat(&self, cmd: &RemotingCommand) -> Answer {
        let h: BrokerHeartbeatRequestHeader = cmd.header()?;
        // An unknown broker gets no error, as from the Java name server. Its next registration adds it.
        self.routes
            .heartbeat(&h.broker_name, &h.broker_addr, Instant::now());
        Ok(success())
    }

    pub(super) fn data_version(&self, cmd: &RemotingCommand) -> Answer {
        let h: QueryDataVersionRequestHeader = cmd.header()?;
        let theirs: DataVersion = parse(&cmd.body.to_bytes(), "DataVersion")?;
        let ours = self
            .routes
            .data_version(&h.broker_name, &h.broker_addr, Instant::now());
        let response = success().with_header(&QueryDataVersionResponseHeader {
            changed: ours != Some(theirs),
        });
        Ok(match ours {
            Some(version) => response.with_body(json::to_bytes(&version)),
            None => response,
        })
    }

    /// Notifies the members of a set of its new lowest id, if the settings say so.
    pub(super) fn notify(&self, change: MinIdChange) {
        if !self.config.load().notify_min_broker_id_changed {
            return;
        }
        let told = self.channels_of(&change.connections);
        let header = NotifyMinBrokerIdChangeRequestHeader {
            min_broker_id: Some(change.min_broker_id),
            broker_name: Some(change.broker_name),
            min_broker_addr: Some(change.min_broker_addr),
            offline_broker_addr: change.offline_addr,
            ha_broker_addr: change.ha_addr,
        };
        for channel in told {
            channel.oneway(RemotingCommand::request_with(
                request_code::NOTIFY_MIN_BROKER_ID_CHANGE,
                &header,
            ));
        }
    }
}
