//! RocketMQ's remoting protocol.
//!
//! Floors, from the top. Imports run down only:
//!
//! | floor | what it does |
//! |---|---|
//! | [`tls`] | TLS for servers and clients, and a port for connections with TLS and without |
//! | [`server`], [`client`] | accept connections, make connections |
//! | `connection` | the reading and the writing task of a connection |
//! | [`handler`], `sweeper` | serve requests; time out, close idle connections, free memory |
//! | [`channel`] | a connection as the rest of the program uses it |
//! | `outbound`, [`budget`] | frames that wait to be written; the memory of all connections |
//! | [`signature`] | signed requests |
//! | [`frame`] | frames on the wire |
//! | [`command`] | one request or response |
//! | [`header`], [`body`] | its typed fields, its JSON bodies |
//! | [`message`], [`json`], [`ext`], … | stored records, JSON as RocketMQ writes it, and smaller things |
//!
//! Invariants: bytes from a peer never cause a panic, or memory beyond a named bound. Bodies are not copied on the way in or out. A
//! connection has one reading and one writing task, and no request has a task of its own.

pub mod body;
pub mod budget;
pub mod bytestr;
pub mod channel;
pub mod client;
pub mod clock;
pub mod codes;
pub mod command;
mod connection;
pub mod ext;
pub mod frame;
pub mod handler;
pub mod header;
pub mod json;
pub mod json_file;
pub mod layout;
pub mod logging;
pub mod machine;
pub mod message;
pub mod names;
pub mod offset_jump;
pub mod open_files;
mod outbound;
pub mod pages;
pub mod parts;
pub mod printable;
pub mod random;
mod scan;
pub mod security_dir;
pub mod server;
pub mod settings_text;
pub mod signature;
pub mod slices;
pub mod stream;
pub mod survey;
mod sweeper;
pub mod tls;
pub mod unread;
pub mod version;

pub use budget::Budget;
pub use bytestr::ByteStr;
pub use channel::{Channel, RemotingError};
pub use client::{ClientOptions, RemotingClient};
pub use codes::{request as request_code, response as response_code};
pub use command::{Body, LanguageCode, RemotingCommand, SerializeType};
pub use ext::ExtFields;
pub use frame::FrameError;
pub use handler::{Handler, Replier, Request};
pub use header::{Header, HeaderError};
pub use server::{Server, ServerOptions};
