//! Sends requests to the masters of the sets, over any number of connections.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use raftmq_client::Admin;
use raftmq_remoting::body::{BrokerData, TopicRouteData};
use raftmq_remoting::header::PullMessageResponseHeader;
use raftmq_remoting::stream::Stream;
use raftmq_remoting::{
    ClientOptions, RemotingClient, RemotingCommand, SerializeType, json, response_code as code,
};
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::{Result, requests};

pub const SETS: usize = 3;
/// Every broker has this topic from its first start.
const BUILT_IN_TOPIC: &str = "BenchmarkTest";
/// The pause between two attempts, which is also the resolution of measured waits.
pub const POLL: Duration = Duration::from_millis(20);
/// Longest wait for a response, and for a request that is repeated to succeed.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// Topics or groups in one request.
const BULK: usize = 4_000;
const IN_FLIGHT: usize = 1_536;

pub struct Client {
    pub admin: Admin,
    pub name_servers: Vec<String>,
    remoting: RemotingClient,
    /// Sorted by name.
    sets: Mutex<Vec<BrokerData>>,
    /// Locked while the name servers are asked.
    refreshed: tokio::sync::Mutex<Instant>,
}

impl Client {
    pub fn new(name_servers: &[String]) -> Result<Self> {
        // The client keeps one connection for each address, so further ones have a number behind it.
        let connect = |name: String| async move {
            let addr = name.split('#').next().unwrap_or_default();
            Stream::tcp(TcpStream::connect(addr).await?)
        };
        Ok(Self {
            admin: Admin::new(name_servers.join(";"))?,
            name_servers: name_servers.to_vec(),
            remoting: RemotingClient::through(
                ClientOptions::default(),
                None,
                Arc::new(move |name| Box::pin(connect(name))),
            ),
            sets: Mutex::default(),
            refreshed: Instant::now().into(),
        })
    }

    /// Looks up the masters. Fails unless each set has one.
    pub async fn refresh(&self) -> Result {
        let mut sets = self.admin.topic_route(BUILT_IN_TOPIC).await?.broker_datas;
        sets.retain(|set| set.broker_addrs.contains_key(&0));
        ensure(sets.len() == SETS, "a set has no master")?;
        sets.sort_by(|a, b| a.broker_name.cmp(&b.broker_name));
        *self.sets.lock() = sets;
        Ok(())
    }

    /// A set as of the last [`Self::refresh`], of which one must have succeeded.
    pub fn set(&self, set: usize) -> BrokerData {
        self.sets.lock()[set].clone()
    }

    pub fn master(&self, set: usize) -> String {
        self.sets.lock()[set].broker_addrs[&0].clone()
    }

    /// One attempt, over the connection with this number. "Nothing found" counts as success.
    pub async fn call_at(
        &self,
        addr: &str,
        connection: usize,
        mut request: RemotingCommand,
    ) -> Result<RemotingCommand> {
        request.serialize = SerializeType::RocketMq;
        let name = format!("{addr}#{connection}");
        let response = self.remoting.invoke(&name, request, TIMEOUT).await?;
        match response.code {
            code::SUCCESS
            | code::PULL_NOT_FOUND
            | code::PULL_RETRY_IMMEDIATELY
            | code::QUERY_NOT_FOUND => Ok(response),
            other => Err(format!("code {other}: {}", response.remark.unwrap_or_default()).into()),
        }
    }

    /// One attempt at a set's master. After an error the masters are looked up again.
    pub async fn call(
        &self,
        set: usize,
        connection: usize,
        request: RemotingCommand,
    ) -> Result<RemotingCommand> {
        let response = self.call_at(&self.master(set), connection, request).await;
        if response.is_err()
            && let Ok(mut refreshed) = self.refreshed.try_lock()
            && refreshed.elapsed() >= POLL
        {
            // The next error causes another attempt.
            let _ = Box::pin(self.refresh()).await;
            *refreshed = Instant::now();
        }
        response
    }

    /// Waits for the records from `offset` on, and moves it behind them.
    pub async fn pull(
        &self,
        set: usize,
        connection: usize,
        (group, topic, queue): (&str, &str, usize),
        offset: &mut i64,
    ) -> Result<Bytes> {
        let response = self
            .call(
                set,
                connection,
                requests::pull(group, topic, queue, *offset),
            )
            .await?;
        *offset = response
            .header::<PullMessageResponseHeader>()?
            .next_begin_offset;
        Ok(response.body.to_bytes())
    }

    /// Sends `count` requests to the sets in turn, many at a time. A request that fails is repeated.
    pub async fn pipeline(
        &self,
        count: usize,
        request: impl Fn(usize) -> RemotingCommand,
    ) -> Result {
        let request = &request;
        let all =
            stream::iter(0..count)
                .map(Ok)
                .try_for_each_concurrent(IN_FLIGHT, |n| async move {
                    retry(TIMEOUT, || self.call(n % SETS, 0, request(n)))
                        .await
                        .map(drop)
                });
        // With Tokio's budget, most polls of so many futures in one task would be wasted.
        tokio::task::unconstrained(all).await
    }

    /// Creates topics in all sets, and waits for the route of the last one.
    pub async fn create_topics(&self, names: &[String], queues: usize) -> Result {
        for names in names.chunks(BULK) {
            self.pipeline(SETS, |_| requests::create_topics(names, queues))
                .await?;
        }
        self.wait_for_route(names.last().ok_or("no topics")?).await
    }

    pub async fn create_groups(&self, count: usize) -> Result {
        for names in Vec::from_iter((0..count).map(requests::group)).chunks(BULK) {
            self.pipeline(SETS, |_| requests::create_groups(names))
                .await?;
        }
        Ok(())
    }

    pub async fn route_at(&self, name_server: &str, topic: &str) -> Result<TopicRouteData> {
        let response = self.call_at(name_server, 0, requests::route(topic)).await?;
        Ok(json::from_slice(&response.body.to_bytes())?)
    }

    /// Waits until every name server has the topic in every set.
    pub async fn wait_for_route(&self, topic: &str) -> Result {
        for name_server in &self.name_servers {
            retry(TIMEOUT * 2, || async {
                let route = self.route_at(name_server, topic).await?;
                ensure(route.queue_datas.len() == SETS, "a route lacks a set")
            })
            .await?;
        }
        Ok(())
    }

    /// A number in the runtime information of each master.
    pub async fn runtime_numbers(&self, name: &str) -> Result<Vec<u64>> {
        retry(TIMEOUT, || async {
            self.refresh().await?;
            let mut numbers = Vec::new();
            for set in 0..SETS {
                let info = self.admin.runtime_info(&self.master(set)).await?;
                numbers.push(
                    info.get(name)
                        .ok_or_else(|| format!("no {name}"))?
                        .parse()?,
                );
            }
            Ok(numbers)
        })
        .await
    }
}

/// Repeats an attempt until it succeeds. After `limit` it returns the last error.
pub async fn retry<T, F: Future<Output = Result<T>>>(
    limit: Duration,
    attempt: impl Fn() -> F,
) -> Result<T> {
    let began = Instant::now();
    loop {
        let outcome = attempt().await;
        if outcome.is_ok() || began.elapsed() >= limit {
            return outcome;
        }
        // Long waits need less resolution, and the attempts must not become a load.
        sleep(POLL.max(began.elapsed() / 30)).await;
    }
}

pub fn ensure(holds: bool, otherwise: &str) -> Result {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}
