//! Logging in and out, and what the viewer may do.

use hyper::StatusCode;
use hyper::header::{HeaderMap, HeaderValue, ORIGIN, SET_COOKIE};
use raftmq_broker_core::admin::views::values::{Big, Text, answers, requests};
use raftmq_remoting::program_version;

use super::asked::{Asked, Reply};
use super::reply::{self, Problem};
use super::sessions::{User, Viewer};
use super::{Console, MayChange};

answers! {
    /// The viewer.
    pub struct Me {
        user: Option<String>,
        /// May do everything.
        super_user: bool,
        /// Users have to log in to see anything.
        authentication: bool,
        /// There are users.
        may_login: bool,
        may_change: bool,
        why_not: Option<Text>,
        /// The end of the session.
        until: Option<Big>,
        version: String,
        cluster: String,
    }
}

requests! {
    pub struct Login {
        user: String,
        password: String,
    }
}

fn described(console: &Console, viewer: &Viewer) -> Me {
    let own = console.own.doors();
    let first = own.first();
    let may_change = console.may_change(viewer);
    let super_user = viewer.name().is_some_and(|name| {
        let mut sets = own.iter();
        sets.any(|own| own.access.is_super_user(name))
    });
    Me {
        user: viewer.name().map(str::to_owned),
        super_user,
        authentication: console.authenticates(),
        may_login: own.iter().any(|own| own.access.has_users()),
        may_change: may_change == MayChange::Yes,
        why_not: match may_change {
            MayChange::Yes => None,
            MayChange::LogIn => Some(Text::new("logIn", &[], "Log in to change something.")),
            MayChange::NoUsers => Some(Text::new(
                "noUsers",
                &[],
                "The console is open to other machines, and there are no users: changes are possible from this machine only.",
            )),
        },
        until: viewer.user.as_ref().and_then(|user| user.until_ms).map(Big),
        version: program_version!().to_owned(),
        cluster: first.map_or(String::new(), |own| own.set.config().cluster.clone()),
    }
}

/// Whether the browser's connection has TLS. Behind a plain HTTP proxy it has not, and would drop a `Secure` cookie.
fn uses_tls(port_has_tls: bool, headers: &HeaderMap) -> bool {
    let origin = headers.get(ORIGIN).map(HeaderValue::as_bytes);
    port_has_tls && !origin.is_some_and(|origin| origin.starts_with(b"http://"))
}

/// GET /me
pub async fn me(asked: Asked) -> Result<Reply, Problem> {
    Reply::json(&described(&asked.console, &asked.viewer))
}

/// POST /login
pub async fn login(asked: Asked) -> Result<Reply, Problem> {
    let told: Login = asked.json()?;
    let console = &asked.console;
    console.check_password(&told.user, &told.password, asked.viewer.from.ip())?;
    let secure = uses_tls(console.is_secure, &asked.headers);
    let (user, cookie) = console.sessions.open(&told.user, &told.password, secure)?;
    // The browser replaces its cookie, so no log-out could end the earlier session and its stream.
    console.sessions.close(&asked.headers, secure);
    tracing::info!(user = user.name, from = %asked.viewer.from, "a user has logged in to the console");
    answer(console, Some(user), &asked.viewer, &cookie)
}

/// POST /logout
pub async fn logout(asked: Asked) -> Result<Reply, Problem> {
    let console = &asked.console;
    let cookie = console
        .sessions
        .close(&asked.headers, uses_tls(console.is_secure, &asked.headers));
    answer(console, None, &asked.viewer, &cookie)
}

fn answer(
    console: &Console,
    user: Option<User>,
    viewer: &Viewer,
    cookie: &str,
) -> Result<Reply, Problem> {
    let viewer = Viewer {
        user,
        from: viewer.from,
    };
    let me = reply::json(&described(console, &viewer))?;
    let mut response = reply::of_json(StatusCode::OK, me, false);
    if let Ok(cookie) = HeaderValue::from_str(cookie) {
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
    Ok(Reply::Whole(response))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_is_secure_unless_the_browser_speaks_plain_http() {
        let from = |origin| HeaderMap::from_iter([(ORIGIN, HeaderValue::from_static(origin))]);
        assert!(uses_tls(true, &HeaderMap::new()));
        assert!(uses_tls(true, &from("https://mq.example.test")));
        assert!(!uses_tls(true, &from("http://mq.example.test")));
        assert!(!uses_tls(false, &HeaderMap::new()));
    }
}
