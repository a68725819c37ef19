//! Requests with usual values in all fields that a test does not set.

use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;

pub fn command(code: i32, ext: &[(&str, &str)]) -> RemotingCommand {
    ext.iter()
        .fold(RemotingCommand::request(code), |command, (k, v)| {
            command.with_ext(k, v)
        })
}

/// A send: to queue 0, without properties.
#[derive(Clone)]
pub struct Send {
    ext: Vec<(&'static str, String)>,
    body: Vec<u8>,
    code: i32,
}

impl Send {
    pub fn to(topic: &str) -> Self {
        let ext = [
            ("a", "PG"),
            ("b", topic),
            ("c", "TBW102"),
            ("d", "4"),
            ("e", "0"),
            ("f", "0"),
            ("g", "1700000000000"),
            ("h", "7"),
            ("i", ""),
            ("j", "0"),
            ("k", "false"),
            ("m", "false"),
        ];
        let ext = ext.into_iter().map(|(k, v)| (k, v.to_owned())).collect();
        Self {
            ext,
            body: b"body".to_vec(),
            code: request::SEND_MESSAGE_V2,
        }
    }

    /// Sets a header field by its name on the wire.
    pub fn with(mut self, field: &'static str, value: impl ToString) -> Self {
        self.ext.retain(|(k, _)| *k != field);
        self.ext.push((field, value.to_string()));
        self
    }

    pub fn without_topic(mut self) -> Self {
        self.ext.retain(|(k, _)| *k != "b");
        self
    }

    pub fn producer_group(self, group: &str) -> Self {
        self.with("a", group)
    }

    pub fn topic(self, topic: &str) -> Self {
        self.with("b", topic)
    }

    /// The topic whose settings a new topic inherits.
    pub fn template(self, topic: &str) -> Self {
        self.with("c", topic)
    }

    pub fn default_queues(self, count: i32) -> Self {
        self.with("d", count)
    }

    pub fn queue(self, id: impl ToString) -> Self {
        self.with("e", id)
    }

    pub fn sys_flag(self, flag: i32) -> Self {
        self.with("f", flag)
    }

    pub fn born(self, ms: i64) -> Self {
        self.with("g", ms)
    }

    pub fn flag(self, flag: i32) -> Self {
        self.with("h", flag)
    }

    pub fn raw_properties(self, text: &str) -> Self {
        self.with("i", text)
    }

    pub fn reconsume_times(self, count: impl ToString) -> Self {
        self.with("j", count)
    }

    pub fn max_reconsume_times(self, count: i32) -> Self {
        self.with("l", count)
    }

    pub fn batch(self, is_batch: bool) -> Self {
        self.with("m", is_batch)
    }

    pub fn properties(self, pairs: &[(&str, &str)]) -> Self {
        let text: String = pairs
            .iter()
            .map(|(k, v)| format!("{k}\u{1}{v}\u{2}"))
            .collect();
        self.raw_properties(&text)
    }

    pub fn body(mut self, body: impl Into<Vec<u8>>) -> Self {
        self.body = body.into();
        self
    }

    pub fn code(mut self, code: i32) -> Self {
        self.code = code;
        self
    }

    pub fn command(&self) -> RemotingCommand {
        let ext: Vec<(&str, &str)> = self.ext.iter().map(|(k, v)| (*k, v.as_str())).collect();
        command(self.code, &ext).with_body(self.body.clone())
    }
}

/// A pull: of queue 0, all tags, not held.
pub struct Pull {
    ext: Vec<(&'static str, String)>,
    code: i32,
}

impl Pull {
    pub fn of(topic: &str) -> Self {
        let ext = [
            ("consumerGroup", "CG"),
            ("topic", topic),
            ("queueId", "0"),
            ("queueOffset", "0"),
            ("maxMsgNums", "32"),
            ("sysFlag", "4"),
            ("commitOffset", "0"),
            ("suspendTimeoutMillis", "1000"),
            ("subscription", "*"),
            ("subVersion", "0"),
            ("expressionType", "TAG"),
        ];
        let ext = ext.into_iter().map(|(k, v)| (k, v.to_owned())).collect();
        Self {
            ext,
            code: request::PULL_MESSAGE,
        }
    }

    pub fn with(mut self, key: &'static str, value: &str) -> Self {
        self.ext.retain(|(k, _)| *k != key);
        self.ext.push((key, value.to_owned()));
        self
    }

    pub fn without(mut self, key: &str) -> Self {
        self.ext.retain(|(k, _)| *k != key);
        self
    }

    pub fn group(self, group: &str) -> Self {
        self.with("consumerGroup", group)
    }

    pub fn queue(self, id: impl ToString) -> Self {
        self.with("queueId", &id.to_string())
    }

    pub fn offset(self, offset: i64) -> Self {
        self.with("queueOffset", &offset.to_string())
    }

    /// Held for this long when nothing is found.
    pub fn held(self, millis: u64) -> Self {
        self.with("sysFlag", "6")
            .with("suspendTimeoutMillis", &millis.to_string())
    }

    pub fn code(mut self, code: i32) -> Self {
        self.code = code;
        self
    }

    pub fn command(&self) -> RemotingCommand {
        let ext: Vec<(&str, &str)> = self.ext.iter().map(|(k, v)| (*k, v.as_str())).collect();
        command(self.code, &ext)
    }
}

/// The fields of a request that creates a topic of four queues, with some of its own.
pub fn creation<'a>(topic: &'a str, changes: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    let mut ext = vec![
        ("topic", topic),
        ("defaultTopic", "TBW102"),
        ("readQueueNums", "4"),
        ("writeQueueNums", "4"),
        ("perm", "6"),
        ("topicFilterType", "SINGLE_TAG"),
        ("topicSysFlag", "0"),
        ("order", "false"),
    ];
    for (k, v) in changes {
        ext.retain(|(key, _)| key != k);
        ext.push((k, v));
    }
    ext
}

/// The commit of a group's offset in queue 0.
pub fn offset_commit(group: &str, topic: &str, offset: impl ToString) -> RemotingCommand {
    let fields = [("consumerGroup", group), ("topic", topic), ("queueId", "0")];
    command(request::UPDATE_CONSUMER_OFFSET, &fields).with_ext("commitOffset", offset.to_string())
}

/// A group returns the message at a position of the log for a retry. With a negative level it becomes a dead letter.
pub fn send_back(position: impl ToString, group: &str, level: &str) -> RemotingCommand {
    let fields = [("group", group), ("delayLevel", level)];
    command(request::CONSUMER_SEND_MSG_BACK, &fields).with_ext("offset", position.to_string())
}

macro_rules! into_command {
    ($($builder:ty),*) => {$(
        impl From<$builder> for RemotingCommand {
            fn from(builder: $builder) -> Self {
                builder.command()
            }
        }
    )*};
}

into_command!(Send, &Send, Pull, &Pull);
