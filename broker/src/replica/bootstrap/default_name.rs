//! The name of an empty broker without `brokerName` that may found its set. It joins a known `broker-a`, the default of all other
//! brokers. Otherwise it is named after its host, as in RocketMQ, so that two machines make two sets.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_broker_core::config::Config;
use raftmq_broker_core::error::BrokerError;
use raftmq_store::{storable, version};

use super::set_inquiry::{Absence, Inquiry, Obstacle, ROUND};
use crate::replica::options;

/// RocketMQ's name for a broker whose host has none.
const WITHOUT_HOST_NAME: &str = "DEFAULT_BROKER";
/// A wait that ends within this time is not reported.
const SHORT: Duration = Duration::from_secs(3);

/// The name of this machine, if a set can have it.
pub fn host_name() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    match storable::topic(name.trim(), version::NEWEST) {
        Ok(()) => name.trim().to_owned(),
        Err(_) => WITHOUT_HOST_NAME.to_owned(),
    }
}

/// Waits until the name servers have decided the name. Returns also for how long they have known no set of that name. `say` gets
/// the reasons of the wait.
///
/// # Errors
/// The settings for TLS cannot work.
pub async fn choose(config: &Config, say: impl Fn(&str)) -> Result<(String, Absence), BrokerError> {
    let inquiry = Inquiry {
        client: options::client(config, true)?,
        config: Arc::new(config.clone()),
        own_addr: config.told(config.listen_port),
    };
    let host = host_name();
    let (mut of_default, mut of_host) = (Absence::default(), Absence::default());
    let mut said = None;
    let chosen = loop {
        let (default, own) = tokio::join!(inquiry.ask(&config.name), inquiry.ask(&host));
        let now = Instant::now();
        of_host.note(&own, now);
        let why = match (of_default.note(&default, now), default) {
            (_, Err(Obstacle::Registered(_) | Obstacle::Remembered(_) | Obstacle::Removed)) => {
                break (config.name.clone(), of_default);
            }
            (Some(Duration::ZERO), _) | (_, Err(Obstacle::OtherCluster(_))) => {
                break (host, of_host);
            }
            (_, Err(obstacle)) => Some(obstacle.to_string()),
            (left, Ok(_)) => (left > Some(SHORT)).then(|| {
                "a name server remembers no sets, so it is asked for a registration period"
                    .to_owned()
            }),
        };
        if let Some(why) = why.filter(|why| said.as_ref() != Some(why)) {
            say(&format!("The broker[{}] waits: {why}.", inquiry.own_addr));
            said = Some(why);
        }
        tokio::time::sleep(ROUND).await;
    };
    inquiry.client.close();
    Ok(chosen)
}
