//! `updateTopic`: creates a topic, or changes some settings of an existing one.

use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::header::CreateTopicRequestHeader;
use raftmq_remoting::names::AUTO_CREATE_TOPIC;
use tokio::sync::OnceCell;

use super::{described, order};
use crate::brokers::{self, Brokers};
use crate::output;

/// Queues of a new topic.
const DEFAULT_QUEUES: i32 = 8;

/// Bits of `topicSysFlag`.
const UNIT: i32 = 1;
const UNIT_SUB: i32 = 2;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    brokers: Brokers,
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    topic: String,
    /// Queues to read, at each set; 8 for a new topic
    #[arg(short = 'r', long = "readQueueNums", value_name = "N")]
    read_queues: Option<i32>,
    /// Queues to write, at each set; 8 for a new topic
    #[arg(short = 'w', long = "writeQueueNums", value_name = "N")]
    write_queues: Option<i32>,
    /// 2: write, 4: read, 6: both
    #[arg(short = 'p', long = "perm", value_name = "2|4|6")]
    perm: Option<i32>,
    /// Whether the order holds over all sets: clients keep using the same queues while a set is down
    #[arg(short = 'o', long = "order", value_name = "true|false")]
    order: Option<bool>,
    /// Whether it is a unit topic
    #[arg(short = 'u', long = "unit", value_name = "true|false")]
    unit: Option<bool>,
    /// Whether it has subscriptions of units
    #[arg(short = 's', long = "hasUnitSub", value_name = "true|false")]
    unit_sub: Option<bool>,
    /// Attributes: +name=value sets one, -name deletes one; several with commas, e.g. +message.type=FIFO
    #[arg(
        short = 'a',
        long = "attributes",
        value_name = "CHANGES",
        allow_hyphen_values = true
    )]
    attributes: Option<String>,
}

/// # Errors
/// A set refuses or cannot be reached; the others have the topic.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let sets = args.brokers.sets(admin).await?;
    let consumers = OnceCell::new();
    let put = async |addr: &str| put(admin, addr, args, &consumers).await;
    let answers = brokers::ask_each(&sets, put).await;
    for answer in &answers.found {
        output::print(&format!("create topic to {} success.\n", answer.addr))?;
    }
    if args.order == Some(true) {
        let queues = answers
            .found
            .iter()
            .map(|a| (a.addr, a.found.write_queue_nums));
        let conf = order::put(admin, &args.topic, queues).await?;
        output::print(&format!(
            "set cluster orderConf. isOrder=true, orderConf=[{conf}]\n"
        ))?;
    }
    output::print_different(answers.found.iter().map(|a| described(&a.found)))?;
    answers.complete()
}

/// The groups that consume the topic in the sets that have it.
async fn find_consumers(admin: &Admin, topic: &str) -> Vec<String> {
    // A new topic has no route, and `-b ADDR` needs no name server.
    let sets = brokers::of_topic(admin, topic, None).await;
    let (groups, complete) = brokers::consumers(admin, &sets.unwrap_or_default(), topic).await;
    if let Err(e) = complete {
        eprintln!(
            "mqadmin: a group that has consumed {topic} only in these sets may skip the first messages of the new queues:\n{e}"
        );
    }
    groups
}

/// Creates or changes the topic at one broker. Returns its new configuration.
async fn put(
    admin: &Admin,
    addr: &str,
    args: &Args,
    consumers: &OnceCell<Vec<String>>,
) -> Result<TopicConfig, ClientError> {
    let known = admin.topic_config_at(addr, &args.topic).await?;
    let find = || find_consumers(admin, &args.topic);
    let groups: &[String] = match known {
        Some(_) => &[],
        None => consumers.get_or_init(find).await,
    };
    let config = args.change(known);
    let header = CreateTopicRequestHeader {
        topic: config.topic_name.clone(),
        default_topic: AUTO_CREATE_TOPIC.to_owned(),
        read_queue_nums: config.read_queue_nums,
        write_queue_nums: config.write_queue_nums,
        perm: config.perm,
        topic_filter_type: config.topic_filter_type.name().to_owned(),
        topic_sys_flag: Some(config.topic_sys_flag),
        order: config.order,
        attributes: args.attributes.clone(),
        force: None,
    };
    admin.put_consumed_topic_at(addr, &header, groups).await?;
    let now = admin.topic_config_at(addr, &args.topic).await?;
    Ok(now.unwrap_or(config))
}

impl Args {
    fn change(&self, known: Option<TopicConfig>) -> TopicConfig {
        let mut config = known.unwrap_or_else(|| TopicConfig {
            topic_name: self.topic.clone(),
            read_queue_nums: DEFAULT_QUEUES,
            write_queue_nums: DEFAULT_QUEUES,
            ..TopicConfig::default()
        });
        config.read_queue_nums = self.read_queues.unwrap_or(config.read_queue_nums);
        config.write_queue_nums = self.write_queues.unwrap_or(config.write_queue_nums);
        config.perm = self.perm.unwrap_or(config.perm);
        config.order = self.order.unwrap_or(config.order);
        for (bit, wanted) in [(UNIT, self.unit), (UNIT_SUB, self.unit_sub)] {
            match wanted {
                Some(true) => config.topic_sys_flag |= bit,
                Some(false) => config.topic_sys_flag &= !bit,
                None => {}
            }
        }
        config
    }
}
