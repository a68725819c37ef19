//! Connecting to the other broker's port for slaves, at the place where the copy ends.

use bytes::BytesMut;
use raftmq_store::Command;
use raftmq_store::java_log::Cutter;

use super::Attach;
use super::ha::{HaStream, Protocol};
use super::lost_end::{Compared, compare};
use super::source::{About, LogRange, Source};
use crate::set::blocking;

/// The part of the log that is compared at first, bytes. It grows as long as nothing in it is equal.
const COMPARED: u64 = 1 << 20;

/// Largest part that is compared, bytes.
const MAX_COMPARED: u64 = 256 << 20;

/// An open connection, and what came behind the compared part.
pub struct Connected {
    pub stream: HaStream,
    pub cutter: Cutter,
}

/// Asks the port for slaves for the log from a position on.
pub async fn open(source: &Source, about: &About, from: u64) -> Result<HaStream, String> {
    let addr = source.at_port(about.ha_port())?;
    let protocol = match about.is_on("enableControllerMode") {
        true => Protocol::Controller,
        false => Protocol::MasterSlave,
    };
    HaStream::open(&addr, protocol, from).await
}

/// Connects, and makes sure that the other log still has what was copied last.
pub async fn connect(
    attach: &Attach,
    term: u64,
    about: &About,
    log: LogRange,
) -> Result<Connected, String> {
    let set = &attach.set;
    let next = set.state().imported().map_or(0, |import| import.next);
    let broker = attach.source(&set.source().unwrap_or_default())?;
    if log.end == 0 {
        return Err("the other broker has no message yet".to_owned());
    }
    if next <= log.start {
        if next > 0 && next < log.start {
            tracing::error!(
                copied = next,
                begins = log.start,
                "the other broker has deleted messages before they were copied: they are missing here"
            );
        }
        let stream = open(&broker, about, log.start).await?;
        let cutter = Cutter::at(log.start);
        return Ok(Connected { stream, cutter });
    }
    // It can be shorter than before.
    let end = next.min(log.end);
    let mut length = COMPARED;
    loop {
        let begin = end.saturating_sub(length).max(log.start);
        let mut stream = open(&broker, about, begin).await?;
        let mut part = BytesMut::new();
        while begin + (part.len() as u64) < end {
            part.extend_from_slice(&stream.next().await?);
        }
        let more = part.split_off((end - begin) as usize);
        let replica = set.replica.clone();
        let compared = blocking(move || compare(&replica, begin, &part)).await;
        let compared = compared.ok_or("the broker stops")?;
        let (at, own_end) = match compared.map_err(|e| e.to_string())? {
            Compared::Equal { .. } if end == next => {
                let mut cutter = Cutter::at(next);
                cutter.feed(&more);
                return Ok(Connected { stream, cutter });
            }
            Compared::Equal { own_end } => (end, own_end),
            Compared::Differs { at, own_end } => (at, own_end),
        };
        match own_end {
            Some(own_end) => {
                rewind(attach, term, at, own_end).await?;
                return Err("the other broker had lost the end of its log".to_owned());
            }
            None if begin > log.start && length < MAX_COMPARED => length *= 8,
            None => {
                return Err(format!(
                    "the log of the other broker has none of the messages that were copied last, before position {end}: \
                     it is another broker, or it has lost a large part of its log. This set cannot follow it any more"
                ));
            }
        }
    }
}

/// Takes back what the other broker has lost.
async fn rewind(attach: &Attach, term: u64, source: u64, from: i64) -> Result<(), String> {
    let replica = attach.set.replica.clone();
    let queues = blocking(move || replica.queues_before(from)).await;
    let queues = queues.ok_or("the broker stops")?;
    let queues = queues.map_err(|e| e.to_string())?;
    tracing::error!(
        position = source,
        queues = queues.len(),
        "the other broker has lost the end of its log: what was copied from this position on is taken back, and the offsets \
         of consumers behind it"
    );
    let rewind = Command::RewindImport {
        source,
        from: from as u64,
        queues,
    };
    attach.propose(term, vec![rewind]).await.map(drop)
}
