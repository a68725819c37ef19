//! Notices that a push consumer has given up a call, if it repeats no attempt id after a timeout, like Java 5.0.3 and Go.
//!
//! A response may have missed its deadline, and the next receive need not show it. But the client resets the HTTP/2 stream. The HTTP
//! library ignores a reset that follows the response, so this module reads the headers of a connection's frames. They do not name the
//! call, so any reset counts: the price is a repeated message.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;

use crate::listener::delegate::delegate_write;

/// The bytes before a client's first frame, and those of a frame's header (RFC 9113, 3.4 and 4.1).
const PREFACE: usize = 24;
const HEADER: usize = 9;
const RST_STREAM: u8 = 3;
/// The calls that arrived with a reset get this time to end. It also limits how often a client can cause a notification.
const SETTLE: Duration = Duration::from_secs(1);

/// The cancelled calls of one connection.
#[derive(Default)]
pub struct Cancellations {
    is_watched: AtomicBool,
    reset: Notify,
}

impl Cancellations {
    /// Without this call, the connection's cancellations are ignored.
    pub fn watch(&self) {
        self.is_watched.store(true, Ordering::Relaxed);
    }

    /// Ends shortly after the first cancellation that follows this call.
    pub fn next(&self) -> impl Future<Output = ()> {
        let reset = self.reset.notified();
        async {
            reset.await;
            tokio::time::sleep(SETTLE).await;
        }
    }
}

/// A connection that reports the resets that it reads.
pub struct ResetReader<T> {
    io: T,
    frames: Frames,
    cancellations: Arc<Cancellations>,
}

impl<T> ResetReader<T> {
    pub fn new(io: T, cancellations: Arc<Cancellations>) -> Self {
        Self {
            io,
            frames: Frames::new(),
            cancellations,
        }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for ResetReader<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, buf))?;
        if self.frames.find_reset(&buf.filled()[before..])
            && self.cancellations.is_watched.load(Ordering::Relaxed)
        {
            tracing::debug!("a push consumer has cancelled a call");
            self.cancellations.reset.notify_waiters();
        }
        Poll::Ready(Ok(()))
    }
}

delegate_write!(<T: AsyncWrite + Unpin> AsyncWrite for ResetReader<T>);

/// The position in a connection's frames.
struct Frames {
    until_header: usize,
    /// The first bytes of a header: three of the length, and the type.
    header: u32,
    header_bytes: usize,
}

impl Frames {
    fn new() -> Self {
        Self {
            until_header: PREFACE,
            header: 0,
            header_bytes: 0,
        }
    }

    /// Moves past `bytes`, and returns whether they have a reset.
    fn find_reset(&mut self, mut bytes: &[u8]) -> bool {
        let mut found = false;
        while let Some([byte, rest @ ..]) = bytes.get(self.until_header..) {
            (bytes, self.until_header) = (rest, 0);
            self.header = self.header << u8::BITS | u32::from(*byte);
            self.header_bytes += 1;
            if self.header_bytes == size_of::<u32>() {
                found |= *byte == RST_STREAM;
                let length = (self.header >> u8::BITS) as usize;
                self.until_header = HEADER - self.header_bytes + length;
                self.header_bytes = 0;
            }
        }
        self.until_header -= bytes.len();
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Its flags, stream id and payload look like resets.
    fn frame(kind: u8, length: u32) -> Vec<u8> {
        let mut frame = (length << 8 | u32::from(kind)).to_be_bytes().to_vec();
        frame.resize(HEADER + length as usize, RST_STREAM);
        frame
    }

    #[test]
    fn each_reset_is_found_once_however_the_bytes_are_cut() {
        let others = [frame(4, 0), frame(1, 300), frame(0, 70_000)].concat();
        let reset = frame(RST_STREAM, 4);
        let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
        let bytes = [&preface[..], &others, &reset, &others, &reset].concat();
        let first = PREFACE + others.len() + 3;
        let second = first + reset.len() + others.len();
        for size in (1..40).chain([300, 16_384]) {
            let mut frames = Frames::new();
            let reads = bytes.chunks(size).enumerate();
            let found = reads.filter_map(|(nth, read)| frames.find_reset(read).then_some(nth));
            assert_eq!(found.collect::<Vec<_>>(), [first / size, second / size]);
        }
    }
}
