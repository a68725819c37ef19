//! Compares the topics, groups and users of every set, and the routes of every name server, with the inventory.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::{Everyday, TICK, eventually};
use crate::week::cluster::{CLUSTER, StepError};
use crate::week::facts::Fact;
use crate::week::operator::Operator;
use crate::week::plan::ADDED_SET;
use crate::week::plan::everyday::{FIFO, ORDERED, UNUSED, USED_TOPICS};

/// A difference may last for one `registerNameServerPeriod` of these runs, and a little longer.
const LIMIT: Duration = Duration::from_secs(15);
const READ_WRITE: i32 = 6;
/// The brokers create one of them from `innerClientAuthenticationCredentials`. The second is that of `mqadmin initSecurity`.
const INNER_USERS: [&str; 2] = ["inner", "raftmq-broker"];

/// It keeps the first difference of each anomaly.
#[derive(Default)]
struct Differences(BTreeMap<&'static str, Fact>);

impl Differences {
    fn compare<T: Debug + PartialEq>(
        &mut self,
        anomaly: &'static str,
        place: String,
        expected: T,
        found: T,
    ) {
        if expected != found {
            let (expected, found) = (format!("{expected:?}"), format!("{found:?}"));
            self.0.entry(anomaly).or_insert(Fact::Differs {
                anomaly,
                place,
                expected,
                found,
            });
        }
    }
}

pub(super) fn user_status(is_enabled: bool) -> &'static str {
    if is_enabled { "enable" } else { "disable" }
}

impl Operator<'_, Everyday> {
    pub(super) async fn verify_metadata(&self) -> Result<(), StepError> {
        let began = Instant::now();
        loop {
            let Differences(mut new) =
                eventually("read the metadata", async || self.differences().await).await?;
            new.retain(|anomaly, _| !self.clients.reported.borrow().contains(anomaly));
            if new.is_empty() || began.elapsed() > LIMIT {
                self.clients.reported.borrow_mut().extend(new.keys());
                new.into_values().for_each(|fact| self.history.note(fact));
                return Ok(());
            }
            sleep(TICK + began.elapsed() / 4).await;
        }
    }

    async fn differences(&self) -> Result<Differences, StepError> {
        let mut differences = Differences::default();
        let masters = BTreeMap::from_iter(self.clients.admin.masters(CLUSTER).await?);
        let sets = Vec::from_iter(masters.keys().map(String::as_str));
        differences.compare("wrong-sets", CLUSTER.to_owned(), &self.sets[..], &sets[..]);
        for topic in USED_TOPICS.into_iter().chain([UNUSED]) {
            self.compare_topic(topic, &masters, &mut differences)
                .await?;
        }
        for (set, addr) in &masters {
            self.compare_groups_and_users(set, addr, &mut differences)
                .await?;
        }
        Ok(differences)
    }

    async fn compare_topic(
        &self,
        topic: &str,
        masters: &BTreeMap<String, String>,
        differences: &mut Differences,
    ) -> Result<(), StepError> {
        let queues = self
            .clients
            .inventory
            .topics
            .get(topic)
            .map(|count| (*count, *count, READ_WRITE));
        let mut expected_route = BTreeMap::new();
        for (set, addr) in masters {
            let found = self.clients.admin.topic_config_at(addr, topic).await?;
            // `addSet` leaves ordered topics out.
            if found.is_none() && set == ADDED_SET && [ORDERED, FIFO].contains(&topic) {
                continue;
            }
            let found = found.map(|one| {
                let is_fifo = one
                    .attributes
                    .get("message.type")
                    .is_some_and(|kind| kind == "FIFO");
                (
                    (one.read_queue_nums, one.write_queue_nums, one.perm),
                    one.order,
                    is_fifo,
                )
            });
            let expected = queues.map(|queues| (queues, topic == ORDERED, topic == FIFO));
            let place = format!("((read, write, perm), order, FIFO) of {topic} in {set}");
            differences.compare("wrong-topic", place, expected, found);
            expected_route.extend(queues.map(|queues| (set.clone(), queues)));
        }
        let name_servers = &self.clients.applications.name_servers;
        for address in &name_servers.addresses {
            let route = name_servers
                .route_at(address, topic)
                .await
                .map_err(StepError::Product)?;
            let sets = route.unwrap_or_default().queue_datas.into_iter();
            let found = sets.map(|one| {
                (
                    one.broker_name,
                    (one.read_queue_nums, one.write_queue_nums, one.perm),
                )
            });
            let place = format!("(read, write, perm) of {topic} at {address}");
            differences.compare("wrong-route", place, &expected_route, &found.collect());
        }
        Ok(())
    }

    async fn compare_groups_and_users(
        &self,
        set: &str,
        addr: &str,
        differences: &mut Differences,
    ) -> Result<(), StepError> {
        let Everyday {
            admin, inventory, ..
        } = &self.clients;
        let groups = admin.groups_at(addr).await?;
        for (name, state) in &inventory.groups {
            let expected = Some((state.subscriber.topic == FIFO, state.max_retries));
            let found = groups
                .get(*name)
                .map(|one| (one.consume_message_orderly, one.retry_max_times));
            differences.compare(
                "wrong-group",
                format!("(order, retries) of {name} in {set}"),
                expected,
                found,
            );
        }
        let users = admin.users_at(addr, "").await?;
        let found = users
            .iter()
            .filter_map(|one| one.username.as_deref().zip(one.user_status.as_deref()));
        let found = BTreeMap::from_iter(found.filter(|(name, _)| !INNER_USERS.contains(name)));
        let expected = inventory
            .users
            .iter()
            .map(|(name, is_enabled)| (*name, user_status(*is_enabled)));
        differences.compare("wrong-users", set.to_owned(), expected.collect(), found);
        Ok(())
    }
}
