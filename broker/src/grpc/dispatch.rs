//! Passes a call to the set that it belongs to: to the set's door in this process, or else to another process.
//!
//! A call reaches another process only over a connection that proves the secret of the cluster and names the set. It is
//! passed on once: the other process serves it in that set, whose leader may be in a third process.
//!
//! A message with a message group has two more ways, because only one set may take it. In a cluster without a secret and
//! without users it goes to a client port of its set. And a replica that is still catching up may not know the
//! sets of the topic, and then lets its leader choose.

use std::sync::Arc;

use futures_util::FutureExt;
use raftmq_broker_core::forward::routes::MAX_PEERS;
use raftmq_broker_core::task::boxed;
use raftmq_proto::rocketmq::{SendMessageRequest, SendMessageResponse, Status};
use tonic::transport::Channel;
use tonic::{Request, Response};

use super::call::{Listed, Unary, copy, did_nothing, forward, forward_listed, list};
use super::caller::{Answers, has_hopped, passed_on, passed_on_undecided};
use super::codes::Code;
use super::sets::OfOneSet;
use super::{GrpcDoor, codes, home_set, message_group};
use crate::listener::entrance::ConnectionOrigin;

impl GrpcDoor {
    /// Answers a call with one answer.
    pub async fn dispatch<Q: Unary + OfOneSet>(
        self: &Arc<Self>,
        request: Request<Q>,
    ) -> Result<Response<Q::Answer>, tonic::Status> {
        match self.door_of(&request) {
            Ok(door) => door.unary(request).await,
            Err(set) => Ok(Box::pin(self.pass_on(&set, request)).await),
        }
    }

    /// Answers a send. Its message group or its id may choose the set.
    pub async fn dispatch_send(
        self: &Arc<Self>,
        request: Request<SendMessageRequest>,
    ) -> Result<Response<SendMessageResponse>, tonic::Status> {
        if let Some(topic) = request.get_ref().ordered_topic()
            && !self.set.replica.has_caught_up()
            && !has_hopped(request.metadata())
            && let Some(answer) = Box::pin(self.let_leader_choose(topic, &request)).await
        {
            return Ok(answer);
        }
        let door = match self.door_of(&request) {
            Ok(door) => door,
            Err(set) => return Ok(Box::pin(self.pass_on(&set, request)).await),
        };
        if home_set::may_apply(&door) {
            return Box::pin(home_set::serve(door, request)).await;
        }
        door.unary(request).await
    }

    /// Answers a consumer's poll.
    pub async fn dispatch_listed<Q: Listed + OfOneSet>(
        self: &Arc<Self>,
        request: Request<Q>,
    ) -> Result<Response<Answers<Q::Item>>, tonic::Status> {
        let set = match self.door_of(&request) {
            Ok(door) => return door.listed(request).await,
            Err(set) => set,
        };
        let request = passed_on(request);
        let attempt = |channel| {
            let answer = forward_listed::<Q>(channel, copy(&request));
            answer.map(|answer| {
                let answer = answer.inspect_err(|_| self.other_processes.forget(&set));
                Some(answer.ok()?.map(|all| Box::pin(all) as Answers<_>))
            })
        };
        let answer = self.elsewhere(&set, attempt).await;
        Ok(answer.unwrap_or_else(|| list(Q::refuse(not_reached(&set)))))
    }

    /// Answers a call about the client itself. All sets for which the client was told this address get the call.
    pub async fn dispatch_to_all<Q: Unary + OfOneSet>(
        self: &Arc<Self>,
        request: Request<Q>,
    ) -> Result<Response<Q::Answer>, tonic::Status> {
        if has_hopped(request.metadata()) {
            return self.unary(request).await;
        }
        let from = request.extensions().get::<ConnectionOrigin>();
        let told = from.map(|from| from.told.read().clone());
        let own = self.set.config().name.clone();
        for set in told.into_iter().flatten().filter(|set| *set != own) {
            let (door, request) = (self.clone(), copy(&request));
            tokio::spawn(boxed(async move {
                match door.siblings.get(&set) {
                    Some(sibling) => drop(sibling.unary(request).await),
                    None => drop(door.pass_on(&set, request).await),
                }
            }));
        }
        self.unary(request).await
    }

    /// Passes a message with a message group to the leader's process, which chooses its set. None: this process knows
    /// enough to choose.
    async fn let_leader_choose<Q: Unary>(
        &self,
        topic: &str,
        request: &Request<Q>,
    ) -> Option<Response<Q::Answer>> {
        let (role, own) = (self.set.replica.role(), self.set.config().name.clone());
        let refuse = |status| Response::new(request.get_ref().refuse(status));
        if message_group::knows_sets(self, topic) {
            return None;
        }
        // Without a secret the leader would not believe where the call comes from.
        if role.leads() || !self.hops_need_secret && self.access.authenticates() {
            return None;
        }
        if let Some(leader) = &role.leader
            && let Some(channel) = self.forwarder.channel(leader, topic).await
        {
            match forward::<Q>(channel, passed_on_undecided(copy(request))).await {
                Ok(answer) => return Some(answer),
                Err(status) if did_nothing(&status) => {}
                Err(_) => return Some(refuse(lost(&own))),
            }
        }
        (!message_group::lists_all_partners(self, topic)).then(|| refuse(not_reached(&own)))
    }

    /// The addresses at which a call for a set is tried.
    async fn addresses_of(&self, set: &str, ordered_topic: Option<&str>) -> Vec<String> {
        let is_open = !self.hops_need_secret && !self.access.authenticates();
        let Some(topic) = ordered_topic.filter(|_| is_open) else {
            return self.other_processes.having(set, &self.routes).await;
        };
        let route = self.routes.topic(topic).await;
        let brokers = route.iter().flat_map(|route| &route.broker_datas);
        let of_set = brokers.filter(|broker| broker.broker_name == set);
        let addrs = of_set.flat_map(|broker| broker.broker_addrs.values());
        addrs.take(MAX_PEERS).cloned().collect()
    }

    /// Passes a call to a process that runs the set.
    async fn pass_on<Q: Unary + OfOneSet>(
        &self,
        set: &str,
        request: Request<Q>,
    ) -> Response<Q::Answer> {
        let request = passed_on(request);
        let refuse = |status| Response::new(request.get_ref().refuse(status));
        let attempt = |channel| {
            let answer = forward::<Q>(channel, copy(&request));
            answer.map(
                |answer| match answer.inspect_err(|_| self.other_processes.forget(set)) {
                    Ok(answer) => Some(answer),
                    Err(status) if did_nothing(&status) || Q::REPEATABLE => None,
                    Err(_) => Some(refuse(lost(set))),
                },
            )
        };
        let addrs = self.addresses_of(set, request.get_ref().ordered_topic());
        let answer = self.at_any(addrs.await, set, attempt).await;
        answer.unwrap_or_else(|| match request.get_ref().ordered_topic() {
            Some(topic) => refuse(group_not_reached(set, &self.set.config().cluster, topic)),
            None => refuse(not_reached(set)),
        })
    }

    /// Whether calls for a set can be passed on from here.
    pub async fn passes_calls_to(&self, set: &str) -> bool {
        *set == self.set.config().name
            || self.siblings.has(set)
            || !self
                .other_processes
                .having(set, &self.routes)
                .await
                .is_empty()
    }

    /// Tries a call at the processes that have a replica of the set, until one has an answer.
    pub async fn elsewhere<A, F: Future<Output = Option<A>>>(
        &self,
        set: &str,
        attempt: impl Fn(Channel) -> F,
    ) -> Option<A> {
        let addrs = self.addresses_of(set, None).await;
        self.at_any(addrs, set, attempt).await
    }

    async fn at_any<A, F: Future<Output = Option<A>>>(
        &self,
        addrs: Vec<String>,
        set: &str,
        attempt: impl Fn(Channel) -> F,
    ) -> Option<A> {
        for addr in addrs {
            if let Some(channel) = self.other_processes.channel(&addr, set).await
                && let Some(answer) = attempt(channel).await
            {
                return Some(answer);
            }
        }
        None
    }
}

fn not_reached(set: &str) -> Status {
    let why = format!("no replica of the broker set {set} can be reached from here, try again");
    codes::status(Code::InternalServerError, why)
}

/// No single process can tell a set that is down from one that is gone, so an operator has to move its message groups.
fn group_not_reached(set: &str, cluster: &str, topic: &str) -> Status {
    let mut status = not_reached(set);
    status.message += &format!(
        ". The message group belongs to that set. If it is gone for good, move its message groups to the remaining sets: run \
         `mqadmin updateTopic -c {cluster} -t '{topic}' -a +message.type=NORMAL`, then change the type back"
    );
    status
}

fn lost(set: &str) -> Status {
    let why = format!("the answer of the broker set {set} is lost, outcome unknown");
    codes::status(Code::InternalServerError, why)
}
