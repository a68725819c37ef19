//! `producer`: all producers that are connected to a broker.

use raftmq_client::Admin;
use raftmq_remoting::body::{ProducerInfo, ProducerTableInfo};

use crate::{brokers, output};

#[derive(clap::Args)]
pub struct Args {
    /// Address of a broker, or the name of a broker set
    #[arg(short = 'b', long = "broker", value_name = "ADDR")]
    addr: String,
}

/// # Errors
/// The broker does not answer.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let set = [brokers::at(admin, &args.addr).await?];
    let answers = brokers::ask_each(&set, async |addr: &str| admin.producers_at(addr).await).await;
    for answer in &answers.found {
        output::show(&answer.found, render)?;
    }
    answers.complete()
}

fn render(all: &ProducerTableInfo) -> String {
    let lines = all.data.iter().flat_map(|(group, producers)| {
        let line = move |one| {
            output::line(&format!(
                "producer group ({group}) instance : {}",
                described(one)
            ))
        };
        producers.iter().map(line)
    });
    lines.collect()
}

fn described(one: &ProducerInfo) -> String {
    format!(
        "clientId={},remoteIP={}, language={}, version={}, lastUpdateTimestamp={}",
        one.client_id, one.remote_ip, one.language, one.version, one.last_update_timestamp
    )
}
