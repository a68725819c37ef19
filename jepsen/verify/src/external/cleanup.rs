//! The names of a run's topics and groups, and their deletion.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::time::{Duration, Instant};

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

    /// Deletes the run's topics and groups.
    ///
    /// # Errors
    /// Some may remain.
    pub async fn clean_up(&self, admin: &Admin, cluster: &str) -> Result<(), ClientError> {
        let began = Instant::now();
        loop {
            match self.delete_all(admin, cluster).await {
                Err(_) if began.elapsed() < RETRY_LIMIT => sleep(RETRY_PAUSE).await,
                deleted => return deleted,
            }
        }
    }

    async fn delete_all(&self, admin: &Admin, cluster: &str) -> Result<(), ClientError> {
        let brokers = admin.brokers(cluster).await?;
        let mut topics = BTreeSet::from_iter(admin.topic_list().await?);
        for set in brokers.chunk_by(|a, b| a.0 == b.0) {
            let Some((.., master)) = set.iter().find(|(_, id, _)| *id == 0) else {
                let why = format!("{} has no master", set[0].0);
                return Err(ClientError::NotSent { why });
            };
            for group in admin
                .groups_at(master)
                .await?
                .keys()
                .filter(|group| self.owns(group))
            {
                admin.delete_group_at(master, group, true).await?;
            }
            topics.extend(admin.topics_at(master).await?.into_keys());
        }
        for topic in topics.iter().filter(|topic| self.owns(topic)) {
            admin.delete_topic(cluster, topic).await?;
        }
        Ok(())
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
