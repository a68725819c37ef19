//! `mqnamesrv`: the name server as a process.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;
use raftmq_namesrv::{NameServer, NamesrvConfig, server_tls};
use raftmq_server::arguments;
use raftmq_server::java_security::JavaSecurity;
use raftmq_server::logging::{self, Logs};
use raftmq_server::print;
use raftmq_server::settings::refuse_stray_words;
use raftmq_server::signals::StopSignals;

raftmq_server::allocator!();

/// RaftMQ name server.
#[derive(Parser)]
#[command(name = "mqnamesrv", version = raftmq_remoting::program_version!(), infer_long_args = true)]
struct Args {
    /// Name server config properties file
    #[arg(short = 'c', long = "configFile", value_name = "FILE")]
    config_file: Option<PathBuf>,
    /// Name server address list; accepted and ignored, as by the Java name server
    #[arg(short = 'n', long = "namesrvAddr", value_name = "ADDR")]
    _namesrv_addr: Option<String>,
    /// Print all config items and exit
    #[arg(short = 'p', long = "printConfigItem")]
    print_config_item: bool,
    /// Say what is wrong or doubtful about the settings, and exit
    #[arg(long)]
    check: bool,
    /// Settings, before those of the file
    #[arg(value_name = "KEY=VALUE")]
    settings: Vec<String>,
}

/// Long options that RocketMQ takes with one dash, too.
const LONG: &[&str] = &["configFile", "help", "namesrvAddr", "printConfigItem"];

fn main() -> ExitCode {
    let given = arguments::with_two_dashes(std::env::args_os(), LONG);
    match run(&Args::parse_from(given)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("mqnamesrv: {e:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(args: &Args) -> anyhow::Result<()> {
    let (mut given, ignored) = arguments::settings(&args.settings);
    refuse_stray_words(&args.settings).map_err(anyhow::Error::msg)?;
    let java = JavaSecurity::read().map_err(anyhow::Error::msg)?;
    // A name server calls nobody, so the options for clients ask nothing of it.
    let demands = java.demands().into_iter();
    given.extend(demands.filter(|(key, _)| key.starts_with("tls.server.")));
    let file = args.config_file.as_deref();
    let (config, mut doubts) = NamesrvConfig::read_over(&java.settings, file, &given)?;
    doubts.extend(ignored);
    doubts.extend(raftmq_server::limits::raise_open_files());
    if args.check {
        doubts.iter().for_each(|d| print(&format!("doubtful: {d}")));
        server_tls(&config)?;
        print(&format!("OK: a name server at {}", config.listen_addr()));
        return Ok(());
    }
    if args.print_config_item {
        doubts.iter().for_each(|doubt| eprintln!("{doubt}"));
        print(config.to_properties().trim_end());
        return Ok(());
    }
    let _logging = logging::start(&Logs {
        dir: &config.log_dir,
        file: "namesrv.log",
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
            let server = NameServer::start(config).await?;
            let started = format!(
                "The Name Server boot success. serializeType=JSON, address {}",
                server.local_addr()
            );
            print(&started);
            tracing::info!("{started}");
            let signal = signals.next().await;
            tracing::info!("{signal}, shutting down");
            server.shutdown().await;
            Ok(())
        })
}
