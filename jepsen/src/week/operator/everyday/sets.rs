//! The everyday steps that add and remove sets, and that kill or freeze their leaders.

use std::time::Duration;

use raftmq_client::{Admin, ClientError};
use tokio::time::sleep;

use super::metadata::user_status;
use super::{Everyday, PASSWORD, eventually, within};
use crate::week::clients::everyday::ROUTE_INTERVAL;
use crate::week::cluster::{CLUSTER, POLL, StepError};
use crate::week::facts::Fact;
use crate::week::history::Event;
use crate::week::operator::Operator;
use crate::week::plan::FOUNDERS;
use crate::week::plan::everyday::{EVENTS, FIFO, HASHED, ORDERED, USED_TOPICS};
use crate::week::plan::setup::Feature;

/// A set is removed only when clients with default settings have read a route without it.
const REMOVAL_LIMIT: Duration = Duration::from_secs(90);

impl Operator<'_, Everyday> {
    /// Runs a command that changes the sets. It may move the keys of [`HASHED`], and no others.
    pub(super) async fn change_sets(
        &self,
        change: impl Future<Output = Result<(), StepError>>,
    ) -> Result<(), StepError> {
        self.history.note(Fact::Disturbed {
            sends_may_fail: false,
        });
        self.with_trickle(&[EVENTS, ORDERED, FIFO], change).await?;
        self.history.note(Fact::QueuesChanged { topic: HASHED });
        self.spread_routes().await?;
        self.history.note(Fact::Calm);
        Ok(())
    }

    /// Without authentication, `addSet` cannot read passwords. The operator creates exactly the users that it names.
    pub(super) async fn add_set_with_users(&self, set: &str) -> Result<(), StepError> {
        let output = self.add_set().await?;
        for (user, is_enabled) in &self.clients.inventory.users {
            let create = format!("createUser -b {set} -u {user} -p ");
            if output.contains(&create) && !self.cluster.has(Feature::Users) {
                self.run(create + PASSWORD).await?;
                let status = user_status(*is_enabled);
                self.run(format!("updateUser -b {set} -u {user} -s {status}"))
                    .await?;
            }
        }
        Ok(())
    }

    pub(super) async fn remove_set(&self, set: &'static str) -> Result<(), StepError> {
        let remove = format!("removeSet {set} --yes");
        let expect_refusal = async |reason: &str| {
            let output = self.cluster.try_mqadmin(&remove).await?;
            match output.status.code() == Some(1) && output.text.contains(reason) {
                true => Ok(()),
                false => Err(StepError::Product(format!(
                    "no refusal with {reason:?}: {}",
                    output.failure()
                ))),
            }
        };
        self.start_groups().await?;
        for topic in [ORDERED, FIFO] {
            let route = self.clients.admin.topic_route(topic).await?;
            if route.queue_datas.iter().any(|one| one.broker_name == set) {
                expect_refusal("ordered topic").await?;
                self.move_keys_away(topic, set).await?;
            }
        }
        let producers = &self.clients.applications.producers;
        let half = self.send_deferred(set).await?;
        // With a duplicate window, the half message may be stored in another set.
        if half.1.broker == set {
            expect_refusal("still waits").await?;
            // Remoting producers get the time to read a route. The gRPC producer keeps its old one.
            sleep(2 * ROUTE_INTERVAL).await;
            self.history.note(Fact::ReadOnly {
                topic: EVENTS,
                sets: vec![set],
            });
        }
        eventually("commit", async || producers.commit(&half).await).await?;
        let repeat = within(REMOVAL_LIMIT, "remove the set", async || {
            sleep(2 * POLL).await;
            self.run(remove.clone()).await
        });
        self.change_sets(repeat).await?;
        self.history.note(Fact::SetRemoved { set });
        Ok(())
    }

    /// Follows the steps that `removeSet` prints for an ordered topic. These producers need no 30 s for a new route.
    async fn move_keys_away(&self, topic: &'static str, set: &str) -> Result<(), StepError> {
        let route = self.clients.admin.topic_route(topic).await?;
        for one in &route.queue_datas {
            self.run(format!(
                "updateTopic -b {} -t {topic} -o true",
                one.broker_name
            ))
            .await?;
        }
        self.set_permission(topic, None, 4).await?;
        self.wait_for_groups().await;
        self.run(format!("updateTopic -b {set} -t {topic} -w 0"))
            .await?;
        self.history.note(Fact::QueuesChanged { topic });
        let sets = route.queue_datas.iter().map(|one| &one.broker_name);
        let was_ordered = topic == ORDERED;
        for other in sets.filter(|other| *other != set) {
            self.run(format!(
                "updateTopic -b {other} -t {topic} -p 6 -o {was_ordered}"
            ))
            .await?;
        }
        Ok(())
    }

    /// Returns each set with the machine that leads it, as a name server has it.
    async fn leaders(&self, admin: &Admin) -> Result<Vec<(String, usize)>, ClientError> {
        let masters = admin.masters(CLUSTER).await?.into_iter();
        let machines = self.cluster.machines.lock();
        let machine = |addr: &str| {
            (0..FOUNDERS).find(|one| addr.starts_with(&format!("{}:", machines.address(*one))))
        };
        Ok(masters
            .filter_map(|(set, addr)| Some((set, machine(&addr)?)))
            .collect())
    }

    /// Returns the machine that leads a set, and the number of sets that it leads.
    async fn find_leader(&self, set: &str) -> Result<(usize, usize), StepError> {
        let find = async || {
            let leaders = self.leaders(&self.clients.admin).await?;
            match leaders.iter().find(|one| one.0 == set) {
                Some((_, machine)) => Ok((
                    *machine,
                    leaders.iter().filter(|one| one.1 == *machine).count(),
                )),
                None => Err(StepError::Product(format!("{set} has none"))),
            }
        };
        eventually("find the leader", find).await
    }

    async fn wait_for_elections(&self, absent: usize) -> Result<(), StepError> {
        for machine in (0..FOUNDERS).filter(|machine| *machine != absent) {
            let admin = Admin::with_config(
                self.cluster
                    .access()
                    .config(&self.cluster.name_server(machine)),
            )?;
            let are_done = async || {
                let leaders = self.leaders(&admin).await?;
                match leaders.iter().filter(|one| one.1 != absent).count() == self.sets.len() {
                    true => Ok(()),
                    false => Err(StepError::Product(format!("they are {leaders:?}"))),
                }
            };
            eventually("elect leaders", are_done).await?;
        }
        Ok(())
    }

    async fn disturb(
        &self,
        sends_may_fail: bool,
        fault: impl Future<Output = Result<(), StepError>>,
    ) -> Result<(), StepError> {
        self.history.note(Fact::Disturbed { sends_may_fail });
        let until_healthy = async {
            fault.await?;
            self.wait_until_healthy().await
        };
        self.with_trickle(&USED_TOPICS, until_healthy).await?;
        self.history.note(Fact::Calm);
        Ok(())
    }

    /// `meanwhile` runs right after the kill, and gets the machine.
    pub(super) async fn kill_leader(
        &self,
        set: &str,
        meanwhile: impl AsyncFnOnce(usize) -> Result<(), StepError>,
    ) -> Result<(), StepError> {
        let (machine, led_sets) = self.find_leader(set).await?;
        let fault = async {
            self.cluster.kill(machine);
            meanwhile(machine).await?;
            self.wait_for_elections(machine).await?;
            Ok(self.cluster.start(machine)?)
        };
        // A producer's next try avoids only the set that has just failed.
        self.disturb(led_sets > 1, fault).await
    }

    /// All sets can delete the topic, so the command must succeed, or name the sets in which it has.
    pub(super) async fn delete_while_down(&self, topic: &str) -> Result<(), StepError> {
        let delete = async |machine| {
            self.wait_for_elections(machine).await?;
            let output = self
                .cluster
                .try_mqadmin(&format!("deleteTopic -c {CLUSTER} -t {topic} -y"))
                .await?;
            if !output.status.success() && !self.sets.iter().all(|set| output.text.contains(set)) {
                let error = output.failure().to_string();
                self.history.add(Event::FalseClaim { step: None, error });
            }
            Ok(())
        };
        self.kill_leader(self.sets[1], delete).await
    }

    /// A command waits in the socket of a frozen leader, and is repeated and undone elsewhere before that leader continues.
    pub(super) async fn freeze_leader(&self, set: &str) -> Result<(), StepError> {
        let (machine, _) = self.find_leader(set).await?;
        let name_server = self.cluster.name_server((machine + 1) % FOUNDERS);
        let user = format!("-c {CLUSTER} -u temporary -n {name_server}");
        let create = format!("createUser {user} -p {PASSWORD}");
        let fault = async {
            self.cluster.hold(machine, true);
            let first_try = self.cluster.try_mqadmin(&create).await?;
            self.wait_for_elections(machine).await?;
            if !first_try.status.success()
                && let Err(StepError::Product(error)) = self.run(create.clone()).await
            {
                self.history.add(Event::StepFailed { step: None, error });
            }
            self.run(format!("deleteUser {user}")).await?;
            self.cluster.hold(machine, false);
            Ok(())
        };
        // A send to a silent machine uses up its time for further tries.
        self.disturb(true, fault).await
    }
}
