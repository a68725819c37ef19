//! How operations on a cluster reach its broker sets and name servers.

use futures_util::future::{BoxFuture, join_all};
use raftmq_remoting::RemotingCommand;
use raftmq_remoting::body::BrokerData;
use serde::de::DeserializeOwned;

use super::{Admin, body_of};
use crate::error::ClientError;

/// A broker set and its addresses, the master's first.
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerSet {
    pub name: String,
    pub addrs: Vec<String>,
}

impl BrokerSet {
    /// The error of a set, from the reason for each of its addresses. A set that is wholly down has none.
    pub fn not_reached(reasons: &[String]) -> ClientError {
        let why = match reasons {
            [] => "none of its brokers is registered; start one, or run mqadmin removeSet if the set is gone permanently".to_owned(),
            _ => reasons.join("; "),
        };
        ClientError::NotSent { why }
    }

    /// The broker at an address. The address is its name.
    pub fn alone(addr: &str) -> Self {
        Self {
            name: addr.to_owned(),
            addrs: vec![addr.to_owned()],
        }
    }
}

impl From<BrokerData> for BrokerSet {
    fn from(set: BrokerData) -> Self {
        Self {
            name: set.broker_name,
            addrs: set.broker_addrs.into_values().collect(),
        }
    }
}

/// A request in flight. It yields the address that responded, and the response. An error code is an error.
pub type Call<'a> = BoxFuture<'a, Result<(String, RemotingCommand), ClientError>>;

/// Implemented by [`Admin`] for `mqadmin`, and by the console for its viewer. Futures are boxed, so that the operations are
/// compiled once.
pub trait Transport: Sync {
    /// Sends a request to any replica of a set. A request that may have been executed is not repeated.
    fn to_set<'a>(&'a self, set: &'a BrokerSet, cmd: RemotingCommand) -> Call<'a>;
    /// Sends a request to every name server. Returns the calls with their addresses.
    fn to_name_servers(&self, cmd: &RemotingCommand) -> Vec<(String, Call<'_>)>;
}

impl Transport for Admin {
    fn to_set<'a>(&'a self, set: &'a BrokerSet, cmd: RemotingCommand) -> Call<'a> {
        Box::pin(async move {
            let mut unreachable = Vec::new();
            for addr in &set.addrs {
                match self.call(addr, cmd.clone()).await {
                    Err(ClientError::NotSent { why }) => unreachable.push(why),
                    response => return Ok((addr.clone(), response?)),
                }
            }
            Err(BrokerSet::not_reached(&unreachable))
        })
    }

    fn to_name_servers(&self, cmd: &RemotingCommand) -> Vec<(String, Call<'_>)> {
        let mut calls: Vec<(String, Call<'_>)> = Vec::new();
        for addr in self.name_servers() {
            let call = self.call(addr, cmd.clone());
            let call = async move { Ok((addr.clone(), call.await?)) };
            calls.push((addr.clone(), Box::pin(call)));
        }
        calls
    }
}

/// The name of a set or the address of a name server, and its error.
pub type Failure = (String, ClientError);

/// A successful response of a set or name server.
pub struct Response {
    pub name: String,
    pub addr: String,
    pub cmd: RemotingCommand,
}

impl Response {
    /// The body as JSON.
    pub fn body<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        body_of(&self.addr, &self.cmd)
    }
}

/// The outcome of requests to several servers. They are independent: one failure does not stop the others.
#[derive(Default)]
pub struct Responses {
    pub accepted: Vec<Response>,
    pub failed: Vec<Failure>,
}

impl Responses {
    /// The warnings with which sets have accepted a change, with the names of these sets.
    pub fn warnings(&self) -> Vec<(String, String)> {
        let warning = |one: &Response| {
            let remark = one.cmd.remark.as_deref().filter(|text| !text.is_empty())?;
            Some((one.name.clone(), remark.to_owned()))
        };
        self.accepted.iter().filter_map(warning).collect()
    }
}

/// Sends each set its request, all at once.
pub fn send_each<'a>(
    transport: &'a dyn Transport,
    requests: impl IntoIterator<Item = (&'a BrokerSet, RemotingCommand)>,
) -> BoxFuture<'a, Responses> {
    let call = |(set, cmd): (&'a BrokerSet, _)| (set.name.clone(), transport.to_set(set, cmd));
    gather(requests.into_iter().map(call).collect())
}

pub(super) fn gather(calls: Vec<(String, Call<'_>)>) -> BoxFuture<'_, Responses> {
    let (names, calls): (Vec<_>, Vec<_>) = calls.into_iter().unzip();
    let results = join_all(calls);
    Box::pin(async move {
        let results = results.await;
        let mut all = Responses::default();
        for (name, result) in names.into_iter().zip(results) {
            match result {
                Ok((addr, cmd)) => all.accepted.push(Response { name, addr, cmd }),
                Err(error) => all.failed.push((name, error)),
            }
        }
        all
    })
}
