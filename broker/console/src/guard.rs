//! Which requests may come in at all.
//!
//! A page of a stranger can send requests to this port from an administrator's browser. It cannot read the answers and
//! cannot set headers, unless its own name leads to this port (DNS rebinding). So the name in `Host` must be one of this
//! server, and a change needs a header that only the console's own page can set.

use hyper::Method;
use hyper::header::{HOST, HeaderMap, HeaderName, ORIGIN};
use raftmq_remoting::settings_text::host_and_port;

use super::reply::Problem;

/// The header that a change needs. Any value will do.
const OWN: HeaderName = HeaderName::from_static("x-raftmq");
/// Browsers say here where a request comes from.
const SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// The names by which browsers may reach the console, besides addresses.
pub struct Names(Vec<String>);

impl Names {
    /// `own` are names of this broker and of this machine, `more` those of the settings.
    pub fn new(own: &[&str], more: &str) -> Self {
        let more = more.split([';', ',']).map(str::trim);
        let all = own.iter().copied().chain(more);
        Self(
            all.filter(|name| !name.is_empty())
                .map(str::to_ascii_lowercase)
                .collect(),
        )
    }

    /// Whether the name belongs to this server. An address does always: no name server can point it elsewhere.
    fn has(&self, host: &str) -> bool {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let bare = host.trim_start_matches('[').trim_end_matches(']');
        bare.parse::<std::net::IpAddr>().is_ok()
            || host == "localhost"
            || host.ends_with(".localhost")
            || self.0.contains(&host)
    }
}

/// The host in `name:port` or `name`.
fn host(text: &str) -> &str {
    host_and_port(text).map_or(text, |(host, _)| host)
}

fn text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

/// Checks where a request comes from.
///
/// # Errors
/// It is forged.
pub fn check(names: &Names, method: &Method, headers: &HeaderMap) -> Result<(), Problem> {
    let Some(told) = text(headers, HOST) else {
        return Err(Problem::forged("the request has no Host header"));
    };
    if !names.has(host(told)) {
        return Err(Problem::forged(format!(
            "{told:?} is not a name of this server; add it to consoleNames if it is one"
        )));
    }
    if matches!(*method, Method::GET | Method::HEAD) {
        return Ok(());
    }
    if !headers.contains_key(OWN) {
        return Err(Problem::forged("a change needs the header X-RaftMQ: 1"));
    }
    if text(headers, SITE).is_some_and(|site| !matches!(site, "same-origin" | "none")) {
        return Err(Problem::forged("the request comes from another site"));
    }
    let origin = text(headers, ORIGIN).map(|origin| origin.split_once("://"));
    match origin {
        None => Ok(()),
        Some(Some((_, from))) if from.eq_ignore_ascii_case(told) => Ok(()),
        Some(_) => Err(Problem::forged("the request comes from another site")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(method: Method, pairs: &[(&'static str, &'static str)]) -> Result<(), String> {
        let names = Names::new(&["mq-1", ""], "console.example.com; ");
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.insert(*name, value.parse().unwrap());
        }
        check(&names, &method, &headers).map_err(|problem| problem.message)
    }

    #[test]
    fn names_of_strangers_are_refused() {
        for host in [
            "localhost:8088",
            "127.0.0.1:8088",
            "[::1]:8088",
            "10.0.0.1",
            "MQ-1:8088",
            "console.example.com",
            "console.example.com.:443",
        ] {
            assert_eq!(asked(Method::GET, &[("host", host)]), Ok(()), "{host}");
        }
        for host in ["evil.example:8088", "localhost.evil.example", "", ":1"] {
            assert!(asked(Method::GET, &[("host", host)]).is_err(), "{host}");
        }
        assert!(asked(Method::GET, &[]).is_err());
    }

    #[test]
    fn a_change_comes_from_the_own_page() {
        let own = ("x-raftmq", "1");
        let host = ("host", "localhost:8088");
        let change = |more: &[(&'static str, &'static str)]| {
            asked(Method::POST, &[&[host][..], more].concat())
        };
        assert_eq!(change(&[own]), Ok(()));
        assert_eq!(change(&[own, ("origin", "http://localhost:8088")]), Ok(()));
        assert_eq!(change(&[own, ("sec-fetch-site", "same-origin")]), Ok(()));
        assert!(change(&[]).is_err());
        assert!(change(&[own, ("origin", "http://evil.example")]).is_err());
        assert!(change(&[own, ("origin", "null")]).is_err());
        assert!(change(&[own, ("origin", "http://localhost:9999")]).is_err());
        assert!(change(&[own, ("sec-fetch-site", "cross-site")]).is_err());
    }
}
