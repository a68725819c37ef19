//! `consumerProgress -g` for a group that broadcasts to gRPC consumers: the lag of each member.

use std::collections::BTreeMap;

use raftmq_client::{Admin, ClientError};
use serde::Serialize;

use crate::sets::BrokerSet;
use crate::{brokers, output, table};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Progress {
    members: Vec<Member>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Member {
    client_id: String,
    /// Messages that it has not acknowledged, in all sets, and in all its topics unless one is chosen.
    diff: i64,
}

/// # Errors
/// A set does not respond. The sums of the others are printed first.
pub async fn run(
    admin: &Admin,
    sets: &[BrokerSet],
    group: &str,
    topic: Option<&str>,
) -> anyhow::Result<()> {
    let query = async |addr: &str| lags_at(admin, addr, group, topic).await;
    let responses = brokers::ask_each(sets, query).await;
    let mut lags: BTreeMap<String, i64> = BTreeMap::new();
    for (client_id, lag) in responses.found.iter().flat_map(|set| &set.found) {
        *lags.entry(client_id.clone()).or_default() += lag;
    }
    let members = lags.into_iter();
    let members = members.map(|(client_id, diff)| Member { client_id, diff });
    let progress = Progress {
        members: members.collect(),
    };
    output::show(&progress, render)?;
    responses.complete()
}

async fn lags_at(
    admin: &Admin,
    addr: &str,
    group: &str,
    topic: Option<&str>,
) -> Result<BTreeMap<String, i64>, ClientError> {
    if let Some(topic) = topic {
        let parameters = BTreeMap::from([("group", group), ("topic", topic)]);
        return admin.question_at(addr, "memberLags", &parameters).await;
    }
    admin.member_lags_at(addr, group).await
}

fn render(progress: &Progress) -> String {
    let row = |one: &Member| [one.client_id.clone(), one.diff.to_string()];
    let rows = Vec::from_iter(progress.members.iter().map(row));
    let table = table::render(["#Client Id", "#Diff"], &rows);
    format!("{table}\nBroadcasting Members: {}\n", rows.len())
}
