//! The log of a server process.
//!
//! Lines go to stderr, or to a file in `logDir`. A full file is followed by a new one, and the oldest file is deleted. A thread of its own writes
//! the file, so logging never waits for the disk. If that thread falls behind, lines are dropped and counted. The last lines are also kept in
//! memory, where administrators get them without access to the machine.

use std::collections::VecDeque;
use std::fmt;
use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

use parking_lot::Mutex;
use tracing::level_filters::STATIC_MAX_LEVEL;
use tracing_subscriber::filter::{EnvFilter, LevelFilter};
use tracing_subscriber::fmt::writer::{BoxMakeWriter, MakeWriterExt};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, fmt as lines, reload};

use crate::log_values::{JsonLines, TextFields};

/// Bytes of a file.
const FILE_BYTES: u64 = 64 << 20;
/// Full files that are kept.
const OLD_FILES: usize = 9;
/// Lines that wait to be written.
const MAX_WAITING: usize = 16_384;

/// Bytes of the last lines that are kept in memory.
const RECENT_BYTES: usize = 256 << 10;

/// What is logged: a level, or levels for parts of the program, such as `warn,raftmq_raft=info`. Empty: the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogLevel(String);

impl FromStr for LogLevel {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // The filter would take an unknown word for a part of the program, and log nothing else.
        let known = |level: &str| {
            let found = level.parse::<LevelFilter>();
            !level.is_empty() && found.is_ok_and(|level| level <= STATIC_MAX_LEVEL)
        };
        let part = |part: &str| match part.split_once('=') {
            Some((name, level)) => !name.trim().is_empty() && known(level.trim()),
            None => known(part.trim()),
        };
        match text.is_empty() || text.split(',').all(part) {
            true => Ok(Self(text.to_owned())),
            false => Err(
                "error, warn or info, or parts of the program with one, as warn,raftmq_raft=info"
                    .to_owned(),
            ),
        }
    }
}

impl fmt::Display for LogLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The format of a line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    #[default]
    Text,
    /// One object for each line.
    Json,
}

impl FromStr for LogFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "text" => Ok(Self::Text),
            "json" => Ok(Self::Json),
            _ => Err("text or json".to_owned()),
        }
    }
}

impl fmt::Display for LogFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Text => "text",
            Self::Json => "json",
        })
    }
}

/// How a process logs.
pub struct Logs<'a> {
    /// Empty: stderr.
    pub dir: &'a str,
    /// Name of the file in `dir`.
    pub file: &'static str,
    pub format: LogFormat,
    pub level: &'a LogLevel,
    /// The level if neither `level` nor `RUST_LOG` has one.
    pub default_level: &'static str,
}

/// Keep it as long as the process logs. Dropping it writes the last lines.
#[must_use]
pub struct Logging(#[expect(dead_code, reason = "its end is what counts")] Option<Writer>);

/// The current level. It can change while the process runs.
static LEVEL: OnceLock<Level> = OnceLock::new();

struct Level {
    filter: reload::Handle<EnvFilter, Registry>,
    default: String,
}

/// Starts the log. Call it once in a process.
///
/// # Errors
/// The folder cannot be created or written.
pub fn start(logs: &Logs<'_>) -> io::Result<Logging> {
    let variable = std::env::var("RUST_LOG").ok();
    let variable = variable.filter(|text| !text.is_empty() && text.parse::<LogLevel>().is_ok());
    let default = variable.unwrap_or_else(|| logs.default_level.to_owned());
    let first = match logs.level.0.as_str() {
        "" => &default,
        level => level,
    };
    let (filter, handle) = reload::Layer::new(EnvFilter::new(first));
    let writer = match logs.dir {
        "" => None,
        dir => Some(Writer::new(Path::new(dir), logs.file)?),
    };
    let base = lines::layer().with_ansi(writer.is_none() && io::stderr().is_terminal());
    let base = base.with_writer(match &writer {
        None => BoxMakeWriter::new(io::stderr.and(Recent::lines)),
        Some(writer) => BoxMakeWriter::new(writer.lines().and(Recent::lines)),
    });
    let layer = match logs.format {
        LogFormat::Text => base.fmt_fields(TextFields).boxed(),
        LogFormat::Json => base.json().map_event_format(JsonLines).boxed(),
    };
    tracing_subscriber::registry()
        .with(filter)
        .with(layer)
        .init();
    let _ = LEVEL.set(Level {
        filter: handle,
        default,
    });
    Ok(Logging(writer))
}

/// Changes the level, if [`start`] was called.
pub fn set_level(level: &LogLevel) {
    let Some(known) = LEVEL.get() else {
        return;
    };
    let text = match level.0.as_str() {
        "" => &known.default,
        text => text,
    };
    // This fails only at the end of the process, when the log is closed.
    let _ = known.filter.reload(EnvFilter::new(text));
}

/// The last lines, oldest first.
pub fn recent() -> String {
    RECENT.lock().text()
}

static RECENT: Mutex<RecentLines> = Mutex::new(RecentLines {
    lines: VecDeque::new(),
    bytes: 0,
});

struct RecentLines {
    lines: VecDeque<Box<[u8]>>,
    bytes: usize,
}

impl RecentLines {
    fn add(&mut self, line: &[u8], most: usize) {
        self.lines.push_back(line.into());
        self.bytes += line.len();
        while self.bytes > most
            && let Some(oldest) = self.lines.pop_front()
        {
            self.bytes -= oldest.len();
        }
    }

    fn text(&self) -> String {
        let lines = self.lines.iter();
        lines.map(|line| String::from_utf8_lossy(line)).collect()
    }
}

/// Keeps a line in memory.
struct Recent;

impl Recent {
    fn lines() -> Self {
        Self
    }
}

impl Write for Recent {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        RECENT.lock().add(line, RECENT_BYTES);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The thread that writes the file.
struct Writer {
    lines: Option<SyncSender<Vec<u8>>>,
    thread: Option<JoinHandle<()>>,
}

impl Writer {
    fn new(dir: &Path, name: &str) -> io::Result<Self> {
        std::fs::create_dir_all(dir)?;
        let mut files = Files::open(dir.join(name))?;
        let (lines, wait) = sync_channel(MAX_WAITING);
        let write = move || files.write_all(&wait);
        let thread = std::thread::Builder::new().name("log".to_owned());
        Ok(Self {
            lines: Some(lines),
            thread: Some(thread.spawn(write)?),
        })
    }

    fn lines(&self) -> impl Fn() -> Line + 'static + use<> {
        let lines = self.lines.clone();
        move || Line(lines.clone())
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        // The channel stays open as long as any thread can log. An empty line ends the writing thread earlier.
        if let Some(lines) = self.lines.take() {
            let _ = lines.send(Vec::new());
        }
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Lines that were dropped because the writing thread was behind.
static DROPPED: AtomicU64 = AtomicU64::new(0);

/// Sends one line to the writing thread.
struct Line(Option<SyncSender<Vec<u8>>>);

impl Write for Line {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(lines) = &self.0
            && lines.try_send(line.to_vec()).is_err()
        {
            DROPPED.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// `broker.log`, and the older `broker.log.1`, `broker.log.2`, …
struct Files {
    path: PathBuf,
    file: File,
    bytes: u64,
    full: u64,
}

impl Files {
    fn open(path: PathBuf) -> io::Result<Self> {
        let file = OpenOptions::new().create(true).append(true).open(&path)?;
        let bytes = file.metadata()?.len();
        Ok(Self {
            path,
            file,
            bytes,
            full: FILE_BYTES,
        })
    }

    /// Writes lines until an empty one comes. A failing disk loses lines and does not stop the process.
    fn write_all(&mut self, lines: &Receiver<Vec<u8>>) {
        while let Ok(line) = lines.recv() {
            if line.is_empty() {
                break;
            }
            let dropped = DROPPED.swap(0, Ordering::Relaxed);
            if dropped > 0 {
                let _ = self.write(format!("{dropped} lines are missing here\n").as_bytes());
            }
            let _ = self.write(&line);
        }
    }

    fn write(&mut self, line: &[u8]) -> io::Result<()> {
        if self.bytes >= self.full {
            let old = |n: usize| PathBuf::from(format!("{}.{n}", self.path.display()));
            for n in (1..OLD_FILES).rev() {
                // There may be fewer files.
                let _ = std::fs::rename(old(n), old(n + 1));
            }
            match std::fs::rename(&self.path, old(1)) {
                // Somebody has removed the file.
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            let full = self.full;
            *self = Self::open(self.path.clone())?;
            self.full = full;
        }
        self.bytes += line.len() as u64;
        self.file.write_all(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_file_is_followed_by_another_and_the_oldest_goes() {
        let dir = tempfile::tempdir().unwrap();
        let mut files = Files::open(dir.path().join("x.log")).unwrap();
        files.full = 4;
        for n in 0..20 {
            files.write(format!("{n:03}\n").as_bytes()).unwrap();
        }
        let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).ok();
        assert_eq!(read("x.log").as_deref(), Some("019\n"));
        assert_eq!(read("x.log.1").as_deref(), Some("018\n"));
        assert_eq!(read("x.log.9").as_deref(), Some("010\n"));
        assert_eq!(read("x.log.10"), None);
        // Somebody removes the file.
        std::fs::remove_file(dir.path().join("x.log")).unwrap();
        files.write(b"020\n").unwrap();
        assert_eq!(read("x.log").as_deref(), Some("020\n"));
    }

    #[test]
    fn the_last_lines_stay_in_memory() {
        let mut recent = RecentLines {
            lines: VecDeque::new(),
            bytes: 0,
        };
        for line in ["one\n", "two\n", "three\n"] {
            recent.add(line.as_bytes(), 10);
        }
        assert_eq!((&recent.text()[..], recent.bytes), ("two\nthree\n", 10));
    }

    #[test]
    fn levels_are_read() {
        for good in ["", "info", "warn,raftmq_raft=info"] {
            assert_eq!(good.parse::<LogLevel>().unwrap().to_string(), good);
        }
        for bad in ["inof", "info,a=loud", "=info", "7", ","] {
            assert!(bad.parse::<LogLevel>().is_err(), "{bad}");
        }
    }
}
