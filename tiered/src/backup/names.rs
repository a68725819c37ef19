//! The objects of `log/`, as their names describe them. These are the suffixes behind position, term and random part:
//!
//! ```text
//! piece = <link>-<link>-<end position>-<term of the last entry>-<time>.log
//! start = <link>-<valid from index>-<time>.snap     or .partial, or .spare
//! link  = <index of an entry>-<checksum of the entry before it>
//! ```

use std::str::FromStr;

use raftmq_bucket::Object;
use raftmq_store::commitlog::format::EntryHeader;

use crate::names::{Area, ObjectName, SetFolder};

/// A place between two entries. Each entry's checksum covers that of the one before, so equal links have equal logs before them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Link {
    /// The index of the next entry.
    pub index: u64,
    /// The checksum of the previous entry; 0 before the first one.
    pub crc: u32,
}

impl Link {
    pub fn before(entry: &EntryHeader) -> Self {
        Self {
            index: entry.index,
            crc: entry.previous_crc,
        }
    }

    pub fn after(entry: &EntryHeader) -> Self {
        Self {
            index: entry.index + 1,
            crc: entry.crc,
        }
    }
}

/// The parts of a name that all objects have, and the object's size. A listing may be long, so it does not keep the names.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The byte position of the first entry of a piece, or of the first entry after a start.
    pub position: u64,
    /// The term of the leader that has written the object.
    pub term: u64,
    pub random: u64,
    pub size: u64,
}

/// Consecutive entries of one segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Piece {
    pub key: Key,
    pub from: Link,
    pub to: Link,
    /// The byte position after the last entry.
    pub end: u64,
    /// The term of the last entry.
    pub last_term: u64,
    /// The agreed time at which the log ended here. For a piece of a backlog it is the last time that the entries hold.
    pub time_ms: i64,
}

/// A place at which a restore can begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Start {
    /// The snapshot. It is `None` at the set's first entry.
    pub key: Option<Key>,
    pub at: Link,
    /// Once the entries before this index were applied, the set needed nothing before `at` any more.
    pub valid_from: u64,
    /// The agreed time at which that was so.
    pub time_ms: i64,
    /// False: the leader lacked older messages that other members still had.
    pub is_complete: bool,
}

/// An object of any type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stored {
    Piece(Piece),
    Start(Start),
    /// A start that needs the cold objects and the pending messages before it. Older programs ignore its name.
    Spare(Start),
}

impl Start {
    /// The beginning of a log, which needs no snapshot.
    pub const ORIGIN: Self = Self {
        key: None,
        at: Link { index: 0, crc: 0 },
        valid_from: 0,
        time_ms: 0,
        is_complete: true,
    };

    pub fn position(&self) -> u64 {
        self.key.map_or(0, |key| key.position)
    }

    /// Whether a restore from here that ends at `end` has everything that the set had then.
    pub fn suffices_for(&self, end: Link) -> bool {
        self.is_complete && self.valid_from <= end.index
    }
}

impl Stored {
    pub fn key(&self) -> Key {
        match self {
            Self::Piece(piece) => piece.key,
            Self::Start(start) | Self::Spare(start) => start.key.unwrap_or_default(),
        }
    }

    pub fn time_ms(&self) -> i64 {
        match self {
            Self::Piece(piece) => piece.time_ms,
            Self::Start(start) | Self::Spare(start) => start.time_ms,
        }
    }

    /// Whether a restore that begins at this position can do without the object.
    pub fn lies_before(&self, position: u64) -> bool {
        match self {
            Self::Piece(piece) => piece.end <= position,
            Self::Start(start) | Self::Spare(start) => start.position() < position,
        }
    }

    /// Returns the part of the name behind the first dot.
    pub fn suffix(&self) -> String {
        let link = |link: Link| format!("{}-{}", link.index, link.crc);
        let time = self.time_ms().max(0);
        match self {
            Self::Piece(piece) => {
                let (from, to) = (link(piece.from), link(piece.to));
                format!("{from}-{to}-{}-{}-{time}.log", piece.end, piece.last_term)
            }
            Self::Start(start) | Self::Spare(start) => {
                let ending = match self {
                    Self::Spare(_) => "spare",
                    _ if start.is_complete => "snap",
                    _ => "partial",
                };
                format!("{}-{}-{time}.{ending}", link(start.at), start.valid_from)
            }
        }
    }

    /// Returns the whole name and the size.
    pub fn object(&self, folder: &SetFolder) -> Object {
        let key = self.key();
        let name = ObjectName {
            folder: folder.clone(),
            area: Area::Log,
            position: key.position,
            term: key.term,
            random: key.random,
            suffix: self.suffix(),
        };
        Object {
            name: name.to_string(),
            size: key.size,
        }
    }

    /// Returns `None` for a name that no leader of this version can have made.
    pub fn parse(object: &Object) -> Option<Self> {
        let name = ObjectName::parse(&object.name)?;
        let key = Key {
            position: name.position,
            term: name.term,
            random: name.random,
            size: object.size,
        };
        let (numbers, ending) = name.suffix.split_once('.')?;
        let mut numbers = Numbers(numbers.split('-'));
        let stored = match ending {
            "log" => {
                let piece = Piece {
                    key,
                    from: numbers.link()?,
                    to: numbers.link()?,
                    end: numbers.take()?,
                    last_term: numbers.take()?,
                    time_ms: numbers.take()?,
                };
                let advances = piece.from.index < piece.to.index && key.position < piece.end;
                advances.then_some(Self::Piece(piece))?
            }
            _ => {
                let start = Start {
                    key: Some(key),
                    at: numbers.link()?,
                    valid_from: numbers.take()?,
                    time_ms: numbers.take()?,
                    is_complete: ending != "partial",
                };
                match ending {
                    "spare" => Self::Spare(start),
                    _ => Self::Start(start),
                }
            }
        };
        (stored.suffix() == name.suffix).then_some(stored)
    }
}

struct Numbers<'a>(std::str::Split<'a, char>);

impl Numbers<'_> {
    fn take<T: FromStr>(&mut self) -> Option<T> {
        self.0.next()?.parse().ok()
    }

    fn link(&mut self) -> Option<Link> {
        Some(Link {
            index: self.take()?,
            crc: self.take()?,
        })
    }
}
