//! Counters for `/metrics`, with RocketMQ's names and labels. They exist only with `metricsExporterType=PROM`.
//!
//! The recorders belong to this broker, because a process may hold several.

use std::fmt::Write;
use std::time::Duration;

use metrics::with_local_recorder;
use metrics_exporter_prometheus::formatting::sanitize_label_value;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusRecorder};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::message::{NewMessage, properties as prop};

use crate::config::{Config, MetricsExporter};
use crate::names;

use super::explained::describe;
use super::latency::{BOUNDS, Latency};
use super::series::{Family, Series, header};

/// RocketMQ's labels of the metrics of the store.
pub const STORAGE_LABELS: [(&str, &str); 2] =
    [("storage_type", "local"), ("storage_medium", "disk")];

const TOPIC: &str = "topic";
const GROUP: &str = "consumer_group";

const STORED: Family = Family {
    labels: &[TOPIC, "message_type"],
    count: Some("rocketmq_messages_in_total"),
    sum: Some("rocketmq_throughput_in_total"),
    histogram: Some((
        "rocketmq_message_size",
        &[1 << 10, 4 << 10, 512 << 10, 1 << 20, 2 << 20, 4 << 20],
    )),
};
const CONSUMED: Family = Family {
    sum: Some("rocketmq_throughput_out_total"),
    ..Family::counter("rocketmq_messages_out_total", &[TOPIC, GROUP, "is_retry"])
};
const DEAD_LETTERS: Family =
    Family::counter("rocketmq_send_to_dlq_messages_total", &[TOPIC, GROUP]);
const REVIVED: Family = Family::counter(
    "rocketmq_pop_revive_retry_messages_total",
    &[TOPIC, GROUP, "put_status"],
);
const TIMER_LABELS: &[&str] = &[TOPIC, STORAGE_LABELS[0].0, STORAGE_LABELS[1].0];
const DELAYED: Family = Family {
    histogram: Some((
        "rocketmq_delay_message_latency_seconds",
        &[60, 600, 3_600, 43_200, 86_400, 259_200],
    )),
    ..Family::counter("rocketmq_timer_enqueue_total", TIMER_LABELS)
};
const DELIVERED: Family = Family::counter("rocketmq_timer_dequeue_total", TIMER_LABELS);
const COMMITS: Family = Family {
    // RocketMQ's values and bounds are seconds, in spite of the name.
    histogram: Some((
        "rocketmq_finish_message_latency_milliseconds",
        &[5, 60, 600, 3_600, 43_200, 86_400],
    )),
    ..Family::counter("rocketmq_commit_messages_total", &[TOPIC])
};
const ROLLBACKS: Family = Family::counter("rocketmq_rollback_messages_total", &[TOPIC]);
const REQUESTS: Family = Family::histogram(
    "rocketmq_rpc_latency_milliseconds",
    &[
        "protocol_type",
        "request_code",
        "response_code",
        "result",
        "is_long_polling",
    ],
    &[1, 3, 5, 7, 10, 100, 1_000, 2_000, 3_000],
);
const CREATION_BOUNDS: &[u64] = &[10, 100, 1_000, 3_000, 5_000];
const TOPIC_CREATIONS: Family = Family::histogram(
    "rocketmq_topic_create_execution_time_milliseconds",
    &["invocation_status", "is_system"],
    CREATION_BOUNDS,
);
const GROUP_CREATIONS: Family = Family::histogram(
    "rocketmq_consumer_group_create_execution_time_milliseconds",
    &["invocation_status"],
    CREATION_BOUNDS,
);

/// The facts about a send that are counted when it is stored.
#[derive(Clone, Copy)]
pub struct CountedSend {
    message_type: &'static str,
    bytes: u64,
    delay_s: u64,
}

impl CountedSend {
    /// `messages` are about to be stored at `now_ms`. The messages of a batch have one type.
    pub fn of(messages: &[NewMessage], now_ms: i64) -> Self {
        let first = messages.first();
        let property = |name| prop::get(&first?.properties, name);
        let message_type = match first.map_or("", |first| first.topic.as_str()) {
            names::HALF_TOPIC => "transaction",
            names::TIMER_TOPIC | names::SCHEDULE_TOPIC => "delay",
            _ if property(prop::SHARDING_KEY).is_some() => "fifo",
            _ if property(prop::PRIORITY).is_some() => "priority",
            _ => "normal",
        };
        let due = (message_type == "delay").then(|| property(prop::TIMER_OUT_MS)?.parse().ok());
        let delay_ms = due.flatten().unwrap_or(now_ms).saturating_sub(now_ms);
        Self {
            message_type,
            bytes: messages.iter().map(|one| one.encoded_len() as u64).sum(),
            delay_s: delay_ms.max(0) as u64 / 1_000,
        }
    }
}

/// See the module's text.
pub struct Exporter {
    recorder: PrometheusRecorder,
    config: Config,
    stored: Series,
    consumed: Series,
    dead_letters: Series,
    revived: Series,
    delayed: Series,
    delivered: Series,
    commits: Series,
    rollbacks: Series,
    requests: Series,
    topic_creations: Series,
    group_creations: Series,
    /// One scrape at a time.
    pub scraping: std::sync::Arc<tokio::sync::Mutex<()>>,
}

impl Exporter {
    /// `None` unless `metricsExporterType=PROM`.
    pub fn new(config: &Config) -> Option<Self> {
        (config.metrics_exporter == MetricsExporter::Prom).then(|| Self {
            recorder: recorder(config),
            config: config.clone(),
            stored: STORED.into(),
            consumed: CONSUMED.into(),
            dead_letters: DEAD_LETTERS.into(),
            revived: REVIVED.into(),
            delayed: DELAYED.into(),
            delivered: DELIVERED.into(),
            commits: COMMITS.into(),
            rollbacks: ROLLBACKS.into(),
            requests: REQUESTS.into(),
            topic_creations: TOPIC_CREATIONS.into(),
            group_creations: GROUP_CREATIONS.into(),
            scraping: Default::default(),
        })
    }

    /// Runs `make`. The counters that it creates are exported.
    pub fn register<T>(&self, make: impl FnOnce() -> T) -> T {
        with_local_recorder(&self.recorder, make)
    }

    /// Messages of clients that were stored.
    pub fn stored(&self, topic: &str, messages: u64, send: CountedSend) {
        let labels = [topic, send.message_type];
        self.stored.add(&labels, messages, send.bytes);
        if send.message_type == "delay" {
            self.delayed.add(&timer_labels(topic), 1, send.delay_s);
        }
    }

    /// Messages that were sent to consumers. `is_retry`: they come from a retry topic.
    pub fn consumed(&self, topic: &str, group: &str, is_retry: bool, messages: u64, bytes: u64) {
        let labels = [topic, group, bool_label(is_retry)];
        self.consumed.add(&labels, messages, bytes);
    }

    /// Messages that became dead letters. A count of 0 creates the series, so that `increase()` sees the first one.
    pub fn dead_letters(&self, topic: &str, group: &str, messages: u64) {
        self.dead_letters.add(&[topic, group], messages, 0);
    }

    /// Popped messages that were stored again.
    pub fn revived(&self, topic: &str, group: &str, messages: u64) {
        self.revived.add(&[topic, group, "PUT_OK"], messages, 0);
    }

    /// A delayed message was delivered.
    pub fn delivered(&self, topic: &str) {
        self.delivered.add(&timer_labels(topic), 1, 0);
    }

    /// A transaction has ended, so long after its message was born.
    pub fn transaction_ended(&self, topic: &str, is_commit: bool, age_ms: i64) {
        match is_commit {
            true => self.commits.add(&[topic], 1, age_ms.max(0) as u64 / 1_000),
            false => self.rollbacks.add(&[topic], 1, 0),
        }
    }

    /// A client's request got a response with this code. `was_held`: it has waited for messages.
    pub fn responded(&self, cmd: &RemotingCommand, code: i32, was_held: bool, took: Duration) {
        let ms = took.as_millis() as u64;
        let name = |name: Option<&str>| name.unwrap_or("other").to_ascii_lowercase();
        let labels = [
            "remoting",
            &name(request::name(cmd.code)),
            &name(response::name(code)),
            if cmd.is_oneway() { "oneway" } else { "success" },
            bool_label(was_held),
        ];
        self.requests.add(&labels, 1, ms);
        let status = match code {
            response::SUCCESS => "success",
            _ => "failure",
        };
        match cmd.code {
            request::UPDATE_AND_CREATE_TOPIC | request::UPDATE_AND_CREATE_TOPIC_LIST => {
                let topic = cmd.ext.get(TOPIC).unwrap_or_default();
                let is_system = bool_label(names::is_system_topic(&self.config, topic));
                self.topic_creations.add(&[status, is_system], 1, ms);
            }
            request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP
            | request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST => {
                self.group_creations.add(&[status], 1, ms);
            }
            _ => {}
        }
    }

    /// All series, each with whether RocketMQ adds the label `is_system` for its topic and group.
    fn all(&self) -> [(&Series, bool); 11] {
        [
            (&self.stored, true),
            (&self.consumed, true),
            (&self.dead_letters, true),
            (&self.revived, false),
            (&self.delayed, false),
            (&self.delivered, false),
            (&self.commits, false),
            (&self.rollbacks, false),
            (&self.requests, false),
            (&self.topic_creations, false),
            (&self.group_creations, false),
        ]
    }

    /// Removes the series of deleted topics and groups. `topic` and `group` say which of them exist.
    pub fn forget(&self, topic: impl Fn(&str) -> bool, group: impl Fn(&str) -> bool) {
        for (series, _) in self.all() {
            series.retain(|label, value| match label {
                TOPIC => topic(value),
                GROUP => group(value),
                _ => true,
            });
        }
    }

    /// All counters in Prometheus' text format.
    pub fn render(&self) -> String {
        let mut text = self.recorder.handle().render();
        let common = common_label_text(&self.config);
        let is_system = |(label, value): &(&str, &str)| match *label {
            TOPIC => names::is_system_topic(&self.config, value),
            GROUP => names::is_system_group(value),
            _ => false,
        };
        for (series, has_is_system) in self.all() {
            series.render(&mut text, |labels| {
                let system = ("is_system", bool_label(labels.iter().any(is_system)));
                let system = (has_is_system && !labels.is_empty()).then_some(system);
                let mut all = common.clone();
                for (name, value) in labels.iter().copied().chain(system) {
                    let _ = write!(all, ",{name}=\"{}\"", sanitize_label_value(value));
                }
                all
            });
        }
        text
    }
}

fn bool_label(value: bool) -> &'static str {
    if value { "true" } else { "false" }
}

fn timer_labels(topic: &str) -> [&str; 3] {
    [topic, STORAGE_LABELS[0].1, STORAGE_LABELS[1].1]
}

/// The labels of every metric: RocketMQ's labels, in which a set is one node, and the address of the replica.
fn labels_of_all(config: &Config) -> [(&'static str, String); 4] {
    [
        ("cluster", config.cluster.clone()),
        ("node_type", "broker".to_owned()),
        ("node_id", config.name.clone()),
        ("replica", config.told(config.listen_port)),
    ]
}

fn common_label_text(config: &Config) -> String {
    let text =
        |(name, value): (&str, String)| format!("{name}=\"{}\"", sanitize_label_value(&value));
    labels_of_all(config).map(text).join(",")
}

/// A recorder for one broker's metrics.
pub fn recorder(config: &Config) -> PrometheusRecorder {
    let labels = labels_of_all(config).into_iter();
    let builder = labels.fold(PrometheusBuilder::new(), |builder, (name, value)| {
        builder.add_global_label(name, value)
    });
    let recorder = builder.build_recorder();
    describe(&recorder);
    recorder
}

/// Times as a histogram, from the classes in which they are counted.
pub fn histogram(config: &Config, name: &str, times: &Latency) -> String {
    let (below, count, sum) = times.histogram();
    let labels = common_label_text(config);
    let mut text = String::new();
    header(&mut text, name, "histogram");
    let bounds = BOUNDS.map(|ms| (ms as f64 / 1000.0).to_string());
    let all = bounds.iter().map(String::as_str).zip(below);
    for (bound, count) in all.chain([("+Inf", count)]) {
        text += &format!("{name}_bucket{{{labels},le=\"{bound}\"}} {count}\n");
    }
    text + &format!("{name}_sum{{{labels}}} {sum}\n{name}_count{{{labels}}} {count}\n\n")
}

/// Gauges by topic and group in Prometheus' text format. The recorder would build and escape the labels again for each gauge, which
/// takes too long with thousands of groups. A row has topic, group and `is_retry`, and a value for each name.
pub fn consumer_gauges<'a, const N: usize>(
    config: &Config,
    names: [&str; N],
    rows: impl Iterator<Item = ((&'a str, &'a str, bool), [i64; N])>,
) -> String {
    let common = common_label_text(config);
    let mut texts = names.map(|_| String::new());
    for ((topic, group, is_retry), values) in rows {
        let is_system = names::is_system_topic(config, topic) || names::is_system_group(group);
        let [topic, group] = [topic, group].map(sanitize_label_value);
        let labels = format!(
            r#"{common},{TOPIC}="{topic}",{GROUP}="{group}",is_retry="{is_retry}",is_system="{is_system}""#
        );
        for ((text, name), value) in texts.iter_mut().zip(names).zip(values) {
            if text.is_empty() {
                header(text, name, "gauge");
            }
            let _ = writeln!(text, "{name}{{{labels}}} {value}");
        }
    }
    texts.concat()
}
