//! Limits the memory of requests that are still arriving. A few hundred half-sent messages could fill it otherwise. The
//! first [`FLOOR`] bytes of a request are free; all others share [`MAX_ARRIVING`]. A request must arrive within
//! [`TIME`].

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use hyper::body::{Body, Frame, SizeHint};
use tokio::time::{Sleep, sleep};
use tonic::Status;
use tonic::codegen::StdError;

/// Bytes of all arriving requests together.
const MAX_ARRIVING: usize = 48 << 20;
/// Bytes of a request that are not counted.
const FLOOR: usize = 16 << 10;
/// Time for which a request may be incomplete.
const TIME: Duration = Duration::from_secs(30);
/// The call whose request is a stream without an end.
const ENDLESS: &str = "/Telemetry";

/// Counts the bytes of arriving requests. Clones share the count.
#[derive(Clone, Default)]
pub struct Meter(Arc<AtomicUsize>);

impl Meter {
    /// The request, whose body is counted as it arrives.
    pub fn count<B>(&self, request: Request<B>) -> Request<Metered<B>> {
        let is_endless = request.uri().path().ends_with(ENDLESS);
        request.map(|body| Metered {
            body,
            account: self.0.clone(),
            came: 0,
            charged: 0,
            is_endless,
            late: None,
        })
    }
}

/// A request's body, which is counted as it arrives.
pub struct Metered<B> {
    body: B,
    account: Arc<AtomicUsize>,
    came: usize,
    charged: usize,
    is_endless: bool,
    /// Ends the time for the request. Most requests are there when they are read first, and need none.
    late: Option<Pin<Box<Sleep>>>,
}

impl<B> Metered<B> {
    fn charge(&mut self, more: usize) -> Result<(), Status> {
        self.came += more;
        let owes = self.came.saturating_sub(FLOOR);
        let more = owes.saturating_sub(self.charged);
        if more == 0 || self.is_endless {
            return Ok(());
        }
        let before = self.account.fetch_add(more, Ordering::Relaxed);
        self.charged += more;
        match before < MAX_ARRIVING {
            true => Ok(()),
            false => Err(Status::resource_exhausted(
                "too much is arriving at this broker, try again",
            )),
        }
    }
}

impl<B> Drop for Metered<B> {
    fn drop(&mut self) {
        if self.charged > 0 {
            self.account.fetch_sub(self.charged, Ordering::Relaxed);
        }
    }
}

impl<B> Body for Metered<B>
where
    B: Body<Data = Bytes, Error: Into<StdError>> + Unpin,
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Poll::Ready(next) = Pin::new(&mut self.body).poll_frame(cx) {
            let next = next.map(|frame| frame.map_err(|error| Status::from_error(error.into())));
            if let Some(Ok(frame)) = &next
                && let Some(data) = frame.data_ref()
            {
                self.charge(data.len())?;
            }
            return Poll::Ready(next);
        }
        if self.is_endless {
            return Poll::Pending;
        }
        let late = self.late.get_or_insert_with(|| Box::pin(sleep(TIME)));
        late.as_mut().poll(cx).map(|()| {
            let why = "the request did not arrive in its time";
            Some(Err(Status::deadline_exceeded(why)))
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt, Empty, StreamBody};

    use super::*;

    #[tokio::test]
    async fn a_request_that_does_not_go_on_ends() {
        let silent =
            StreamBody::new(futures_util::stream::pending::<Result<Frame<Bytes>, Status>>());
        let mut body = Meter::default().count(Request::new(silent)).into_body();
        body.late = Some(Box::pin(sleep(Duration::ZERO)));
        let late = body.frame().await.unwrap().unwrap_err();
        assert_eq!(late.code(), tonic::Code::DeadlineExceeded);
    }

    #[test]
    fn small_requests_pass_whatever_the_others_hold() {
        let meter = Meter::default();
        let body = || meter.count(Request::new(Empty::<Bytes>::new())).into_body();
        let (mut large, mut other) = (body(), body());
        assert!(large.charge(MAX_ARRIVING + FLOOR).is_ok());
        assert!(other.charge(FLOOR).is_ok());
        assert!(other.charge(1).is_err());
        drop(large);
        assert!(other.charge(1).is_ok());
        drop(other);
        assert_eq!(meter.0.load(Ordering::Relaxed), 0);
    }
}
