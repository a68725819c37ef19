//! Administration: topics, groups, offsets, configuration ([`topics`], [`groups`], [`brokers`]), clients and messages
//! ([`clients`], [`messages`]), broker sets ([`raft`]), processes ([`process`]), name servers ([`name_servers`]).
//!
//! `mqadmin` and the console share [`changes`] that span sets, the rules about [`members`], and the judgement of [`health`].
//! These reach the cluster through a [`Transport`].

mod access;
mod attach;
mod brokers;
pub mod changes;
mod clients;
mod groups;
pub mod health;
pub mod members;
mod messages;
mod name_servers;
mod process;
mod raft;
pub mod removal;
mod reports;
pub mod resets;
mod routes;
pub mod shell;
mod survey;
mod tiered;
pub mod times;
pub mod topic_plan;
mod topics;
mod transport;

use std::pin::Pin;
use std::time::Duration;

use futures_util::future::join_all;
use raftmq_remoting::body::{ClusterInfo, UnconsumedReport};
use raftmq_remoting::pages::{Table, TableReader};
use raftmq_remoting::{RemotingCommand, json, request_code};
use serde::Serialize;
use serde::de::DeserializeOwned;

pub use self::groups::{BROADCAST, broadcasts};
pub use self::routes::{ORDER_NAMESPACE, parse_order_conf};
pub use self::transport::{BrokerSet, Call, Failure, Response, Responses, Transport, send_each};
use crate::config::ClientConfig;
use crate::environment::Profile;
use crate::error::ClientError;
use crate::instance::Instance;
use crate::refusal::{is_named_in, tls_refusal, user_remedy};

/// Limit of an administrative request.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The JSON body of a response from `addr`.
fn body_of<T: DeserializeOwned>(addr: &str, response: &RemotingCommand) -> Result<T, ClientError> {
    json::from_slice(&response.body.to_bytes()).map_err(ClientError::json(addr))
}

/// Administrative calls. They hold no state but connections.
pub struct Admin {
    instance: Instance,
}

impl Admin {
    /// As the environment says ([`ClientConfig::of_tool`]).
    ///
    /// # Errors
    /// The name server list (`a:9876;b:9876`) is malformed, or the environment names a file that cannot be used. Nothing is connected yet.
    pub fn new(namesrv_addrs: impl Into<String>) -> Result<Self, ClientError> {
        Self::with_profile(&Profile::of_tool()?, namesrv_addrs)
    }

    /// # Errors
    /// As [`Self::new`].
    pub fn with_profile(
        profile: &Profile,
        namesrv_addrs: impl Into<String>,
    ) -> Result<Self, ClientError> {
        Self::with_config(ClientConfig {
            request_timeout: ADMIN_TIMEOUT,
            ..profile.config(namesrv_addrs)?
        })
    }

    /// Returns the remedy if the failure with this text is a refusal of this tool's user or TLS settings, and no outage.
    pub async fn refusal(&self, failure: &str) -> Option<String> {
        if let Some(remedy) = user_remedy(failure) {
            return Some(remedy.to_owned());
        }
        let addrs = self.instance.remoting.disconnected_addrs();
        let tls = self.instance.config.tls.as_ref();
        let refusal = async |addr: &String| match is_named_in(failure, addr).await {
            true => tls_refusal(tls, addr).await,
            false => None,
        };
        let refusals = join_all(addrs.iter().map(refusal)).await;
        refusals.into_iter().flatten().next()
    }

    /// # Errors
    /// As [`Self::new`].
    pub fn with_config(config: ClientConfig) -> Result<Self, ClientError> {
        let config = ClientConfig {
            own_addresses: true,
            ..config
        };
        Ok(Self {
            instance: Instance::start(config)?,
        })
    }

    /// The settings of this client, for a producer or consumer beside it.
    pub fn config(&self) -> ClientConfig {
        self.instance.config.clone()
    }

    /// Addresses of the name servers.
    pub fn name_servers(&self) -> &[String] {
        self.instance.names.all()
    }

    /// Sends any request to any server. An error code is [`ClientError::Broker`].
    ///
    /// Boxed, so that it is compiled here once and not in every call of every program.
    pub fn call<'a>(
        &'a self,
        addr: &'a str,
        cmd: RemotingCommand,
    ) -> Pin<Box<dyn Future<Output = Result<RemotingCommand, ClientError>> + Send + 'a>> {
        Box::pin(self.instance.call(addr, cmd))
    }

    /// Sends a request whose response has a JSON body.
    async fn fetch<T: DeserializeOwned>(
        &self,
        addr: &str,
        cmd: RemotingCommand,
    ) -> Result<T, ClientError> {
        body_of(addr, &self.call(addr, cmd).await?)
    }

    /// Reads all pages of a broker's topics or groups.
    async fn fetch_table<T: Table>(&self, addr: &str) -> Result<T, ClientError> {
        let mut reader = TableReader::<T>::default();
        loop {
            let response = self.call(addr, reader.request()).await?;
            if let Some(table) = reader.add(&response).map_err(ClientError::json(addr))? {
                return Ok(table);
            }
        }
    }

    /// Asks the leader of the set of `addr` one of the questions of the console's API. Parameters and answer are JSON.
    pub async fn question_at<T: DeserializeOwned>(
        &self,
        addr: &str,
        name: &str,
        parameters: &impl Serialize,
    ) -> Result<T, ClientError> {
        let cmd = RemotingCommand::request(request_code::ADMIN_QUESTION)
            .with_ext("question", name)
            .with_ext("at", "leader")
            .with_body(json::to_bytes(parameters));
        self.fetch(addr, cmd).await
    }

    /// Asks one replica which groups have lost unconsumed messages, or are about to.
    pub async fn unconsumed_at(&self, addr: &str) -> Result<UnconsumedReport, ClientError> {
        self.report_at(addr, UnconsumedReport::QUESTION).await
    }

    /// As [`Self::question_at`] without parameters, but the replica at `addr` responds itself.
    pub async fn report_at<T: DeserializeOwned>(
        &self,
        addr: &str,
        name: &str,
    ) -> Result<T, ClientError> {
        let cmd = RemotingCommand::request(request_code::ADMIN_QUESTION)
            .with_ext("question", name)
            .with_body(b"{}".to_vec());
        self.fetch(addr, cmd).await
    }

    /// All broker sets and their clusters.
    pub async fn cluster_info(&self) -> Result<ClusterInfo, ClientError> {
        self.instance
            .names
            .cluster_info(
                &self.instance.remoting,
                self.instance.config.request_timeout,
            )
            .await
    }

    /// All broker sets and their clusters as one name server knows them.
    pub async fn cluster_info_at(&self, addr: &str) -> Result<ClusterInfo, ClientError> {
        let cmd = RemotingCommand::request(request_code::GET_BROKER_CLUSTER_INFO);
        self.fetch(addr, cmd).await
    }

    /// Broker name and address of every master of a cluster.
    ///
    /// # Errors
    /// [`ClientError::Invalid`] for a cluster that no name server knows.
    pub async fn masters(&self, cluster: &str) -> Result<Vec<(String, String)>, ClientError> {
        let brokers = self.brokers(cluster).await?;
        Ok(brokers
            .into_iter()
            .filter(|(_, id, _)| *id == 0)
            .map(|(name, _, addr)| (name, addr))
            .collect())
    }

    /// Broker name, id and address of every broker of a cluster.
    ///
    /// # Errors
    /// As [`Self::masters`].
    pub async fn brokers(&self, cluster: &str) -> Result<Vec<(String, i64, String)>, ClientError> {
        let info = self.cluster_info().await?;
        let names = info.cluster_addr_table.get(cluster).ok_or_else(|| {
            ClientError::Invalid(format!("no name server knows the cluster {cluster}"))
        })?;
        let sets = names
            .iter()
            .filter_map(|name| info.broker_addr_table.get(name));
        Ok(sets
            .flat_map(|b| {
                b.broker_addrs
                    .iter()
                    .map(|(id, addr)| (b.broker_name.clone(), *id, addr.clone()))
            })
            .collect())
    }

    /// The sets of a cluster, also those without a master at the moment.
    async fn sets_of_cluster(&self, cluster: &str) -> Result<Vec<BrokerSet>, ClientError> {
        let brokers = self.brokers(cluster).await?;
        let sets = brokers.chunk_by(|a, b| a.0 == b.0).map(|set| BrokerSet {
            name: set[0].0.clone(),
            addrs: set.iter().map(|(_, _, addr)| addr.clone()).collect(),
        });
        Ok(sets.collect())
    }

    /// The masters of a cluster; at least one.
    async fn some_masters(&self, cluster: &str) -> Result<Vec<(String, String)>, ClientError> {
        let masters = self.masters(cluster).await?;
        if masters.is_empty() {
            return Err(ClientError::NotSent {
                why: format!("cluster {cluster} has no master"),
            });
        }
        Ok(masters)
    }

    /// Closes the connections.
    pub fn shutdown(&self) {
        self.instance.remoting.close();
    }
}
