//! Reading responses.

use raftmq_remoting::codes::response;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::header::Header;
use raftmq_remoting::json;
use raftmq_remoting::message::StoredRecord;
use serde::de::DeserializeOwned;

pub trait ResponseExt {
    /// Asserts the response code, and shows the remark if it is another one.
    fn assert_code(&self, code: i32);

    #[track_caller]
    fn assert_ok(&self) {
        self.assert_code(response::SUCCESS);
    }

    /// Asserts the response code and the whole remark.
    fn assert_is(&self, code: i32, remark: &str);

    fn assert_remark_has(&self, part: &str);

    fn json<T: DeserializeOwned>(&self) -> T;

    /// The bodies of its messages.
    fn bodies(&self) -> Vec<String>;
}

impl ResponseExt for RemotingCommand {
    #[track_caller]
    fn assert_code(&self, code: i32) {
        assert_eq!(self.code, code, "{}", remark(self));
    }

    #[track_caller]
    fn assert_is(&self, code: i32, expected: &str) {
        assert_eq!((self.code, remark(self)), (code, expected));
    }

    #[track_caller]
    fn assert_remark_has(&self, part: &str) {
        assert!(remark(self).contains(part), "no {part:?} in {self:?}");
    }

    #[track_caller]
    fn json<T: DeserializeOwned>(&self) -> T {
        json::from_slice(&self.body.to_bytes()).expect("a JSON body")
    }

    fn bodies(&self) -> Vec<String> {
        records(self).into_iter().map(|one| one.body).collect()
    }
}

#[derive(Debug, PartialEq)]
pub struct Message {
    pub topic: String,
    pub queue_id: i32,
    pub queue_offset: i64,
    pub physical_offset: i64,
    pub reconsume_times: i32,
    pub flag: i32,
    pub born_timestamp: i64,
    pub body: String,
    pub properties: Vec<(String, String)>,
}

impl Message {
    pub fn property(&self, name: &str) -> Option<&str> {
        self.properties
            .iter()
            .find(|(k, _)| k == name)
            .map(|(_, v)| v.as_str())
    }
}

/// The records of a pull answer.
pub fn records(answer: &RemotingCommand) -> Vec<Message> {
    let bytes = answer.body.to_bytes();
    StoredRecord::all(&bytes)
        .map(|record| {
            let r = record.expect("a whole record");
            assert!(r.body_crc_ok());
            Message {
                topic: r.topic().to_owned(),
                queue_id: r.queue_id(),
                queue_offset: r.queue_offset(),
                physical_offset: r.physical_offset(),
                reconsume_times: r.reconsume_times(),
                flag: r.flag(),
                born_timestamp: r.born_timestamp(),
                body: String::from_utf8_lossy(r.body()).into_owned(),
                properties: raftmq_remoting::message::properties::iter(r.properties())
                    .map(|(k, v)| (k.to_owned(), v.to_owned()))
                    .collect(),
            }
        })
        .collect()
}

pub fn header<H: Header>(answer: &RemotingCommand) -> H {
    answer
        .header()
        .unwrap_or_else(|e| panic!("{e}: {answer:?}"))
}

pub fn remark(answer: &RemotingCommand) -> &str {
    answer.remark.as_deref().unwrap_or_default()
}

pub fn text(answer: &RemotingCommand) -> String {
    String::from_utf8_lossy(&answer.body.to_bytes()).into_owned()
}
