//! The console: its pages and its JSON API, for people with a browser and for scripts.
//!
//! A process has one port for all its sets. Any process answers for the whole cluster: it asks the other replicas
//! ([`sets`]), in parallel and with a deadline, and puts the answers together. A missing value is `{"unknown": why}`.
//!
//! | file | what it does |
//! |---|---|
//! | [`port`], [`connections`], [`guard`] | connections, their limits, and forged requests |
//! | [`routes`] | every route of the API, with its description |
//! | [`sessions`], [`session`], [`permission`] | users |
//! | [`files`] | the pages |
//! | [`events`] | live values |
//! | the others | the answers, one file for each page |
//!
//! Invariants: a change goes through the door of its set like a client's request, with the user, the permission, the
//! quota and the audit. Without viewers the console does nothing.

mod access;
mod access_changes;
pub mod asked;
mod changes;
mod cluster;
mod cluster_changes;
mod connections;
mod dead;
mod details;
mod each;
mod events;
mod files;
mod group_changes;
mod groups;
mod guard;
mod health;
mod history;
mod known;
mod members;
mod merged;
mod messages;
mod ordered;
mod pending;
mod permission;
mod port;
mod reply;
mod resend;
pub mod routes;
mod sending;
mod session;
mod sessions;
pub mod sets;
mod settings;
mod topic_changes;
mod topics;

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{ALLOW, HeaderMap, HeaderValue, WWW_AUTHENTICATE};
use hyper::{Method, Request, Response, StatusCode};
use raftmq_broker_core::access::audit::shortened;
use raftmq_broker_core::access::protected_mode::refusal;
use raftmq_broker_core::config::Config;
use raftmq_broker_core::error::BrokerError;
use raftmq_broker_core::forward::siblings::Siblings;
use raftmq_broker_core::task::boxed;
use raftmq_remoting::logging::LogLimit;
use raftmq_remoting::tls::ServerTls;
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::AbortOnDropHandle;

use self::asked::{Asked, Query, Reply};
use self::connections::Connection;
use self::guard::Names;
use self::known::KnownSets;
use self::merged::Copies;
use self::reply::{Answer, Problem};
use self::sessions::{Sessions, User, Viewer, basic};
use self::sets::OwnSet;

/// Time for the answer of a replica. A later answer counts as unknown.
const ANSWER: Duration = Duration::from_millis(1_500);

/// Time for an answer that needs reads of the disk.
const SLOW_ANSWER: Duration = Duration::from_secs(4);

/// The addresses of the API that are no [`routes`].
const OPENAPI: &str = "/openapi.json";
const EVENTS: &str = "/events";

/// The console's port of a process. It opens once, and closes when the last set has dropped this.
#[derive(Default)]
pub struct ConsoleDoor {
    /// The sets of this process.
    pub own: Arc<Siblings<OwnSet>>,
    port: Mutex<Option<OpenPort>>,
}

struct OpenPort {
    addr: SocketAddr,
    _accepts: AbortOnDropHandle<()>,
    _serves: DropGuard,
}

impl ConsoleDoor {
    /// Opens the port, unless it is open. Returns its address. None: the settings do not ask for it, or another program has
    /// the default port.
    ///
    /// # Errors
    /// The port cannot be opened.
    pub async fn open(
        &self,
        config: &Config,
        tls: impl FnOnce() -> Result<ServerTls, BrokerError>,
    ) -> Result<Option<SocketAddr>, BrokerError> {
        let Some(wanted) = config.console_addr() else {
            return Ok(None);
        };
        let mut port = self.port.lock().await;
        if let Some(port) = &*port {
            return Ok(Some(port.addr));
        }
        let listener = match TcpListener::bind(wanted).await {
            Ok(listener) => listener,
            Err(error) if wanted.port() == Config::default().console_port => {
                tracing::warn!(%error, %wanted, "this process has no console: set consolePort to a free port");
                return Ok(None);
            }
            Err(source) => {
                let addr = wanted.to_string();
                return Err(BrokerError::Listen { addr, source });
            }
        };
        let addr = listener.local_addr().unwrap_or(wanted);
        let is_local = addr.ip().is_loopback();
        let tls = (!is_local).then(tls).transpose()?;
        let stops = CancellationToken::new();
        let console = Arc::new(Console {
            own: self.own.clone(),
            known: KnownSets::default(),
            copies: Copies::default(),
            frames: events::Frames::default(),
            sessions: Sessions::new(addr.port()),
            names: Names::new(&[&config.ip1, &host_name()], &config.console_names),
            room: port::Room::default(),
            dir: Some(PathBuf::from(&config.console_dir)).filter(|dir| !dir.as_os_str().is_empty()),
            is_local,
            is_secure: tls.is_some(),
            stops: stops.clone(),
        });
        let scheme = if tls.is_some() { "https" } else { "http" };
        tracing::info!("the console is at {scheme}://{addr}");
        let accepts = tokio::spawn(boxed(port::accept(console, listener, tls)));
        *port = Some(OpenPort {
            addr,
            _accepts: AbortOnDropHandle::new(accepts),
            _serves: stops.drop_guard(),
        });
        Ok(Some(addr))
    }
}

/// A name as a part of an address.
fn encoded(name: &str) -> String {
    percent_encoding::utf8_percent_encode(name, percent_encoding::NON_ALPHANUMERIC).to_string()
}

/// The `Allow` header for a path.
fn allowed_methods(path: &str) -> HeaderValue {
    const READ_ONLY: HeaderValue = HeaderValue::from_static("GET, HEAD");
    let Some(path) = path.strip_prefix(routes::BASE) else {
        return READ_ONLY;
    };
    let all = [
        Method::GET,
        Method::HEAD,
        Method::POST,
        Method::PUT,
        Method::PATCH,
        Method::DELETE,
    ];
    let allowed = all
        .iter()
        .filter(|method| routes::find(method, path).is_ok());
    let allowed: Vec<&str> = allowed.map(Method::as_str).collect();
    match allowed.is_empty() {
        true => READ_ONLY,
        false => HeaderValue::from_str(&allowed.join(", ")).unwrap_or(READ_ONLY),
    }
}

/// The name of this machine; empty: it has none.
fn host_name() -> String {
    let name = rustix::system::uname();
    name.nodename().to_string_lossy().into_owned()
}

/// Whether a viewer may change something, as far as the console decides that. Then the sets check the permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MayChange {
    Yes,
    /// Only a user may.
    LogIn,
    /// Only a user may, and there are none.
    NoUsers,
}

/// What all requests share.
pub struct Console {
    pub own: Arc<Siblings<OwnSet>>,
    known: KnownSets,
    copies: Copies,
    frames: events::Frames,
    sessions: Sessions,
    names: Names,
    room: port::Room,
    /// Pages are read from this folder, and not from the program.
    dir: Option<PathBuf>,
    /// The port is open to this machine alone.
    is_local: bool,
    /// The port speaks TLS.
    is_secure: bool,
    /// Ends open connections.
    stops: CancellationToken,
}

impl Console {
    /// Whether the sets of this process want to know who asks.
    fn authenticates(&self) -> bool {
        self.own.doors().iter().any(|own| own.access.is_on())
    }

    fn may_change(&self, viewer: &Viewer) -> MayChange {
        if viewer.user.is_some() || self.is_local && !self.authenticates() {
            return MayChange::Yes;
        }
        let has_users = |own: &Arc<OwnSet>| own.access.has_users();
        match self.own.doors().iter().any(has_users) {
            true => MayChange::LogIn,
            false => MayChange::NoUsers,
        }
    }

    /// Checks a password with the sets of this process.
    fn check_password(&self, name: &str, password: &str, from: IpAddr) -> Result<(), Problem> {
        static REFUSED: LogLimit = LogLimit::new();
        let sets = self.own.doors();
        let source = (from, shortened(name));
        self.sessions.may_try(&source)?;
        let mut last = "no set of this process runs".to_owned();
        for own in sets {
            match own.access.check_password(name, password) {
                Ok(()) => return Ok(()),
                Err(refusal) => last = refusal.remark,
            }
        }
        self.sessions.was_wrong(source);
        if let Some(not_logged) = REFUSED.allow() {
            let (user, why) = (shortened(name), shortened(&last));
            tracing::warn!(target: "audit", user, %from, why, not_logged, "a login to the console was refused");
        }
        Err(Problem::not_logged_in("the name or the password is wrong"))
    }

    /// Whether an earlier login still counts. Ends the session when the password has changed, or the user is disabled or
    /// deleted.
    fn is_logged_in(&self, user: &User) -> bool {
        let sets = self.own.doors();
        let refuses = |own: &Arc<OwnSet>| own.access.check_proof(&user.name, &user.proof).is_err();
        if !sets.is_empty() && sets.iter().all(refuses) {
            self.sessions.end(user);
            return false;
        }
        !self.sessions.has_ended(user)
    }

    /// The user of a request.
    fn viewer(&self, headers: &HeaderMap, from: SocketAddr) -> Result<Viewer, Problem> {
        let user = match basic(headers) {
            None => self
                .sessions
                .of(headers)
                .filter(|user| self.is_logged_in(user)),
            Some((name, password)) => {
                self.check_password(&name, &password, from.ip())?;
                Some(User::new(&name, &password))
            }
        };
        Ok(Viewer { user, from })
    }

    /// The `WWW-Authenticate` header of a 401. A browser answers `Basic` with a dialog of its own, so the pages get a scheme
    /// that it does not know.
    fn challenge(&self, headers: &HeaderMap) -> HeaderValue {
        let is_page = headers.contains_key("x-requested-with") || self.sessions.has_cookie(headers);
        HeaderValue::from_static(match is_page {
            true => r#"Cookie realm="RaftMQ""#,
            false => r#"Basic realm="RaftMQ", charset="UTF-8""#,
        })
    }

    /// Answers any request.
    async fn respond(
        self: &Arc<Self>,
        request: Request<Incoming>,
        from: SocketAddr,
        connection: &Connection,
    ) -> Response<Answer> {
        let gzip = reply::accepts_gzip(request.headers());
        let is_head = *request.method() == Method::HEAD;
        let (challenge, uri) = (self.challenge(request.headers()), request.uri().clone());
        let mut answer = match self.answer(request, from, connection).await {
            Ok(Reply::Json(body)) => reply::of_json(StatusCode::OK, body, gzip),
            Ok(Reply::Whole(response)) => response,
            Err(problem) => reply::problem(&problem),
        };
        let required = match answer.status() {
            StatusCode::UNAUTHORIZED => Some((WWW_AUTHENTICATE, challenge)),
            StatusCode::METHOD_NOT_ALLOWED => Some((ALLOW, allowed_methods(uri.path()))),
            _ => None,
        };
        answer.headers_mut().extend(required);
        match is_head {
            true => answer.map(|_| reply::nothing()),
            false => answer,
        }
    }

    async fn answer(
        self: &Arc<Self>,
        request: Request<Incoming>,
        from: SocketAddr,
        connection: &Connection,
    ) -> Result<Reply, Problem> {
        let (head, body) = request.into_parts();
        guard::check(&self.names, &head.method, &head.headers)?;
        self.check_address(from.ip()).await?;
        let path = head.uri.path();
        let Some(path) = path.strip_prefix(routes::BASE) else {
            return files::serve(self, &head.method, path, &head.headers).await;
        };
        let is_change = !matches!(head.method, Method::GET | Method::HEAD);
        if is_change && matches!(path, OPENAPI | EVENTS) {
            return Err(Problem::bad_method());
        }
        if path == OPENAPI {
            return Reply::json(&routes::openapi());
        }
        let viewer = self.viewer(&head.headers, from)?;
        if viewer.user.is_some() || !self.authenticates() {
            connection.keep();
        }
        if path == EVENTS {
            self.check_session(&viewer, false)?;
            return events::stream(self, viewer).await;
        }
        let (route, names) = routes::find(&head.method, path)?;
        if !route.is_open {
            self.check_session(&viewer, is_change)?;
        }
        let query = Query::parse(head.uri.query().unwrap_or_default())?;
        if is_change {
            route.check_parameters(&query)?;
            query.check_unambiguous()?;
        } else if permission::ABOUT_THE_CLUSTER.contains(&route.path) {
            self.permit_cluster(&viewer)?;
        }
        // Only who may change something gets memory and time for a large body.
        let body = match is_change && !route.is_open {
            true => self.room.body(body).await?,
            false => port::small_body(body).await?,
        };
        // Open routes wait for nothing, so they need no place, and a login works however busy the API is.
        let _place = match route.is_open {
            true => None,
            false => Some(self.room.place().await?),
        };
        let asked = Asked {
            console: self.clone(),
            viewer,
            names,
            query,
            headers: head.headers,
            body,
        };
        if is_change && !route.parameters.is_empty() {
            asked.check_misplaced_parameters(|query| route.check_parameters(query).is_ok())?;
        }
        let served = (route.serve)(asked).await;
        if is_change && !route.is_open {
            self.copies.forget();
        }
        served
    }

    /// Applies `protectedMode`, unless everybody has to log in with a password.
    async fn check_address(&self, from: IpAddr) -> Result<(), Problem> {
        let own = self.own.doors().into_iter().next();
        match own.filter(|_| !self.authenticates()) {
            Some(own) if own.access.refuses_address(from).await => {
                Err(Problem::forbidden(refusal(from)))
            }
            _ => Ok(()),
        }
    }

    /// Checks that there is a user where one is needed.
    fn check_session(&self, viewer: &Viewer, is_change: bool) -> Result<(), Problem> {
        if viewer.user.is_none() && self.authenticates() {
            return Err(Problem::not_logged_in("this cluster has users: log in"));
        }
        if !is_change {
            return Ok(());
        }
        match self.may_change(viewer) {
            MayChange::Yes => Ok(()),
            MayChange::LogIn => Err(Problem::not_logged_in("only a user may change something")),
            MayChange::NoUsers => Err(Problem::forbidden(
                "the console is open to other machines, and there is no user who may change something",
            )),
        }
    }
}
