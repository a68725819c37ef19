//! `consumerProgress` without a group: a line for each.

use std::collections::BTreeMap;

use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{ConsumeType, GroupClients, GroupProgress};
use raftmq_remoting::{names, version};
use serde::Serialize;

use crate::sets::BrokerSet;
use crate::{brokers, output, status_line, table};

/// A group and its clients.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Group {
    group: String,
    /// Clients that are connected.
    count: usize,
    /// Of the oldest client.
    version: String,
    consume_type: String,
    message_model: String,
    /// Messages a second, in the last minute.
    consume_tps: f64,
    diff_total: i64,
}

/// # Errors
/// A set does not answer; the others are printed first.
pub async fn run(admin: &Admin, sets: &[BrokerSet]) -> anyhow::Result<()> {
    let answers = brokers::ask_each(sets, async |addr| of_set(admin, addr).await).await;
    let mut all: BTreeMap<&str, Group> = BTreeMap::new();
    let rows = answers.found.iter().flat_map(|answer| &answer.found);
    for row in rows.filter(|row| is_of_users(&row.group)) {
        let group = all.entry(&row.group).or_default();
        group.consume_tps += row.consume_tps;
        group.diff_total = group.diff_total.saturating_add(row.lag.diff);
        // Every broker with queues of the group knows its clients.
        if group.count == 0
            && let Some(clients) = &row.clients
        {
            group.meet(clients);
        }
    }
    let all: Vec<_> = all
        .into_iter()
        .map(|(name, group)| Group {
            group: name.to_owned(),
            ..group
        })
        .collect();
    output::show(&all, |all| render(all))?;
    answers.complete()
}

/// RocketMQ gets two requests for each group.
async fn of_set(admin: &Admin, addr: &str) -> Result<Vec<GroupProgress>, ClientError> {
    let progress = status_line::reading_parts("lags", addr);
    if let Some(rows) = admin.group_progress_at(addr, progress).await? {
        return Ok(rows);
    }
    let mut groups = admin.groups_at(addr).await?;
    groups.retain(|name, _| is_of_users(name));
    let mut rows = Vec::new();
    for group in groups.keys() {
        status_line::reading("lags", addr, rows.len(), groups.len());
        let stats = admin.consume_stats_at(addr, group, None).await?;
        let clients = admin.consumer_connection_at(addr, group).await;
        rows.push(GroupProgress {
            group: group.clone(),
            lag: stats.offset_table.values().copied().collect(),
            consume_tps: stats.consume_tps,
            clients: clients.ok().map(Into::into),
        });
    }
    Ok(rows)
}

/// Whether users own a group, and not brokers or tools.
pub fn is_of_users(group: &str) -> bool {
    !names::is_system_group(group) && !names::is_client_group(group)
}

impl Group {
    fn meet(&mut self, connected: &GroupClients) {
        self.count = connected.connections;
        self.version = connected
            .oldest_version
            .map(version::describe)
            .unwrap_or_default();
        (self.consume_type, self.message_model) = match connected.consume_type {
            ConsumeType::Actively => ("PULL".to_owned(), String::new()),
            _ => ("PUSH".to_owned(), connected.message_model.to_string()),
        };
    }
}

const HEADINGS: [&str; 7] = [
    "#Group",
    "#Count",
    "#Version",
    "#Type",
    "#Model",
    "#TPS",
    "#Diff Total",
];

fn render(all: &[Group]) -> String {
    let rows: Vec<_> = all
        .iter()
        .map(|group| {
            [
                group.group.clone(),
                group.count.to_string(),
                match group.count {
                    0 => "OFFLINE".to_owned(),
                    _ => group.version.clone(),
                },
                group.consume_type.clone(),
                group.message_model.clone(),
                format!("{:.0}", group.consume_tps),
                group.diff_total.to_string(),
            ]
        })
        .collect();
    table::render(HEADINGS, &rows)
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::ConsumerConnection;

    use super::*;

    #[test]
    fn groups_online_and_offline() {
        let mut online = Group {
            group: "billing".into(),
            consume_tps: 12.4,
            diff_total: 3,
            ..Group::default()
        };
        online.meet(&GroupClients::from(ConsumerConnection {
            connection_set: [479, 317]
                .map(|version| raftmq_remoting::body::Connection {
                    version,
                    ..Default::default()
                })
                .into(),
            consume_type: ConsumeType::Passively,
            ..Default::default()
        }));
        let offline = Group {
            group: "old".into(),
            ..Group::default()
        };
        assert_eq!(
            render(&[online, offline]),
            "\
#Group   #Count  #Version  #Type  #Model      #TPS  #Diff Total
billing       2  V4_5_2    PUSH   CLUSTERING    12            3
old           0  OFFLINE                         0            0
"
        );
    }
}
