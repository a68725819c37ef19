//! A setting that asks for protection is in force, or ends the start: in every file, and on every way of starting.

use std::os::unix::process::CommandExt;
use std::process::Command;

use raftmq_remoting::codes::request;
use raftmq_remoting::tls::ClientTls;
use raftmq_remoting::{ClientOptions, RemotingClient, RemotingCommand};
use tempfile::TempDir;

use crate::free_port::free_ports_at;
use crate::harness::TIMEOUT;
use crate::process::{Process, mqbroker_command};

/// The exit status for wrong settings.
const REFUSED: i32 = 78;
const OWN: &str = "listenPort=0 bindAddress=127.0.0.1 brokerIP1=127.0.0.1";

/// A directory that is the home, RocketMQ's home and the working directory of the programs.
struct Home(TempDir);

impl Home {
    fn with(files: &[(&str, &str)]) -> Self {
        let dir = TempDir::new().expect("a directory");
        std::fs::create_dir(dir.path().join("conf")).expect("created");
        for (name, text) in files {
            std::fs::write(dir.path().join(name), text).expect("written");
        }
        Self(dir)
    }

    fn command(&self, line: &str, java: &str) -> Command {
        let mut words = line.split(' ');
        let mut command = mqbroker_command();
        command.arg0(words.next().expect("a program")).args(words);
        command.env("JAVA_OPT", java);
        let dir = self.0.path();
        command.env("HOME", dir).env("ROCKETMQ_HOME", dir);
        command.current_dir(dir);
        command
    }

    /// The exit status and all output.
    fn run(&self, line: &str, java: &str) -> (i32, String) {
        let out = self.command(line, java).output().expect("it runs");
        let text = String::from_utf8_lossy(&[out.stdout, out.stderr].concat()).into_owned();
        (out.status.code().expect("a status"), text)
    }

    fn check(&self, arguments: &str, java: &str) -> (i32, String) {
        self.run(
            &format!("mqbroker --check --bootstrap {OWN} {arguments}"),
            java,
        )
    }
}

#[track_caller]
fn assert_ends((status, text): (i32, String), expected: i32, part: &str) {
    assert!(
        status == expected && text.contains(part),
        "{status}: {text}"
    );
}

#[test]
fn access_control_in_the_file_of_the_proxy_needs_that_of_the_broker() {
    let asks = r#"{"authenticationEnabled": "True"}"#;
    let home = Home::with(&[("p.json", asks), ("conf/rmq-proxy.json", asks)]);
    let why = "authenticationEnabled=True asks for a protection";
    for arguments in ["--enable-proxy -pc p.json", "--enable-proxy"] {
        assert_ends(home.check(arguments, ""), REFUSED, why);
        let protected = format!("{arguments} authenticationEnabled=true");
        assert_ends(home.check(&protected, ""), 0, "OK: ");
    }
    assert_ends(home.run("mqproxy -pc p.json", ""), REFUSED, why);
    assert_ends(home.run("mqproxy -pm local -pc p.json", ""), REFUSED, why);

    let home = Home::with(&[("p.json", asks)]);
    let named = "-Dcom.rocketmq.proxy.configPath=p.json";
    assert_ends(home.check("--enable-proxy", named), REFUSED, why);
}

#[test]
fn a_file_of_the_broker_that_only_rocketmq_would_read_counts() {
    let names = r#"{"brokerConfigPath": "b.conf"}"#;
    let home = Home::with(&[
        ("p.json", names),
        ("b.conf", "authorizationEnabled=true"),
        ("conf/broker.conf", "aclEnable=true"),
    ]);
    assert_ends(
        home.check("--enable-proxy -pc p.json", ""),
        REFUSED,
        "b.conf",
    );
    assert_ends(home.check("--enable-proxy", ""), REFUSED, "aclEnable=true");
    assert_ends(home.check("--enable-proxy -c b.conf", ""), 0, "OK: ");
}

#[test]
fn an_unreadable_file_of_the_proxy_ends_the_start_if_it_is_named_or_mentions_security() {
    let home = Home::with(&[("conf/rmq-proxy.json", "{grpcServerPort 1}")]);
    assert_ends(home.check("--enable-proxy", ""), 0, "it is ignored");
    // It goes on to the name servers, which are missing.
    assert_ends(home.run("mqproxy", ""), REFUSED, "NAMESRV_ADDR");
    for named in ["conf/rmq-proxy.json", "missing.json"] {
        let arguments = format!("--enable-proxy -pc {named}");
        assert_ends(home.check(&arguments, ""), REFUSED, named);
    }
    let home = Home::with(&[("conf/rmq-proxy.json", "{enableACL true}")]);
    assert_ends(home.check("--enable-proxy", ""), REFUSED, "line 1");
}

#[test]
fn the_options_of_java_are_in_force_or_refused() {
    let file = "tls.test.mode.enable=false\ntls.server.need.client.auth=require\ntls.server.trustCertPath=ca.pem";
    let home = Home::with(&[("tls.properties", file)]);
    let java =
        "-Dtls.server.mode=enforcing -Dtls.config.file=tls.properties -Djavax.net.ssl.trustStore=x";
    for setting in ["tls.server.mode=enforcing", "client.auth=require"] {
        let line = "mqbroker -p tls.server.mode=permissive";
        assert_ends(home.run(line, java), 0, setting);
    }
    let disabled = "-Dtls.server.mode=disabled -Dtls.config.file=missing";
    assert_ends(home.check("-n 127.0.0.1:1", disabled), 0, "OK");
    assert_ends(home.run("mqproxy", java), REFUSED, "tls.server.mode");
    for (java, why) in [
        ("-Dtls.config.file=missing", "tls.config.file missing"),
        ("-Dtls.protocols=TLSv1.3", "tls.protocols"),
        ("-DaclEnable=true", "aclEnable"),
        (
            "-Dtls.enable=true -Dtls.client.authServer=true",
            "trustCertPath",
        ),
    ] {
        assert_ends(home.check("-n 127.0.0.1:1", java), REFUSED, why);
    }
}

#[test]
fn a_mistyped_or_contradicted_protection_is_refused() {
    let home = Home::with(&[]);
    for (arguments, why) in [
        ("authenticationEnabled:true", "KEY=VALUE"),
        (
            "autenticationEnabled=true",
            "did you mean authenticationEnabled?",
        ),
        ("peersecretfile=secret", "did you mean peerSecretFile?"),
        ("enableacl=true", "enableacl"),
        (
            "tls.server.mode=disabled tls.server.need.client.auth=require tls.server.trustCertPath=ca.pem",
            "without TLS",
        ),
    ] {
        assert_ends(home.check(arguments, ""), REFUSED, why);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_name_server_in_the_process_enforces_the_tls_of_the_broker() {
    let home = Home::with(&[("secret", "the secret of these three replicas")]);
    // A host has its name server, its client port and its peer port at these distances.
    let bases = [(); 3].map(|()| free_ports_at(&[0, 1035, 1036]));
    let hosts = bases.map(|base| format!("127.0.0.1:{}", base + 1035));
    let (names, own, hosts) = (bases[0], &hosts[0], hosts.join(","));
    let line = format!(
        "mqbroker --cluster {hosts} --self {own} --secret secret tls.server.mode=enforcing \
         listenPort=0 grpcServerPort=0 healthCheckEnable=false"
    );
    assert_ends(home.run(&format!("{line} -p"), ""), 0, "tls.enable=true");
    // Machines with an older program register without TLS, unless their files have this setting.
    for (more, accepts_plain) in [("", true), ("tls.enable=true", false)] {
        let mut broker = Process::reading_log(&mut home.command(&format!("{line} {more}"), ""));
        broker.until("name server listens");

        let addr = format!("127.0.0.1:{names}");
        let tls = ClientTls::new(None, None).expect("TLS").connector();
        let with_tls = RemotingClient::through(ClientOptions::default(), None, tls);
        let without = RemotingClient::new(ClientOptions::default(), None);
        for (client, is_served) in [(with_tls, true), (without, accepts_plain)] {
            let request = RemotingCommand::request(request::GET_NAMESRV_CONFIG);
            let response = client.invoke(&addr, request, TIMEOUT).await;
            assert_eq!(response.is_ok(), is_served, "{more}");
        }
    }
}
