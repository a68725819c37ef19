//! `allocateMQ`: how consumers with these addresses would share the queues of a topic.

use std::collections::BTreeMap;

use anyhow::anyhow;
use raftmq_client::consumer::push::allocate;
use raftmq_client::{Admin, ClientError, MessageQueue};
use serde::Serialize;

use crate::output;

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    /// Addresses of the consumers, comma-separated
    #[arg(
        short = 'i',
        long = "ipList",
        value_name = "ADDRS",
        value_delimiter = ',',
        required = true
    )]
    consumers: Vec<String>,
}

#[derive(Serialize)]
struct Shares {
    result: BTreeMap<String, Vec<MessageQueue>>,
}

/// # Errors
/// No name server answers, or there is no such topic.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let queues = admin.queues(&args.topic).await.map_err(|e| match e {
        ClientError::NoRoute { topic } => anyhow!("there is no topic {topic}"),
        e => e.into(),
    })?;
    let consumers = args.consumers.iter().map(|one| {
        let share = allocate(&queues, &args.consumers, one);
        (one.clone(), share)
    });
    let shares = Shares {
        result: consumers.collect(),
    };
    let json = serde_json::to_string(&shares)?;
    output::show(&shares, |_| format!("{json}\n"))
}
