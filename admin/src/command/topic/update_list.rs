//! `updateTopicList`: the topics of a file, at each set all or none.

use raftmq_client::Admin;
use raftmq_remoting::body::TopicConfig;

use crate::brokers::{self, Brokers};
use crate::lists;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    brokers: Brokers,
    /// A JSON array of topics, as [{"topicName":"orders","readQueueNums":8,"writeQueueNums":8}]
    #[arg(short = 'f', long = "filename", value_name = "FILE")]
    file: String,
}

/// # Errors
/// The file is no list of topics. A set refuses or cannot be reached; the others have the topics.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let topics = lists::read(&args.file, "topic", |topic: &TopicConfig| &topic.topic_name)?;
    let sets = args.brokers.sets(admin).await?;
    let put = async |addr: &str| {
        admin
            .put_topics_of_sets_at(addr, topics.clone(), &sets)
            .await
    };
    let result = brokers::change_each(&sets, put, |addr, ()| {
        format!("submit batch of topic config to {addr} success, please check the result later.")
    })
    .await;
    for topic in &topics {
        if topic
            .attributes
            .keys()
            .any(|key| super::update::spreads_messages(key))
        {
            super::update::print_notes(admin, &topic.topic_name).await;
        }
    }
    result
}
