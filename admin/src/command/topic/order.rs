//! `updateOrderConf`: the number of queues that each set has of an ordered topic, as name servers tell it to clients.

use anyhow::{Context, bail};
use raftmq_client::Admin;
use raftmq_client::admin::{ORDER_NAMESPACE, parse_order_conf};

use crate::output;

#[derive(clap::Args)]
pub struct Args {
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    #[arg(
        short = 'm',
        long = "method",
        value_name = "put|get|delete",
        value_enum
    )]
    method: Method,
    /// For put: the number of queues of each set, as broker-a:4;broker-b:4
    #[arg(
        short = 'v',
        long = "orderConf",
        value_name = "QUEUES",
        required_if_eq("method", "put")
    )]
    conf: Option<String>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Method {
    Put,
    Get,
    Delete,
}

/// # Errors
/// A name server does not answer; there is no such configuration to show.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let topic = &args.topic;
    match (args.method, &args.conf) {
        (Method::Put, conf) => {
            let conf = conf.as_deref().unwrap_or_default().trim();
            parse_order_conf(conf)
                .with_context(|| format!("{conf:?} is no broker-a:4;broker-b:4"))?;
            admin.put_kv_config(ORDER_NAMESPACE, topic, conf).await?;
            output::print(&format!(
                "update orderConf success. topic=[{topic}], orderConf=[{conf}]\n"
            ))
        }
        (Method::Get, _) => {
            let Some(conf) = admin.kv_config(ORDER_NAMESPACE, topic).await? else {
                bail!("{topic} has no orderConf");
            };
            output::print(&format!(
                "get orderConf success. topic=[{topic}], orderConf=[{conf}]\n"
            ))
        }
        (Method::Delete, _) => {
            admin.delete_kv_config(ORDER_NAMESPACE, topic).await?;
            output::print(&format!("delete orderConf success. topic=[{topic}]\n"))
        }
    }
}
