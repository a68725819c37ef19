//! Queries the members of a set for a survey (`raftmq_remoting::survey`).
//!
//! Each reports its members, times and directory in the head of `ReadBase`.
//! The own membership may be stale, so every member that another one names is queried as well.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{OptionFuture, join_all};
use raftmq_proto::raft as pb;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::survey::{CopyState, LogCopy, LogEnd, Surplus, Survey};
use raftmq_store::commitlog::format::check_entry;
use raftmq_store::commitlog::tail::RawEntry;
use raftmq_store::version::NEWEST;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tonic::Code;

use super::tally::Tally;
use crate::environment::peer_secret::PeerSecret;
use crate::environment::{Net, PeerClient};
use crate::log::role::TERMS_A_SECOND;
use crate::options::{Member, WitnessNode};
use crate::wire::Call;
use crate::wire::compatibility::Compatibility;
use crate::wire::dial::{ask_standing, dial_patiently};
use crate::wire::witness::WitnessLink;

/// The longest wait for each step of a query: the greeting, the facts, and the count.
const PATIENCE: Duration = Duration::from_secs(3);
/// A tool does not know the election timeouts of the set, so it waits this long for the signs of a dead leader to end.
const SETTLING: Duration = Duration::from_secs(15);
/// The pause between two surveys in that time.
const PAUSE: Duration = Duration::from_millis(500);
/// The most addresses that are queried, and the most members that one response may name.
const MAX_ADDRESSES: usize = 64;
/// The most rounds, each of which queries the members that the one before has found.
const MAX_ROUNDS: usize = 3;

/// A broker that a name server lists under the name of the set. Anybody can register one, so it is only a place to look.
#[derive(Debug, Clone, Default)]
pub struct Registered {
    /// Its address for clients.
    pub client_addr: String,
    /// The peer addresses that it names. There are none if it does not answer.
    pub peer_addrs: Vec<String>,
}

/// The facts about a set with which its survey begins.
#[derive(Debug, Clone, Default)]
pub struct Surveyor {
    /// The `brokerName`.
    pub set: String,
    /// The name of the set among its replicas.
    pub group: String,
    /// The id of the set.
    pub cluster_id: String,
    /// The copy that would go on.
    pub own: LogCopy,
    /// The members that this copy knows, as [`unqueried`] makes them.
    pub members: Vec<LogCopy>,
    /// The brokers that the name servers list.
    pub registered: Vec<Registered>,
    /// The witness that this copy knows.
    pub witness: Option<WitnessNode>,
}

/// A member before it is queried.
pub fn unqueried(member: &Member, voter: bool) -> LogCopy {
    LogCopy {
        name: member.name.clone(),
        place: member.peer_addr.clone(),
        node_id: member.node_id,
        broker_id: Some(member.broker_id),
        client_addr: member.client_addr.clone(),
        voter,
        slave: member.slave,
        standby: member.standby,
        ..LogCopy::default()
    }
}

/// The result of querying one address.
#[derive(Default)]
pub(crate) struct Response {
    pub copy: LogCopy,
    /// The members that it knows. It is empty if `ReadBase` has failed.
    pub members: Vec<LogCopy>,
}

impl Response {
    /// Adds the head of `ReadBase`.
    pub fn with_head(mut self, head: pb::BaseHead) -> Self {
        let member = |member: pb::KnownMember| LogCopy {
            name: member.name,
            place: member.peer_addr,
            node_id: member.node_id,
            broker_id: Some(member.broker_id),
            client_addr: member.client_addr,
            voter: member.voter,
            slave: member.slave,
            standby: member.standby,
            ..LogCopy::default()
        };
        let members = head.members.into_iter().take(MAX_ADDRESSES);
        self.members = members.map(member).collect();
        self.copy = LogCopy {
            name: head.name,
            node_id: head.node_id,
            start: head.start,
            start_stored_ms: head.start_stored_ms,
            needed_from: head.set_start,
            last_stored_ms: head.last_stored_ms,
            store_dir: head.store_dir,
            ..self.copy
        };
        self
    }

    /// Adds the response to `Standing`.
    pub fn with_standing(mut self, standing: &pb::StandingResponse) -> Self {
        self.copy = LogCopy {
            end: Some(end_of(standing.last)),
            start: standing.log_start.unwrap_or(self.copy.start),
            in_doubt: standing.waits,
            serves: standing.serving,
            leader_id: standing.leader,
            ..self.copy
        };
        self
    }
}

fn end_of(last: Option<pb::LogId>) -> LogEnd {
    last.map_or_else(LogEnd::default, |last| LogEnd {
        term: last.term,
        index: last.index,
    })
}

/// Calls `Hello` at an address.
///
/// # Errors
/// The copy is silent or unreadable, for this reason.
async fn greet(
    net: &Net,
    addr: &str,
    group: &str,
) -> Result<(PeerClient, pb::HelloResponse), (CopyState, String)> {
    let request = pb::HelloRequest {
        set: group.to_owned(),
        ..Default::default()
    };
    let greeting = async {
        // The outer limit ends first, so a process that hangs is told from one that refuses.
        let mut client = dial_patiently(net, addr, PATIENCE * 2).await?;
        let hello = client.hello(request).await?.into_inner();
        Ok::<_, tonic::Status>((client, hello))
    };
    let silent = |why: &str| Err((CopyState::Silent, why.to_owned()));
    let refusal = match timeout(PATIENCE, greeting).await {
        Ok(Ok(greeted)) => return Ok(greeted),
        Ok(Err(refusal)) => refusal,
        Err(_) => return silent("no answer in time"),
    };
    if refusal.code() == Code::PermissionDenied {
        return silent("the broker there does not hold this set");
    }
    let listens = matches!(net, Net::Tcp(_))
        && matches!(timeout(PATIENCE, TcpStream::connect(addr)).await, Ok(Ok(_)));
    match listens {
        true => Err((CopyState::Unreadable, refusal.message().to_owned())),
        false => silent("no connection"),
    }
}

impl Surveyor {
    /// Queries the members for a tool.
    pub async fn survey(&self, peer_secret: Option<&PeerSecret>) -> Survey {
        let (net, began) = (Net::Tcp(peer_secret.cloned()), Instant::now());
        loop {
            let survey = self.survey_on(&net).await;
            if !survey.leader_may_be_gone() || began.elapsed() >= SETTLING {
                return survey;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Returns the own copy and the others.
    async fn query_members(&self, net: &Net) -> (LogCopy, Vec<LogCopy>) {
        let mut responses: BTreeMap<String, Response> = BTreeMap::new();
        let mut known = self.members.clone();
        for _ in 0..MAX_ROUNDS {
            let others = known.iter().filter(|m| m.node_id != self.own.node_id);
            let registered = self.registered.iter().flat_map(|r| &r.peer_addrs);
            let mut seen = BTreeSet::from([&self.own.place]);
            let addrs = others.map(|member| &member.place).chain(registered);
            let addrs = addrs.filter(|a| !a.is_empty() && !responses.contains_key(*a));
            let addrs = addrs.filter(|addr| seen.insert(*addr));
            let addrs: Vec<String> =
                (addrs.take(MAX_ADDRESSES - responses.len()).cloned()).collect();
            let found = join_all(addrs.iter().map(|addr| self.query(net, addr, &known))).await;
            known.extend(found.iter().flat_map(|found| found.members.clone()));
            responses.extend(addrs.into_iter().zip(found));
        }
        self.merge(&responses, &known)
    }

    pub(crate) async fn survey_on(&self, net: &Net) -> Survey {
        let (link, set) = (
            WitnessLink::for_reading(net.clone()),
            (&*self.group, &*self.cluster_id),
        );
        let witness = OptionFuture::from(self.witness.as_ref().map(|node| link.survey(set, node)));
        let ((own, others), witness) = tokio::join!(self.query_members(net), witness);
        Survey {
            set: self.set.clone(),
            cluster_id: self.cluster_id.clone(),
            taken_ms: machine_ms(),
            has_secret: matches!(net, Net::Tcp(Some(_))),
            is_partial: false,
            own,
            others,
            witness,
        }
    }

    async fn query(&self, net: &Net, addr: &str, known: &[LogCopy]) -> Response {
        let mut response = Response::default();
        addr.clone_into(&mut response.copy.place);
        let (mut client, hello) = match greet(net, addr, &self.group).await {
            Ok(greeted) => greeted,
            Err(failure) => {
                (response.copy.state, response.copy.why) = failure;
                return response;
            }
        };
        let own_end = self.own.end.unwrap_or_default();
        let copy = &mut response.copy;
        (copy.name, copy.client_addr) = (hello.name, hello.client_addr);
        copy.state = match hello.cluster_id.as_str() {
            "" => CopyState::Empty,
            id if id == self.cluster_id => CopyState::Answers,
            _ if hello.generation > own_end.term / TERMS_A_SECOND => CopyState::Successor,
            _ => {
                "another set with this name runs there".clone_into(&mut copy.why);
                CopyState::Silent
            }
        };
        if copy.state != CopyState::Answers {
            return response;
        }
        let expected = known.iter().rfind(|member| member.place == addr);
        copy.node_id = expected.map_or(0, |member| member.node_id);
        let segment_size = Compatibility::told(hello.about).segment_size;
        let mut call = Call {
            set: self.group.clone(),
            cluster_id: self.cluster_id.clone(),
            from: 0,
            to: copy.node_id,
            compatibility: Arc::new(Compatibility::own(segment_size, NEWEST)),
        };
        if let Ok(Some(head)) = timeout(PATIENCE, read_head(&mut client, &call)).await {
            response = response.with_head(head);
            call.to = response.copy.node_id;
        }
        let standing = ask_standing(Ok(client.clone()), call.to, &call, Default::default());
        if let Ok(Ok(standing)) = timeout(PATIENCE, standing).await {
            response = response.with_standing(&standing);
        } else if let Ok(Some(tail)) = timeout(PATIENCE, read_tail(&mut client, &call, None)).await
        {
            // The core of a master does not run while it waits for the end of its log.
            (response.copy.end, response.copy.in_doubt) = (Some(end_of(tail.last)), true);
        }
        if let Some(end) = response.copy.end.filter(|end| *end > own_end) {
            response.copy.surplus = count(&mut client, &call, Tally::new(own_end, end)).await;
        }
        response
    }

    /// Returns the own copy and the others: each member once, with its role in the newest membership.
    fn merge(
        &self,
        responses: &BTreeMap<String, Response>,
        known: &[LogCopy],
    ) -> (LogCopy, Vec<LogCopy>) {
        let answering = (responses.values()).filter(|r| r.copy.state == CopyState::Answers);
        let later =
            (answering.clone()).filter(|r| r.copy.end > self.own.end && !r.members.is_empty());
        let newest = later.max_by_key(|response| response.copy.end);
        let newest = newest.map_or(&self.members, |response| &response.members);
        let with_role = |copy: &LogCopy| {
            let is_it = |member: &&LogCopy| member.node_id == copy.node_id;
            let current = newest.iter().find(is_it);
            let member = current.or_else(|| known.iter().find(is_it));
            LogCopy {
                name: member.map_or(&copy.name, |member| &member.name).clone(),
                broker_id: member.and_then(|member| member.broker_id),
                voter: current.is_some_and(|member| member.voter),
                slave: member.is_some_and(|member| member.slave),
                standby: copy.standby || member.is_some_and(|member| member.standby),
                ..copy.clone()
            }
        };
        let mut others: Vec<LogCopy> = Vec::new();
        let is_listed = |others: &[LogCopy], id: u64| {
            id != 0 && (id == self.own.node_id || others.iter().any(|copy| copy.node_id == id))
        };
        for response in answering.clone() {
            if !is_listed(&others, response.copy.node_id) {
                others.push(with_role(&response.copy));
            }
        }
        for member in newest {
            if is_listed(&others, member.node_id) {
                continue;
            }
            let there = responses.get(&member.place).map(|response| &response.copy);
            let (state, why) = match there.filter(|there| there.state != CopyState::Answers) {
                Some(there) => (there.state, there.why.as_str()),
                None => (CopyState::Silent, "it is not at this address"),
            };
            let why = why.to_owned();
            others.push(LogCopy {
                state,
                why,
                ..member.clone()
            });
        }
        others.sort_by_key(|copy| copy.node_id);

        // If a copy has not named its members, the addresses from the name servers may be all that is known of some.
        let may_lack_members = answering.clone().any(|r| r.members.is_empty());
        let strangers = responses.values().map(|response| &response.copy);
        let strangers = strangers.filter(|copy| match copy.state {
            CopyState::Successor | CopyState::Unreadable => true,
            CopyState::Silent => may_lack_members,
            CopyState::Answers | CopyState::Empty => false,
        });
        let unreached = self.registered.iter().filter(|r| r.peer_addrs.is_empty());
        let unreached = unreached.map(|broker| LogCopy {
            place: broker.client_addr.clone(),
            why: "a name server lists it".to_owned(),
            ..LogCopy::default()
        });
        for mut stranger in strangers.cloned().chain(unreached) {
            let is_there =
                |copy: &LogCopy| [&copy.place, &copy.client_addr].contains(&&stranger.place);
            let itself = known.iter().filter(|m| m.node_id == self.own.node_id);
            if !(others.iter().chain(itself).chain([&self.own])).any(is_there) {
                "another broker".clone_into(&mut stranger.name);
                others.push(stranger);
            }
        }
        (with_role(&self.own), others)
    }
}

async fn read_head(client: &mut PeerClient, call: &Call) -> Option<pb::BaseHead> {
    let request = call.sign(pb::ReadBaseRequest {
        head_only: true,
        ..Default::default()
    });
    let mut chunks = client.read_base(request.ok()?).await.ok()?.into_inner();
    let head = chunks.message().await.ok()??.head?;
    (head.cluster_id == call.cluster_id).then_some(head)
}

async fn read_tail(
    client: &mut PeerClient,
    call: &Call,
    from: Option<u64>,
) -> Option<pb::ReadTailResponse> {
    let request = call
        .sign(pb::ReadTailRequest {
            from,
            ended_term: None,
        })
        .ok()?;
    Some(client.read_tail(request).await.ok()?.into_inner())
}

async fn count(client: &mut PeerClient, call: &Call, mut tally: Tally) -> Option<Surplus> {
    let reading = async {
        while let Some(from) = tally.next_index() {
            let tail = read_tail(client, call, Some(from)).await?;
            for bytes in tail.entries {
                let header = check_entry(&bytes).ok()?;
                tally.add(&RawEntry { header, bytes });
            }
            if tally.next_index() == Some(from) {
                break;
            }
        }
        Some(())
    };
    // A count that is cut short is still a lower bound.
    let _ = timeout(PATIENCE, reading).await;
    tally.surplus()
}
