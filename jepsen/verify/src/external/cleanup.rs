//! The names of a run's topics and groups, and their deletion.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::time::{Duration, Instant};

use raftmq_client::admin::{BrokerSet, changes};
use raftmq_client::{Admin, ClientError};
use tokio::time::sleep;

const PREFIX: &str = "mqverify-";
const DIGITS: usize = 8;
/// A set may be electing its master.
const RETRY_LIMIT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The start of every topic and group of a run. It is random, so that no run takes or deletes another's.
#[derive(Clone, Debug)]
pub struct RunId(String);

impl RunId {
    pub fn random() -> Self {
        let digits = uuid::Uuid::new_v4().simple().to_string();
        Self(format!("{PREFIX}{}", &digits[..DIGITS]))
    }

    /// Brokers derive the topics of retries and dead letters from a group's name.
    fn owns(&self, name: &str) -> bool {
        let group = ["%RETRY%", "%DLQ%"]
            .iter()
            .find_map(|kind| name.strip_prefix(kind));
        let rest = group.unwrap_or(name).strip_prefix(&self.0);
        rest.is_some_and(|rest| rest.starts_with('-'))
    }

    /// Deletes the run's topics and groups in all sets of the cluster that have a master.
    ///
    /// # Errors
    /// Some may remain, also because one of the `used` sets has no master.
    pub async fn clean_up(
        &self,
        admin: &Admin,
        cluster: &str,
        used: &[&str],
    ) -> Result<(), ClientError> {
        let began = Instant::now();
        loop {
            match self.delete_all(admin, cluster, used).await {
                Err(_) if began.elapsed() < RETRY_LIMIT => sleep(RETRY_PAUSE).await,
                deleted => return deleted,
            }
        }
    }

    async fn delete_all(
        &self,
        admin: &Admin,
        cluster: &str,
        used: &[&str],
    ) -> Result<(), ClientError> {
        let masters = admin.masters(cluster).await?;
        let mut topics = BTreeSet::from_iter(admin.topic_list().await?);
        let mut sets = Vec::new();
        for (name, master) in &masters {
            topics.extend(admin.topics_at(master).await?.into_keys());
            let (name, addrs) = (name.clone(), vec![master.clone()]);
            sets.push(BrokerSet { name, addrs });
        }
        // While a topic exists, RocketMQ creates the group of a popped message again.
        for topic in topics.iter().filter(|topic| self.owns(topic)) {
            let outcome = changes::delete_topic(admin, cluster, &sets, topic, false).await;
            // A name server that is down has forgotten its routes.
            let refused = outcome.name_servers.into_iter();
            let refused = refused.filter(|(_, error)| error.code().is_some());
            if let Some((_, error)) = outcome.sets.failed.into_iter().chain(refused).next() {
                return Err(error);
            }
        }
        for (_, master) in &masters {
            let groups = admin.groups_at(master).await?;
            for group in groups.keys().filter(|group| self.owns(group)) {
                admin.delete_group_at(master, group, true).await?;
            }
        }
        match used
            .iter()
            .find(|set| masters.iter().all(|(name, _)| name != *set))
        {
            Some(set) => Err(ClientError::NotSent {
                why: format!("{set} has no master"),
            }),
            None => Ok(()),
        }
    }
}

impl FromStr for RunId {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let digits = text.strip_prefix(PREFIX).unwrap_or_default();
        match digits.len() == DIGITS && digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            true => Ok(Self(text.to_owned())),
            false => Err(format!(
                "{PREFIX} and {DIGITS} hexadecimal digits, as the run has printed"
            )),
        }
    }
}

impl fmt::Display for RunId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_owns_only_its_own_names() {
        let run: RunId = "mqverify-0123abcd".parse().unwrap();
        for own in [
            "mqverify-0123abcd-1-0-log",
            "%RETRY%mqverify-0123abcd-1-0-pop_x",
            "%DLQ%mqverify-0123abcd-1",
        ] {
            assert!(run.owns(own), "{own}");
        }
        for other in [
            "orders",
            "mqverify-0123abcde-1",
            "x-mqverify-0123abcd-1",
            "%RETRY%shop_mqverify-0123abcd-1",
        ] {
            assert!(!run.owns(other), "{other}");
        }
        for wrong in ["", "mqverify-", "orders", "mqverify-0123"] {
            assert!(wrong.parse::<RunId>().is_err(), "{wrong}");
        }
        assert!(RunId::random().to_string().parse::<RunId>().is_ok());
    }
}
