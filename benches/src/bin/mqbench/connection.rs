//! One connection to one master for the whole run. A [`RequestSource`] makes its requests.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use raftmq_testbed::access::ClientAccess;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use super::answer::{Answer, Reader};
use super::socket::{FramedSocket, RequestBuffer};
use super::stats::{Shared, Stats};
use super::topics::{PAUSE, Routes};

/// Makes requests and handles their answers.
pub trait RequestSource: Send + 'static {
    /// Whether the requests are pulls.
    const PULLS: bool;
    /// Whether [`Self::fill`] signs the requests. Otherwise the connection does.
    const SIGNS: bool = false;

    /// Handles an answer that came at `now`.
    fn answer(&mut self, answer: &Answer<'_>, now: u64, stats: &mut Stats);

    /// Adds the requests that can be made now. Wakes `cx` when there are more for another reason than an answer.
    fn fill(&mut self, out: &mut RequestBuffer, cx: &mut Context<'_>);

    /// Called when all added requests are written.
    fn written(&mut self) {}

    /// Whether failed requests wait for [`Self::tick`].
    fn waits(&self) -> bool;

    /// Gives up requests that began before `before`, and retries those that failed.
    fn tick(&mut self, before: u64, stats: &mut Stats);

    /// The connection was opened or closed. When it is closed, all its requests have failed.
    fn connected(&mut self, open: bool, stats: &mut Stats);
}

/// The master and the options of a connection.
pub struct Connection {
    pub set: String,
    pub shared: Arc<Shared>,
    pub routes: Arc<Routes>,
    pub access: ClientAccess,
    /// Bytes after the head of every request.
    pub tail: Bytes,
    /// Longest wait for an answer.
    pub patience: Duration,
}

impl Connection {
    /// Connects to the set's master, again after each error, until it is dropped.
    pub async fn run<T: RequestSource>(self, mut talk: T) {
        loop {
            if self.connect_and_talk(&mut talk).await.is_none() {
                self.shared.stats.lock().error("no connection", 1);
            }
            self.routes.ask();
            sleep(PAUSE).await;
        }
    }

    /// None: there was no connection. Each kind of stream gets its own code, so plain TCP pays nothing for TLS.
    async fn connect_and_talk<T: RequestSource>(&self, talk: &mut T) -> Option<()> {
        let (addr, limit) = (self.routes.addr(&self.set)?, self.shared.timeout);
        match &self.access.tls {
            Some(tls) => {
                let stream = timeout(limit, tls.connect(&addr)).await.ok()?.ok()?;
                self.talk(stream, &addr, talk).await;
            }
            None => self.talk(connect(&addr, limit).await?, &addr, talk).await,
        }
        Some(())
    }

    /// Uses a connection until it is lost or the set has another master.
    async fn talk<T: RequestSource>(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        addr: &str,
        talk: &mut T,
    ) {
        self.shared.connected.fetch_add(1, Ordering::Relaxed);
        talk.connected(true, &mut self.shared.stats.lock());
        let reader = Reader::new(T::PULLS);
        let user = self.access.credentials().filter(|_| !T::SIGNS);
        let mut link = FramedSocket::new(stream, self.tail.clone(), user);
        let sweep = (self.patience / 8).clamp(PAUSE, Duration::from_millis(500));
        let mut tick = pin!(sleep(sweep));
        let mut soon = false;
        poll_fn(|cx| {
            loop {
                let mut done = true;
                match link.poll_read(cx) {
                    Poll::Pending => {}
                    Poll::Ready(Err(_)) => return Poll::Ready(()),
                    Poll::Ready(Ok(())) => {
                        done = false;
                        let now = self.shared.now();
                        let mut stats = self.shared.stats.lock();
                        let read = link.frames(|frame| {
                            if let Some(answer) = reader.read(frame) {
                                talk.answer(&answer, now, &mut stats);
                            }
                        });
                        if read.is_err() {
                            return Poll::Ready(());
                        }
                    }
                }
                if talk.waits() && !soon {
                    soon = true;
                    tick.as_mut().reset(Instant::now() + PAUSE);
                    self.routes.ask();
                }
                if tick.as_mut().poll(cx).is_ready() {
                    if soon && self.routes.addr(&self.set).is_some_and(|now| now != addr) {
                        return Poll::Ready(());
                    }
                    (done, soon) = (false, false);
                    let patience = u64::try_from(self.patience.as_nanos()).unwrap_or(u64::MAX);
                    let before = self.shared.now().saturating_sub(patience);
                    talk.tick(before, &mut self.shared.stats.lock());
                    tick.as_mut().reset(Instant::now() + sweep);
                }
                talk.fill(&mut link.out, cx);
                match link.poll_flush(cx) {
                    Poll::Pending => {}
                    Poll::Ready(Err(_)) => return Poll::Ready(()),
                    Poll::Ready(Ok(())) => talk.written(),
                }
                if done {
                    return Poll::Pending;
                }
            }
        })
        .await;
        self.shared.connected.fetch_sub(1, Ordering::Relaxed);
        talk.connected(false, &mut self.shared.stats.lock());
    }
}

async fn connect(addr: &str, limit: Duration) -> Option<TcpStream> {
    let stream = timeout(limit, TcpStream::connect(addr)).await.ok()?.ok()?;
    stream.set_nodelay(true).ok()?;
    Some(stream)
}
