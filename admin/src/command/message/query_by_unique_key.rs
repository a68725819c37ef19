//! `queryMsgByUniqueKey`: by the id that its producer gave a message.

use anyhow::bail;
use encoding_rs::UTF_8;
use raftmq_client::Admin;

use super::detail::{Tracked, render};
use super::direct::Consumer;
use super::find;
use crate::{brokers, output};

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    /// Message ID (the unique key)
    #[arg(short = 'i', long = "msgId", value_name = "ID")]
    id: String,
    /// Shows all copies from retries, not only the oldest
    #[arg(short = 'a', long = "showAll")]
    all: bool,
    /// Only in this cluster
    #[arg(short = 'c', long = "cluster", value_name = "CLUSTER")]
    cluster: Option<String>,
    #[command(flatten)]
    consumer: Consumer,
}

/// # Errors
/// There is no such message.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let sets = brokers::of_topic(admin, &args.topic, args.cluster.as_deref()).await?;
    let mut copies = find::by_unique_key(admin, &sets, &args.topic, &args.id).await?;
    let Some(oldest) = copies.first() else {
        bail!("no message {} in {}", args.id, args.topic);
    };
    if args.consumer.consume(admin, oldest).await? {
        return Ok(());
    }
    if !args.all {
        copies.truncate(1);
    }
    let mut all = Vec::new();
    for found in &copies {
        all.push(Tracked::of(admin, found, UTF_8).await?);
    }
    output::show(&all, |all| render(all))
}
