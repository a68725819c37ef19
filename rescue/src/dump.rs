//! `mqstore dump`: prints the log as lines of JSON, for reading, for `jq`, and for programs that send messages again.

use std::io::{BufWriter, IsTerminal, StdoutLock, Write};
use std::path::PathBuf;

use anyhow::{Context, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use raftmq_remoting::message::{StoredRecord, properties};
use raftmq_remoting::printable;
use raftmq_store::commitlog::format::{EntryHeader, EntryKind, Record, check_entry, records};
use raftmq_store::commitlog::tail::RawEntry;
use serde_json::{Map, Value, json};

use crate::directory::Directory;
use crate::log::{Found, LogFiles};
use crate::sets::{Choice, Sets};
use crate::time;
use crate::writer::stored_at;

/// Arguments of `dump`.
#[derive(clap::Args)]
pub struct Args {
    /// The data directory (storePathRootDir); its broker must be stopped. Or a file in a standby's lost-entries
    dir: PathBuf,
    /// Prints this set, if the store has several
    #[arg(long, value_name = "NAME")]
    set: Option<String>,
    /// Starts with the first entry at or after this byte position in the log
    #[arg(long, value_name = "POSITION")]
    from: Option<u64>,
    /// Prints only entries that begin before this byte position
    #[arg(long, value_name = "POSITION")]
    to: Option<u64>,
    /// Prints only messages of this topic
    #[arg(long)]
    topic: Option<String>,
    /// Prints only messages of queues with this ID
    #[arg(long, value_name = "ID")]
    queue: Option<i32>,
    /// Prints only messages stored at or after this time: milliseconds, RFC 3339, or 'yyyy-MM-dd HH:mm:ss'
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    since: Option<i64>,
    /// Prints only messages stored before this time
    #[arg(long, value_name = "TIME", value_parser = time::parse)]
    until: Option<i64>,
    /// Also prints the message bodies
    #[arg(long, value_name = "HOW")]
    bodies: Option<Bodies>,
}

/// How bodies are printed.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Bodies {
    /// Prints text, and replaces invalid UTF-8
    Text,
    /// Prints Base64, which preserves every byte
    Base64,
}

impl Args {
    /// Whether only some messages are to be printed, and nothing else.
    fn chooses(&self) -> bool {
        self.topic.is_some() || self.queue.is_some() || self.since.is_some() || self.until.is_some()
    }

    /// Whether no later entry can match. Store times do not decrease in the log.
    fn ends_before(&self, entry: &RawEntry) -> bool {
        let late = |until: i64| stored_at(entry).is_some_and(|stored| stored >= until);
        self.to.is_some_and(|to| entry.header.position >= to) || self.until.is_some_and(late)
    }

    fn wants(&self, view: &StoredRecord<'_>) -> bool {
        let stored = view.store_timestamp();
        self.topic
            .as_ref()
            .is_none_or(|topic| topic == view.topic())
            && self.queue.is_none_or(|id| id == view.queue_id())
            && self.since.is_none_or(|since| stored >= since)
            && self.until.is_none_or(|until| stored < until)
    }
}

/// The directory of the set that is printed.
fn directory_of_set(args: &Args) -> anyhow::Result<PathBuf> {
    let choice = Choice {
        names: args.set.iter().cloned().collect(),
    };
    let sets = Sets::in_directory(&args.dir, &choice)?;
    let chosen = sets.chosen(&choice)?;
    if let [set] = chosen[..] {
        return Ok(set.directory()?.to_owned());
    }
    let (dir, names) = (args.dir.display(), sets.names());
    let mut all = chosen.iter();
    let Some(first) = all.find(|set| set.directory().is_ok_and(|own| own == args.dir)) else {
        bail!("{dir} has the sets {names}: choose one with --set");
    };
    eprintln!(
        "mqstore: {dir} has the sets {names}: this is {}, --set chooses another one",
        first.name
    );
    Ok(args.dir.clone())
}

/// Prints the log; returns false when a part was unreadable.
pub fn run(args: &Args) -> anyhow::Result<bool> {
    let mut out = Lines {
        to: BufWriter::new(std::io::stdout().lock()),
        is_terminal: std::io::stdout().is_terminal(),
        messages: 0,
    };
    if args.dir.extension().is_some_and(|end| end == "entries") && !args.dir.is_dir() {
        return lost_entries(args, &mut out);
    }
    let directory = Directory::open(&directory_of_set(args)?)?;
    let start = directory.start();
    let since = args
        .since
        .and_then(|since| segment_before(&directory.log, since));
    let from = args.from.max(since);
    let (from, before) = match from.filter(|from| *from > start) {
        Some(from) => (from, None),
        None => (start, directory.log_start()),
    };
    let mut walk = directory.log.walk(from, before);
    let (mut whole, mut first) = (true, args.from.is_some());
    while let Some(found) = walk.next()? {
        match found {
            Found::Entry(entry) if args.ends_before(&entry) => {
                out.finish(args)?;
                return Ok(whole);
            }
            Found::Entry(entry) => entry_lines(args, &entry, &mut out)?,
            // Before the first entry it is unknown where entries begin.
            Found::Damage { .. } if first => {}
            Found::Damage { from, to } => {
                whole = false;
                out.line(&json!({"type": "damage", "from": from, "to": to}))?;
                eprintln!("mqstore: nothing can be read from position {from} to {to}");
            }
        }
        first = false;
    }
    out.finish(args)?;
    let (end, bound) = (walk.position(), directory.bound());
    if end < bound {
        whole = false;
        eprintln!(
            "mqstore: the log can be read up to position {end}, and had been written up to {bound}"
        );
    }
    Ok(whole)
}

/// Prints a file in which a standby has saved entries; returns false when it is damaged.
fn lost_entries(args: &Args, out: &mut Lines<'_>) -> anyhow::Result<bool> {
    let read = std::fs::read(&args.dir).with_context(|| format!("read {}", args.dir.display()));
    let mut rest = bytes::Bytes::from(read?);
    let len = rest.len();
    while let Some(size) = EntryHeader::decode(&rest).map(|header| header.size as usize)
        && let Some(Ok(header)) = rest.get(..size).map(check_entry)
    {
        let entry = RawEntry {
            header,
            bytes: rest.split_to(size),
        };
        if Some(header.position) >= args.from && !args.ends_before(&entry) {
            entry_lines(args, &entry, out)?;
        }
    }
    if !rest.is_empty() {
        let from = len - rest.len();
        out.line(&json!({"type": "damage", "from": from, "to": len}))?;
        eprintln!("mqstore: the file cannot be read from byte {from} on");
    }
    out.finish(args)?;
    Ok(rest.is_empty())
}

/// First position of the last segment that begins with an earlier message. Earlier segments need not be read.
fn segment_before(log: &LogFiles, time: i64) -> Option<u64> {
    let first = |base: u64| {
        let mut walk = log.walk(base, None);
        loop {
            match walk.next().ok()?? {
                Found::Entry(entry) if stored_at(&entry).is_some() => return stored_at(&entry),
                Found::Entry(_) | Found::Damage { .. } => {}
            }
        }
    };
    let later = log
        .bases
        .partition_point(|base| first(*base).is_some_and(|stored| stored < time));
    later.checked_sub(1).map(|nth| log.bases[nth])
}

struct Lines<'a> {
    to: BufWriter<StdoutLock<'a>>,
    is_terminal: bool,
    messages: u64,
}

impl Lines<'_> {
    fn line(&mut self, value: &Value) -> anyhow::Result<()> {
        if self.is_terminal {
            let line = value.to_string();
            return writeln!(self.to, "{}", printable::json(&line)).context("stdout");
        }
        serde_json::to_writer(&mut self.to, value)
            .map_err(std::io::Error::from)
            .context("stdout")?;
        self.to.write_all(b"\n").context("stdout")
    }

    /// Reports a topic that does not exist, because an empty result may mean a typing error.
    fn finish(&mut self, args: &Args) -> anyhow::Result<()> {
        self.to.flush().context("stdout")?;
        if let (0, Some(topic)) = (self.messages, &args.topic) {
            eprintln!("mqstore: no such message of the topic {topic}");
        }
        Ok(())
    }
}

fn entry_lines(args: &Args, entry: &RawEntry, out: &mut Lines<'_>) -> anyhow::Result<()> {
    let header = &entry.header;
    if !args.chooses() {
        let kind = match header.kind {
            EntryKind::Blank => "blank",
            EntryKind::Normal => "normal",
            EntryKind::Membership => "membership",
        };
        out.line(&json!({
            "type": "entry", "index": header.index, "term": header.term, "position": header.position,
            "size": header.size, "kind": kind, "records": header.records,
        }))?;
    }
    for record in records(&entry.bytes) {
        match record {
            Ok(Record::Message { bytes, .. }) => match StoredRecord::parse(bytes) {
                Ok(view) if args.wants(&view) => {
                    out.messages += 1;
                    out.line(&message(args, header.index, &view))?;
                }
                Ok(_) => {}
                Err(error) => unreadable(header.index, &error.to_string(), out)?,
            },
            Ok(Record::Command(_)) if args.chooses() => {}
            Ok(Record::Command(bytes)) => {
                let text = || Value::String(String::from_utf8_lossy(bytes).into_owned());
                let command = serde_json::from_slice(bytes).unwrap_or_else(|_| text());
                out.line(&json!({"type": "command", "entry": header.index, "command": command}))?;
            }
            Err(error) => unreadable(header.index, &error.to_string(), out)?,
        }
    }
    Ok(())
}

/// Prints a record with a valid checksum that no version can read.
fn unreadable(index: u64, why: &str, out: &mut Lines<'_>) -> anyhow::Result<()> {
    out.line(&json!({"type": "unreadable", "entry": index, "why": why}))
}

fn message(args: &Args, index: u64, view: &StoredRecord<'_>) -> Value {
    let pairs = properties::iter(view.properties());
    let pairs: Map<String, Value> = pairs
        .map(|(name, value)| (name.to_owned(), value.into()))
        .collect();
    let mut line = json!({
        "type": "message",
        "entry": index,
        "position": view.physical_offset(),
        "topic": view.topic(),
        "queue": view.queue_id(),
        "offset": view.queue_offset(),
        "stored": time::show(view.store_timestamp()),
        "born": time::show(view.born_timestamp()),
        "flag": view.flag(),
        "sysFlag": view.sys_flag(),
        "reconsumeTimes": view.reconsume_times(),
        "properties": pairs,
        "size": view.body().len(),
    });
    let body = args.bodies.map(|how| match how {
        Bodies::Text => String::from_utf8_lossy(view.body()).into_owned(),
        Bodies::Base64 => BASE64.encode(view.body()),
    });
    if let Some(body) = body {
        line["body"] = body.into();
    }
    line
}
