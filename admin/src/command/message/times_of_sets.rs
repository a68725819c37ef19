//! `clusterRT`: how long sends to each broker set take. RocketMQ's tool repeats it every ten seconds, and so does the command line.

use std::time::Instant;

use raftmq_client::Admin;
use raftmq_remoting::clock::machine_ms;
use serde::Serialize;

use super::send;
use super::send_times::{in_ms, mean, message};
use crate::{brokers, output, sets, table, times};

#[derive(clap::Args)]
pub struct Args {
    /// Messages to each set; each set has a topic of its own name, which gets them
    #[arg(short = 'a', long = "amount", value_name = "N", default_value_t = 100)]
    amount: usize,
    /// Message size in bytes
    #[arg(
        short = 's',
        long = "size",
        value_name = "BYTES",
        default_value_t = 128
    )]
    size: usize,
    /// Only this cluster
    #[arg(short = 'c', long = "cluster", value_name = "CLUSTER")]
    cluster: Option<String>,
    /// Whether to print lines for a log: time|room|cluster|set|ms
    #[arg(short = 'p', long = "print", value_name = "true|false")]
    log: Option<bool>,
    /// The machine room in these lines
    #[arg(
        short = 'm',
        long = "machine",
        value_name = "ROOM",
        default_value = "noname"
    )]
    room: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct OfSet {
    cluster_name: String,
    broker_name: String,
    /// The mean, in milliseconds.
    rt: String,
    success_count: usize,
    fail_count: usize,
}

/// # Errors
/// No name server answers, nothing is registered, or there is no such cluster.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let info = brokers::cluster_info(admin).await?;
    let producer = send::producer(admin)?;
    let mut all = Vec::new();
    for set in sets::of_cluster(&info, args.cluster.as_deref())? {
        let mut times = Vec::new();
        let mut success_count = 0;
        for _ in 0..args.amount {
            let began = Instant::now();
            let sent = producer.send(message(&set.name, args.size)).await;
            success_count += usize::from(sent.is_ok());
            times.push(began.elapsed());
        }
        let cluster = info.broker_addr_table.get(&set.name);
        all.push(OfSet {
            cluster_name: cluster.map_or_else(String::new, |set| set.cluster.clone()),
            broker_name: set.name,
            rt: in_ms(mean(&times)),
            success_count,
            fail_count: args.amount - success_count,
        });
    }
    send::leave(&producer).await;
    let log = args.log == Some(true);
    output::show(&all, |all| match log {
        true => all.iter().map(|set| log_line(set, &args.room)).collect(),
        false => render(all),
    })
}

fn log_line(set: &OfSet, room: &str) -> String {
    let (time, whole) = (times::to_the_second(machine_ms()), set.rt.split('.').next());
    let rt = whole.unwrap_or_default();
    format!(
        "{time}|{room}|{}|{}|{rt}\n",
        set.cluster_name, set.broker_name
    )
}

fn render(all: &[OfSet]) -> String {
    let row = |set: &OfSet| {
        [
            set.cluster_name.clone(),
            set.broker_name.clone(),
            set.rt.clone(),
            set.success_count.to_string(),
            set.fail_count.to_string(),
        ]
    };
    let headings = [
        "#Cluster Name",
        "#Broker Name",
        "#RT",
        "#successCount",
        "#failCount",
    ];
    table::render(headings, &all.iter().map(row).collect::<Vec<_>>())
}
