//! Answers of the console's port: JSON, files and errors.

use std::convert::Infallible;
use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderName,
    HeaderValue, VARY,
};
use hyper::{Response, StatusCode};
use raftmq_client::ClientError;
use raftmq_remoting::codes::response as codes;
use serde::Serialize;
use serde_json::json;

/// The body of an answer.
pub type Answer = UnsyncBoxBody<Bytes, Infallible>;

/// Smaller answers are not compressed.
const LEAST_COMPRESSED: usize = 1400;

/// Pages load nothing from elsewhere, and nobody puts them into a frame.
const SAFE: [(HeaderName, &str); 4] = [
    (
        HeaderName::from_static("content-security-policy"),
        "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
    ),
    (HeaderName::from_static("x-content-type-options"), "nosniff"),
    (HeaderName::from_static("referrer-policy"), "no-referrer"),
    (
        HeaderName::from_static("cross-origin-resource-policy"),
        "same-origin",
    ),
];

/// Why a request has no answer.
#[derive(Clone, Debug)]
pub struct Problem {
    pub status: StatusCode,
    pub code: &'static str,
    pub message: String,
    /// What the user can do; may be empty.
    pub next: &'static str,
}

impl Problem {
    fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
            next: "",
        }
    }

    fn then(self, next: &'static str) -> Self {
        Self { next, ..self }
    }

    pub fn bad(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "badRequest", message)
    }

    pub fn not_logged_in(message: impl Into<String>) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "notLoggedIn", message).then("Log in.")
    }

    pub fn forbidden(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "forbidden", message)
            .then("Ask an administrator for the permission, or log in as another user.")
    }

    pub fn forged(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "forged", message)
    }

    pub fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "notFound", message)
    }

    pub fn bad_method() -> Self {
        let message = "method not allowed";
        Self::new(StatusCode::METHOD_NOT_ALLOWED, "badMethod", message)
    }

    pub fn refused(message: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, "refused", message)
    }

    pub fn too_large(most: u32) -> Self {
        let message = format!("the body has more than {most} bytes");
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "tooLarge", message)
    }

    pub fn busy(message: impl Into<String>) -> Self {
        Self::new(StatusCode::TOO_MANY_REQUESTS, "busy", message).then("Try again soon.")
    }

    pub fn no_leader(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "noLeader", message)
            .then("Nothing was changed. Try again when the set has a leader.")
    }

    pub fn unknown_outcome(message: impl Into<String>) -> Self {
        Self::new(StatusCode::GATEWAY_TIMEOUT, "outcomeUnknown", message)
            .then("The change may have been applied. Check before you retry.")
    }

    /// Whether the user may not do this.
    pub fn is_forbidden(&self) -> bool {
        self.status == StatusCode::FORBIDDEN
    }

    /// Whether the request surely changed nothing, and another replica may serve it.
    pub fn is_without_effect(&self) -> bool {
        self.code == "noLeader"
    }

    /// Whether no replica has answered, so that another one may be asked a question.
    pub fn is_silence(&self) -> bool {
        matches!(self.code, "noLeader" | "outcomeUnknown" | "busy")
    }

    /// What a broker has answered instead of success.
    pub fn of_code(code: i32, remark: &str) -> Self {
        let message = match remark.is_empty() {
            true => format!("the broker responded with code {code}"),
            false => remark.to_owned(),
        };
        match code {
            codes::NO_PERMISSION => Self::forbidden(message),
            codes::SERVICE_NOT_AVAILABLE => Self::no_leader(message),
            codes::SYSTEM_BUSY => Self::busy(message),
            codes::TOPIC_NOT_EXIST
            | codes::SUBSCRIPTION_GROUP_NOT_EXIST
            | codes::QUERY_NOT_FOUND
            | codes::NO_MESSAGE => Self::not_found(message),
            codes::INVALID_PARAMETER => Self::bad(message),
            codes::SYSTEM_ERROR if message.contains("outcome unknown") => {
                Self::unknown_outcome(message)
            }
            _ => Self::refused(message),
        }
    }
}

impl From<ClientError> for Problem {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Broker { code, remark, .. } => Self::of_code(code, &remark),
            ClientError::NotSent { why } => Self::no_leader(why),
            ClientError::Unknown { why } => Self::unknown_outcome(why),
            ClientError::Invalid(_) => Self::bad(error.to_string()),
            _ => Self::refused(error.to_string()),
        }
    }
}

/// JSON that is compressed when it is sent, if the browser reads that.
pub fn json<T: Serialize>(value: &T) -> Result<Bytes, Problem> {
    let written = serde_json::to_vec(value);
    written.map(Bytes::from).map_err(|e| {
        let message = format!("the response cannot be written: {e}");
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", message)
    })
}

/// An answer with these bytes.
pub fn whole(status: StatusCode, kind: &str, bytes: Bytes) -> Response<Answer> {
    let mut response = Response::new(Full::new(bytes).boxed_unsync());
    *response.status_mut() = status;
    if let Ok(kind) = HeaderValue::from_str(kind) {
        response.headers_mut().insert(CONTENT_TYPE, kind);
    }
    secured(response)
}

/// No body.
pub fn nothing() -> Answer {
    Full::new(Bytes::new()).boxed_unsync()
}

/// The same answer with the headers that every answer has.
pub fn secured(mut response: Response<Answer>) -> Response<Answer> {
    for (name, value) in SAFE {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}

/// Whether `Accept-Encoding` names gzip, and not with the weight 0, which forbids it.
pub fn accepts_gzip(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT_ENCODING).iter();
    let mut codings = values
        .filter_map(|value| value.to_str().ok())
        .flat_map(|all| all.split(','));
    codings.any(|coding| {
        let coding = coding.to_ascii_lowercase();
        let (name, weight) = coding.split_once(';').unwrap_or((&coding, "q=1"));
        let weight = weight
            .trim()
            .strip_prefix("q=")
            .and_then(|q| q.parse::<f32>().ok());
        matches!(name.trim(), "gzip" | "x-gzip") && weight.is_some_and(|weight| weight > 0.0)
    })
}

/// A JSON answer. Browsers do not keep it.
pub fn of_json(status: StatusCode, body: Bytes, gzip: bool) -> Response<Answer> {
    let compressed = (gzip && body.len() >= LEAST_COMPRESSED).then(|| compress(&body));
    let is_compressed = compressed.is_some();
    let mut response = whole(status, "application/json", compressed.unwrap_or(body));
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(VARY, HeaderValue::from_static("accept-encoding, cookie"));
    if is_compressed {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

fn compress(bytes: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::with_capacity(bytes.len() / 4), Compression::fast());
    // Writing to memory cannot fail.
    let _ = encoder.write_all(bytes);
    encoder.finish().unwrap_or_default().into()
}

/// An error as JSON.
pub fn problem(problem: &Problem) -> Response<Answer> {
    let Problem {
        status,
        code,
        message,
        next,
    } = problem;
    let body = json!({"error": {"code": code, "message": message, "next": next}});
    of_json(*status, body.to_string().into(), false)
}
