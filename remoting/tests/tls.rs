//! Connections over TLS and without, on one port.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use raftmq_remoting::tls::{
    ClientCertificates, ClientTls, ServerTls, TlsEntrance, TlsMode, TlsOptions,
};
use raftmq_remoting::{
    ClientOptions, Handler, RemotingClient, RemotingCommand, Request, Server, ServerOptions,
};

struct Echo;

impl Handler for Echo {
    fn handle(&self, request: Request) {
        let body = request.cmd.body.clone();
        let name = request.channel.certified().unwrap_or_default().to_owned();
        request.reply(
            RemotingCommand::response(0)
                .with_remark(name)
                .with_body(body),
        );
    }
}

fn serve(tls: Option<ServerTls>, mode: TlsMode) -> Server {
    let options = ServerOptions::new("127.0.0.1:0".parse().unwrap());
    let entrance = TlsEntrance::new(tls, mode, Duration::from_secs(60));
    Server::bind_behind(options, Arc::new(Echo), Some(Arc::new(entrance))).unwrap()
}

async fn answers(server: &Server, tls: Option<ClientTls>) -> bool {
    asks(server, tls).await.is_some()
}

/// The name that the server has seen.
async fn asks(server: &Server, tls: Option<ClientTls>) -> Option<String> {
    let options = ClientOptions::default();
    let client = match tls {
        Some(tls) => RemotingClient::through(options, None, tls.connector()),
        None => RemotingClient::new(options, None),
    };
    // The certificate is for this name.
    let addr = format!("localhost:{}", server.local_addr().port());
    let request = RemotingCommand::request(1).with_body(vec![7; 100_000]);
    let answer = client.invoke(&addr, request, Duration::from_secs(60)).await;
    let answer = answer.ok().filter(|answer| answer.body.len() == 100_000)?;
    Some(answer.remark.as_deref().unwrap_or_default().to_owned())
}

fn own_certificate() -> TlsOptions {
    TlsOptions {
        host: "127.0.0.1".to_owned(),
        ..TlsOptions::default()
    }
}

#[tokio::test]
async fn who_may_speak_how() {
    let own = || Some(ServerTls::new(own_certificate()).unwrap());
    let tls = || Some(ClientTls::new(None, None).unwrap());
    for (mode, with, without) in [
        (TlsMode::Permissive, true, true),
        (TlsMode::Enforcing, true, false),
    ] {
        let server = serve(own(), mode);
        assert_eq!(answers(&server, tls()).await, with, "{mode}");
        assert_eq!(answers(&server, None).await, without, "{mode}");
    }
    let server = serve(None, TlsMode::Disabled);
    assert!(answers(&server, None).await && !answers(&server, tls()).await);
}

fn pem(kind: &str, der: &[u8]) -> String {
    let text = base64::engine::general_purpose::STANDARD.encode(der);
    format!("-----BEGIN {kind}-----\n{text}\n-----END {kind}-----\n")
}

#[tokio::test]
async fn a_client_that_trusts_somebody_trusts_nobody_else() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str| dir.path().join(name).to_string_lossy().into_owned();
    let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
    std::fs::write(file("cert"), pem("CERTIFICATE", made.cert.der())).unwrap();
    let key = made.signing_key.serialize_der();
    std::fs::write(file("key"), pem("PRIVATE KEY", &key)).unwrap();
    let with = |key: &str| TlsOptions {
        certificate: file("cert"),
        key: file(key),
        ..TlsOptions::default()
    };
    let known = ServerTls::new(with("key")).unwrap();
    let unknown = ServerTls::new(own_certificate()).unwrap();
    for (server, trusted) in [(known, true), (unknown, false)] {
        let server = serve(Some(server), TlsMode::Permissive);
        let client = ClientTls::new(Some(file("cert").as_ref()), None).unwrap();
        assert_eq!(answers(&server, Some(client)).await, trusted);
    }
    assert!(ServerTls::new(with("cert")).is_err());
    assert!(ClientTls::new(Some(file("key").as_ref()), None).is_err());
}

/// As tools write them, one file after the other, while clients come all the time.
#[tokio::test(flavor = "multi_thread")]
async fn nobody_is_turned_away_while_certificates_change() {
    let dir = tempfile::tempdir().unwrap();
    let (cert, key) = (dir.path().join("cert"), dir.path().join("key"));
    let renew = async || {
        let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        std::fs::write(&cert, pem("CERTIFICATE", made.cert.der())).unwrap();
        // For some time they do not belong together.
        tokio::time::sleep(Duration::from_millis(1_500)).await;
        let made = made.signing_key.serialize_der();
        std::fs::write(&key, pem("PRIVATE KEY", &made)).unwrap();
    };
    renew().await;
    let tls = ServerTls::new(TlsOptions {
        certificate: cert.to_string_lossy().into_owned(),
        key: key.to_string_lossy().into_owned(),
        ..TlsOptions::default()
    });
    let server = Arc::new(serve(Some(tls.unwrap()), TlsMode::Enforcing));
    let load = tokio::spawn({
        let server = server.clone();
        async move {
            let client = ClientTls::new(None, None).unwrap();
            for n in 0.. {
                assert!(answers(&server, Some(client.clone())).await, "{n}");
            }
        }
    });
    for _ in 0..2 {
        renew().await;
        let new = ClientTls::new(Some(&cert), None).unwrap();
        let until = std::time::Instant::now() + Duration::from_secs(20);
        while !answers(&server, Some(new.clone())).await {
            assert!(std::time::Instant::now() < until, "it is not shown");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    assert!(!load.is_finished(), "somebody was turned away");
    load.abort();
}

/// Somebody who signs certificates.
struct Authority(rcgen::CertifiedIssuer<'static, rcgen::KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut params = rcgen::CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let key = rcgen::KeyPair::generate().unwrap();
        Self(rcgen::CertifiedIssuer::self_signed(params, key).unwrap())
    }

    /// Certificate and key for a name, good until that year, as files.
    fn signs(&self, dir: &Path, name: &str, until: i32) -> (PathBuf, PathBuf) {
        let mut params = rcgen::CertificateParams::new(Vec::new()).unwrap();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params
            .distinguished_name
            .push(rcgen::DnType::OrganizationName, "shop");
        params
            .distinguished_name
            .push(rcgen::DnType::CommonName, name);
        params.not_after = rcgen::date_time_ymd(until, 1, 1);
        let key = rcgen::KeyPair::generate().unwrap();
        let made = params.signed_by(&key, &self.0).unwrap();
        let files = (
            dir.join(format!("{name}.pem")),
            dir.join(format!("{name}.key")),
        );
        std::fs::write(&files.0, pem("CERTIFICATE", made.der())).unwrap();
        std::fs::write(&files.1, pem("PRIVATE KEY", &key.serialize_der())).unwrap();
        files
    }
}

#[tokio::test]
async fn clients_show_who_they_are() {
    let dir = tempfile::tempdir().unwrap();
    let (ours, theirs) = (Authority::new(), Authority::new());
    let trusted = dir.path().join("clients.pem");
    std::fs::write(&trusted, pem("CERTIFICATE", ours.0.der())).unwrap();
    let with = |files: &(PathBuf, PathBuf)| {
        let own = (files.0.as_path(), files.1.as_path());
        Some(ClientTls::new(None, Some(own)).unwrap())
    };
    let known = with(&ours.signs(dir.path(), "Zoë", 2090));
    let expired = with(&ours.signs(dir.path(), "late", 2020));
    let forged = with(&theirs.signs(dir.path(), "forged", 2090));
    let nobody = Some(ClientTls::new(None, None).unwrap());
    for clients in [ClientCertificates::Optional, ClientCertificates::Require] {
        let tls = ServerTls::new(TlsOptions {
            clients,
            trusted: trusted.to_string_lossy().into_owned(),
            ..own_certificate()
        });
        let server = serve(Some(tls.unwrap()), TlsMode::Enforcing);
        assert_eq!(asks(&server, known.clone()).await.as_deref(), Some("Zoë"));
        assert_eq!(asks(&server, expired.clone()).await, None);
        assert_eq!(asks(&server, forged.clone()).await, None);
        let without = asks(&server, nobody.clone()).await;
        assert_eq!(without.is_some(), clients == ClientCertificates::Optional);
        assert_eq!(without.unwrap_or_default(), "");
    }
}

/// As an operator changes them: who is trusted, and what is shown, without a restart.
#[tokio::test]
async fn files_that_change_count_for_the_next_connection() {
    let dir = tempfile::tempdir().unwrap();
    let (old, new) = (Authority::new(), Authority::new());
    let trusted = dir.path().join("clients.pem");
    let trust = |who: &Authority| std::fs::write(&trusted, pem("CERTIFICATE", who.0.der()));
    trust(&old).unwrap();
    let tls = ServerTls::new(TlsOptions {
        clients: ClientCertificates::Require,
        trusted: trusted.to_string_lossy().into_owned(),
        ..own_certificate()
    });
    let tls = tls.unwrap();
    let server = serve(Some(tls), TlsMode::Enforcing);
    let files = old.signs(dir.path(), "alice", 2090);
    let client = ClientTls::new(None, Some((&files.0, &files.1))).unwrap();
    let asks = async || asks(&server, Some(client.clone())).await;
    assert_eq!(asks().await.as_deref(), Some("alice"));
    trust(&new).unwrap();
    let until = std::time::Instant::now() + Duration::from_secs(20);
    while asks().await.is_some() {
        assert!(std::time::Instant::now() < until, "the file is not read");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    // The client's own files: the same names, another content.
    new.signs(dir.path(), "alice", 2090);
    while asks().await.is_none() {
        assert!(
            std::time::Instant::now() < until,
            "the client's files are not read"
        );
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[test]
fn an_expired_certificate_does_not_replace_a_valid_one() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("both.pem").display().to_string();
    let write = |year| {
        let (mut params, key) = (
            rcgen::CertificateParams::default(),
            rcgen::KeyPair::generate().unwrap(),
        );
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        let certificate = pem("CERTIFICATE", params.self_signed(&key).unwrap().der());
        std::fs::write(
            &path,
            certificate + &pem("PRIVATE KEY", &key.serialize_der()),
        )
        .unwrap();
        // A file counts as complete after a second.
        std::thread::sleep(Duration::from_millis(1_200));
        Some(params.not_after.unix_timestamp())
    };
    let valid = write(2200);
    let tls = ServerTls::new(TlsOptions {
        certificate: path.clone(),
        key: path.clone(),
        ..TlsOptions::default()
    })
    .unwrap();
    write(2020);
    assert_eq!(tls.expiry(), valid);
    assert_eq!(write(2100), tls.expiry());
}
