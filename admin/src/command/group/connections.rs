//! `consumerConnection` and `producerConnection`: the connected clients of a group.

use anyhow::bail;
use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{Connection, ConsumerConnection};
use raftmq_remoting::version;

use crate::output;
use crate::sets::BrokerSet;
use crate::{brokers, sets, table};

#[derive(clap::Args)]
pub struct ConsumerArgs {
    #[arg(short = 'g', long = "consumerGroup", value_name = "GROUP")]
    group: String,
    /// Queries this broker instead of the first that knows the group
    #[arg(short = 'b', long = "brokerAddr", value_name = "ADDR")]
    addr: Option<String>,
}

#[derive(clap::Args)]
pub struct ProducerArgs {
    #[arg(short = 'g', long = "producerGroup", value_name = "GROUP")]
    group: String,
    /// A topic that the group sends to
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
}

/// # Errors
/// No client of the group is connected, or no broker answers.
pub async fn of_consumers(admin: &Admin, args: &ConsumerArgs) -> anyhow::Result<()> {
    let sets = brokers::chosen(admin, args.addr.as_deref(), None).await?;
    let ask = async |addr: &str| admin.consumer_connection_at(addr, &args.group).await;
    let found = first_that_knows(&sets, &args.group, ask).await?;
    output::show(&found, render)
}

/// # Errors
/// No client of the group is connected, there is no such topic, or no broker answers.
pub async fn of_producers(admin: &Admin, args: &ProducerArgs) -> anyhow::Result<()> {
    let sets = brokers::of_topic(admin, &args.topic, None).await?;
    let ask = async |addr: &str| admin.producer_connection_at(addr, &args.group).await;
    let found = first_that_knows(&sets, &args.group, ask).await?;
    output::show(&found, |found| producers(&found.connection_set))
}

/// The first answer of a set that is no refusal. A client may be connected to some sets only.
pub async fn first_that_knows<T>(
    sets: &[BrokerSet],
    group: &str,
    ask: impl AsyncFn(&str) -> Result<T, ClientError>,
) -> anyhow::Result<T> {
    let mut silent = Vec::new();
    for set in sets {
        match sets::reach(&set.addrs, &ask).await {
            Ok((_, found)) => return Ok(found),
            // It is online at none of them, or unknown.
            Err(ClientError::Broker { .. }) => {}
            Err(e) => silent.push(format!("{}: {}", set.name, sets::told(&e))),
        }
    }
    match silent.is_empty() {
        true => bail!("no client of the group {group} is connected"),
        false => bail!("{}", silent.join("\n")),
    }
}

fn render(found: &ConsumerConnection) -> String {
    let clients: Vec<_> = found
        .connection_set
        .iter()
        .map(|one| {
            [
                one.client_id.clone(),
                one.client_addr.clone(),
                one.language.clone(),
                version::describe(one.version),
            ]
        })
        .collect();
    let subscriptions: Vec<_> = found
        .subscription_table
        .values()
        .map(|one| [one.topic.clone(), one.sub_string.clone()])
        .collect();
    format!(
        "{}\nBelow is subscription:\n{}\nConsumeType: {}\nMessageModel: {}\nConsumeFromWhere: {}\n",
        table::render(
            ["#ClientId", "#ClientAddr", "#Language", "#Version"],
            &clients
        ),
        table::render(["#Topic", "#SubExpression"], &subscriptions),
        found.consume_type,
        found.message_model,
        found.consume_from_where
    )
}

/// Numbered lines without a heading.
fn producers(connected: &[Connection]) -> String {
    let lines = connected.iter().zip(1..).map(|(one, number)| {
        output::line(&format!(
            "{number:04}  {:<32} {:<22} {:<8} {}",
            one.client_id,
            one.client_addr,
            one.language,
            version::describe(one.version)
        ))
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::SubscriptionData;

    use super::*;

    fn connection() -> Connection {
        Connection {
            client_addr: "10.0.0.9:50000".into(),
            client_id: "10.0.0.9@a".into(),
            language: "JAVA".into(),
            version: version::CURRENT_VERSION,
        }
    }

    #[test]
    fn consumers_stand_with_what_they_subscribe_to() {
        let subscription = SubscriptionData {
            topic: "orders".into(),
            sub_string: "A || B".into(),
            ..Default::default()
        };
        let found = ConsumerConnection {
            connection_set: vec![connection()],
            subscription_table: [("orders".to_owned(), subscription)].into(),
            ..Default::default()
        };
        let text = render(&found);
        let start = "\
#ClientId   #ClientAddr     #Language  #Version
10.0.0.9@a  10.0.0.9:50000  JAVA       V5_3_3

Below is subscription:
#Topic  #SubExpression
orders  A || B

ConsumeType: ";
        assert!(text.starts_with(start), "{text}");
    }

    #[test]
    fn producers_are_numbered() {
        let text = producers(&[connection(), connection()]);
        assert!(text.starts_with("0001  10.0.0.9@a  "), "{text}");
        assert!(text.contains("\n0002  "), "{text}");
    }
}
