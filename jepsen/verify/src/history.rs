//! Records what happened in a run: operations of clients, and faults, in the order of one clock. The file has one JSON
//! object a line.

use std::io::{BufWriter, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// At ten thousand operations a second this buffer is written every few milliseconds.
const BUFFER: usize = 64 * 1024;

/// The start of an operation, or its outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EventKind {
    /// The operation starts.
    Invoke,
    /// It took effect.
    Ok,
    /// It certainly took no effect.
    Fail,
    /// It may have taken effect, or may still do so.
    Info,
}

/// A client's number, or the nemesis.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Process {
    /// One client thread. It does one operation at a time. After an unknown outcome it gets a new number.
    Client(u32),
    Nemesis(NemesisName),
}

/// Written as `"nemesis"`, as in Jepsen's histories.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NemesisName {
    Nemesis,
}

/// One line of a history.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Event<V> {
    /// Nanoseconds since the run began.
    pub time: u64,
    pub process: Process,
    #[serde(rename = "type")]
    pub kind: EventKind,
    /// The operation or fault: `send`, `poll`, `kill:leader`.
    pub f: String,
    pub value: V,
}

/// An event to write.
#[derive(Serialize)]
struct Written<'a, V> {
    time: u64,
    process: Process,
    #[serde(rename = "type")]
    kind: EventKind,
    f: &'a str,
    value: V,
}

/// Takes events from all tasks of a run and writes them.
pub struct HistoryRecorder {
    began: Instant,
    /// Clients write nothing before this time, nanoseconds since the run began.
    paused_until: AtomicU64,
    /// Acknowledged writes so far.
    acknowledged: AtomicU64,
    out: Mutex<Out>,
}

/// Operations that write.
const WRITES: [&str; 6] = ["send", "commit", "send-back", "half", "end", "recall"];

struct Out {
    file: BufWriter<Box<dyn Write + Send>>,
    /// The first write error. The history has a gap then.
    failed: Option<String>,
}

impl HistoryRecorder {
    /// Begins a history now.
    pub fn new(out: Box<dyn Write + Send>) -> Self {
        Self::since(Instant::now(), out)
    }

    /// Begins a history whose times count from `began`, so that several can share one clock.
    pub fn since(began: Instant, out: Box<dyn Write + Send>) -> Self {
        Self {
            began,
            paused_until: AtomicU64::new(0),
            acknowledged: AtomicU64::new(0),
            out: Mutex::new(Out {
                file: BufWriter::with_capacity(BUFFER, out),
                failed: None,
            }),
        }
    }

    /// Nanoseconds since the run began.
    pub fn now(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Asks the clients to write nothing for this time.
    pub fn pause_writes(&self, time: Duration) {
        let time = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let until = self.now().saturating_add(time);
        self.paused_until.store(until, Ordering::Release);
    }

    /// Whether clients should write nothing now.
    pub fn writes_are_paused(&self) -> bool {
        self.now() < self.paused_until.load(Ordering::Acquire)
    }

    /// Acknowledged writes of clients so far.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Acquire)
    }

    /// Records the start or end of a fault. `targets` are replicas.
    pub fn nemesis(&self, kind: EventKind, f: &str, targets: &[usize], detail: &str) {
        let value = serde_json::json!({"targets": targets, "detail": detail});
        self.note(Process::Nemesis(NemesisName::Nemesis), kind, f, value);
    }

    /// Records an event now.
    pub fn note(&self, process: Process, kind: EventKind, f: &str, value: impl Serialize) {
        if kind == EventKind::Ok && WRITES.contains(&f) {
            self.acknowledged.fetch_add(1, Ordering::AcqRel);
        }
        let mut out = self.out.lock();
        // The lock is held when the time is read, so events are written in their order.
        let event = Written {
            time: self.now(),
            process,
            kind,
            f,
            value,
        };
        let written = serde_json::to_writer(&mut out.file, &event)
            .map_err(Into::into)
            .and_then(|()| out.file.write_all(b"\n"));
        if let Err(error) = written {
            out.failed.get_or_insert(error.to_string());
        }
    }

    /// Writes the buffer to the file.
    ///
    /// # Errors
    /// This event or an earlier one could not be written.
    pub fn flush(&self) -> std::io::Result<()> {
        let mut out = self.out.lock();
        out.file.flush()?;
        match &out.failed {
            Some(why) => Err(std::io::Error::other(why.clone())),
            None => Ok(()),
        }
    }
}
