//! `mqnamesrv`: the name server as a process. Under the name `mqcontroller` it runs only a witness.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser};
use raftmq_namesrv::{NameServer, NamesrvConfig, server_tls};
use raftmq_raft::witness::Witness;
use raftmq_server::arguments;
use raftmq_server::java_security::JavaSecurity;
use raftmq_server::logging::{self, Logs};
use raftmq_server::print;
use raftmq_server::settings::refuse_stray_words;
use raftmq_server::signals::StopSignals;

raftmq_server::allocator!();

/// Runs a RocketMQ-compatible name server.
#[derive(Parser)]
#[command(name = "mqnamesrv", version = raftmq_remoting::program_version!(), infer_long_args = true)]
struct Args {
    /// Reads this configuration file of key=value lines
    #[arg(short = 'c', long = "configFile", value_name = "FILE")]
    config_file: Option<PathBuf>,
    /// This option is accepted and ignored, as in RocketMQ's name server
    #[arg(short = 'n', long = "namesrvAddr", value_name = "ADDR")]
    _namesrv_addr: Option<String>,
    /// Prints all settings and exits
    #[arg(short = 'p', long = "printConfigItem")]
    print_config_item: bool,
    /// Validates the settings, prints errors and warnings, and exits
    #[arg(long)]
    check: bool,
    /// These settings override those of the configuration file
    #[arg(value_name = "KEY=VALUE")]
    settings: Vec<String>,
}

const CONTROLLER: &str = "mqcontroller";
const NO_WITNESS: &str = "the name server runs without a witness";
/// Long options that RocketMQ takes with one dash, too.
const LONG: &[&str] = &["configFile", "help", "namesrvAddr", "printConfigItem"];

fn main() -> ExitCode {
    let given = arguments::with_two_dashes(std::env::args_os(), LONG);
    let called = std::env::args_os().next();
    let is_controller = called.is_some_and(|path| Path::new(&path).ends_with(CONTROLLER));
    let command = match is_controller {
        true => (Args::command().name(CONTROLLER))
            .about("RaftMQ witness, in place of RocketMQ's controller"),
        false => Args::command(),
    };
    let name = command.get_name().to_owned();
    let args = Args::from_arg_matches(&command.get_matches_from(given));
    match run(&args.unwrap_or_else(|error| error.exit()), is_controller) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("{name}: {e:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: &Args, is_controller: bool) -> anyhow::Result<()> {
    let (mut given, ignored) = arguments::settings(&args.settings);
    refuse_stray_words(&args.settings).map_err(anyhow::Error::msg)?;
    let java = JavaSecurity::read().map_err(anyhow::Error::msg)?;
    // A name server calls nobody, so the options for clients ask nothing of it.
    let demands = java.demands().into_iter();
    given.extend(demands.filter(|(key, _)| key.starts_with("tls.server.")));
    let file = args.config_file.as_deref();
    let (mut config, mut doubts) = NamesrvConfig::read_over(&java.settings, file, &given)?;
    config.enable_controller |= is_controller;
    doubts.extend(ignored);
    doubts.extend(raftmq_server::limits::raise_open_files());
    // Older versions ignored the controller's settings, so a name server with a wrong one has to start all the same.
    let witness = match config.witness() {
        Err(why) if !is_controller => {
            doubts.push(format!("{NO_WITNESS}: {why}"));
            None
        }
        witness => witness.map_err(anyhow::Error::msg)?,
    };
    if let Some(open) = &witness
        && open.peer_secret.is_none()
        && !open.bind.ip().is_loopback()
    {
        doubts.push(format!(
            "whoever reaches the witness at {} can make its sets lose messages: set peerSecretFile here and on the brokers",
            open.bind
        ));
    }
    if args.check {
        doubts.iter().for_each(|d| print(&format!("warning: {d}")));
        server_tls(&config)?;
        print(&match witness.filter(|_| is_controller) {
            Some(witness) => format!("OK: a witness at {}", witness.bind),
            None => format!("OK: a name server at {}", config.listen_addr()),
        });
        return Ok(());
    }
    if args.print_config_item {
        doubts.iter().for_each(|doubt| eprintln!("{doubt}"));
        print(config.to_properties().trim_end());
        return Ok(());
    }
    let _logging = logging::start(&Logs {
        dir: &config.log_dir,
        file: if is_controller {
            "controller.log"
        } else {
            "namesrv.log"
        },
        format: config.log_format,
        level: &config.log_level,
        default_level: "info",
    })?;
    doubts.iter().for_each(|doubt| tracing::warn!("{doubt}"));
    tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?
        .block_on(async {
            let mut signals = StopSignals::catch()?;
            let witness = match witness.map(Witness::start).transpose() {
                Err(why) if !is_controller => {
                    tracing::error!("{NO_WITNESS}: {why}");
                    None
                }
                witness => witness?,
            };
            if let Some(witness) = &witness {
                tracing::info!(address = %witness.local_addr(), "witness listens");
            }
            let (server, name, addr) = match witness.as_ref().filter(|_| is_controller) {
                Some(witness) => (None, "Controller", witness.local_addr()),
                None => {
                    let server = NameServer::start(config).await?;
                    let addr = server.local_addr();
                    (Some(server), "Name Server", addr)
                }
            };
            let started = format!("The {name} boot success. serializeType=JSON, address {addr}");
            print(&started);
            tracing::info!("{started}");
            let signal = signals.next().await;
            tracing::info!("{signal}, shutting down");
            if let Some(server) = server {
                server.shutdown().await;
            }
            if let Some(witness) = witness {
                witness.shutdown().await;
            }
            Ok(())
        })
}
