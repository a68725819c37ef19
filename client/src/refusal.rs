//! Distinguishes a server that refuses a tool from one that is down, and names the remedy.

use std::io::ErrorKind;
use std::time::Duration;

use raftmq_remoting::tls::ClientTls;
use raftmq_remoting::{
    ClientOptions, RemotingClient, RemotingCommand, RemotingError, request_code,
};
use tokio::time::timeout;

/// The limit of a whole diagnosis. A server that refuses does so at once.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the remedy if an error's text contains a denial by access control.
///
/// Its code also stands for a topic that is not writable. So only the remark identifies it, which is the same in RocketMQ.
pub fn user_remedy(error: &str) -> Option<&'static str> {
    let has = |part: &str| error.contains(part);
    let denies_user = has("code 16: User:");
    if has("code 16: username cannot be null") {
        Some(
            "the cluster requires a user: set RAFTMQ_CREDENTIALS to its admin.yml, or to another file with accessKey and secretKey",
        )
    } else if denies_user && has(" has no permission to access ") {
        Some(
            "this user lacks a permission: grant it with mqadmin createAcl (list its present actions on that resource too, or it loses them), or set RAFTMQ_CREDENTIALS to another user's file",
        )
    } else if has("code 16: check signature failed")
        || denies_user && (has(" is not found") || has(" is disabled"))
    {
        Some(
            "the cluster rejects the user or the password: correct accessKey and secretKey in the file that RAFTMQ_CREDENTIALS names",
        )
    } else if has("code 16: the password of User:") {
        Some(
            "the broker cannot decrypt the stored passwords: restart it with the cluster's authenticationKeyFile",
        )
    } else if has("code 16: only the user of innerClient") {
        Some(
            "this name server knows only the brokers' own user: set RAFTMQ_CREDENTIALS to a file with that user",
        )
    } else {
        None
    }
}

/// Returns why TLS keeps a tool with these settings from a running server. A server closes such a connection without a reason, so
/// this tries the alternatives. It sends no credentials.
pub async fn tls_refusal(tls: Option<&ClientTls>, addr: &str) -> Option<String> {
    let why = timeout(TIMEOUT, Box::pin(diagnose(tls, addr)))
        .await
        .ok()??;
    Some(format!("{addr} {why}"))
}

/// Whether an error's text has this server. The error of a closed connection has its IP address instead of its name.
pub(crate) async fn is_named_in(error: &str, addr: &str) -> bool {
    if error.contains(addr) {
        return true;
    }
    let resolved = timeout(TIMEOUT, tokio::net::lookup_host(addr)).await;
    resolved
        .into_iter()
        .flatten()
        .flatten()
        .any(|one| error.contains(&one.to_string()))
}

async fn diagnose(tls: Option<&ClientTls>, addr: &str) -> Option<String> {
    let is_closed = match request(tls, addr).await.err()? {
        RemotingError::Closed { .. } | RemotingError::NotSent { .. } => true,
        RemotingError::Connect { .. } => false,
        _ => return None,
    };
    let Some(tls) = tls else {
        ClientTls::new(None, None).ok()?.connect(addr).await.ok()?;
        let why = "requires TLS: set RAFTMQ_CREDENTIALS to the cluster's admin.yml, or set RAFTMQ_TLS to the file of its CA";
        return is_closed.then(|| why.to_owned());
    };
    match tls.connect(addr).await {
        Ok(_) => is_closed.then(|| {
            "closes the TLS connection: if it requires a client certificate, set RAFTMQ_TLS_CERTIFICATE and RAFTMQ_TLS_KEY".to_owned()
        }),
        Err(error) if error.kind() == ErrorKind::InvalidData => Some(format!(
            "runs, but TLS fails ({error}): check the names and dates of its certificate, and the CA in RAFTMQ_TLS or the profile's caFile"
        )),
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => None,
        Err(_) => request(None, addr).await.ok().map(|_| "does not offer TLS: set RAFTMQ_TLS to false".to_owned()),
    }
}

async fn request(tls: Option<&ClientTls>, addr: &str) -> Result<RemotingCommand, RemotingError> {
    let request = RemotingCommand::request(request_code::GET_BROKER_CLUSTER_INFO);
    unsigned_client(tls).invoke(addr, request, TIMEOUT).await
}

/// Returns a client that sends no credentials.
pub fn unsigned_client(tls: Option<&ClientTls>) -> RemotingClient {
    match tls {
        Some(tls) => {
            RemotingClient::through(ClientOptions::default(), None, tls.clone().connector())
        }
        None => RemotingClient::new(ClientOptions::default(), None),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn other_errors_with_the_same_code_or_words_have_no_remedy() {
        for text in [
            "code 16: the topic[T] sending message is forbidden",
            "code 1: User:shop is not found.",
        ] {
            assert_eq!(super::user_remedy(text), None);
        }
        assert!(super::user_remedy("code 16: User:shop is not found.").is_some());
    }
}
