//! The follower's side of a connection for entries (`wire/entries.rs`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use raftmq_proto::raft as pb;
use tokio::io::{AsyncWriteExt, ReadHalf, WriteHalf};
use tonic::Status;

use crate::environment::peer_secret::HANDSHAKE;
use crate::environment::peer_stream::PeerStream;
use crate::service::peer_server::PeerService;
use crate::service::replication::replicate;
use crate::shared::Shared;
use crate::wire::dial::MAX_MESSAGE;
use crate::wire::framing::{Reader, SHORT_MESSAGE, framed, send};

/// A follower gives up a connection after so long without an answer to a request that it has received.
const SILENCE: Duration = Duration::from_secs(300);

type Requests = Reader<ReadHalf<PeerStream>>;
type Answers = WriteHalf<PeerStream>;

/// Gives a connection of a leader to its set, which serves it until one of them ends. `find` returns the set
/// with a name.
pub async fn serve(stream: PeerStream, find: impl FnOnce(&str) -> Result<PeerService, Status>) {
    let Ok(stream) = stream.impatient() else {
        return;
    };
    let (requests, mut answers) = tokio::io::split(stream);
    let mut requests = Reader::new(requests, SHORT_MESSAGE);
    let opening = tokio::time::timeout(HANDSHAKE, requests.next::<pb::Opening>()).await;
    let Ok(Ok(Some(opening))) = opening else {
        return;
    };
    let found = find(&opening.set).and_then(|service| Ok((service.shared()?, service)));
    match found {
        Ok((shared, service)) => {
            let ends_with = shared.clone();
            let replication = replicate_over((requests, answers), service, shared, opening);
            ends_with.tasks.spawn(replication);
        }
        Err(status) => {
            let answer = opened(Some(&status), pb::About::default());
            let _ = send(&mut answers, framed(&answer)).await;
        }
    }
}

fn opened(refused: Option<&Status>, about: pb::About) -> pb::Opened {
    pb::Opened {
        code: refused.map_or(0, |status| status.code() as i32),
        refused: refused.map_or_else(String::new, |status| status.message().to_owned()),
        about: Some(about),
    }
}

async fn replicate_over(
    (mut requests, mut answers): (Requests, Answers),
    service: PeerService,
    shared: Arc<Shared>,
    opening: pb::Opening,
) {
    let core = service.open_entries(&shared, opening);
    let answer = opened(core.as_ref().err(), shared.compatibility.message());
    let told = send(&mut answers, framed(&answer)).await;
    let (Ok(raft), Ok(())) = (core, told) else {
        return;
    };
    requests.most = MAX_MESSAGE;
    let (came, mut answered) = (Arc::new(AtomicU64::new(0)), 0);
    let state = (requests, came.clone());
    let requests = futures_util::stream::unfold(state, |(mut requests, came)| async move {
        let request = requests.next().await.transpose()?;
        came.fetch_add(1, Ordering::Relaxed);
        Some((request, (requests, came)))
    });
    let mut results = replicate(&shared, &raft, requests);
    drop(shared);
    loop {
        let result = match tokio::time::timeout(SILENCE, results.next()).await {
            Ok(Some(Ok(result))) => result,
            Ok(_) => break,
            // Every request is answered.
            Err(_) if came.load(Ordering::Relaxed) == answered => continue,
            // The disk hangs. The leader has opened another connection by now, and nothing else would end this one.
            Err(_) => return,
        };
        answered += 1;
        if send(&mut answers, framed(&result)).await.is_err() {
            return;
        }
    }
    // Then the leader closes its side, and the reading half ends.
    let _ = answers.shutdown().await;
}
