//! The requests behind each row of the table.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raftmq_remoting::codes::request;
use tokio::time::Instant;

use crate::harness::{Client, Pull, ResponseExt, Send, got, offset_commit, pop};
use crate::produce::batches::{batch, item};
use crate::transactions::{end, half, send_half};

/// Consumers of a busy group, and queues of its topic.
pub const CONSUMERS: usize = 16;
/// Messages in each such queue: more than a test consumes.
const BACKLOG: usize = 100;

/// Creates the topics and groups, with a backlog and an offset in every queue.
pub async fn prepare(client: &Client) {
    let count = CONSUMERS.to_string();
    let queues = [("readQueueNums", &*count), ("writeQueueNums", &*count)];
    client.create_group("G").await;
    client.create_group("CG").await;
    client.put_topic("Sent", &[]).await;
    let window = [("attributes", "+duplicate.window=600")];
    client.put_topic("Unique", &window).await;
    for topic in ["T", "Ordered"] {
        client.put_topic(topic, &queues).await;
        let fill = async |queue: usize| {
            let messages = batch(topic, item(b"body", b"").repeat(BACKLOG));
            client.invoke_ok(messages.queue(queue)).await;
            let mut commit = offset_commit("G", topic, 0);
            commit.ext.set_display("queueId", queue);
            client.invoke_ok(commit).await;
        };
        futures_util::future::join_all((0..CONSUMERS).map(fill)).await;
    }
}

async fn timed<T>(request: impl Future<Output = T>) -> (Duration, T) {
    let began = Instant::now();
    let response = request.await;
    (began.elapsed(), response)
}

/// Runs an operation as its `nth` client. Returns its time, without that of the requests before and after it.
pub async fn run(operation: &str, client: &Client, nth: usize) -> Duration {
    static NEXT_ID: AtomicU64 = AtomicU64::new(0);
    let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
    let unique = Send::to("Unique").properties(&[("UNIQ_KEY", &format!("{id:032X}"))]);
    let request = match operation {
        "send" => Send::to("Sent").command(),
        "send, `WAIT=false`" => Send::to("Sent").properties(&[("WAIT", "false")]).command(),
        "batch" => batch("Sent", item(b"body", b"").repeat(8)).command(),
        "new send, `duplicate.window`" => unique.command(),
        "repeated send" => {
            let first = client.store(&unique).await;
            let (time, repeat) = timed(client.store(&unique)).await;
            assert_eq!(repeat.msg_id, first.msg_id);
            return time;
        }
        "pull" => Pull::of("T").command(),
        "offset commit" => offset_commit("CG", "T", id % BACKLOG as u64),
        "pop" => return consume(client, &[]).await.0,
        "acknowledgement" => return consume(client, &[]).await.1,
        "ordered pop" => {
            let queue = nth.to_string();
            let fields = [("topic", "Ordered"), ("order", "true"), ("queueId", &queue)];
            return consume(client, &fields).await.0;
        }
        "half message" => half("Sent", "body").command(),
        "transaction commit" => {
            let position = send_half(client, &half("Sent", "body")).await;
            let (time, response) = timed(end(client, position, "8")).await;
            response.assert_ok();
            return time;
        }
        other => panic!("the table has an unknown operation: {other}"),
    };
    timed(client.invoke_ok(request)).await.0
}

/// The times of a pop and of its acknowledgement.
async fn consume(client: &Client, fields: &[(&str, &str)]) -> (Duration, Duration) {
    let fields = [fields, &[("maxMsgNums", "1"), ("pollTime", "600000")]].concat();
    let (pop_time, response) = timed(client.invoke_ok(pop(&fields))).await;
    let ack = got(&response)[0].request(request::ACK_MESSAGE, &[]);
    (pop_time, timed(client.invoke_ok(ack)).await.0)
}
