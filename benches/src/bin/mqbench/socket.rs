//! A connection's bytes: one read buffer, and requests written with as few system calls as possible.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use raftmq_client::Credentials;
use raftmq_remoting::frame::{MAX_FRAME_LENGTH, decode_frame, encode};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Most bytes of one read. A longer frame gets more room.
const READ_BUFFER: usize = 64 << 10;
/// Bodies up to this size are copied behind their head. That costs less than a write of many pieces.
const COPIED_BODY: usize = 8 << 10;
/// Most pieces of one vectored write.
const PIECES: usize = 64;
/// Written bytes are removed from the buffer when they are more than this and more than half of it.
const WRITTEN_KEPT: usize = 256 << 10;

/// An open connection.
pub struct FramedSocket<S> {
    stream: S,
    input: Vec<u8>,
    filled: usize,
    pub out: RequestBuffer,
    /// The user, and the requests that were taken from `out` and signed.
    signed: Option<(Credentials, RequestBuffer)>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> FramedSocket<S> {
    /// `tail` follows the head of every request.
    pub fn new(stream: S, tail: Bytes, user: Option<Credentials>) -> Self {
        Self {
            stream,
            input: vec![0; READ_BUFFER],
            filled: 0,
            out: RequestBuffer::new(tail),
            signed: user.map(|user| (user, RequestBuffer::new(Bytes::new()))),
        }
    }

    /// Reads once.
    ///
    /// # Errors
    /// The connection is closed.
    pub fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut buffer = ReadBuf::new(&mut self.input[self.filled..]);
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
        let count = buffer.filled().len();
        self.filled += count;
        Poll::Ready(match count {
            0 => Err(ErrorKind::UnexpectedEof.into()),
            _ => Ok(()),
        })
    }

    /// Passes on all complete frames, without their length field.
    ///
    /// # Errors
    /// A length is invalid.
    pub fn frames(&mut self, mut each: impl FnMut(&[u8])) -> io::Result<()> {
        let (mut at, mut wanted) = (0, 0);
        while let Some(length) = self.input[at..self.filled].first_chunk() {
            let length = u32::from_be_bytes(*length) as usize;
            if !(4..=MAX_FRAME_LENGTH).contains(&length) {
                return Err(ErrorKind::InvalidData.into());
            }
            let end = at + 4 + length;
            if end > self.filled {
                wanted = 4 + length;
                break;
            }
            each(&self.input[at + 4..end]);
            at = end;
        }
        self.input.copy_within(at..self.filled, 0);
        self.filled -= at;
        if self.input.len() < wanted {
            self.input.resize(wanted, 0);
        }
        Ok(())
    }

    /// Writes. Ready when everything is written.
    ///
    /// # Errors
    /// The connection is closed.
    pub fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let out = match &mut self.signed {
            Some((user, signed)) => {
                self.out.sign_into(signed, user)?;
                signed
            }
            None => &mut self.out,
        };
        while !out.is_empty() {
            let mut pieces = [IoSlice::new(&[]); PIECES];
            let count = out.pieces(&mut pieces);
            let stream = Pin::new(&mut self.stream);
            let written = ready!(stream.poll_write_vectored(cx, &pieces[..count]))?;
            if written == 0 {
                return Poll::Ready(Err(ErrorKind::WriteZero.into()));
            }
            out.advance(written);
        }
        // TLS has a buffer of its own.
        Pin::new(&mut self.stream).poll_flush(cx)
    }
}

/// Requests to write. All end with the same tail, the body or a part of it. A short tail is copied, a long one is
/// written from its place.
pub struct RequestBuffer {
    heads: Vec<u8>,
    /// Written bytes of `heads`.
    written: usize,
    /// Positions in `heads` after which a tail follows.
    ends: VecDeque<usize>,
    /// Written bytes of the next tail.
    tail_written: usize,
    tail: Bytes,
}

impl RequestBuffer {
    pub fn new(tail: Bytes) -> Self {
        Self {
            heads: Vec::new(),
            written: 0,
            ends: VecDeque::new(),
            tail_written: 0,
            tail,
        }
    }

    /// Unwritten bytes of heads and copied tails.
    #[cfg(test)]
    pub fn unwritten(&self) -> &[u8] {
        &self.heads[self.written..]
    }

    fn copies(&self) -> bool {
        self.tail.len() <= COPIED_BODY
    }

    /// Adds a request and returns its head, so that it can be completed.
    pub fn push(&mut self, head: &[u8]) -> &mut [u8] {
        if self.written > WRITTEN_KEPT && self.written > self.heads.len() / 2 {
            self.heads.drain(..self.written);
            self.ends.iter_mut().for_each(|end| *end -= self.written);
            self.written = 0;
        }
        let start = self.heads.len();
        self.heads.extend_from_slice(head);
        let end = self.heads.len();
        if self.copies() {
            self.heads.extend_from_slice(&self.tail);
        } else {
            self.ends.push_back(end);
        }
        &mut self.heads[start..end]
    }

    pub fn is_empty(&self) -> bool {
        self.written == self.heads.len() && self.ends.is_empty()
    }

    /// Signs all requests and moves them to `signed`.
    fn sign_into(&mut self, signed: &mut Self, user: &Credentials) -> io::Result<()> {
        let mut frames = Vec::new();
        while !self.is_empty() {
            let (mut pieces, before) = ([IoSlice::new(&[]); PIECES], frames.len());
            let count = self.pieces(&mut pieces);
            for piece in &pieces[..count] {
                frames.extend_from_slice(piece);
            }
            self.advance(frames.len() - before);
        }
        let (mut frames, mut frame) = (Bytes::from(frames), Vec::new());
        while frames.has_remaining() {
            let length = frames.get_u32() as usize;
            let mut request = decode_frame(frames.split_to(length)).map_err(io::Error::other)?;
            user.sign(&mut request);
            frame.clear();
            encode(&request, &mut frame).map_err(io::Error::other)?;
            signed.push(&frame);
        }
        Ok(())
    }

    /// Collects the next pieces. Returns their number.
    fn pieces<'a>(&'a self, pieces: &mut [IoSlice<'a>; PIECES]) -> usize {
        if self.copies() {
            pieces[0] = IoSlice::new(&self.heads[self.written..]);
            return 1;
        }
        let (mut start, mut tail_start) = (self.written, self.tail_written);
        let mut count = 0;
        for (pair, end) in pieces.as_chunks_mut::<2>().0.iter_mut().zip(&self.ends) {
            pair[0] = IoSlice::new(&self.heads[start..*end]);
            pair[1] = IoSlice::new(&self.tail[tail_start..]);
            (start, tail_start) = (*end, 0);
            count += 2;
        }
        count
    }

    fn advance(&mut self, mut written: usize) {
        if self.copies() {
            self.written += written;
        }
        while let (false, Some(end)) = (self.copies() || written == 0, self.ends.front()) {
            let of_head = written.min(end - self.written);
            self.written += of_head;
            let of_tail = (written - of_head).min(self.tail.len() - self.tail_written);
            self.tail_written += of_tail;
            written -= of_head + of_tail;
            if self.tail_written == self.tail.len() {
                self.tail_written = 0;
                self.ends.pop_front();
            }
        }
        if self.is_empty() {
            self.heads.clear();
            self.written = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All bytes of a buffer, read in steps of `step` bytes.
    fn drained(mut out: RequestBuffer, step: usize) -> Vec<u8> {
        let mut all = Vec::new();
        while !out.is_empty() {
            let mut pieces = [IoSlice::new(&[]); PIECES];
            let count = out.pieces(&mut pieces);
            let next: Vec<u8> = pieces[..count].iter().flat_map(|p| p.to_vec()).collect();
            let taken = next.len().min(step);
            all.extend_from_slice(&next[..taken]);
            out.advance(taken);
        }
        all
    }

    #[test]
    fn requests_leave_in_order_however_little_is_written_at_once() {
        for length in [0, 3, COPIED_BODY + 5] {
            let tail: Vec<u8> = (0..length).map(|i| (i % 251) as u8).collect();
            let mut wanted = Vec::new();
            for number in 0..80_u8 {
                wanted.extend_from_slice(&[number, 7, number]);
                wanted.extend_from_slice(&tail);
            }
            for step in [1, 2, 1000, COPIED_BODY + 8, 1 << 20] {
                if step < 1000 && length > 3 {
                    continue;
                }
                let mut out = RequestBuffer::new(tail.clone().into());
                for number in 0..80 {
                    out.push(&[0, 7, number])[0] = number;
                }
                assert!(drained(out, step) == wanted, "tail {length}, step {step}");
            }
        }
    }

    #[test]
    fn what_is_written_is_forgotten() {
        let mut out = RequestBuffer::new(vec![1; 1000].into());
        for _ in 0..10_000 {
            out.push(&[0; 24]);
            out.push(&[0; 24]);
            out.advance(1024);
            if out.heads.len() > 1 << 20 {
                out.advance(1 << 19);
            }
        }
        assert!(out.heads.len() < 4 << 20, "{}", out.heads.len());
    }
}
