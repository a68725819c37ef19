//! Creating, changing, deleting and resetting groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use raftmq_broker_core::admin::offsets::{AskReset, QueueTarget, Target};
use raftmq_broker_core::admin::views::group_view::AskGroup;
use raftmq_broker_core::admin::views::values::{
    Big, Maybe, Schemas, Shape, Text, answers, requests,
};
use raftmq_client::admin::Responses;
use raftmq_client::admin::changes::{Change, delete_group, most_common, put_group, reset_offsets};
use raftmq_client::admin::resets::{Outcome, ReadBack, Watch};
use raftmq_client::admin::times::checked_ms;
use raftmq_remoting::body::SubscriptionGroupConfig;
use raftmq_remoting::header::ResetOffsetRequestHeader;
use serde::Deserialize;
use serde_json::json;

use super::asked::{Asked, Reply};
use super::changes::{self, CHANGE_TIME, ChangedValue, LeftOut, Undo, difference, differences};
use super::reply::Problem;
use super::sets::{At, SetLine};

requests! {
    /// What a request changes. Missing fields stay as they are.
    #[serde(deny_unknown_fields)]
    pub struct Wanted {
        enabled: Option<bool>,
        broadcast_enabled: Option<bool>,
        orderly: Option<bool>,
        consume_from_min: Option<bool>,
        retry_queues: Option<i32>,
        max_retries: Option<i32>,
        attributes: Option<BTreeMap<String, String>>,
        sets: Option<Vec<String>>,
    }
}

impl Wanted {
    fn applied(
        &self,
        name: &str,
        before: Option<&SubscriptionGroupConfig>,
    ) -> SubscriptionGroupConfig {
        let mut config = before.cloned().unwrap_or_else(|| SubscriptionGroupConfig {
            group_name: name.to_owned(),
            ..SubscriptionGroupConfig::default()
        });
        let set = |field: &mut bool, told: Option<bool>| *field = told.unwrap_or(*field);
        set(&mut config.consume_enable, self.enabled);
        set(&mut config.consume_broadcast_enable, self.broadcast_enabled);
        set(&mut config.consume_message_orderly, self.orderly);
        set(&mut config.consume_from_min_enable, self.consume_from_min);
        config.retry_queue_nums = self.retry_queues.unwrap_or(config.retry_queue_nums);
        config.retry_max_times = self.max_retries.unwrap_or(config.retry_max_times);
        if let Some(attributes) = &self.attributes {
            changes::change_attributes(&mut config.attributes, attributes);
        }
        config
    }
}

/// The settings of a group as a request names them.
fn values(config: &SubscriptionGroupConfig) -> serde_json::Map<String, serde_json::Value> {
    let all = json!({
        "enabled": config.consume_enable,
        "broadcastEnabled": config.consume_broadcast_enable,
        "orderly": config.consume_message_orderly,
        "consumeFromMin": config.consume_from_min_enable,
        "retryQueues": config.retry_queue_nums,
        "maxRetries": config.retry_max_times,
    });
    all.as_object().cloned().unwrap_or_default()
}

fn compare(
    set: &str,
    before: Option<&SubscriptionGroupConfig>,
    after: &SubscriptionGroupConfig,
) -> Vec<ChangedValue> {
    let texts = |config: &SubscriptionGroupConfig| {
        let values = values(config).into_iter();
        let values = values.map(|(name, value)| (name, value.to_string()));
        let attributes = changes::kept_attributes(&config.attributes);
        values.chain(attributes).collect::<BTreeMap<_, _>>()
    };
    let old = before.map(texts).unwrap_or_default();
    differences(set, &old, &texts(after))
}

/// PUT /groups/{group}
pub async fn put(asked: Asked) -> Result<Reply, Problem> {
    let name = asked.name();
    let wanted: Wanted = asked.json()?;
    let lines = changes::chosen(&asked, wanted.sets.as_deref()).await?;
    let question = AskGroup {
        group: name.to_owned(),
    };
    changes::check_is_new(&asked, &question, |group| group.config.is_some()).await?;
    let (mut found, mut left_out) = (Vec::new(), LeftOut::default());
    for line in &lines {
        let read = line.ask_before_change(&asked, &question).await;
        if let Some(group) = left_out.unless_silent(line, read)? {
            found.push((
                line,
                group
                    .config
                    .and_then(|config| serde_json::from_value(config).ok()),
            ));
        }
    }
    let usual = most_common(found.iter().flat_map(|(_, before)| before)).cloned();
    changes::check_may_exist(&asked, usual.is_some())?;
    let (mut sets, mut all) = (Vec::new(), Vec::new());
    for (line, before) in found {
        let (set, after) = (
            line.target(),
            wanted.applied(name, before.as_ref().or(usual.as_ref())),
        );
        all.extend(compare(&line.name, before.as_ref(), &after));
        sets.push(Change { set, before, after });
    }
    if asked.is_preview() {
        return changes::preview(all, left_out.warnings());
    }
    left_out.all_accepted(put_group(&asked, &sets).await)?;
    let path = format!("/groups/{}", super::encoded(name));
    let back = match usual {
        // A deletion covers all sets.
        None => wanted.sets.is_none().then(|| Undo::deletion(path)),
        Some(_) if wanted.attributes.is_some() => None,
        Some(_) => Undo::of_fields(path, &sets, |config| values(config).into()),
    };
    changes::done(back, Vec::new())
}

/// DELETE /groups/{group}
pub async fn delete(asked: Asked) -> Result<Reply, Problem> {
    let name = asked.name();
    let clean_offset = asked.query.flag("offsets");
    let lines = changes::chosen(&asked, None).await?;
    let question = AskGroup {
        group: name.to_owned(),
    };
    let (lines, left_out) = changes::responding(&asked, lines, &question).await?;
    let (mut here, mut members) = (Vec::new(), 0);
    for line in &lines {
        let group = line.ask_before_change(&asked, &question).await?;
        members = members.max(group.members.len());
        if group.config.is_some() || clean_offset && !group.queues.is_empty() {
            here.push(line.target());
        }
    }
    if here.is_empty() {
        return Err(left_out.or_not_found(format!("there is no group {name}")));
    }
    let mut warnings = left_out.warnings();
    if members > 0 {
        let sentence = "{members} {members|consumer is|consumers are} connected. The group is created again if autoCreateSubscriptionGroup allows it.";
        warnings.push(Text::new("hasMembers", &[("members", &members)], sentence));
    }
    if clean_offset {
        let sentence = "The group's offsets are deleted, and so are the messages that wait for a retry by its gRPC and POP consumers.";
        warnings.push(Text::new("losesProgress", &[], sentence));
    }
    if asked.is_preview() {
        let gone = here
            .iter()
            .filter_map(|set| difference(&set.name, "group", Some(name.to_owned()), None));
        return changes::preview(gone.collect(), warnings);
    }
    left_out.all_accepted(delete_group(&asked, &here, name, clean_offset).await)?;
    changes::done(None, warnings)
}

answers! {
    /// A queue whose offset is reset.
    pub struct QueueReset {
        set: String,
        queue: i32,
        from: Maybe<Big>,
        to: Big,
    }

    /// What a reset would do.
    pub struct ResetPreview {
        preview: bool,
        changes: Vec<ChangedValue>,
        warnings: Vec<Text>,
        queues: Vec<QueueReset>,
        /// Messages that are delivered again, and that are skipped.
        again: Big,
        skipped: Big,
    }
}

/// The timestamp that stands for the end of a queue.
const END: i64 = -1;

/// `"start"`, `"end"`, `{"time": ms}` or `{"offsets": […]}`
#[derive(Deserialize)]
#[serde(untagged)]
enum To {
    Word(String),
    Time { time: Big },
    Offsets { offsets: Vec<Place> },
}

impl Shape for To {
    fn shape(all: &mut Schemas) -> serde_json::Value {
        let with = |name: &str, schema| serde_json::json!({"type": "object", "properties": {name: schema}, "required": [name]});
        let (time, offsets) = (Big::shape(all), Vec::<Place>::shape(all));
        let word = serde_json::json!({"type": "string", "enum": ["start", "end"]});
        serde_json::json!({"anyOf": [word, with("time", time), with("offsets", offsets)]})
    }
}

requests! {
    struct Place {
        set: String,
        queue: i32,
        offset: Big,
    }

    struct OneQueue {
        set: String,
        queue: i32,
    }

    #[serde(deny_unknown_fields)]
    pub struct Reset {
        topic: String,
        to: To,
        queues: Option<Vec<OneQueue>>,
    }
}

impl Reset {
    /// The time as a reset request has it. None: offsets are given.
    fn timestamp(&self) -> Result<Option<i64>, Problem> {
        Ok(match &self.to {
            To::Word(word) if word == "start" => Some(0),
            To::Word(word) if word == "end" => Some(END),
            To::Word(word) => return Err(Problem::bad(format!("to={word:?} is not start or end"))),
            To::Time { time } => Some(checked_ms(time.0).map_err(Problem::bad)?.max(0)),
            To::Offsets { .. } => None,
        })
    }

    /// Where the queues of a set are to go on.
    fn target(&self, set: &str) -> Result<Target, Problem> {
        Ok(match (&self.to, self.timestamp()?) {
            (To::Offsets { offsets }, _) => {
                let own = offsets.iter().filter(|one| one.set == set);
                Target::Offsets(own.map(|one| (one.queue, one.offset.0)).collect())
            }
            (_, Some(time @ 0..)) => Target::Time(time),
            _ => Target::End,
        })
    }

    /// The queues of a set that are reset. None: all.
    fn queues(&self, set: &str) -> Option<Vec<i32>> {
        let own = self.queues.as_ref()?.iter().filter(|one| one.set == set);
        Some(own.map(|one| one.queue).collect())
    }
}

/// A queue, its offset and the new one.
type Move<'a> = (&'a SetLine, QueueTarget);

async fn moves<'a>(
    asked: &Asked,
    reset: &Reset,
    lines: &'a [Arc<SetLine>],
) -> Result<(Vec<Move<'a>>, LeftOut), Problem> {
    let (mut all, mut left_out) = (Vec::new(), LeftOut::default());
    for line in lines {
        let question = AskReset {
            group: asked.name().to_owned(),
            topic: reset.topic.clone(),
            queues: reset.queues(&line.name),
            to: reset.target(&line.name)?,
        };
        let told = line
            .ask(&asked.viewer, At::Leader, &question, CHANGE_TIME)
            .await;
        let queues = left_out
            .unless_silent(line, told)?
            .flatten()
            .into_iter()
            .flatten();
        all.extend(queues.map(|queue| (&**line, queue)));
    }
    Ok((all, left_out))
}

/// The warnings about the offsets after a reset.
///
/// # Errors
/// The reset was undone.
fn doubts(read_back: &ReadBack) -> Result<Vec<Text>, Problem> {
    let mut warnings = Vec::new();
    for finding in &read_back.findings {
        let args: [(&str, &dyn std::fmt::Display); 6] = [
            ("queues", &finding.queues),
            ("set", &finding.first.broker_name),
            ("queue", &finding.first.queue_id),
            ("from", &finding.before),
            ("to", &finding.target),
            ("now", &finding.now),
        ];
        let sentence = finding.to_string();
        warnings.push(match finding.outcome {
            Outcome::Returned => Text::new("resetReturned", &args, &sentence),
            Outcome::NotReached => Text::new("resetNotReached", &args, &sentence),
            _ => return Err(Problem::refused(sentence)),
        });
    }
    for (set, why) in &read_back.unread {
        let sentence = "The offsets in {set} were not read back: {why}";
        warnings.push(Text::new(
            "resetUnread",
            &[("set", set), ("why", why)],
            sentence,
        ));
    }
    Ok(warnings)
}

/// POST /groups/{group}/reset
pub async fn reset(asked: Asked) -> Result<Reply, Problem> {
    let group = asked.name();
    let wanted: Reset = asked.json()?;
    let lines = changes::chosen(&asked, None).await?;
    let (moves, left_out) = moves(&asked, &wanted, &lines).await?;
    if moves.is_empty() {
        let topic = &wanted.topic;
        return Err(left_out.or_not_found(format!("{group} has no such queue in {topic}")));
    }
    // No offset brings these messages back alone.
    let retries: i64 = moves.iter().map(|(_, queue)| queue.retries).sum();
    let mut warnings = left_out.warnings();
    if retries > 0 {
        let sentence = "{messages} unacknowledged {messages|message is|messages are} skipped, too. This reset cannot be undone.";
        warnings.push(Text::new(
            "skipsRetries",
            &[("messages", &retries)],
            sentence,
        ));
    }
    if asked.is_preview() {
        let (mut again, mut skipped) = (0, 0);
        for (_, queue) in &moves {
            let from = queue
                .committed
                .map_or(queue.to, |from| from.max(queue.first));
            let between = queue.between.unwrap_or((from - queue.to).abs());
            match queue.to < from {
                true => again += between,
                false => skipped += between,
            }
            skipped += queue.retries;
        }
        let queues = moves.iter().map(|(line, queue)| QueueReset {
            set: line.name.clone(),
            queue: queue.queue,
            from: queue.committed.map(Big).into(),
            to: Big(queue.to),
        });
        return Reply::json(&ResetPreview {
            preview: true,
            changes: Vec::new(),
            warnings,
            queues: queues.collect(),
            again: Big(again),
            skipped: Big(skipped),
        });
    }
    let mut header = ResetOffsetRequestHeader {
        group: group.to_owned(),
        topic: wanted.topic.clone(),
        queue_id: None,
        offset: None,
        timestamp: wanted.timestamp()?.unwrap_or(END),
        // Consumers that reset their offsets themselves go by the time alone, and must not skip to the end.
        is_force: wanted.timestamp()?.is_some(),
    };
    let mut sets = Vec::from_iter(moves.iter().map(|(line, _)| line.target()));
    sets.dedup();
    let watch = Watch::start(&asked, &sets, group, &wanted.topic).await;
    let responses = if wanted.queues.is_none() && header.is_force {
        reset_offsets(&asked, &sets, &header).await
    } else {
        let mut all = Responses::default();
        for (line, queue) in &moves {
            (header.queue_id, header.offset) = (Some(queue.queue), Some(queue.to));
            // Each further queue of a silent set would wait for its own timeout.
            if all.failed.iter().any(|(set, _)| *set == line.name) {
                continue;
            }
            let responses = reset_offsets(&asked, &[line.target()], &header).await;
            all.failed.extend(responses.failed);
            for mut one in responses.accepted {
                one.name = format!("queue {} of {}", queue.queue, line.name);
                all.accepted.push(one);
            }
        }
        all
    };
    let read_back = watch.read_back(&responses).await;
    left_out.all_accepted(responses)?;
    warnings.extend(doubts(&read_back)?);
    let known = moves.iter().filter_map(|(line, queue)| {
        let offset = Big(queue.committed?);
        Some(json!({"set": line.name, "queue": queue.queue, "offset": offset}))
    });
    let before: Vec<serde_json::Value> = known.collect();
    // Where the group had no offset, it keeps the new one.
    let undo = (!before.is_empty() && retries == 0).then(|| {
        let path = format!("/groups/{}/reset", super::encoded(group));
        let body = json!({"topic": wanted.topic, "to": {"offsets": before}});
        Undo::new("POST", path, body)
    });
    changes::done(undo, warnings)
}
