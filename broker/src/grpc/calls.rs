//! The HTTP requests of a connection. Calls that come for each message have a short way: their only message is decoded
//! from the bytes of the connection, and the answer is encoded into one buffer. [`Service`] serves all others, each
//! in a task of its own, because they may take long.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use hyper::{Request, Response};
use prost::Message;
use raftmq_proto::ROCKETMQ_DESCRIPTION;
use raftmq_proto::rocketmq::messaging_service_server::MessagingServiceServer;
use raftmq_proto::rocketmq::{AckMessageRequest, ReceiveMessageRequest, SendMessageRequest};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tonic::codegen::Service as _;
use tonic::metadata::MetadataMap;
use tonic::service::Routes;

use super::call::{Listed, Unary};
use super::cancellations::Cancellations;
use super::meter::{Meter, Metered};
use super::service::Service;
use super::{GrpcDoor, MAX_REQUEST, ack, telemetry};
use crate::listener::entrance::ConnectionOrigin;

/// Bytes before each message: whether it is compressed, and its length.
const PREFIX: usize = 5;
/// Requests with more bytes get a task of their own.
const LARGE: usize = 64 << 10;
static GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");

/// See the module's text.
#[derive(Clone)]
pub struct Calls {
    door: Arc<GrpcDoor>,
    others: Routes,
    meter: Meter,
    from: Option<ConnectionOrigin>,
    /// Ends the telemetry streams of the connection, which never end by themselves.
    pub reconnect: CancellationToken,
    pub cancellations: Arc<Cancellations>,
}

impl Calls {
    pub fn new(door: &Arc<GrpcDoor>) -> Self {
        let service = MessagingServiceServer::new(Service(door.clone()))
            .max_decoding_message_size(MAX_REQUEST)
            .max_encoding_message_size(usize::MAX);
        let mut others = Routes::new(service);
        // They describe the services to tools such as `grpcurl`.
        let describe = || {
            let builder = tonic_reflection::server::Builder::configure();
            builder.register_encoded_file_descriptor_set(ROCKETMQ_DESCRIPTION)
        };
        if let (Ok(v1), Ok(v1alpha)) = (describe().build_v1(), describe().build_v1alpha()) {
            others = others.add_service(v1).add_service(v1alpha);
        }
        Self {
            door: door.clone(),
            others: others.prepare(),
            meter: Meter::default(),
            from: None,
            cancellations: Arc::default(),
            reconnect: CancellationToken::new(),
        }
    }

    /// Those of one connection.
    pub fn of(&self, from: ConnectionOrigin) -> Self {
        Self {
            from: Some(from),
            cancellations: Arc::default(),
            reconnect: CancellationToken::new(),
            ..self.clone()
        }
    }

    fn other(&self, mut request: Request<Metered<Incoming>>) -> BoxFuture<'static, Answer> {
        if request.uri().path() == telemetry::PATH {
            request.extensions_mut().insert(self.reconnect.clone());
        }
        if [telemetry::PATH, ReceiveMessageRequest::PATH].contains(&request.uri().path()) {
            request.extensions_mut().insert(self.cancellations.clone());
        }
        let mut others = self.others.clone();
        let answer = AbortOnDropHandle::new(tokio::spawn(others.call(request)));
        let answer = answer.map(|answer| match answer {
            Ok(Ok(answer)) => Ok(answer.map(AnswerBody::Other)),
            Err(_) => Ok(failed().into_http()),
        });
        Box::pin(answer)
    }
}

type Answer = Result<Response<AnswerBody>, Infallible>;

impl hyper::service::Service<Request<Incoming>> for Calls {
    type Response = Response<AnswerBody>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Answer>;

    fn call(&self, mut request: Request<Incoming>) -> Self::Future {
        if let Some(from) = &self.from {
            request.extensions_mut().insert(from.clone());
        }
        let request = self.meter.count(request);
        let encoding = request.headers().get("grpc-encoding");
        if encoding.is_some_and(|encoding| encoding != "identity") {
            return self.other(request);
        }
        let door = self.door.clone();
        match request.uri().path() {
            SendMessageRequest::PATH => {
                let serve = |call| async move { door.dispatch_send(call).await };
                Box::pin(short(request, serve))
            }
            AckMessageRequest::PATH => {
                let serve = |call| async move { ack::of_all_sets(&door, call).await };
                Box::pin(short(request, serve))
            }
            _ => self.other(request),
        }
    }
}

fn failed() -> Status {
    Status::internal("the call has failed")
}

/// Serves a call with one message and one answer.
async fn short<Q, A, F>(
    request: Request<Metered<Incoming>>,
    serve: impl FnOnce(tonic::Request<Q>) -> F,
) -> Answer
where
    Q: Message + Default,
    A: Message + 'static,
    F: Future<Output = Result<tonic::Response<A>, Status>> + Send + 'static,
{
    let (parts, body) = request.into_parts();
    let answer = async {
        let message = message(body).await?;
        let is_large = message.len() > LARGE;
        let message = Q::decode(message).map_err(|error| Status::internal(error.to_string()))?;
        let metadata = MetadataMap::from_headers(parts.headers);
        let call = tonic::Request::from_parts(metadata, parts.extensions, message);
        let answer = match is_large {
            true => AbortOnDropHandle::new(tokio::spawn(serve(call))).await,
            false => Ok(serve(call).await),
        };
        encoded(answer.map_err(|_| failed())??.get_ref())
    };
    Ok(answer.await.unwrap_or_else(Status::into_http))
}

/// The only message of a request. It is not copied if it came in one part, as most do.
async fn message<B>(mut body: Metered<B>) -> Result<Bytes, Status>
where
    Metered<B>: Body<Data = Bytes, Error = Status> + Unpin,
{
    let (mut bytes, mut joined) = (Bytes::new(), BytesMut::new());
    while !body.is_end_stream()
        && let Some(frame) = body.frame().await
        && let Ok(data) = frame?.into_data()
    {
        // Some clients send an empty part at the end.
        if data.is_empty() {
            continue;
        }
        if bytes.is_empty() {
            bytes = data;
            continue;
        }
        if joined.is_empty() {
            joined.reserve(end(&bytes)?);
            joined.extend_from_slice(&bytes);
        }
        joined.extend_from_slice(&data);
        if joined.len() > PREFIX + MAX_REQUEST {
            return Err(too_long());
        }
    }
    if !joined.is_empty() {
        bytes = joined.freeze();
    }
    let end = end(&bytes)?;
    match bytes.first() {
        Some(0) if end <= bytes.len() => Ok(bytes.slice(PREFIX..end)),
        Some(0) | None => Err(Status::internal("the request has no whole message")),
        Some(_) => Err(Status::internal(
            "the message is compressed in an unknown way",
        )),
    }
}

/// Where the message ends that begins with these bytes.
fn end(bytes: &[u8]) -> Result<usize, Status> {
    let Some([_, length @ ..]) = bytes.first_chunk::<PREFIX>() else {
        return Ok(PREFIX);
    };
    match u32::from_be_bytes(*length) as usize {
        length @ ..=MAX_REQUEST => Ok(PREFIX + length),
        _ => Err(too_long()),
    }
}

fn too_long() -> Status {
    Status::out_of_range(format!("a message has at most {MAX_REQUEST} bytes"))
}

fn encoded(answer: &impl Message) -> Result<Response<AnswerBody>, Status> {
    let length = answer.encoded_len();
    let prefix = u32::try_from(length).map_err(|_| too_long())?;
    let mut bytes = BytesMut::with_capacity(PREFIX + length);
    bytes.put_u8(0);
    bytes.put_u32(prefix);
    let encoded = answer.encode(&mut bytes);
    encoded.map_err(|error| Status::internal(error.to_string()))?;
    let mut answer = Response::new(AnswerBody::Message(bytes.freeze()));
    let content = HeaderValue::from_static("application/grpc");
    answer.headers_mut().insert(CONTENT_TYPE, content);
    Ok(answer)
}

/// The part of an answer behind its headers.
#[derive(Default)]
pub enum AnswerBody {
    /// The only message, and a status behind it.
    Message(Bytes),
    Status,
    #[default]
    End,
    Other(tonic::body::Body),
}

impl Body for AnswerBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let (next, frame) = match &mut *self {
            Self::Message(message) => (Self::Status, Frame::data(std::mem::take(message))),
            Self::Status => {
                let mut trailers = HeaderMap::with_capacity(1);
                trailers.insert(&GRPC_STATUS, HeaderValue::from_static("0"));
                (Self::End, Frame::trailers(trailers))
            }
            Self::End => return Poll::Ready(None),
            Self::Other(body) => return Pin::new(body).poll_frame(cx),
        };
        *self = next;
        Poll::Ready(Some(Ok(frame)))
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Message(_) | Self::Status => false,
            Self::End => true,
            Self::Other(body) => body.is_end_stream(),
        }
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::StreamBody;

    use super::*;

    /// The message of a request that comes in these parts.
    async fn read(parts: &[&[u8]]) -> Result<Bytes, Status> {
        let parts: Vec<_> = parts
            .iter()
            .map(|part| Bytes::copy_from_slice(part))
            .collect();
        let frames = parts
            .into_iter()
            .map(|part| Ok::<_, Status>(Frame::data(part)));
        let body = StreamBody::new(futures_util::stream::iter(frames));
        message(Meter::default().count(Request::new(body)).into_body()).await
    }

    #[tokio::test]
    async fn a_message_is_read_however_it_is_cut() {
        let request = b"\0\0\0\0\x05hello";
        for first in 0..request.len() {
            for second in first..request.len() {
                let parts = [
                    &request[..first],
                    &request[first..second],
                    &request[second..],
                ];
                assert_eq!(read(&parts).await.unwrap(), "hello", "{first} {second}");
            }
        }
    }

    #[tokio::test]
    async fn requests_without_a_whole_message_are_refused() {
        for bad in [&b""[..], b"\0", b"\0\0\0\0\x05hell", b"\x01\0\0\0\x01x"] {
            let refused = read(&[bad]).await.unwrap_err();
            assert_eq!(refused.code(), tonic::Code::Internal, "{bad:?}");
        }
        for long in [
            &[&b"\0\xff\xff\xff\xffx"[..]][..],
            &[b"\0\xff\xff\xff\xff", b"x"],
        ] {
            let refused = read(long).await.unwrap_err();
            assert_eq!(refused.code(), tonic::Code::OutOfRange);
        }
    }
}
