//! The state of a cluster as clients see it: who leads, which brokers are registered, how far the replicas are.

use std::time::{Duration, Instant};

use raftmq_client::{Admin, ClientConfig, Message, MessageQueue, Producer, ProducerConfig};
use raftmq_remoting::body::TopicConfig;

use super::Cluster;
use crate::error::TestbedError;
use crate::programs::CLUSTER_NAME;

/// This topic exists on every broker from the first start.
const PROBE_TOPIC: &str = "BenchmarkTest";
/// How often the state is checked.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// Longest wait for the route of a new topic.
const ROUTE_LIMIT: Duration = Duration::from_secs(60);

impl Cluster {
    /// The address of the set's master in the name server's routes.
    ///
    /// # Errors
    /// The name server does not answer.
    pub async fn master(&self, set: &str) -> Result<Option<String>, TestbedError> {
        let info = self.admin().cluster_info().await?;
        let data = info.broker_addr_table.get(set);
        Ok(data.and_then(|b| b.broker_addrs.get(&0)).cloned())
    }

    /// The number of the set's brokers that the name server knows.
    ///
    /// # Errors
    /// The name server does not answer.
    pub async fn registered(&self, set: &str) -> Result<usize, TestbedError> {
        registered(self.admin(), set).await
    }

    /// Waits until the name server knows every replica, and the master of every set takes a message.
    ///
    /// # Errors
    /// It takes longer than `limit`, or a process has ended by itself.
    pub async fn wait_ready(&self, limit: Duration) -> Result<(), TestbedError> {
        let deadline = Instant::now() + limit;
        let replicas = self.options.replicas;
        for set in self.sets() {
            loop {
                let missing = match (self.registered(&set).await, self.master(&set).await) {
                    (Ok(n), Ok(Some(_))) if n >= replicas => break,
                    (Ok(n), Ok(Some(_))) => {
                        format!("{} of the {replicas} replicas of {set} registered", n)
                    }
                    (Ok(_), Ok(None)) => format!("no master of {set} registered"),
                    (Err(e), _) | (_, Err(e)) => format!("no answer of the name server ({e})"),
                };
                self.pause_until(deadline, limit, missing).await?;
            }
        }
        for set in self.sets() {
            while let Err(e) = self.probe(&set).await {
                self.pause_until(deadline, limit, format!("{set} took no message ({e})"))
                    .await?;
            }
        }
        Ok(())
    }

    /// # Errors
    /// The deadline has passed, or a process has ended by itself.
    async fn pause_until(
        &self,
        deadline: Instant,
        limit: Duration,
        what: String,
    ) -> Result<(), TestbedError> {
        self.check_processes()?;
        if Instant::now() >= deadline {
            return Err(TestbedError::Timeout {
                what,
                seconds: limit.as_secs(),
            });
        }
        tokio::time::sleep(LOOK_EVERY).await;
        Ok(())
    }

    async fn probe(&self, set: &str) -> Result<(), TestbedError> {
        let mut config = ProducerConfig::new(self.namesrv_addr(), "raftmq-probe");
        config.client = self.client()?;
        config.send_timeout = Duration::from_secs(1);
        let producer = Producer::new(config)?;
        let queue = MessageQueue::new(PROBE_TOPIC, set, 0);
        let sent = producer
            .send_to(Message::new(PROBE_TOPIC, "probe"), queue)
            .await;
        producer.shutdown().await;
        sent?;
        Ok(())
    }

    /// Waits until the set has another master than `old`.
    ///
    /// # Errors
    /// It takes longer than `limit`.
    pub async fn wait_new_master(
        &self,
        set: &str,
        old: &str,
        limit: Duration,
    ) -> Result<String, TestbedError> {
        /// Shorter than for other waits, because the time to a new master is a measured figure.
        const LOOK_EVERY: Duration = Duration::from_millis(4);
        let deadline = Instant::now() + limit;
        loop {
            if let Ok(Some(master)) = self.master(set).await
                && master != old
            {
                return Ok(master);
            }
            if Instant::now() >= deadline {
                let what = format!("no other master of {set} than {old}");
                return Err(TestbedError::Timeout {
                    what,
                    seconds: limit.as_secs(),
                });
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Hands set `i` to replica `i mod r` of its `r` replicas. With several sets in a process the brokers do that by
    /// themselves, but only when the replica was up to date for half a minute.
    ///
    /// # Errors
    /// It takes longer than `limit`, or a process has ended by itself.
    pub async fn spread_leaders(&self, limit: Duration) -> Result<(), TestbedError> {
        let (deadline, replicas) = (Instant::now() + limit, self.options.replicas);
        for (number, set) in self.sets().iter().enumerate() {
            let replica = number % replicas;
            let Some(broker) = self.brokers.get(number * replicas + replica) else {
                continue;
            };
            while self.master(set).await?.as_ref() != Some(&broker.addr) {
                // The set refuses while the replica is behind.
                let name = format!("n{replica}");
                let _ = self.admin().transfer_leader(&broker.addr, &name).await;
                let what = format!("{name} does not lead {set}");
                self.pause_until(deadline, limit, what).await?;
            }
        }
        Ok(())
    }

    /// As [`Self::spread_leaders`], until every name server knows the result, because a client may use any of them.
    pub(crate) async fn spread_leaders_in_all_routes(
        &self,
        limit: Duration,
    ) -> Result<(), TestbedError> {
        let (deadline, replicas) = (Instant::now() + limit, self.options.replicas);
        for addr in self.client.namesrv_addrs.split(';') {
            let admin = Admin::with_config(ClientConfig {
                namesrv_addrs: addr.to_owned(),
                ..self.client.clone()
            })?;
            for (number, set) in self.brokers.chunks(replicas).enumerate() {
                let leader = &set[number % replicas];
                while !admin.cluster_info().await.is_ok_and(|info| {
                    let known = info
                        .broker_addr_table
                        .get(&leader.set)
                        .map(|set| &set.broker_addrs);
                    known.is_some_and(|all| {
                        all.len() == replicas && all.get(&0) == Some(&leader.addr)
                    })
                }) {
                    let what = format!("{addr} has no current route to {}", leader.set);
                    self.pause_until(deadline, limit, what).await?;
                    self.spread_leaders(limit).await?;
                }
            }
        }
        Ok(())
    }

    /// Creates a topic with `queues` queues on every set and waits for its route.
    ///
    /// # Errors
    /// A set has no master, or there is no route after a minute.
    pub async fn create_topic(&self, topic: &str, queues: i32) -> Result<(), TestbedError> {
        self.create_topic_with(topic, queues, &[]).await
    }

    /// As [`Self::create_topic`], with these attributes.
    ///
    /// # Errors
    /// As [`Self::create_topic`].
    pub async fn create_topic_with(
        &self,
        topic: &str,
        queues: i32,
        attributes: &[(&str, &str)],
    ) -> Result<(), TestbedError> {
        let owned = |(key, value): &(&str, &str)| (key.to_string(), value.to_string());
        let config = TopicConfig {
            attributes: attributes.iter().map(owned).collect(),
            topic_name: topic.to_owned(),
            read_queue_nums: queues,
            write_queue_nums: queues,
            ..TopicConfig::default()
        };
        self.admin().create_topic(CLUSTER_NAME, &config).await?;
        let deadline = Instant::now() + ROUTE_LIMIT;
        while let Err(e) = self.admin().topic_route(topic).await {
            if Instant::now() >= deadline {
                return Err(e.into());
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Ok(())
    }

    /// The end of the log of the broker at `addr`, bytes; None when it does not answer.
    pub async fn log_end(&self, addr: &str) -> Option<i64> {
        log_end(self.admin(), addr).await
    }

    /// Whether every replica of the set runs, is registered, and has what the master had a moment ago.
    pub async fn is_whole(&self, set: &str) -> bool {
        self.missing(set).await.is_none()
    }

    async fn missing(&self, set: &str) -> Option<String> {
        let Ok(Some(master)) = self.master(set).await else {
            return Some("nobody leads".to_owned());
        };
        let brokers = self.brokers.iter().filter(|b| b.set == set);
        let addrs = Vec::from_iter(brokers.map(|b| b.addr.clone()));
        missing_replica(self.admin(), set, &master, &addrs).await
    }

    /// Waits until [`Self::is_whole`].
    ///
    /// # Errors
    /// It takes longer than `limit`, or a process has ended by itself.
    pub async fn wait_whole(&self, set: &str, limit: Duration) -> Result<(), TestbedError> {
        let deadline = Instant::now() + limit;
        while let Some(missing) = self.missing(set).await {
            self.pause_until(deadline, limit, format!("{set}: {missing}"))
                .await?;
        }
        Ok(())
    }
}

/// Why not every replica at `addrs` runs, has what the `leader` had a moment ago, and is registered; None when all do.
pub(crate) async fn missing_replica(
    admin: &Admin,
    set: &str,
    leader: &str,
    addrs: &[String],
) -> Option<String> {
    let Some(end) = log_end(admin, leader).await else {
        return Some(format!("the leader at {leader} does not answer"));
    };
    for (replica, addr) in addrs.iter().enumerate() {
        match log_end(admin, addr).await {
            None => return Some(format!("n{replica} does not answer")),
            Some(has) if has < end => return Some(format!("n{replica} has {has} of {end} bytes")),
            Some(_) => {}
        }
    }
    let known = registered(admin, set).await.unwrap_or(0);
    (known < addrs.len()).then(|| format!("{known} of {} replicas are registered", addrs.len()))
}

async fn registered(admin: &Admin, set: &str) -> Result<usize, TestbedError> {
    let sets = admin.cluster_info().await?.broker_addr_table;
    Ok(sets.get(set).map_or(0, |b| b.broker_addrs.len()))
}

async fn log_end(admin: &Admin, addr: &str) -> Option<i64> {
    runtime_number(admin, addr, "commitLogMaxOffset").await
}

/// A number in the runtime information of the broker at `addr`.
pub(crate) async fn runtime_number(admin: &Admin, addr: &str, name: &str) -> Option<i64> {
    admin.runtime_info(addr).await.ok()?.get(name)?.parse().ok()
}
