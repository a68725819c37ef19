//! `trace ID`: the life of a message, from what brokers know. No client has to report anything.
//!
//! The set that has the message tells its life: from the log, the offsets of consumer groups and the messages in flight.

mod life;
mod search;

use anyhow::bail;
use raftmq_client::Admin;

use crate::output;
use life::Life;

#[derive(clap::Args)]
pub struct Args {
    /// Message ID, offset message ID or key
    #[arg(value_name = "ID")]
    id: String,
    /// Searches only this topic; by default all topics are searched
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: Option<String>,
}

/// # Errors
/// There is no such message.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let id = args.id.trim();
    let Some(found) = search::message(admin, id, args.topic.as_deref()).await? else {
        match &args.topic {
            Some(topic) => bail!("no message {id} in {topic}"),
            None => bail!("no message {id} in any topic"),
        }
    };
    output::show(&Life::of(admin, found).await?, Life::render)
}
