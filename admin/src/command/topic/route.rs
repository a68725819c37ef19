//! `topicRoute`: the brokers and queues of a topic, as clients see them.

use std::collections::BTreeMap;

use raftmq_client::Admin;
use raftmq_remoting::body::TopicRouteData;

use crate::{brokers, java_text, output, table};

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    /// Prints one line for each broker set
    #[arg(short = 'l', long = "list")]
    list: bool,
}

/// # Errors
/// No name server answers, or there is no such topic.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let route = brokers::route(admin, &args.topic).await?;
    if args.list || output::is_json() {
        return output::show(&route, list);
    }
    output::print(&format!("{}\n", output::pretty(&route)))
}

const HEADINGS: [&str; 6] = [
    "#ClusterName",
    "#BrokerName",
    "#BrokerAddrs",
    "#ReadQueue",
    "#WriteQueue",
    "#Perm",
];

/// Characters of the line before the sum.
const RULER: usize = 158;

fn list(route: &TopicRouteData) -> String {
    let queues: BTreeMap<_, _> = route
        .queue_datas
        .iter()
        .map(|q| (&q.broker_name, q))
        .collect();
    let mut rows = Vec::new();
    let (mut read, mut write) = (0, 0);
    for set in &route.broker_datas {
        let Some(queues) = queues.get(&set.broker_name) else {
            continue;
        };
        read += queues.read_queue_nums;
        write += queues.write_queue_nums;
        rows.push([
            set.cluster.clone(),
            set.broker_name.clone(),
            java_text::fields(&set.broker_addrs),
            queues.read_queue_nums.to_string(),
            queues.write_queue_nums.to_string(),
            queues.perm.to_string(),
        ]);
    }
    rows.sort();
    rows.push([
        "Total:".to_owned(),
        rows.len().to_string(),
        String::new(),
        read.to_string(),
        write.to_string(),
        String::new(),
    ]);
    let text = table::render(HEADINGS, &rows);
    // RocketMQ's tool has a line before the sum.
    let (sets, sum) = text.split_at(text.trim_end().rfind('\n').map_or(0, |end| end + 1));
    format!("{sets}{}\n{sum}", "-".repeat(RULER))
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::{BrokerData, QueueData};

    use super::*;

    #[test]
    fn sets_have_lines_and_a_sum() {
        let mut route = TopicRouteData::default();
        for (name, queues) in [("broker-b", 4), ("broker-a", 8)] {
            route.broker_datas.push(BrokerData {
                broker_name: name.into(),
                cluster: "C".into(),
                broker_addrs: [(0, "10.0.0.1:10911".into()), (1, "10.0.0.2:10911".into())].into(),
                ..Default::default()
            });
            route.queue_datas.push(QueueData {
                broker_name: name.into(),
                perm: 6,
                read_queue_nums: queues,
                write_queue_nums: queues,
                ..Default::default()
            });
        }
        let ruler = "-".repeat(RULER);
        assert_eq!(
            list(&route),
            format!(
                "\
#ClusterName  #BrokerName  #BrokerAddrs                          #ReadQueue  #WriteQueue  #Perm
C             broker-a     {{0=10.0.0.1:10911, 1=10.0.0.2:10911}}           8            8  6
C             broker-b     {{0=10.0.0.1:10911, 1=10.0.0.2:10911}}           4            4  6
{ruler}
Total:        2                                                          12           12
"
            )
        );
    }
}
