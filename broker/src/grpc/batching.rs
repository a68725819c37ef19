//! Batches the work of tasks that run one after another on a thread. Every connection has a task of its own, and so has
//! every call that may take long. Their proposals become one entry of the log, and the answers on a connection leave
//! with one write. A wake-up or a system call for each would cost more than the call itself.

use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};

use bytes::{Buf, BytesMut};
use futures_util::task::AtomicWaker;
use raftmq_broker_core::set::BrokerSet;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::listener::delegate::delegate_read;

/// Bytes that a connection holds back. Longer writes are not delayed.
const ROOM: usize = 16 << 10;

/// Wakes when all tasks that are ready on this thread have run. That is when the runtime wakes a task that yields.
fn after_the_others(waker: &Waker) {
    let yields = pin!(tokio::task::yield_now());
    let _pending = yields.poll(&mut Context::from_waker(waker));
}

/// Gathers what the tasks of a thread propose in one round.
pub struct BatchedProposals(Arc<BrokerSet>);

impl BatchedProposals {
    pub fn new(set: Arc<BrokerSet>) -> Arc<Self> {
        Arc::new(Self(set))
    }

    /// Runs `run`, which may propose. The log is told at the end of the round.
    pub fn with<R>(self: &Arc<Self>, run: impl FnOnce() -> R) -> R {
        let result = self.0.replica.quietly(run);
        // Telling it more often than needed does no harm.
        after_the_others(&self.clone().into());
        result
    }
}

impl Wake for BatchedProposals {
    fn wake(self: Arc<Self>) {
        self.0.replica.wake_if_due();
    }
}

/// A connection that writes the answers of one round together.
pub struct BatchedWrites<T> {
    io: T,
    held: BytesMut,
    /// `round` will wake the connection at the end of the round.
    awaited: bool,
    round: Arc<Round>,
}

#[derive(Default)]
struct Round {
    is_over: AtomicBool,
    task: AtomicWaker,
}

impl Wake for Round {
    fn wake(self: Arc<Self>) {
        self.is_over.store(true, Ordering::Release);
        self.task.wake();
    }
}

impl<T> BatchedWrites<T> {
    pub fn new(io: T) -> Self {
        Self {
            io,
            held: BytesMut::new(),
            awaited: false,
            round: Arc::default(),
        }
    }
}

impl<T: AsyncWrite + Unpin> BatchedWrites<T> {
    fn write_held(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.held.is_empty() {
            let written = ready!(Pin::new(&mut self.io).poll_write(cx, &self.held))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.held.advance(written);
        }
        // An idle connection keeps no buffer.
        self.held = BytesMut::new();
        self.awaited = false;
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for BatchedWrites<T> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let length = parts.iter().map(|part| part.len()).sum::<usize>();
        if this.held.len() + length > ROOM {
            ready!(this.write_held(cx))?;
            return Pin::new(&mut this.io).poll_write_vectored(cx, parts);
        }
        parts
            .iter()
            .for_each(|part| this.held.extend_from_slice(part));
        Poll::Ready(Ok(length))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.held.is_empty() {
            this.round.task.register(cx.waker());
            if !this.awaited {
                this.awaited = true;
                this.round.is_over.store(false, Ordering::Release);
                after_the_others(&this.round.clone().into());
            }
            if !this.round.is_over.load(Ordering::Acquire) {
                // Not `Pending`, because HTTP/2 would accept no long frame until the flush is done. It flushes again
                // when its task runs, and the end of the round wakes that task.
                return Poll::Ready(Ok(()));
            }
            ready!(this.write_held(cx))?;
        }
        Pin::new(&mut this.io).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.write_held(cx))?;
        Pin::new(&mut this.io).poll_shutdown(cx)
    }
}

delegate_read!(<T: AsyncRead + Unpin> AsyncRead for BatchedWrites<T>);

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    /// Accepts a few bytes at a time, and records each write.
    #[derive(Default)]
    struct Socket(Vec<Vec<u8>>);

    impl AsyncWrite for Socket {
        fn poll_write(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            let taken = bytes.len().min(10_000);
            self.0.push(bytes[..taken].to_vec());
            Poll::Ready(Ok(taken))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[tokio::test]
    async fn answers_of_a_round_leave_together_and_in_order() {
        let io = Arc::new(tokio::sync::Mutex::new(BatchedWrites::new(
            Socket::default(),
        )));
        let mut tasks = tokio::task::JoinSet::new();
        for n in 0..5_u8 {
            let io = io.clone();
            tasks.spawn(async move { io.lock().await.write_all(&[n; 100]).await });
        }
        tasks.join_all().await;
        let mut io = io.lock().await;
        // The first flush only begins to wait for the end of the round.
        io.flush().await.unwrap();
        assert!(io.io.0.is_empty());
        tokio::task::yield_now().await;
        io.flush().await.unwrap();
        let all: Vec<u8> = io.io.0.concat();
        assert_eq!(all.len(), 500);
        assert!(all.is_sorted() && io.io.0.len() == 1);

        io.io.0.clear();
        io.write_all(b"first").await.unwrap();
        assert!(io.io.0.is_empty());
        io.write_all(&[b'x'; ROOM]).await.unwrap();
        io.write_all(b"last").await.unwrap();
        io.shutdown().await.unwrap();
        let all = io.io.0.concat();
        assert_eq!(
            (io.io.0[0].as_slice(), all.len()),
            (&b"first"[..], 9 + ROOM)
        );
        assert!(all.ends_with(b"xlast"));
    }
}
