//! Corrects the field `:authority` of gRPC clients that know several addresses of a broker.
//!
//! gRPC's libraries for C++, Python and Go put the whole list there: `10.0.0.1:8081,10.0.0.2:8081`. That is no valid
//! authority (RFC 3986), and the HTTP library refuses such a call before any code of this broker sees it. So this
//! connection finds the field in the incoming headers, and replaces each invalid character by a valid one whose HPACK
//! code (RFC 7541) has the same length. Nothing else changes.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::io::poll_read_buf;

use super::delegate::delegate_write;

/// Bytes of HTTP/2's preface, and of a frame's header.
const PREFACE: usize = 24;
const HEAD: usize = 9;
/// The largest frame with headers. HTTP/2 refuses longer ones.
const MAX_FRAME: usize = 16 << 10;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
/// The name `:authority` in HPACK's static table.
const AUTHORITY: usize = 1;

/// A connection whose calls have a valid authority.
pub struct CorrectedAuthority<T> {
    io: T,
    frames: Frames,
    /// Bytes that are read from `io`, and wait for the rest of their frame or for the reader.
    held: BytesMut,
    /// How many of them the reader may have.
    good: usize,
}

impl<T> CorrectedAuthority<T> {
    pub fn new(io: T) -> Self {
        Self {
            io,
            frames: Frames { pass: PREFACE },
            held: BytesMut::new(),
            good: 0,
        }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for CorrectedAuthority<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            if this.good > 0 {
                let part = this.good.min(buf.remaining());
                buf.put_slice(&this.held[..part]);
                this.held.advance(part);
                this.good -= part;
                return Poll::Ready(Ok(()));
            }
            if !this.held.is_empty() {
                if ready!(poll_read_buf(Pin::new(&mut this.io), cx, &mut this.held))? == 0 {
                    this.good = this.held.len();
                    continue;
                }
                this.good = this.frames.examine(&mut this.held);
                continue;
            }
            // The usual case: whole frames, which are not copied.
            let before = buf.filled().len();
            ready!(Pin::new(&mut this.io).poll_read(cx, buf))?;
            let came = &mut buf.filled_mut()[before..];
            if came.is_empty() {
                return Poll::Ready(Ok(()));
            }
            let good = this.frames.examine(came);
            this.held.extend_from_slice(&came[good..]);
            buf.set_filled(before + good);
            if good > 0 {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

delegate_write!(<T: AsyncWrite + Unpin> AsyncWrite for CorrectedAuthority<T>);

/// The position in the stream of frames.
struct Frames {
    /// Bytes until the next frame's header.
    pass: usize,
}

impl Frames {
    /// Corrects the frames in `bytes`. Returns the length of those that are complete.
    fn examine(&mut self, bytes: &mut [u8]) -> usize {
        let mut at = 0;
        loop {
            let passed = self.pass.min(bytes.len() - at);
            self.pass -= passed;
            at += passed;
            let Some(head) = bytes.get(at..at + HEAD) else {
                return at;
            };
            let length =
                usize::from(head[0]) << 16 | usize::from(head[1]) << 8 | usize::from(head[2]);
            let (kind, flags) = (head[3], head[4]);
            if kind != HEADERS || length > MAX_FRAME {
                self.pass = HEAD + length;
                continue;
            }
            let Some(block) = bytes.get_mut(at + HEAD..at + HEAD + length) else {
                return at;
            };
            let padding = usize::from(flags & PADDED != 0);
            let priority = 5 * usize::from(flags & PRIORITY != 0);
            // HTTP/2 refuses headers that cannot be read.
            let _ = block.get_mut(padding + priority..).and_then(correct);
            at += HEAD + length;
        }
    }
}

/// Corrects the authority in a block of headers. None: the block is truncated.
fn correct(block: &mut [u8]) -> Option<()> {
    let mut at = 0;
    while at < block.len() {
        let first = block[at];
        let (prefix, is_literal) = match first {
            0x80.. => (7, false),
            0x40.. => (6, true),
            0x20.. => (5, false),
            _ => (4, true),
        };
        let name = number(block, &mut at, prefix)?;
        if !is_literal {
            continue;
        }
        let mut is_authority = name == AUTHORITY;
        if name == 0 {
            // gRPC's core library sends the field's name as text.
            let (_, from) = text(block, &mut at)?;
            is_authority = &block[from..at] == b":authority";
        }
        let (is_huffman, from) = text(block, &mut at)?;
        let value = &mut block[from..at];
        if is_authority {
            match is_huffman {
                true => correct_huffman(value),
                false => correct_plain(value),
            }
        }
    }
    Some(())
}

/// Reads an HPACK integer whose first byte has `prefix` bits of it.
fn number(block: &[u8], at: &mut usize, prefix: u32) -> Option<usize> {
    let most = (1 << prefix) - 1;
    let first = usize::from(*block.get(*at)?) & most;
    *at += 1;
    if first < most {
        return Some(first);
    }
    let mut value = first;
    // Three more bytes are enough for every length here.
    for shift in [0, 7, 14] {
        let byte = usize::from(*block.get(*at)?);
        *at += 1;
        value += (byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

/// Skips a string. Returns whether it is Huffman-coded, and where its bytes begin.
fn text(block: &[u8], at: &mut usize) -> Option<(bool, usize)> {
    let is_huffman = block.get(*at)? & 0x80 != 0;
    let length = number(block, at, 7)?;
    let from = *at;
    *at = from.checked_add(length).filter(|end| *end <= block.len())?;
    Some((is_huffman, from))
}

fn correct_plain(value: &mut [u8]) {
    if value.iter().any(|byte| b",;%".contains(byte)) {
        let wrong = value
            .iter_mut()
            .filter(|byte| !byte.is_ascii_alphanumeric());
        wrong.for_each(|byte| *byte = b'.');
    }
}

/// As [`correct_plain`], for a Huffman-coded value. The codes of characters in addresses have 5 to 8 bits.
fn correct_huffman(value: &mut [u8]) {
    /// An invalid character's code, its length, and the code that replaces it: `:` becomes B, `%` -, `,` X, `;` Z.
    const WRONG: [(u32, usize, u32); 4] = [
        (0x5c, 7, 0x5d),
        (0x15, 6, 0x16),
        (0xfa, 8, 0xfc),
        (0xfb, 8, 0xfd),
    ];
    let bits = |value: &[u8], at: usize, length: usize| {
        (at..at + length).try_fold(0, |code, at| {
            let byte = *value.get(at / 8)?;
            Some(code << 1 | u32::from(byte >> (7 - at % 8) & 1))
        })
    };
    let (mut at, mut is_list, mut wrong) = (0, false, Vec::new());
    // Shorter codes are smaller numbers, so the first bits determine the length.
    while let Some(five) = bits(value, at, 5) {
        let length = match (five, bits(value, at, 6), bits(value, at, 7)) {
            (..0x0a, ..) => 5,
            (_, Some(..0x2e), _) => 6,
            (.., Some(..0x7c)) => 7,
            _ => 8,
        };
        let Some(code) = bits(value, at, length) else {
            break;
        };
        if let Some(instead) = WRONG
            .iter()
            .find(|(wrong, bits, _)| (*wrong, *bits) == (code, length))
        {
            is_list |= *instead != WRONG[0];
            wrong.push((at, *instead));
        }
        at += length;
    }
    if !is_list {
        return;
    }
    for (at, (code, length, instead)) in wrong {
        for bit in 0..length {
            let differs = (code ^ instead) >> (length - 1 - bit) & 1 == 1;
            if differs {
                value[(at + bit) / 8] ^= 0x80 >> ((at + bit) % 8);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    /// The bytes of a call: preface, settings, headers with this authority among others, data.
    fn call(authority: &[u8], is_huffman: bool) -> Vec<u8> {
        let mut block = vec![
            0x83,
            0x86,
            0x41,
            u8::from(is_huffman) << 7 | authority.len() as u8,
        ];
        block.extend(authority);
        block.extend(b"\x40\x01a\x03x:y");
        let mut all = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0".to_vec();
        all.extend([0, 0, block.len() as u8, HEADERS, 4, 0, 0, 0, 1]);
        all.extend(block);
        all.extend(b"\0\0\x05\0\x01\0\0\0\x01a:b:c");
        all
    }

    async fn passed(all: &[u8], step: usize) -> Vec<u8> {
        let (mut client, server) = tokio::io::duplex(step);
        let all = all.to_vec();
        tokio::spawn(async move { tokio::io::AsyncWriteExt::write_all(&mut client, &all).await });
        let mut passed = Vec::new();
        CorrectedAuthority::new(server)
            .read_to_end(&mut passed)
            .await
            .unwrap();
        passed
    }

    #[tokio::test]
    async fn a_list_becomes_a_name_of_the_same_length() {
        let list = b"127.0.0.1:21911,127.0.0.1:21921";
        let name = b"127.0.0.1.21911.127.0.0.1.21921";
        // However many bytes a read returns.
        for step in [1, 7, 40, 4096] {
            assert_eq!(
                passed(&call(list, false), step).await,
                call(name, false),
                "{step}"
            );
            for good in [
                &b"127.0.0.1:21911"[..],
                b"broker-a.example.com:8081",
                b"[::1]",
            ] {
                assert_eq!(
                    passed(&call(good, false), step).await,
                    call(good, false),
                    "{step}"
                );
            }
        }
    }

    /// `a:1;b:2`, `a:1,b:2` and `a:1%3Bb:2` as Go writes them.
    #[tokio::test]
    async fn huffman_codes_are_replaced_in_their_place() {
        let pack = |codes: &[(u32, usize)]| {
            let bits: Vec<u8> = codes
                .iter()
                .flat_map(|(code, length)| {
                    (0..*length).rev().map(move |bit| (code >> bit & 1) as u8)
                })
                .collect();
            let byte =
                |bits: &[u8]| (0..8).fold(0, |byte, i| byte << 1 | bits.get(i).unwrap_or(&1));
            bits.chunks(8).map(byte).collect::<Vec<u8>>()
        };
        // a 1 b 2 3 B
        let (a, one, b, two, three, big) =
            ((3, 5), (1, 5), (0x23, 6), (2, 5), (0x19, 6), (0x5d, 7));
        let colon = (0x5c, 7);
        for (between, becomes) in [
            (vec![(0xfb, 8)], vec![(0xfd, 8)]),
            (vec![(0xfa, 8)], vec![(0xfc, 8)]),
            (vec![(0x15, 6), three, big], vec![(0x16, 6), three, big]),
        ] {
            let text = |colon, between: &[(u32, usize)]| {
                pack(&[&[a, colon, one], between, &[b, colon, two]].concat())
            };
            let (said, heard) = (text(colon, &between), text(big, &becomes));
            assert_eq!(passed(&call(&said, true), 5).await, call(&heard, true));
        }
        let alone = pack(&[a, colon, one]);
        assert_eq!(passed(&call(&alone, true), 5).await, call(&alone, true));
    }

    #[test]
    fn nonsense_is_left_alone() {
        for mut bad in [
            vec![0x41],
            vec![0x41, 0x7f, 0xff, 0xff, 0xff, 0xff],
            vec![0x41, 0x05, 1],
            vec![0x7f; 9],
        ] {
            let before = bad.clone();
            assert_eq!(correct(&mut bad), None);
            assert_eq!(bad, before);
        }
    }
}
