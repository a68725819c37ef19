//! The name servers of a client, and the failover between them.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use raftmq_remoting::body::{ClusterInfo, TopicRouteData};
use raftmq_remoting::codes::NAME_SERVER_NOT_READY;
use raftmq_remoting::header::{GetRouteInfoRequestHeader, extra};
use raftmq_remoting::settings_text::{addresses, host_and_port};
use raftmq_remoting::{RemotingClient, RemotingCommand, json, request_code, response_code};

use crate::error::ClientError;

/// The wait for another name server after a stale route. It is short, because the set may really be down, and the other name
/// servers with it.
const WAIT_AFTER_STALE: Duration = Duration::from_millis(500);

/// A list of name servers; one is used until it fails.
pub(crate) struct NameServers {
    addrs: Vec<String>,
    current: AtomicUsize,
    /// See [`crate::ClientConfig::own_addresses`].
    pub(crate) own_addresses: bool,
}

impl NameServers {
    /// Reads `a:9876;b:9876`.
    pub(crate) fn parse(list: &str) -> Result<Self, ClientError> {
        let addrs = addresses(list);
        if addrs.is_empty() || addrs.iter().any(|addr| host_and_port(addr).is_none()) {
            return Err(ClientError::Invalid(format!(
                "name server list {list:?}: host:port joined with ; is wanted"
            )));
        }
        Ok(Self {
            addrs,
            current: AtomicUsize::new(0),
            own_addresses: false,
        })
    }

    pub(crate) fn all(&self) -> &[String] {
        &self.addrs
    }

    /// Asks one name server after the other until an answer is `good` and not stale. Without such an answer it returns a stale one or
    /// the last one, and "not ready" only if there is no other.
    async fn ask(
        &self,
        remoting: &RemotingClient,
        cmd: &RemotingCommand,
        timeout: Duration,
        good: impl Fn(&RemotingCommand) -> bool,
    ) -> Result<(String, RemotingCommand), ClientError> {
        let first = self.current.load(Ordering::Relaxed);
        let (mut answered, mut stale) = (None, None);
        let mut why = String::new();
        for i in 0..self.addrs.len() {
            let at = (first + i) % self.addrs.len();
            let addr = &self.addrs[at];
            let timeout = match stale {
                Some(_) => timeout.min(WAIT_AFTER_STALE),
                None => timeout,
            };
            match remoting.invoke(addr, cmd.clone(), timeout).await {
                Ok(answer) if is_not_ready(&answer) => {
                    answered.get_or_insert((addr.clone(), answer));
                }
                Ok(answer) if good(&answer) && answer.ext.contains(extra::STALE_SET) => {
                    stale.get_or_insert((at, answer));
                }
                Ok(answer) if good(&answer) => {
                    self.current.store(at, Ordering::Relaxed);
                    return Ok((addr.clone(), answer));
                }
                Ok(answer) => answered = Some((addr.clone(), answer)),
                Err(e) => why = e.to_string(),
            }
        }
        if let Some((at, answer)) = stale {
            // The next request gives the following name server the whole timeout.
            self.current.store(at + 1, Ordering::Relaxed);
            return Ok((self.addrs[at].clone(), answer));
        }
        answered.ok_or(ClientError::NoNameServer { why })
    }

    /// The route of a topic. A name server that does not know it may have just started: the others are asked, too.
    pub(crate) async fn route(
        &self,
        remoting: &RemotingClient,
        topic: &str,
        timeout: Duration,
    ) -> Result<TopicRouteData, ClientError> {
        let mut cmd = route_request(topic);
        if self.own_addresses {
            cmd.ext.set(extra::OWN_ADDRESSES, "admin");
        }
        let (addr, answer) = self
            .ask(remoting, &cmd, timeout, |a| {
                a.code == response_code::SUCCESS
            })
            .await?;
        match answer.code {
            response_code::SUCCESS => {
                json::from_slice(&answer.body.to_bytes()).map_err(ClientError::json(&addr))
            }
            response_code::TOPIC_NOT_EXIST => Err(ClientError::NoRoute {
                topic: topic.to_owned(),
            }),
            code => Err(ClientError::Broker {
                addr,
                code,
                remark: answer.remark.unwrap_or_default(),
            }),
        }
    }

    pub(crate) async fn cluster_info(
        &self,
        remoting: &RemotingClient,
        timeout: Duration,
    ) -> Result<ClusterInfo, ClientError> {
        let cmd = RemotingCommand::request(request_code::GET_BROKER_CLUSTER_INFO);
        let (addr, answer) = self.call(remoting, &cmd, timeout).await?;
        json::from_slice(&answer.body.to_bytes()).map_err(ClientError::json(&addr))
    }

    /// Asks the first name server that answers and is ready; an error code is an error.
    pub(crate) async fn call(
        &self,
        remoting: &RemotingClient,
        cmd: &RemotingCommand,
        timeout: Duration,
    ) -> Result<(String, RemotingCommand), ClientError> {
        let (addr, answer) = self.ask(remoting, cmd, timeout, |_| true).await?;
        match answer.code {
            response_code::SUCCESS => Ok((addr, answer)),
            code => Err(ClientError::Broker {
                addr,
                code,
                remark: answer.remark.unwrap_or_default(),
            }),
        }
    }
}

pub(crate) fn route_request(topic: &str) -> RemotingCommand {
    let header = GetRouteInfoRequestHeader {
        topic: topic.to_owned(),
        accept_standard_json_only: Some(true),
    };
    RemotingCommand::request_with(request_code::GET_ROUTEINFO_BY_TOPIC, &header)
}

fn is_not_ready(answer: &RemotingCommand) -> bool {
    let remark = answer.remark.as_deref().unwrap_or_default();
    answer.code == response_code::SYSTEM_ERROR && remark.starts_with(NAME_SERVER_NOT_READY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read() {
        assert_eq!(
            NameServers::parse(" a:1 ;b:2;").unwrap().all(),
            ["a:1", "b:2"]
        );
        assert_eq!(NameServers::parse("[::1]:9876").unwrap().all().len(), 1);
        assert_eq!(
            NameServers::parse("a:1,b:2；http://c:3/").unwrap().all(),
            ["a:1", "b:2", "c:3"]
        );
        for bad in ["", ";", "a", "a:", ":1", "a:1;b", "a:70000"] {
            assert!(
                matches!(NameServers::parse(bad), Err(ClientError::Invalid(_))),
                "{bad}"
            );
        }
    }
}
