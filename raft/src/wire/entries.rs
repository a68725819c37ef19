//! The leader's connection for entries to one follower. It carries the messages of the gRPC call `Append` without
//! HTTP/2. For few requests at a time, HTTP/2 costs as much as appending the entries: further frames, windows, and one
//! more task on each side that every request has to wake. Replicas with an older program support only gRPC: they
//! get the same messages by `Append`.
//!
//! ```text
//! leader:   Opening, AppendRequest ...
//! follower: Opened, AppendResponse ...           each = length u32 (big-endian) | protobuf
//! ```
//!
//! The first byte is zero. HTTP/2 and TLS begin with other bytes, so all of them can use one port.

use std::io::ErrorKind;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use raftmq_proto::raft as pb;
use tokio::io::{AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::task::JoinSet;
use tonic::{Code, Status};

use crate::environment::Net;
use crate::environment::peer_secret::connect;
use crate::environment::peer_stream::{PeerStream, Purpose};
use crate::wire::Call;
use crate::wire::compatibility::Compatibility;
use crate::wire::framing::{Pieces, Reader, SHORT_MESSAGE, framed, send};

/// A connection for entries to one follower.
pub struct Connection {
    /// The log's format and the program of the follower.
    pub about: Compatibility,
    answers: Reader<ReadHalf<PeerStream>>,
    requests: WriteHalf<PeerStream>,
}

impl Connection {
    /// Opens a connection. `None`: the follower has an older program, or does not listen.
    ///
    /// # Errors
    /// The follower refuses, or is silent.
    pub async fn open(
        net: &Net,
        addr: &str,
        call: &Call,
        tcp_timeout: Duration,
    ) -> Result<Option<Self>, Status> {
        let connected = match net {
            Net::Tcp(secret) => {
                match connect(
                    secret.as_ref(),
                    addr,
                    Purpose::Entries,
                    &call.set,
                    tcp_timeout,
                )
                .await
                {
                    // No sign of an older program, and the stream would stay with the slower gRPC.
                    Err(error) if error.kind() == ErrorKind::TimedOut => {
                        return Err(Status::deadline_exceeded(format!("{addr}: {error}")));
                    }
                    connected => connected,
                }
            }
            Net::Simulated(network) => network.connect(addr).await.map(PeerStream::Simulated),
        };
        let Ok(stream) = connected.and_then(PeerStream::impatient) else {
            return Ok(None);
        };
        let (answers, mut requests) = tokio::io::split(stream);
        let mut answers = Reader::new(answers, SHORT_MESSAGE);
        let opening = pb::Opening {
            set: call.set.clone(),
            cluster_id: call.cluster_id.clone(),
            from: call.from,
            to: call.to,
            about: Some(call.compatibility.message()),
        };
        if send(&mut requests, framed(&opening)).await.is_err() {
            return Ok(None);
        }
        let Ok(Some(opened)) = answers.next::<pb::Opened>().await else {
            return Ok(None);
        };
        match opened.about {
            // The first answer of an older program is another message.
            None => Ok(None),
            Some(_) if opened.code != 0 => {
                Err(Status::new(Code::from(opened.code), opened.refused))
            }
            about => Ok(Some(Self {
                about: Compatibility::told(about),
                answers,
                requests,
            })),
        }
    }

    /// Sends requests. The answers come in the same order. Sending ends when the answers are dropped.
    pub fn exchange(
        self,
        requests: impl Stream<Item = pb::AppendRequest> + Send + 'static,
    ) -> impl Stream<Item = Result<pb::AppendResponse, Status>> + Send {
        let mut to = self.requests;
        let mut sending = JoinSet::new();
        sending.spawn(async move {
            let mut requests = std::pin::pin!(requests);
            while let Some(request) = requests.next().await {
                send(&mut to, Pieces::of(request)).await?;
            }
            to.shutdown().await
        });
        let state = (self.answers, sending);
        futures_util::stream::unfold(state, |(mut answers, mut sending)| async move {
            let answer = match answers.next().await {
                Ok(None) => match sending.try_join_next() {
                    // All requests are sent and answered.
                    Some(Ok(Ok(()))) => return None,
                    _ => Err(Status::unavailable("the connection ended")),
                },
                answer => answer.transpose()?,
            };
            Some((answer, (answers, sending)))
        })
    }
}
