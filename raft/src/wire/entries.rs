//! The leader's connection for entries to one follower. It carries the messages of the gRPC call `Append` without
//! HTTP/2. For few requests at a time, HTTP/2 costs as much as appending the entries: further frames, windows, and one
//! more task on each side that every request has to wake.
//!
//! ```text
//! leader:   Opening, AppendRequest ...
//! follower: Opened, AppendResponse ...           each = length u32 (big-endian) | protobuf
//! ```
//!
//! The first byte is zero. HTTP/2 and TLS begin with other bytes, so all of them can use one port.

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
    /// Opens a connection.
    ///
    /// # Errors
    /// The follower does not listen, refuses, or is silent.
    pub async fn open(
        net: &Net,
        addr: &str,
        call: &Call,
        tcp_timeout: Duration,
    ) -> Result<Self, Status> {
        let failed = |error: std::io::Error| Status::unavailable(format!("{addr}: {error}"));
        let connected = match net {
            Net::Tcp(secret) => {
                connect(
                    secret.as_ref(),
                    addr,
                    Purpose::Entries,
                    &call.set,
                    tcp_timeout,
                )
                .await
            }
            Net::Simulated(network) => network.connect(addr).await.map(PeerStream::Simulated),
        };
        let stream = connected.and_then(PeerStream::impatient).map_err(failed)?;
        let (answers, mut requests) = tokio::io::split(stream);
        let mut answers = Reader::new(answers, SHORT_MESSAGE);
        let opening = pb::Opening {
            set: call.set.clone(),
            cluster_id: call.cluster_id.clone(),
            from: call.from,
            to: call.to,
            about: Some(call.compatibility.message()),
        };
        send(&mut requests, framed(&opening))
            .await
            .map_err(failed)?;
        let opened = answers.next::<pb::Opened>().await?;
        let opened = opened.ok_or_else(|| Status::unavailable("the connection ended"))?;
        if opened.code != 0 {
            return Err(Status::new(Code::from(opened.code), opened.refused));
        }
        Ok(Self {
            about: Compatibility::told(opened.about),
            answers,
            requests,
        })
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
