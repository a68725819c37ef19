//! The replicas that the console asks: those of this process over a pipe, others over connections that prove the secret.
//!
//! Every request goes through the door of a set, as a client's does: the set checks the user and the permission, forwards
//! the request to its leader, and writes the audit.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use raftmq_broker_core::access::Access;
use raftmq_broker_core::admin::views::question::{self, Question};
use raftmq_broker_core::forward::hop;
use raftmq_broker_core::forward::peer_connector::peer_connector;
use raftmq_broker_core::forward::routes::Routes;
use raftmq_broker_core::set::BrokerSet;
use raftmq_client::ClientError;
use raftmq_client::admin::{self, Call, Transport};
use raftmq_raft::PeerSecret;
use raftmq_remoting::body::RaftReplica;
use raftmq_remoting::client::{ClientOptions, RemotingClient};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::parts::Part;
use raftmq_remoting::server::Adopter;
use raftmq_remoting::stream::{Connector, Stream};

use super::asked::{Asked, MissingSet};
use super::reply::Problem;
use super::sessions::Viewer;
use super::{ANSWER, SLOW_ANSWER};

/// Bytes that a request or an answer in the pipe may be ahead of its reader.
const PIPE: usize = 256 << 10;
/// Time for the way back of an answer, beside the time that the replica gets.
const WAY_BACK: Duration = Duration::from_millis(200);

/// Time for a change.
pub const CHANGE_TIME: Duration = Duration::from_secs(10);

/// The replica that answers a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum At {
    /// The leader; another replica forwards the question.
    Leader,
    /// The replica that gets it, from its own state.
    Here,
}

/// A set of this process.
pub struct OwnSet {
    pub set: Arc<BrokerSet>,
    pub access: Arc<Access>,
    pub routes: Arc<Routes>,
    /// For name servers.
    pub name_servers: RemotingClient,
    /// Connects to client ports.
    pub plain: RemotingClient,
    /// The secret that connections to other replicas prove. None: they use the client ports.
    pub peer_secret: Option<PeerSecret>,
    pub line: Arc<SetLine>,
}

/// The way to a set.
pub struct SetLine {
    pub name: String,
    /// To the replica in this process.
    pipe: Option<(RemotingClient, Arc<BrokerSet>)>,
    /// To the other replicas.
    others: RemotingClient,
    /// `others` connects to peer ports, and proves the secret; otherwise to client ports.
    has_secret: bool,
    /// Users have to authenticate, and no other replica believes where their requests come from.
    is_alone: bool,
    /// Addresses of replicas, for a set that has none in this process.
    pub addrs: Vec<String>,
}

/// Connects to the door of a set in this process.
fn pipe(adopter: Adopter) -> Connector {
    Arc::new(move |_| {
        let adopter = adopter.clone();
        Box::pin(async move {
            let (ours, theirs) = tokio::io::duplex(PIPE);
            let here = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
            adopter.adopt(Stream::other(theirs, here, here));
            Ok(Stream::other(ours, here, here))
        })
    })
}

impl OwnSet {
    /// `adopter` serves connections of the console. `name_servers` is the client for them, `plain` the one for client ports.
    pub fn new(
        (set, access, routes): (Arc<BrokerSet>, Arc<Access>, Arc<Routes>),
        adopter: Adopter,
        peer_secret: Option<PeerSecret>,
        name_servers: RemotingClient,
        plain: RemotingClient,
    ) -> Self {
        let peer_secret = peer_secret.filter(PeerSecret::is_required);
        let (name, group) = {
            let config = set.config();
            (config.name.clone(), config.group().to_owned())
        };
        let own = RemotingClient::through(ClientOptions::default(), None, pipe(adopter));
        let line = SetLine {
            pipe: Some((own, set.clone())),
            ..SetLine::new(
                &name,
                &group,
                peer_secret.clone(),
                &plain,
                access.authenticates(),
            )
        };
        Self {
            line: Arc::new(line),
            set,
            access,
            routes,
            name_servers,
            plain,
            peer_secret,
        }
    }

    pub fn name(&self) -> &str {
        &self.line.name
    }

    /// The way to a set that has no replica in this process. `addrs` are peer addresses with a secret, and addresses for
    /// clients otherwise.
    pub fn line_to(&self, name: &str, addrs: Vec<String>) -> SetLine {
        let authenticates = self.access.authenticates();
        SetLine {
            addrs,
            ..SetLine::new(
                name,
                name,
                self.peer_secret.clone(),
                &self.plain,
                authenticates,
            )
        }
    }
}

impl SetLine {
    fn new(
        name: &str,
        group: &str,
        peer_secret: Option<PeerSecret>,
        plain: &RemotingClient,
        authenticates: bool,
    ) -> Self {
        Self {
            name: name.to_owned(),
            pipe: None,
            has_secret: peer_secret.is_some(),
            is_alone: authenticates && peer_secret.is_none(),
            others: match peer_secret {
                Some(peer_secret) => {
                    let way = peer_connector(peer_secret, group);
                    RemotingClient::through(ClientOptions::default(), None, way)
                }
                None => plain.clone(),
            },
            addrs: Vec::new(),
        }
    }

    /// Sends a request to the set.
    ///
    /// # Errors
    /// There is no answer, or one that is not success.
    pub async fn invoke(
        &self,
        viewer: &Viewer,
        cmd: RemotingCommand,
        time: Duration,
    ) -> Result<RemotingCommand, Problem> {
        Ok(self.call(viewer, cmd, time).await?)
    }

    async fn call(
        &self,
        viewer: &Viewer,
        cmd: RemotingCommand,
        time: Duration,
    ) -> Result<RemotingCommand, ClientError> {
        if let Some((pipe, _)) = &self.pipe {
            return send(pipe, "", viewer, cmd, time).await;
        }
        let mut last = no_replica();
        for addr in &self.addrs {
            match self.to_other(addr, viewer, cmd.clone(), time).await {
                // The next replica may answer. A request that was perhaps executed is not repeated.
                Err(error) if Problem::from(error.clone()).is_without_effect() => last = error,
                done => return done,
            }
        }
        Err(last)
    }

    async fn to_other(
        &self,
        addr: &str,
        viewer: &Viewer,
        cmd: RemotingCommand,
        time: Duration,
    ) -> Result<RemotingCommand, ClientError> {
        if self.is_alone {
            // Not NO_PERMISSION: no policy would help.
            return Err(ClientError::Broker {
                addr: addr.to_owned(),
                code: response::SYSTEM_ERROR,
                remark:
                    "without peerSecretFile this process sends no request of a user to another one"
                        .to_owned(),
            });
        }
        send(&self.others, addr, viewer, cmd, time).await
    }

    /// Sends a request to one replica of the set.
    ///
    /// # Errors
    /// As [`Self::invoke`].
    pub async fn invoke_at(
        &self,
        replica: &RaftReplica,
        viewer: &Viewer,
        cmd: RemotingCommand,
        time: Duration,
    ) -> Result<RemotingCommand, Problem> {
        if let Some((pipe, set)) = &self.pipe
            && set.replica.role().me.node_id == replica.node_id
        {
            return Ok(send(pipe, "", viewer, cmd, time).await?);
        }
        let addr = match self.has_secret {
            true => &replica.peer_addr,
            false => &replica.client_addr,
        };
        Ok(self.to_other(addr, viewer, cmd, time).await?)
    }

    /// The set as [`Transport`] takes it.
    pub fn target(&self) -> admin::BrokerSet {
        admin::BrokerSet::alone(&self.name)
    }

    /// The set as one that has not told its part.
    pub fn missing(&self, problem: Problem) -> MissingSet {
        MissingSet {
            set: self.name.clone(),
            why: problem.message,
        }
    }

    /// Asks the set a question.
    ///
    /// # Errors
    /// As [`Self::invoke`].
    pub async fn ask<Q: Question>(
        &self,
        viewer: &Viewer,
        at: At,
        question: &Q,
        time: Duration,
    ) -> Result<Q::Answer, Problem> {
        answer::<Q>(&self.invoke(viewer, asked(at, question), time).await?)
    }

    /// Asks the leader, or without one any replica: it knows nearly as much.
    ///
    /// # Errors
    /// As [`Self::invoke`].
    pub async fn ask_led<Q: Question>(
        &self,
        viewer: &Viewer,
        question: &Q,
    ) -> Result<Q::Answer, Problem> {
        match self.ask(viewer, At::Leader, question, ANSWER).await {
            Err(problem) if problem.is_silence() => {
                self.ask(viewer, At::Here, question, SLOW_ANSWER).await
            }
            answer => answer,
        }
    }

    /// As [`Self::ask_led`], for a report that may have several parts.
    ///
    /// # Errors
    /// As [`Self::invoke`].
    pub async fn ask_in_parts<Q: Question>(
        &self,
        viewer: &Viewer,
        question: &Q,
    ) -> Result<Vec<Q::Answer>, Problem> {
        let (mut all, mut next) = (Vec::new(), Some(Part::WHOLE));
        let (mut at, mut time) = (At::Leader, ANSWER);
        while let Some(part) = next {
            match self
                .invoke(viewer, part.add_to(asked(at, question)), time)
                .await
            {
                Ok(response) => {
                    if Part::is_whole(&response) {
                        all.clear();
                    }
                    all.push(answer::<Q>(&response)?);
                    next = part.next(&response);
                }
                Err(problem) if problem.is_silence() && at == At::Leader => {
                    (at, time) = (At::Here, SLOW_ANSWER)
                }
                Err(problem) => return Err(problem),
            }
        }
        Ok(all)
    }

    /// Reads what a change builds on. Only a leader with its lease may answer: by the old state of another replica, a
    /// change could be skipped as done already. A preview changes nothing, so any replica will do.
    ///
    /// # Errors
    /// As [`Self::invoke`].
    pub async fn ask_before_change<Q: Question>(
        &self,
        asked: &Asked,
        question: &Q,
    ) -> Result<Q::Answer, Problem> {
        match asked.is_preview() {
            true => self.ask_led(&asked.viewer, question).await,
            false => {
                self.ask(&asked.viewer, At::Leader, question, SLOW_ANSWER)
                    .await
            }
        }
    }

    /// Asks one replica a question.
    ///
    /// # Errors
    /// As [`Self::invoke`].
    pub async fn ask_at<Q: Question>(
        &self,
        replica: &RaftReplica,
        viewer: &Viewer,
        question: &Q,
        time: Duration,
    ) -> Result<Q::Answer, Problem> {
        let cmd = asked(At::Here, question);
        answer::<Q>(&self.invoke_at(replica, viewer, cmd, time).await?)
    }
}

/// Sets get a request as the viewer's. Name servers know no users: they get it as this broker's.
impl Transport for Asked {
    fn to_set<'a>(&'a self, set: &'a admin::BrokerSet, cmd: RemotingCommand) -> Call<'a> {
        Box::pin(async move {
            let line = self.console.line(&set.name).await.ok_or_else(no_replica)?;
            let response = line.call(&self.viewer, cmd, CHANGE_TIME).await?;
            Ok((set.name.clone(), response))
        })
    }

    fn to_name_servers(&self, cmd: &RemotingCommand) -> Vec<(String, Call<'_>)> {
        let mut calls: Vec<(String, Call<'_>)> = Vec::new();
        for own in self.console.own.doors().iter().take(1) {
            for addr in own.set.name_servers() {
                let (client, to, cmd) = (own.name_servers.clone(), addr.clone(), cmd.clone());
                let call = async move {
                    let response = checked(&to, client.invoke(&to, cmd, SLOW_ANSWER).await?)?;
                    Ok((to, response))
                };
                calls.push((addr, Box::pin(call)));
            }
        }
        calls
    }
}

fn no_replica() -> ClientError {
    let why = "no replica of this set is known".to_owned();
    ClientError::NotSent { why }
}

fn asked<Q: Question>(at: At, question: &Q) -> RemotingCommand {
    let body = serde_json::to_vec(question).unwrap_or_default();
    let cmd = RemotingCommand::request(request::ADMIN_QUESTION)
        .with_ext(question::NAME, Q::NAME)
        .with_body(body);
    match at {
        At::Leader => cmd.with_ext(question::AT, question::LEADER),
        At::Here => cmd,
    }
}

fn answer<Q: Question>(answer: &RemotingCommand) -> Result<Q::Answer, Problem> {
    let read = serde_json::from_slice(&answer.body.to_bytes());
    read.map_err(|e| {
        // A replica of another version.
        Problem::refused(format!("the response to {} cannot be read: {e}", Q::NAME))
    })
}

async fn send(
    client: &RemotingClient,
    addr: &str,
    viewer: &Viewer,
    mut cmd: RemotingCommand,
    time: Duration,
) -> Result<RemotingCommand, ClientError> {
    if let Some(user) = &viewer.user {
        user.credentials.sign(&mut cmd);
    }
    // These are not signed: the replica removes them before it checks the signature.
    cmd.ext.set_display(hop::CLIENT, viewer.from);
    cmd.ext.set_display(hop::LEFT_MS, time.as_millis());
    checked(addr, client.invoke(addr, cmd, time + WAY_BACK).await?)
}

/// Turns an error code into an error.
fn checked(addr: &str, answer: RemotingCommand) -> Result<RemotingCommand, ClientError> {
    match answer.code {
        response::SUCCESS => Ok(answer),
        code => Err(ClientError::Broker {
            addr: addr.to_owned(),
            code,
            remark: answer.remark.unwrap_or_default(),
        }),
    }
}
