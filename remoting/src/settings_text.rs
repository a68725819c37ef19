//! Text that people write: settings, accounts, secrets.
//!
//! Editors save such text with a byte order mark, as UTF-16 or in an encoding of Windows, with the line ends of any system. Chinese keyboards and
//! copied web pages leave blanks and signs in it that look like ASCII and are not.

mod secret_file;

use std::collections::HashMap;

use encoding_rs::{GB18030, UTF_8};
use java_properties::{LineContent, PropertiesIter};

pub use secret_file::{MIN_SECRET, SecretFile};

/// Some editors write it before a text.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Least byte of a Chinese character in GB 2312. Each character has two bytes.
const CHINESE: u8 = 0xa1;

/// A text, and the lines whose encoding was guessed.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Text {
    /// With `\n` at the end of each line.
    pub text: String,
    /// Numbers of the lines that are not UTF-8, from 1.
    pub guessed: Vec<usize>,
}

/// Reads the bytes of a file as text, in whatever encoding it was saved.
pub fn decode(bytes: &[u8]) -> Text {
    let wide = |big_endian: bool| {
        let unit = |pair: &[u8; 2]| match big_endian {
            true => u16::from_be_bytes(*pair),
            false => u16::from_le_bytes(*pair),
        };
        let units: Vec<u16> = bytes.as_chunks::<2>().0.iter().map(unit).collect();
        String::from_utf16_lossy(&units).into_bytes()
    };
    // Text has no NUL: half of UTF-16 without a mark is NUL where the text is ASCII.
    let wide = match bytes {
        [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => Some(wide(false)),
        [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => Some(wide(true)),
        _ => None,
    };
    let mut read = Text::default();
    for (number, line) in lines(wide.as_deref().unwrap_or(bytes)).enumerate() {
        if number > 0 {
            read.text.push('\n');
        }
        match std::str::from_utf8(line) {
            Ok(line) => read.text.push_str(line),
            Err(_) => {
                read.text.push_str(&foreign(line));
                read.guessed.push(number + 1);
            }
        }
    }
    if read.text.starts_with(BYTE_ORDER_MARK) {
        read.text.remove(0);
    }
    read
}

/// Lines that end with `\n`, `\r\n` or `\r`.
fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split(|byte| *byte == b'\n').flat_map(|line| {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        line.split(|byte| *byte == b'\r')
    })
}

/// Reads a line that is not UTF-8: as Chinese from Windows if bytes beyond ASCII come in pairs, else as ISO 8859-1, like Java.
fn foreign(line: &[u8]) -> String {
    let mut rest = line;
    let chinese = loop {
        rest = match rest {
            [] => break true,
            [0..=0x7f, rest @ ..] => rest,
            [CHINESE..=0xfe, CHINESE..=0xfe, rest @ ..] => rest,
            _ => break false,
        };
    };
    let read = chinese.then(|| GB18030.decode_without_bom_handling_and_without_replacement(line));
    match read.flatten() {
        Some(read) => read.into_owned(),
        None => line.iter().copied().map(char::from).collect(),
    }
}

/// Whether a character is white space, or invisible.
pub fn is_blank(c: char) -> bool {
    let invisible = matches!(c, '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}' | BYTE_ORDER_MARK | '\u{ad}');
    c.is_whitespace() || c.is_ascii_control() || invisible
}

/// The text without blanks of any kind around it.
pub fn trim(text: &str) -> &str {
    text.trim_matches(is_blank)
}

/// Replaces the wide signs of a Chinese keyboard by those of ASCII: `：` and `；`, digits and letters. For texts that cannot have wide ones.
pub fn narrow(text: &str) -> String {
    let narrow = |c: char| match c {
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(c as u32 - 0xfee0).unwrap_or(c),
        '\u{3002}' => '.',
        '\u{3001}' => ',',
        c if c.is_whitespace() => ' ',
        c => c,
    };
    let all = text.chars().map(narrow);
    all.filter(|c| *c == ' ' || !is_blank(*c)).collect()
}

/// The addresses of a list, each once: `host:port` with `;`, `,` or blanks between them. `http://` before an address is ignored.
pub fn addresses(list: &str) -> Vec<String> {
    let mut all: Vec<String> = Vec::new();
    for one in narrow(list).split([';', ',', ' ']) {
        let one = one.strip_prefix("http://").unwrap_or(one);
        let one = one.trim_end_matches('/');
        if !one.is_empty() && !all.iter().any(|known| known == one) {
            all.push(one.to_owned());
        }
    }
    all
}

/// Host and port of an address. None: the text is no address.
pub fn host_and_port(addr: &str) -> Option<(&str, u16)> {
    let (host, port) = addr.rsplit_once(':')?;
    let port = port.parse().ok()?;
    is_host(host).then_some((host, port))
}

/// Whether this can be the name or the address of a machine.
pub fn is_host(host: &str) -> bool {
    let inner = host.strip_prefix('[').and_then(|h| h.strip_suffix(']'));
    if let Some(address) = inner.or_else(|| host.contains(':').then_some(host)) {
        // A link-local address names its interface.
        let address = address
            .split_once('%')
            .map_or(address, |(address, _)| address);
        return address.parse::<std::net::Ipv6Addr>().is_ok();
    }
    let good = |c: char| c.is_alphanumeric() || matches!(c, '.' | '-' | '_');
    !host.is_empty() && host.chars().all(good)
}

/// The secrets of a file, one a line. This process uses the first one and accepts all of them.
///
/// Older versions took a byte order mark for a part of the first secret. So the list has that secret with the mark and without it, and begins
/// with the form that the older versions use.
pub fn secrets(bytes: &[u8]) -> Vec<String> {
    let text = decode(bytes).text;
    let lines = text.lines().map(trim).filter(|line| !line.is_empty());
    let mut all: Vec<String> = lines.map(str::to_owned).collect();
    if let Some(first) = all.first() {
        let marked = format!("{BYTE_ORDER_MARK}{first}");
        let was_used = bytes.starts_with(BYTE_ORDER_MARK.encode_utf8(&mut [0; 3]).as_bytes());
        all.insert(usize::from(!was_used), marked);
    }
    all
}

/// The number of secrets, without the one that begins with a byte order mark.
pub fn count_secrets(secrets: &[&str]) -> usize {
    let plain = |secret: &&&str| !secret.starts_with(BYTE_ORDER_MARK);
    secrets.iter().filter(plain).count()
}

/// A setting in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pair {
    /// Number of its line, from 1.
    pub line: usize,
    pub key: String,
    pub value: String,
    /// Only a blank separates key and value, or there is no value: the line may be a sentence.
    pub is_doubtful: bool,
    /// It has characters beyond ASCII, and its line is not UTF-8.
    pub is_guessed: bool,
}

impl Pair {
    /// A setting that comes from no file.
    pub fn of(key: &str, value: &str) -> Self {
        Self {
            line: 0,
            key: trim(key).to_owned(),
            value: trim(value).to_owned(),
            is_doubtful: false,
            is_guessed: false,
        }
    }
}

/// The settings of a Java properties text, in order.
///
/// # Errors
/// A sentence: a `\u` without its digits.
pub fn pairs(bytes: &[u8]) -> Result<Vec<Pair>, String> {
    let Text { text, guessed } = decode(bytes);
    let mut plain = String::with_capacity(text.len() + 1);
    let (mut parted, mut continued) = (Vec::new(), false);
    for line in text.lines() {
        let line = line.trim_start_matches(is_blank);
        // The parser looks for a byte order mark, and panics on a text that ends within one. An empty first line avoids that.
        plain.push('\n');
        let parts = line.find(['=', ':', '＝', '：']);
        parted.push(parts.is_some());
        match (line.chars().next(), parts) {
            (Some('＃'), _) => plain.push('#'),
            (_, Some(at)) if !continued && !line[at..].starts_with(['=', ':']) => {
                plain.push_str(&line[..at]);
                plain.push('=');
                plain.extend(line[at..].chars().skip(1));
            }
            _ => plain.push_str(line),
        }
        let slashes = line.bytes().rev().take_while(|b| *b == b'\\').count();
        continued = slashes % 2 == 1;
    }
    let mut pairs = Vec::new();
    for line in PropertiesIter::new_with_encoding(plain.as_bytes(), UTF_8) {
        let line = line.map_err(|e| e.to_string())?;
        let number = line.line_number().saturating_sub(1);
        if let LineContent::KVPair(key, value) = line.consume_content() {
            let beyond = !(key.is_ascii() && value.is_ascii());
            pairs.push(Pair {
                line: number,
                key: trim(&narrow(&key)).to_owned(),
                value: trim(&value).to_owned(),
                is_doubtful: !parted
                    .get(number.wrapping_sub(1))
                    .is_some_and(|parted| *parted),
                is_guessed: beyond && guessed.contains(&number),
            });
        }
    }
    Ok(pairs)
}

/// The settings as older versions read them: every file as ISO 8859-1, like RocketMQ. Older stores have names and paths in that reading.
pub fn pairs_of_java(bytes: &[u8]) -> HashMap<String, String> {
    let mut text = String::from("\n");
    text.extend(bytes.iter().copied().map(char::from));
    let mut pairs = HashMap::new();
    let mut lines = PropertiesIter::new_with_encoding(text.as_bytes(), UTF_8);
    // After an error the pairs before it count.
    let _ = lines.read_into(|key, value| {
        pairs.insert(key.trim().to_owned(), value.trim().to_owned());
    });
    pairs
}

#[cfg(test)]
mod tests;
