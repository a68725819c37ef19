//! `mqproxy`: this program under another name, for start lines and compose files that have RocketMQ's proxy.
//!
//! Every broker serves all protocols itself. So in local mode the proxy is a broker, and in cluster mode it only passes connections on.

mod file;
mod protection;
mod relay;

use std::ffi::OsString;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::Arc;

use clap::Parser;
use raftmq_broker::node::SetSettings;
use raftmq_broker::{BrokerError, Config, exit};
use raftmq_client::Admin;
use raftmq_server::java_security::JavaSecurity;
use raftmq_server::logging::{self, LogFormat, LogLevel, Logs};
use raftmq_server::signals::StopSignals;
use raftmq_server::{arguments, print};
use tokio::net::TcpListener;

pub use file::ProxyFile;
use protection::Demand;

/// RocketMQ's name for the log of its proxy, also of one inside a broker.
pub const LOG_FILE: &str = "proxy.log";

/// RocketMQ's default of `remotingListenPort`.
const REMOTING_PORT: u16 = 8080;

/// Passes connections of clients on to a broker, in place of RocketMQ's proxy.
#[derive(Parser)]
#[command(name = "mqproxy", version = raftmq_remoting::program_version!(), infer_long_args = true)]
struct Args {
    /// Name servers, host:port separated by ';'. Default: namesrvAddr of the file, else the variable NAMESRV_ADDR.
    #[arg(short = 'n', long = "namesrvAddr", value_name = "NAMESRV")]
    namesrv: Option<String>,

    /// JSON with grpcServerPort, remotingListenPort, rocketMQClusterName, namesrvAddr, bindAddress, protectedMode; also -pc. Default: conf/rmq-proxy.json.
    #[arg(long = "proxyConfigPath", value_name = "FILE")]
    file: Option<PathBuf>,

    /// cluster, or local: run mqbroker --enable-proxy; also -pm.
    #[arg(long = "proxyMode", value_name = "MODE", value_parser = ["cluster", "local"], ignore_case = true)]
    mode: Option<String>,

    /// In local mode: the broker's settings file; also -bc.
    #[arg(long = "brokerConfigPath", value_name = "FILE")]
    broker_file: Option<PathBuf>,
}

/// Whether the program was started under the name `mqproxy`.
pub fn is_called() -> bool {
    let called = std::env::args_os().next();
    called.is_some_and(|path| Path::new(&path).ends_with("mqproxy"))
}

/// Checks that a broker with `--enable-proxy` has the protection that RocketMQ's would have. Without a settings file on its command line,
/// that one reads the file that the proxy's names, or `conf/broker.conf`.
///
/// # Errors
/// A set would run without it.
pub fn check_protection(file: &ProxyFile, sets: &[SetSettings]) -> Result<(), BrokerError> {
    let has_file = sets.iter().any(|set| !set.file.is_empty());
    let unread = file.broker_file.clone();
    let unread = unread.or_else(|| file::usual_file("broker.conf"));
    let of_unread = unread
        .filter(|_| !has_file)
        .map(|path| Demand::of_broker_file(&path));
    for demand in file.demands.iter().chain(of_unread.iter().flatten()) {
        sets.iter().try_for_each(|set| demand.check(&set.config))?;
    }
    Ok(())
}

/// Prints the line that scripts for RocketMQ's proxy wait for.
pub fn announce() {
    const LINE: &str = "rocketmq-proxy startup successfully";
    print(LINE);
    tracing::info!("{LINE}");
}

pub fn main() -> ExitCode {
    let long = [
        "brokerConfigPath",
        "help",
        "namesrvAddr",
        "proxyConfigPath",
        "proxyMode",
    ];
    let given = arguments::with_two_dashes(std::env::args_os(), &long).into_iter();
    let given = given.map(|one| match one.to_str() {
        Some("-pc") => OsString::from("--proxyConfigPath"),
        Some("-pm") => "--proxyMode".into(),
        Some("-bc") => "--brokerConfigPath".into(),
        _ => one,
    });
    match run(Args::parse_from(given)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("mqproxy: {e}");
            ExitCode::from(exit::code(&e))
        }
    }
}

fn failed(what: &str) -> impl FnOnce(std::io::Error) -> BrokerError {
    let what = what.to_owned();
    |source| BrokerError::Io { what, source }
}

fn run(args: Args) -> Result<(), BrokerError> {
    let file = ProxyFile::read(args.file.as_deref())?;
    let mode = args.mode.as_ref().or(file.mode.as_ref());
    if mode.is_some_and(|mode| mode.eq_ignore_ascii_case("local")) {
        let broker_file = args.broker_file.or(file.broker_file);
        let options = [
            ("-n", args.namesrv.map(OsString::from)),
            ("-pc", args.file.map(OsString::from)),
            ("-c", broker_file.map(OsString::from)),
        ];
        let mut broker = Command::new(std::env::current_exe().map_err(failed("mqbroker"))?);
        broker.arg0("mqbroker").arg("--enable-proxy");
        for (option, value) in options {
            broker.args(value.into_iter().flat_map(|value| [option.into(), value]));
        }
        return Err(failed("mqbroker")(broker.exec()));
    }
    let java = JavaSecurity::read().map_err(BrokerError::Unprotected)?;
    let of_java =
        |(key, value): &(String, String)| Demand::of(Path::new("Java's options"), key, value);
    // The relay's own requests to the name servers follow tls.enable.
    let for_clients = java.settings.iter().filter(|(key, _)| key != "tls.enable");
    let of_java = Vec::from_iter(for_clients.filter_map(of_java));
    if let Some(demand) = file.demands.iter().chain(&of_java).next() {
        return Err(demand.refusal_of_relay());
    }
    let mut of_java = arguments::java_properties().into_iter();
    let namesrv = args.namesrv.or(file.namesrv.clone());
    let namesrv = namesrv.or_else(|| Some(of_java.find(|(key, _)| key == "namesrvAddr")?.1));
    let namesrv = namesrv.unwrap_or_else(|| std::env::var("NAMESRV_ADDR").unwrap_or_default());
    let _logging = logging::start(&Logs {
        dir: "",
        file: LOG_FILE,
        format: LogFormat::Text,
        level: &LogLevel::default(),
        default_level: "info",
    })
    .map_err(failed("the log"))?;
    let warnings = file.warnings.iter().cloned();
    for warning in warnings.chain(raftmq_server::limits::raise_open_files()) {
        tracing::warn!("{warning}");
    }
    let runtime = tokio::runtime::Runtime::new().map_err(failed("threads"))?;
    runtime.block_on(serve(namesrv, file))
}

async fn serve(namesrv: String, file: ProxyFile) -> Result<(), BrokerError> {
    let mut signals = StopSignals::catch().map_err(failed("signals"))?;
    let admin = Admin::new(&namesrv).map_err(|why| BrokerError::BadSetting {
        key: "namesrvAddr".to_owned(),
        value: namesrv,
        expected: format!("name servers, with -n or in NAMESRV_ADDR: {why}"),
    })?;
    let of_brokers = Config::default().grpc_port;
    let ports = [
        file.grpc_port.unwrap_or(of_brokers),
        file.remoting_port.unwrap_or(REMOTING_PORT),
    ];
    let mut listeners = Vec::new();
    for port in ports {
        let addr = SocketAddr::new(file.bind.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), port);
        match TcpListener::bind(addr).await {
            Ok(listener) => listeners.push(listener),
            // Unlike RocketMQ's, a broker on this machine has taken that port.
            Err(error) if error.kind() == ErrorKind::AddrInUse && port == of_brokers => {
                tracing::warn!(
                    port,
                    "this port is in use: if by a broker, gRPC clients are served there without the proxy"
                );
            }
            Err(source) => {
                let addr = addr.to_string();
                return Err(BrokerError::Listen { addr, source });
            }
        }
    }
    let accepted = (file.protected_mode != Some(false)).then(Arc::default);
    tokio::select! {
        () = relay::run(listeners, &admin, file.cluster.as_deref(), accepted, announce) => {}
        signal = signals.next() => tracing::info!("{signal}, shutting down"),
    }
    Ok(())
}
