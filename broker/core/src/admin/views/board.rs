//! All topics and groups of a set with their numbers, in one pass over the state. The console filters and sorts them.
//!
//! Names of fields are short, because a set can have tens of thousands of rows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ahash::{HashMap, HashMapExt};
use bytes::Bytes;
use parking_lot::Mutex;
use raftmq_remoting::body::{ConsumeType, MessageModel, TopicConfig};
use raftmq_remoting::parts::Part;
use raftmq_store::group_member::group_of;
use serde::{Deserialize, Serialize};

use super::question::question;
use crate::clients::Clients;
use crate::clients::overview::GroupOnline;
use crate::consume::lag;
use crate::consume::offsets::Offsets;
use crate::names;
use crate::set::BrokerSet;

/// An answer is given again for so long, however many viewers ask.
const FRESH: Duration = Duration::from_millis(900);
/// Speeds are measured over at least this time,
const LEAST_TIME: Duration = Duration::from_secs(4);
/// and about this time while somebody looks.
const USUAL_TIME: Duration = Duration::from_secs(15);
/// An older sample tells nothing of the present.
const OLD: Duration = Duration::from_secs(120);

question! {
    /// All topics and groups of the set.
    "board": AskBoard {} -> Board
}

/// See the module's text.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Board {
    /// The replica that answers leads. Otherwise it does not know the rates, and may miss the latest offsets.
    #[serde(rename = "l")]
    pub leads: bool,
    /// It has only the topics and groups that the user may see.
    #[serde(rename = "v", default)]
    pub is_filtered: bool,
    #[serde(rename = "t")]
    pub topics: Vec<TopicNumbers>,
    #[serde(rename = "g")]
    pub groups: Vec<GroupNumbers>,
}

impl Board {
    /// Puts the parts of a board together.
    pub fn join(parts: Vec<Self>) -> Self {
        let mut whole = Self {
            leads: true,
            ..Self::default()
        };
        for part in parts {
            whole.leads &= part.leads;
            whole.is_filtered |= part.is_filtered;
            whole.topics.extend(part.topics);
            whole.groups.extend(part.groups);
        }
        whole.groups.sort_by(|a, b| a.name.cmp(&b.name));
        whole
    }
}

/// The kind of a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicKind {
    #[default]
    #[serde(rename = "n")]
    Normal,
    #[serde(rename = "r")]
    Retry,
    #[serde(rename = "d")]
    Dead,
    #[serde(rename = "s")]
    System,
}

/// A topic in one set.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TopicNumbers {
    #[serde(rename = "n")]
    pub name: String,
    #[serde(rename = "k")]
    pub kind: TopicKind,
    /// `message.type`; empty: it has none.
    #[serde(rename = "t")]
    pub message_type: String,
    #[serde(rename = "r")]
    pub read_queues: i32,
    #[serde(rename = "w")]
    pub write_queues: i32,
    #[serde(rename = "p")]
    pub perm: i32,
    /// Messages that can be read.
    #[serde(rename = "m")]
    pub messages: i64,
    #[serde(rename = "i")]
    pub in_per_second: f64,
    #[serde(rename = "o")]
    pub out_per_second: f64,
}

/// A group in one set.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct GroupNumbers {
    #[serde(rename = "n")]
    pub name: String,
    /// Its topics, each with the number of messages that it has not consumed. None: it has committed no offset there.
    #[serde(rename = "t")]
    pub topics: Vec<(String, Option<i64>)>,
    /// Messages that were popped and not acknowledged, or pulled and not committed.
    #[serde(rename = "f")]
    pub in_flight: i64,
    #[serde(rename = "d")]
    pub dead: i64,
    /// Dead letters that were resent.
    #[serde(rename = "r", default)]
    pub resent: i64,
    /// How fast its offsets move, messages a second. None: it is too early to tell.
    #[serde(rename = "c")]
    pub consumed_per_second: Option<f64>,
    /// How fast the lag shrinks.
    #[serde(rename = "s")]
    pub drain_per_second: Option<f64>,
    #[serde(rename = "o")]
    pub online: Option<Online>,
}

/// A group's members.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Online {
    #[serde(rename = "m")]
    pub members: u32,
    #[serde(rename = "p")]
    pub protocols: Vec<String>,
    /// `push`, `pull` or `pop`.
    #[serde(rename = "c")]
    pub consumes: String,
    #[serde(rename = "b")]
    pub broadcast: bool,
}

/// How a client consumes, as administrators read it.
pub fn consumes(kind: ConsumeType) -> &'static str {
    match kind {
        ConsumeType::Actively => "pull",
        ConsumeType::Passively => "push",
        ConsumeType::Pop => "pop",
    }
}

/// The kind of the topic.
pub fn kind_of(set: &BrokerSet, topic: &str) -> TopicKind {
    if names::is_retry_topic(topic) {
        TopicKind::Retry
    } else if names::is_dlq_topic(topic) {
        TopicKind::Dead
    } else if names::is_system_topic(&set.config(), topic) {
        TopicKind::System
    } else {
        TopicKind::Normal
    }
}

/// A group's progress at one time.
#[derive(Clone, Copy, Default)]
pub struct Mark {
    /// Queues with an offset. A new one would look like progress.
    queues: usize,
    consumed: i64,
    lag: i64,
}

/// The marks of all groups at one time.
struct Sample {
    at: Instant,
    marks: HashMap<String, Mark>,
}

/// Measures how fast groups consume between two looks of administrators. It costs nothing while nobody looks.
#[derive(Default)]
struct Speeds {
    /// At most two: the older one is compared with, the newer one replaces it.
    samples: Vec<Sample>,
}

impl Speeds {
    /// The sample to compare with.
    fn before(&self, now: Instant) -> Option<&Sample> {
        let mut samples = self.samples.iter();
        samples.find(|sample| {
            let age = now.duration_since(sample.at);
            (LEAST_TIME..OLD).contains(&age)
        })
    }

    fn keep(&mut self, now: Instant, marks: HashMap<String, Mark>) {
        let last = self.samples.last();
        if last.is_none_or(|last| now.duration_since(last.at) >= USUAL_TIME) {
            if self.samples.len() == 2 {
                self.samples.remove(0);
            }
            self.samples.push(Sample { at: now, marks });
        }
    }
}

/// The last answer, and what speeds are measured with.
#[derive(Default)]
struct LastBoard {
    answer: Option<(Instant, Bytes)>,
    speeds: Speeds,
}

/// Answers [`AskBoard`]. It keeps the whole board, and the parts of one division.
#[derive(Default)]
pub struct Boards(Mutex<HashMap<Part, LastBoard>>);

impl Boards {
    /// The answer as JSON. It takes milliseconds for thousands of groups: not for async threads.
    pub fn answer(&self, offsets: &Offsets, part: Part) -> Bytes {
        // Others wait for the same answer.
        let mut parts = self.0.lock();
        // During an upgrade older consoles request the whole board, and newer ones its parts.
        let is_whole = |part: &Part| part.count() == 1;
        parts.retain(|kept, _| kept.count() == part.count() || is_whole(kept) || is_whole(&part));
        let kept = parts.entry(part).or_default();
        if let Some((at, answer)) = &kept.answer
            && at.elapsed() < FRESH
        {
            return answer.clone();
        }
        let board = kept.board(offsets, part);
        // Names and numbers can always be written.
        let answer = Bytes::from(serde_json::to_vec(&board).unwrap_or_default());
        kept.answer = Some((Instant::now(), answer.clone()));
        answer
    }
}

impl LastBoard {
    fn board(&mut self, offsets: &Offsets, part: Part) -> Board {
        let set = offsets.set();
        let leads = set.leads();
        let now = Instant::now();
        let (mut groups, marks) = groups(set, offsets.clients(), part);
        let pulled = offsets.uncommitted_pulls(|group| part.has(group));
        for group in &mut groups {
            group.in_flight += pulled.get(group.name.as_str()).unwrap_or(&0);
        }
        if let Some(before) = self.speeds.before(now).filter(|_| leads) {
            let seconds = now.duration_since(before.at).as_secs_f64();
            let speed = |after: i64, before: i64| Some((after - before) as f64 / seconds);
            for group in &mut groups {
                let pair = marks.get(&group.name).zip(before.marks.get(&group.name));
                if let Some((after, before)) = pair.filter(|(a, b)| a.queues == b.queues) {
                    group.consumed_per_second = speed(after.consumed, before.consumed);
                    group.drain_per_second = speed(before.lag, after.lag);
                }
            }
        }
        self.speeds.keep(now, marks);
        let mut topics = set.state().topics();
        topics.retain(|topic| part.has(&topic.topic_name));
        let rates = set.stats.items.out_rates();
        let out = |topic: &TopicConfig| rates.get(&topic.topic_name).copied();
        Board {
            leads,
            is_filtered: false,
            topics: topics
                .iter()
                .map(|topic| numbers(set, topic, out(topic).unwrap_or_default()))
                .collect(),
            groups,
        }
    }
}

fn numbers(set: &BrokerSet, topic: &TopicConfig, out_per_second: f64) -> TopicNumbers {
    let name = &topic.topic_name;
    let queues = 0..topic.read_queue_nums.max(topic.write_queue_nums);
    let messages = queues.map(|queue| {
        let (min, max) = set.queue_range(name, queue);
        set.count_messages(name, queue, min..max)
    });
    TopicNumbers {
        kind: kind_of(set, name),
        message_type: topic
            .attributes
            .get("message.type")
            .cloned()
            .unwrap_or_default(),
        read_queues: topic.read_queue_nums,
        write_queues: topic.write_queue_nums,
        perm: topic.perm,
        messages: messages.sum(),
        in_per_second: set.stats.items.put_tps(name),
        out_per_second,
        name: name.clone(),
    }
}

/// All groups that exist, have an offset, or are online.
pub fn groups(
    set: &BrokerSet,
    clients: &Clients,
    part: Part,
) -> (Vec<GroupNumbers>, HashMap<String, Mark>) {
    let state = set.state();
    let mut online = clients.groups_online_in(part);
    let mut in_flight: HashMap<String, i64> = HashMap::new();
    state.popped().each(|name, _, _, messages| {
        let group = group_of(name);
        if part.has(group) {
            *in_flight.entry(group.to_owned()).or_default() += messages as i64;
        }
    });
    // Most groups have one topic: a list is smaller and faster than a map.
    let mut all: BTreeMap<String, Vec<(String, Option<i64>)>> = BTreeMap::new();
    let mut marks: HashMap<String, Mark> = HashMap::new();
    for config in state
        .groups()
        .into_iter()
        .filter(|g| part.has(&g.group_name))
    {
        all.entry(config.group_name.clone()).or_default();
    }
    let broadcasting = online.keys().filter(|group| set.broadcasts(group));
    let mut with_offsets = BTreeSet::from_iter(broadcasting.cloned());
    state.each_consumed_topic(|group, _| {
        if part.has(group) {
            with_offsets.insert(group.to_owned());
        }
    });
    for one in (with_offsets.iter()).flat_map(|group| lag::queues(set, clients, group)) {
        let lag = lag::of_queue(set, &one.group, (&one.topic, one.queue_id), one.offset);
        let group = group_of(&one.group).to_owned();
        let mark = marks.entry(group.clone()).or_default();
        mark.queues += 1;
        mark.consumed += one.offset;
        mark.lag += lag;
        let topics = all.entry(group).or_default();
        // From the end, because the queues of a topic come together.
        match topics.iter_mut().rfind(|(topic, _)| *topic == one.topic) {
            Some((_, sum)) => *sum.get_or_insert(0) += lag,
            None => topics.push((one.topic, Some(lag))),
        }
    }
    for (name, group) in &online {
        let topics = all.entry(name.clone()).or_default();
        for topic in &group.topics {
            if topics.iter().all(|(known, _)| known != topic) {
                topics.push((topic.clone(), None));
            }
        }
    }
    let groups = all.into_iter().map(|(name, topics)| GroupNumbers {
        topics,
        in_flight: in_flight.get(&name).copied().unwrap_or(0),
        dead: dead_letters(set, &name),
        resent: crate::admin::resend::resent_count(set, &name),
        consumed_per_second: None,
        drain_per_second: None,
        online: online.remove(&name).map(members),
        name,
    });
    (groups.collect(), marks)
}

fn members(group: GroupOnline) -> Online {
    Online {
        members: u32::try_from(group.members).unwrap_or(u32::MAX),
        protocols: group.protocols.into_iter().map(str::to_owned).collect(),
        consumes: consumes(group.consume_type).to_owned(),
        broadcast: group.model == MessageModel::Broadcasting,
    }
}

/// Messages in the dead letter topic of a group.
fn dead_letters(set: &BrokerSet, group: &str) -> i64 {
    let topic = names::dlq_topic(group);
    let queues = set.state().topic(&topic).map_or(0, |t| t.read_queue_nums);
    let count = |queue| {
        let (min, max) = set.queue_range(&topic, queue);
        set.count_messages(&topic, queue, min..max)
    };
    (0..queues).map(count).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn speeds_are_measured_between_looks() {
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let mut speeds = Speeds::default();
        speeds.keep(at(0), HashMap::new());
        assert!(speeds.before(at(2)).is_none(), "too early");
        assert_eq!(speeds.before(at(5)).map(|s| s.at), Some(at(0)));
        speeds.keep(at(5), HashMap::new());
        speeds.keep(at(16), HashMap::new());
        speeds.keep(at(32), HashMap::new());
        assert_eq!(speeds.samples.len(), 2);
        assert_eq!(speeds.before(at(33)).map(|s| s.at), Some(at(16)));
        assert!(speeds.before(at(500)).is_none(), "too old");
    }
}
