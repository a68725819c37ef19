//! `resendMessages`: sends the messages of `mqstore dump` to their queues again, in their order and with their ids.

use std::collections::{BTreeMap, BTreeSet};
use std::io::BufRead;

use anyhow::{Context, bail, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use raftmq_client::Admin;
use raftmq_client::admin::{BrokerSet, Transport};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::message::{properties as prop, sysflag};
use raftmq_remoting::{RemotingCommand, names, request_code};
use serde::Deserialize;

use super::send::GROUP;
use crate::output;
use crate::words::counted;

/// These properties describe the first attempt. A delay or a transaction among them would begin again.
const DROPPED: [&str; 11] = [
    prop::CRC32,
    prop::DELAY,
    prop::INNER_BASE,
    prop::INNER_NUM,
    prop::REAL_QID,
    prop::REAL_TOPIC,
    prop::TIMER_DELAY_MS,
    prop::TIMER_DELAY_SEC,
    prop::TIMER_DELIVER_MS,
    prop::TRAN_MSG,
    prop::WAIT,
];

/// A broker takes a send with one of these for a consumer's, and exempts it from `duplicate.window`.
const STAMPS: [&str; 3] = [prop::CLUSTER, prop::MSG_REGION, prop::TRACE_ON];
/// The most bytes of input, whose messages are held in memory. The dump of a standby's largest file fits.
const MAX_INPUT: u64 = 2 << 30;

#[derive(clap::Args)]
pub struct Args {
    /// The broker set that gets the messages
    #[arg(short = 'b', long = "brokerName", value_name = "SET")]
    set: String,
}

/// A line of the dump.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Line {
    r#type: String,
    position: i64,
    topic: String,
    queue: i32,
    flag: i32,
    sys_flag: i32,
    reconsume_times: i32,
    properties: BTreeMap<String, String>,
    size: usize,
    body: Option<String>,
    command: serde_json::Value,
}

/// Returns the messages of a dump, and the positions of the half and delayed messages that it ends. Those were rolled back
/// or recalled, or the dump has a later copy.
fn read(input: impl BufRead) -> anyhow::Result<(Vec<Line>, BTreeSet<i64>)> {
    let (mut messages, mut ended) = (Vec::new(), BTreeSet::new());
    let (mut input, mut text) = (input.take(MAX_INPUT), String::new());
    while input.read_line(&mut text)? > 0 {
        ensure!(
            input.limit() > 0,
            "the input exceeds {} GiB: divide it with --from and --to",
            MAX_INPUT >> 30
        );
        let line: Line =
            serde_json::from_str(&text).context("the input is not from mqstore dump")?;
        text.clear();
        match line.r#type.as_str() {
            "message" => messages.push(line),
            "command" => {
                let list = |kind: &str, field: &str| {
                    line.command[kind][field].as_array().into_iter().flatten()
                };
                let timers = list("TimerDone", "keys").map(|key| &key["p"]);
                let positions = timers.chain(list("TransactionDone", "positions"));
                ended.extend(positions.filter_map(serde_json::Value::as_i64));
            }
            "entry" => {}
            "damage" | "unreadable" => bail!(
                "the dump reports damage after {}: remove that line to send the rest",
                counted(messages.len(), "message")
            ),
            _ => bail!("the input is not from mqstore dump: a line has no known type"),
        }
    }
    Ok((messages, ended))
}

/// # Errors
/// The input is no complete dump, or a message is not stored.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let set = admin
        .cluster_info()
        .await?
        .broker_addr_table
        .remove(&args.set);
    let set =
        BrokerSet::from(set.with_context(|| format!("no broker of {} is registered", args.set))?);
    let (mut sent, mut skipped, mut failed) = (0usize, 0usize, 0usize);
    let (messages, ended) = read(std::io::stdin().lock()).context("nothing was sent")?;
    for line in messages {
        let has_ended = ended.contains(&line.position);
        let which = format!(
            "the message of {} at position {}",
            line.topic, line.position
        );
        let Some(request) = line.into_request()?.filter(|_| !has_ended) else {
            skipped += 1;
            continue;
        };
        match admin.to_set(&set, request).await {
            Ok(_) => sent += 1,
            // A missing topic must not keep back the messages of the others.
            Err(error) if error.code().is_some() => {
                eprintln!("mqadmin: {which}: {error}");
                failed += 1;
            }
            Err(error) => bail!(
                "stopped at {which}, after {}: {error}",
                counted(sent, "sent message")
            ),
        }
    }
    ensure!(sent + skipped + failed > 0, "the input has no message");
    let result = format!(
        "{} sent, {} skipped",
        counted(sent, "message"),
        counted(skipped, "internal record")
    );
    ensure!(failed == 0, "{result}, {failed} not acknowledged");
    output::print(&format!("{result}\n"))
}

impl Line {
    /// Returns `None` for a record that only a broker writes.
    fn into_request(mut self) -> anyhow::Result<Option<RemotingCommand>> {
        let body = self.body.and_then(|body| BASE64.decode(body).ok());
        let body = body
            .filter(|body| body.len() == self.size)
            .context("the dump needs --bodies base64")?;
        let properties = &mut self.properties;
        let is_half = self.topic == names::HALF_TOPIC;
        let is_delayed = [names::SCHEDULE_TOPIC, names::TIMER_TOPIC].contains(&self.topic.as_str());
        if is_half || is_delayed {
            self.topic = properties.remove(prop::REAL_TOPIC).unwrap_or_default();
            self.queue = properties
                .remove(prop::REAL_QID)
                .and_then(|id| id.parse().ok())
                .unwrap_or(-1);
        }
        if names::is_send_forbidden(&self.topic)
            || self.topic == names::AUDIT_TOPIC
            || self.topic.starts_with(names::SYSTEM_TOPIC_PREFIX)
            || properties.contains_key(prop::TIMER_DEL_UNIQKEY)
        {
            return Ok(None);
        }
        properties.retain(|name, _| !STAMPS.contains(&name.as_str()));
        // A half message stays one, so its producer decides about it again.
        if !is_half {
            let due = properties.remove(prop::TIMER_OUT_MS).filter(|_| is_delayed);
            properties.retain(|name, _| !DROPPED.contains(&name.as_str()));
            properties.extend(due.map(|ms| (prop::TIMER_DELIVER_MS.to_owned(), ms)));
        }
        let is_batch = self.sys_flag & sysflag::INNER_BATCH != 0;
        let kept_flags = sysflag::COMPRESSED | sysflag::COMPRESSION_MASK;
        let fields = [
            ("producerGroup", GROUP.to_owned()),
            ("topic", self.topic),
            ("defaultTopic", names::AUTO_CREATE_TOPIC.to_owned()),
            (
                "defaultTopicQueueNums",
                self.queue.saturating_add(1).max(4).to_string(),
            ),
            ("queueId", self.queue.to_string()),
            ("sysFlag", (self.sys_flag & kept_flags).to_string()),
            ("bornTimestamp", machine_ms().to_string()),
            ("flag", self.flag.to_string()),
            (
                "properties",
                String::from_utf8_lossy(&prop::encode(&*properties)).into_owned(),
            ),
            ("reconsumeTimes", self.reconsume_times.to_string()),
            // A stored retry had not used up its attempts.
            ("maxReconsumeTimes", i32::MAX.to_string()),
            ("batch", is_batch.to_string()),
        ];
        let request = RemotingCommand::request(request_code::SEND_MESSAGE).with_body(body);
        Ok(Some(
            fields.into_iter().fold(request, |request, (name, value)| {
                request.with_ext(name, value)
            }),
        ))
    }
}
