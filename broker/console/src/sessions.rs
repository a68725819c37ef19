//! Who uses the console. A user logs in with the name and the password of the set's users, and gets a cookie. Scripts send
//! both with each request (HTTP's basic authentication).
//!
//! Every request to a set is signed as its user, so each set checks the password and the permission by itself.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hyper::header::{AUTHORIZATION, COOKIE, HeaderMap};
use parking_lot::Mutex;
use raftmq_broker_core::access::PasswordProof;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::signature::Credentials;
use ring::rand::{SecureRandom, SystemRandom};

use super::reply::Problem;

/// How long a session lives.
const LIFE: Duration = Duration::from_secs(12 * 3600);
/// Sessions at a time. The oldest one ends when there are more.
const MAX_SESSIONS: usize = 1_000;
/// Wrong passwords for one name from one address in [`WINDOW`]. More attempts have to wait.
const MAX_WRONG: u32 = 20;
const WINDOW: Duration = Duration::from_secs(10);
/// Pairs of address and name whose wrong passwords are counted.
const MAX_ADDRESSES: usize = 10_000;
/// The name of the cookie. It differs by port, because browsers send a cookie to all ports of a host.
const COOKIE_NAME: &str = "raftmq";

/// The person or program behind a request.
#[derive(Clone, Debug)]
pub struct Viewer {
    /// None: nobody is logged in.
    pub user: Option<User>,
    pub from: SocketAddr,
}

/// A user who has shown the password.
#[derive(Clone, Debug)]
pub struct User {
    pub name: String,
    pub credentials: Credentials,
    pub proof: PasswordProof,
    /// The token of the session. None: the request holds the password.
    token: Option<Token>,
    /// The end of the session, ms since 1970. None: the request holds the password.
    pub until_ms: Option<i64>,
}

/// The secret in a session's cookie.
#[derive(Clone)]
struct Token(String);

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Token")
    }
}

/// Viewers with the same key get the same answers from the sets, so they may share a cached one. None: no user.
pub type ViewerKey = Option<(String, PasswordProof, IpAddr)>;

/// The address and the name of a login. Many people share the address of a proxy. Unknown names count like the others, so that
/// the limit does not reveal which users exist.
pub type LoginSource = (IpAddr, String);

impl User {
    /// For one request.
    pub fn new(name: &str, password: &str) -> Self {
        Self {
            name: name.to_owned(),
            credentials: Credentials::new(name, password),
            proof: PasswordProof::of(password),
            token: None,
            until_ms: None,
        }
    }
}

impl Viewer {
    pub fn name(&self) -> Option<&str> {
        self.user.as_ref().map(|user| user.name.as_str())
    }

    pub fn key(&self) -> ViewerKey {
        let user = self.user.as_ref()?;
        Some((user.name.clone(), user.proof, self.from.ip()))
    }
}

struct Session {
    user: User,
    end: Instant,
}

/// See the module's text.
pub struct Sessions {
    cookie: String,
    open: Mutex<HashMap<String, Session>>,
    /// Wrong passwords: since when, and how many.
    wrong: Mutex<HashMap<LoginSource, (Instant, u32)>>,
}

impl Sessions {
    pub fn new(port: u16) -> Self {
        Self {
            cookie: format!("{COOKIE_NAME}-{port}"),
            open: Mutex::default(),
            wrong: Mutex::default(),
        }
    }

    /// Starts a session. Returns the cookie.
    ///
    /// # Errors
    /// The system provides no random numbers.
    pub fn open(
        &self,
        name: &str,
        password: &str,
        secure: bool,
    ) -> Result<(User, String), Problem> {
        let mut random = [0; 32];
        let filled = SystemRandom::new().fill(&mut random);
        filled.map_err(|_| Problem::busy("the system provides no random numbers"))?;
        let token = URL_SAFE_NO_PAD.encode(random);
        let user = User {
            until_ms: Some(machine_ms() + LIFE.as_millis() as i64),
            token: Some(Token(token.clone())),
            ..User::new(name, password)
        };
        let now = Instant::now();
        let mut open = self.open.lock();
        open.retain(|_, session| session.end > now);
        if open.len() >= MAX_SESSIONS {
            let oldest = open.iter().min_by_key(|(_, session)| session.end);
            if let Some(token) = oldest.map(|(token, _)| token.clone()) {
                open.remove(&token);
            }
        }
        let session = Session {
            user: user.clone(),
            end: now + LIFE,
        };
        open.insert(token.clone(), session);
        Ok((user, self.cookie(&token, LIFE, secure)))
    }

    fn cookie(&self, token: &str, life: Duration, secure: bool) -> String {
        let (name, life) = (&self.cookie, life.as_secs());
        let secure = if secure { "; Secure" } else { "" };
        format!("{name}={token}; Path=/; Max-Age={life}; HttpOnly; SameSite=Strict{secure}")
    }

    fn token<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        let cookies = headers.get_all(COOKIE).iter();
        let mut pairs = cookies
            .filter_map(|value| value.to_str().ok())
            .flat_map(|text| text.split(';'))
            .filter_map(|pair| pair.trim().split_once('='));
        pairs
            .find(|(name, _)| *name == self.cookie)
            .map(|(_, token)| token)
    }

    /// The user of a request's cookie.
    pub fn of(&self, headers: &HeaderMap) -> Option<User> {
        let open = self.open.lock();
        let session = open.get(self.token(headers)?)?;
        (session.end > Instant::now()).then(|| session.user.clone())
    }

    /// Whether a request has a session's cookie, also that of one which has ended.
    pub fn has_cookie(&self, headers: &HeaderMap) -> bool {
        self.token(headers).is_some()
    }

    /// Whether the user had a session, and it is over.
    pub fn has_ended(&self, user: &User) -> bool {
        user.token.as_ref().is_some_and(|Token(token)| {
            let open = self.open.lock();
            open.get(token).is_none_or(|one| one.end <= Instant::now())
        })
    }

    /// Ends the session of a user.
    pub fn end(&self, user: &User) {
        if let Some(Token(token)) = &user.token {
            self.open.lock().remove(token);
        }
    }

    /// Ends the session of a request. Returns the cookie that replaces it.
    pub fn close(&self, headers: &HeaderMap, secure: bool) -> String {
        if let Some(token) = self.token(headers) {
            self.open.lock().remove(token);
        }
        self.cookie("", Duration::ZERO, secure)
    }

    /// Whether another password may be tried now.
    ///
    /// # Errors
    /// Too many were wrong.
    pub fn may_try(&self, from: &LoginSource) -> Result<(), Problem> {
        let wrong = self.wrong.lock();
        let of_address = wrong.get(from);
        let too_many =
            |(since, count): &(Instant, u32)| *count >= MAX_WRONG && since.elapsed() < WINDOW;
        match of_address.is_some_and(too_many) {
            true => Err(Problem::busy("too many wrong passwords")),
            false => Ok(()),
        }
    }

    /// A password was wrong.
    pub fn was_wrong(&self, from: LoginSource) {
        let mut wrong = self.wrong.lock();
        if wrong.len() >= MAX_ADDRESSES {
            wrong.retain(|_, (since, _)| since.elapsed() < WINDOW);
        }
        // Invented names must not end the counting, nor push out a name that is being guessed.
        if wrong.len() >= MAX_ADDRESSES
            && !wrong.contains_key(&from)
            && let Some((least, _)) = wrong.iter().min_by_key(|(_, (_, count))| *count)
        {
            let least = least.clone();
            wrong.remove(&least);
        }
        let (since, count) = wrong.entry(from).or_insert((Instant::now(), 0));
        if since.elapsed() >= WINDOW {
            (*since, *count) = (Instant::now(), 0);
        }
        *count += 1;
    }
}

/// Name and password in the header of a script's request.
pub fn basic(headers: &HeaderMap) -> Option<(String, String)> {
    let told = headers.get(AUTHORIZATION)?.to_str().ok()?;
    let (kind, told) = told.split_once(' ')?;
    let told = kind
        .eq_ignore_ascii_case("basic")
        .then(|| STANDARD.decode(told.trim()).ok())??;
    let told = String::from_utf8(told).ok()?;
    let (name, password) = told.split_once(':')?;
    Some((name.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(name: &'static str, value: &str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(name, value.parse().unwrap());
        headers
    }

    #[test]
    fn a_cookie_is_a_session_until_it_ends() {
        let sessions = Sessions::new(1);
        let (_, cookie) = sessions.open("alice", "secret", false).unwrap();
        assert!(cookie.contains("HttpOnly; SameSite=Strict") && !cookie.contains("secret"));
        let own = with(
            "cookie",
            &format!("a=b; {}", cookie.split_once(';').unwrap().0),
        );
        assert_eq!(
            sessions.of(&own).map(|user| user.name).as_deref(),
            Some("alice")
        );
        assert!(Sessions::new(2).of(&own).is_none());
        assert!(sessions.of(&with("cookie", "raftmq-1=x")).is_none());
        assert!(sessions.close(&own, true).contains("Max-Age=0"));
        assert!(sessions.of(&own).is_none());
    }

    #[test]
    fn the_oldest_of_too_many_sessions_ends() {
        let sessions = Sessions::new(1);
        let (_, first) = sessions.open("a", "b", false).unwrap();
        for _ in 0..MAX_SESSIONS {
            sessions.open("a", "b", false).unwrap();
        }
        assert_eq!(sessions.open.lock().len(), MAX_SESSIONS);
        let first = with("cookie", first.split_once(';').unwrap().0);
        assert!(sessions.of(&first).is_none());
    }

    #[test]
    fn guessing_has_to_wait() {
        let sessions = Sessions::new(1);
        let source = |host: u8, name: &str| (IpAddr::from([10, 0, 0, host]), name.to_owned());
        let one = source(1, "alice");
        for _ in 0..MAX_WRONG {
            assert!(sessions.may_try(&one).is_ok());
            sessions.was_wrong(one.clone());
        }
        assert!(sessions.may_try(&one).is_err());
        assert!(sessions.may_try(&source(2, "alice")).is_ok());
        assert!(sessions.may_try(&source(1, "bob")).is_ok());
        sessions.wrong.lock().get_mut(&one).unwrap().0 -= WINDOW;
        assert!(sessions.may_try(&one).is_ok());
    }

    #[test]
    fn a_script_sends_name_and_password() {
        // alice:se:cret
        let told = basic(&with("authorization", "Basic YWxpY2U6c2U6Y3JldA=="));
        assert_eq!(told, Some(("alice".to_owned(), "se:cret".to_owned())));
        for bad in ["Bearer x", "Basic", "Basic !", "Basic YWxpY2U="] {
            assert_eq!(basic(&with("authorization", bad)), None, "{bad}");
        }
    }
}
