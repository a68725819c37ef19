//! The broker from which a set takes over: RocketMQ's own requests.

use anyhow::Context;
use raftmq_client::Admin;
use raftmq_client::admin::shell::quoted;
use raftmq_remoting::body::SubscriptionGroupConfig;
use raftmq_remoting::message::perm;
use raftmq_remoting::names;

pub struct OldBroker<'a> {
    pub admin: &'a Admin,
    pub addr: &'a str,
}

impl OldBroker<'_> {
    /// Whether it answers.
    pub async fn runs(&self) -> bool {
        self.admin.runtime_info(self.addr).await.is_ok() && !self.is_forwarded().await
    }

    /// Whether `mqadmin forward` has its port, so that one of our brokers answers there.
    pub async fn is_forwarded(&self) -> bool {
        self.admin.raft_status(self.addr).await.is_ok()
    }

    /// Whether a hard cut was interrupted: then it refuses messages.
    pub async fn refuses_messages(&self) -> anyhow::Result<bool> {
        let settings = self.admin.broker_config(self.addr).await?;
        Ok(settings
            .get("brokerRole")
            .is_some_and(|role| role == "SLAVE"))
    }

    /// Where its log ends, bytes. `None`: it does not say.
    pub async fn log_end(&self) -> Option<i64> {
        let figures = self.admin.runtime_info(self.addr).await.ok()?;
        figures.get("commitLogMaxOffset")?.parse().ok()
    }

    /// The commands that restore its present settings after a rollback, which sets RocketMQ's defaults.
    pub async fn restoring_commands(&self) -> anyhow::Result<Vec<String>> {
        let (addr, mut commands) = (self.addr, Vec::new());
        let settings = self.admin.broker_config(addr).await?;
        for (key, default) in [("brokerPermission", "6"), ("slaveReadEnable", "false")] {
            if let Some(value) = settings.get(key).filter(|value| *value != default) {
                commands.push(format!(
                    "mqadmin updateBrokerConfig -b {addr} -k {key} -v {value}"
                ));
            }
        }
        for (name, group) in self.admin.groups_at(addr).await? {
            if group.broker_id != 0 && !names::is_system_group(&name) {
                let (name, id) = (quoted(&name), group.broker_id);
                commands.push(format!(
                    "mqadmin updateSubGroup -b {addr} -g {name} -i {id}"
                ));
            }
        }
        Ok(commands)
    }

    /// Lets clients write, or only read.
    pub async fn set_writable(&self, writable: bool) -> anyhow::Result<()> {
        let permission = match writable {
            true => perm::READ | perm::WRITE,
            false => perm::READ,
        };
        let permission = permission.to_string();
        let change = [("brokerPermission", permission.as_str())];
        let changed = self.admin.update_broker_config(self.addr, &change).await;
        changed.with_context(|| format!("{}: brokerPermission", self.addr))
    }

    /// Sends the consumers of all groups to the slave of this id. 0: they read from this broker again.
    pub async fn send_consumers_to(&self, id: i64) -> anyhow::Result<()> {
        // `longPollingEnable=false` would move waiting consumers sooner. But then the broker wakes no waiting pop, and POP
        // consumers get their messages 15 s late.
        let settings = [("slaveReadEnable", if id > 0 { "true" } else { "false" })];
        self.admin
            .update_broker_config(self.addr, &settings)
            .await?;
        let groups = self.admin.groups_at(self.addr).await?;
        let own = groups.into_values();
        let own = own.filter(|group| !names::is_system_group(&group.group_name));
        for group in own.filter(|group| group.broker_id != id) {
            let group = SubscriptionGroupConfig {
                broker_id: id,
                // The request has only changed attributes.
                attributes: Default::default(),
                ..group
            };
            self.admin.create_group_at(self.addr, &group).await?;
        }
        Ok(())
    }
}
