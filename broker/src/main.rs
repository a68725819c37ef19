//! `mqbroker`: the command line around [`raftmq_broker`].

mod proxy;
mod security_dir;
mod standalone;
#[cfg(target_env = "gnu")]
mod system_allocator;
mod witness;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clap::Parser;
use raftmq_broker::config::{IMPORTANT, Notes, Said};
use raftmq_broker::node::cluster::{self, ClusterLine};
use raftmq_broker::node::{
    BLOCKING_THREADS, Node, NodeSettings, SetSettings, Start, first_start, rejoin, second_site,
};
use raftmq_broker::replica::{default_name, prospect};
use raftmq_broker::{BrokerError, Config, Founding, LostLogEnd, exit};
use raftmq_broker_core::set::standby;
use raftmq_namesrv::NamesrvConfig;
use raftmq_server::arguments;
use raftmq_server::java_security::JavaSecurity;
use raftmq_server::logging::{self, Logs};
use raftmq_server::print;
use raftmq_server::settings::refuse_stray_words;
use raftmq_server::signals::StopSignals;

use proxy::ProxyFile;

raftmq_server::allocator!();

/// The log level without a setting. The Raft core logs each of its steps at info, so it has a level of its own.
const DEFAULT_LOG_LEVEL: &str = "info,openraft=error,openraft::raft=off";

/// Runs a RocketMQ-compatible broker whose commitlog is replicated with Raft.
#[derive(Parser)]
#[command(name = "mqbroker", version = raftmq_remoting::program_version!(), infer_long_args = true)]
struct Args {
    /// Reads this configuration file of key=value lines with RocketMQ's keys. With several files, the process runs one broker set for
    /// each.
    #[arg(short = 'c', long = "configFile", value_name = "FILE")]
    config: Vec<PathBuf>,

    /// Uses these name servers, host:port separated by ';', instead of the setting namesrvAddr.
    #[arg(short = 'n', long = "namesrvAddr", value_name = "NAMESRV")]
    namesrv: Option<String>,

    /// Prints all settings and exits.
    #[arg(short = 'p', long = "printConfigItem")]
    print: bool,

    /// Prints the important settings and exits.
    #[arg(short = 'm', long = "printImportantConfig")]
    print_important: bool,

    /// Validates the settings, prints errors, warnings and what would be started, and exits.
    #[arg(long)]
    check: bool,

    /// Creates a broker set with one replica if the store is empty, without querying the name servers first.
    #[arg(long)]
    bootstrap: bool,

    /// Runs a single broker as --bootstrap does, and a name server on port 9876 in the same process.
    #[arg(long)]
    standalone: bool,

    /// Creates or rejoins the cluster of HOST,HOST,HOST. Use the same list on each machine. HOST:PORT sets a machine's client port.
    #[arg(long, value_name = "HOSTS", conflicts_with_all = ["bootstrap", "standalone"])]
    cluster: Option<String>,

    /// Adds a witness, HOST or HOST:PORT, to the two hosts of --cluster. A witness votes and stores no messages.
    #[arg(long, value_name = "HOST", requires = "cluster")]
    witness: Option<String>,

    /// Names a machine at a second site that copies every set and never votes, as HOST or HOST:PORT.
    #[arg(long, value_name = "HOST", requires = "cluster")]
    standby: Option<String>,

    /// Makes this empty machine join the sets of the promoted standby. It creates no set. Without --standby, the promoted standby
    /// is the first host of --cluster.
    #[arg(long, requires = "cluster")]
    join: bool,

    /// Names this machine as it appears in --cluster. By default the local addresses identify it.
    #[arg(long = "self", value_name = "HOST", requires = "cluster")]
    own: Option<String>,

    /// Reads the replicas' shared secret for --cluster from this file. The secret must be the same on all machines.
    #[arg(long, alias = "sec", value_name = "FILE", requires = "cluster")]
    secret: Option<PathBuf>,

    /// Secures this machine with its directory from `mqadmin initSecurity`: the replicas' secret, users, enforced TLS and a protected
    /// name server. It overrides configuration files, and KEY=VALUE overrides it.
    #[arg(long, value_name = "DIR")]
    security_dir: Option<PathBuf>,

    /// Uses the files of --security-dir, but enforces nothing new. This is for the first of two rolling restarts of a running cluster.
    #[arg(long, requires = "security_dir")]
    permissive: bool,

    /// Starts a replica without waiting for the others, although its log may be incomplete after a power failure with ASYNC_FLUSH or
    /// disk damage. Acknowledged messages may be lost. Use it for one start, and only if the other replicas will not return.
    #[arg(long)]
    accept_data_loss: bool,

    /// Also listens on port 8080, for remoting clients of RocketMQ's proxy. gRPC clients are served with or without this flag.
    #[arg(long)]
    enable_proxy: bool,

    /// Settings of RocketMQ's proxy; its ports and namesrvAddr are read.
    #[arg(long = "proxyConfigPath", value_name = "FILE", hide = true)]
    proxy_config: Option<PathBuf>,

    /// How RocketMQ's proxy runs; always in the broker here.
    #[arg(long = "proxyMode", value_name = "MODE", hide = true)]
    proxy_mode: Option<String>,

    /// These settings override those of the configuration file.
    #[arg(value_name = "KEY=VALUE")]
    settings: Vec<String>,
}

/// Long options that RocketMQ takes with one dash, too.
const LONG: &[&str] = &[
    "configFile",
    "enable-proxy",
    "help",
    "namesrvAddr",
    "printConfigItem",
    "printImportantConfig",
];

/// The arguments in the form of RocketMQ's start script.
fn arguments() -> Vec<OsString> {
    let mut all = arguments::with_two_dashes(std::env::args_os(), LONG);
    // The short options of RocketMQ's proxy have two letters.
    if all.iter().any(|one| one == "--enable-proxy") {
        for one in &mut all {
            match one.to_str() {
                Some("-pc") => *one = "--proxyConfigPath".into(),
                Some("-pm") => *one = "--proxyMode".into(),
                Some("-bc") => *one = "--configFile".into(),
                _ => {}
            }
        }
    }
    // These abbreviations also fit `--standby`, and existing scripts mean `--standalone`.
    for one in &mut all {
        if ["--st", "--sta", "--stan", "--stand"]
            .iter()
            .any(|short| one == short)
        {
            *one = "--standalone".into();
        }
    }
    all
}

/// A broker that loses messages on request needs a name that shows it.
const _: () = assert!(
    !raftmq_store::sabotage::BUILT_IN
        || matches!(env!("CARGO_BIN_NAME").as_bytes(), b"mqbroker-sabotaged"),
    "mqbroker is not built with the feature sabotage: build mqbroker-sabotaged"
);

/// Runs the program. `mqbroker-sabotaged` calls it, too.
pub fn main() -> ExitCode {
    #[cfg(target_env = "gnu")]
    system_allocator::limit();
    if proxy::is_called() {
        abort_on_panic();
        return proxy::main();
    }
    let args = Args::parse_from(arguments());
    abort_on_panic();
    #[cfg(feature = "sabotage")]
    if let Err(e) = raftmq_store::sabotage::choose_from_environment() {
        eprintln!("mqbroker: {e}");
        return ExitCode::FAILURE;
    }
    match run(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            eprintln!("mqbroker: {e}");
            ExitCode::from(exit::code(&e))
        }
    }
}

/// After a panic the shared state may be damaged, so the process ends.
fn abort_on_panic() {
    let default = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        tracing::error!("panic: {info}");
        default(info);
        std::process::abort();
    }));
}

/// All that the files and the command line say.
struct ProcessSettings {
    settings: NodeSettings,
    /// What `--cluster` says.
    line: Option<ClusterLine>,
    /// None: the process has no name server.
    name_server: Option<NamesrvConfig>,
    notes: Notes,
}

fn settings(args: &Args) -> Result<ProcessSettings, BrokerError> {
    let (mut given, ignored) = arguments::settings(&args.settings);
    if let Some(namesrv) = &args.namesrv {
        given.push(("namesrvAddr".to_owned(), namesrv.clone()));
    }
    let mut java = arguments::java_properties();
    java.retain(|(key, _)| Config::has(key));
    if args.enable_proxy {
        java.insert(0, ("remotingListenPort".to_owned(), "8080".to_owned()));
    }
    java.extend(store_below_java_home());
    refuse_stray_words(&args.settings).map_err(BrokerError::Unprotected)?;
    let security = JavaSecurity::read().map_err(BrokerError::Unprotected)?;
    given.extend(security.demands());
    java.extend(security.settings);
    let of_proxy = proxy_file(args)?;
    java.extend(of_proxy.iter().flat_map(ProxyFile::for_broker));
    let layout = cluster::Layout {
        witness: args.witness.as_deref(),
        standby: args.standby.as_deref(),
        joins: args.join,
    };
    let line = args.cluster.as_ref();
    let line = line
        .map(|hosts| cluster::read_layout(hosts, layout, args.own.as_deref()))
        .transpose()?;
    if let Some(line) = &line {
        java.extend(line.settings.clone());
    }
    if let Some(secret) = &args.secret {
        java.push((
            "peerSecretFile".to_owned(),
            secret.to_string_lossy().into_owned(),
        ));
    }
    let overridden = match &args.security_dir {
        Some(dir) => {
            given.splice(..0, security_dir::settings(dir, args.permissive)?);
            Said::read(&java, args.config.first().map(PathBuf::as_path), &[])?.pairs
        }
        None => Vec::new(),
    };
    let (mut settings, mut notes) =
        NodeSettings::read(&java, &args.config, &given).map_err(without_password)?;
    notes.warnings.extend(ignored);
    for SetSettings { config, .. } in &mut settings.sets {
        if config.namesrv_addr.is_empty() {
            config.namesrv_addr = std::env::var("NAMESRV_ADDR").unwrap_or_default();
        }
        if args.standalone && config.namesrv_addr.is_empty() {
            config.namesrv_addr = standalone::ADDR.to_owned();
        }
        config.check()?;
    }
    if let Some(file) = of_proxy {
        proxy::check_protection(&file, &settings.sets)?;
        notes.warnings.extend(file.warnings);
        let ignored =
            "the proxy's bindAddress is ignored: that of the broker applies to all client ports";
        notes.warnings.extend(file.bind.map(|_| ignored.to_owned()));
    }
    let mut name_server = match &line {
        Some(line) => line.name_server(&settings),
        None => (settings.sets.first().filter(|_| args.standalone))
            .map(|set| standalone::name_server(&set.config, &mut notes)),
    };
    if let Some(config) = &mut name_server {
        standalone::share_tls(config, &mut settings.sets, line.is_some(), &mut notes)?;
    }
    if let Some(SetSettings { config, .. }) = settings.sets.first() {
        security_dir::refuse_other_secrets(&overridden, config)?;
        match security_dir::certificate_warning(config) {
            Some(why) if args.permissive => {
                return Err(BrokerError::BadSetting {
                    key: "tls.server.certPath".to_owned(),
                    value: config.tls_certificate.clone(),
                    expected: format!("a certificate from the CA of the running cluster: {why}"),
                });
            }
            warning => notes.warnings.extend(warning),
        }
        notes
            .warnings
            .extend(standalone::check_protection(config, name_server.is_some())?);
    }
    let trusts_all = |set: &SetSettings| set.config.tls_client && set.config.tls_trusted.is_empty();
    if security.checks_servers && settings.sets.iter().any(trusts_all) {
        return Err(BrokerError::Unprotected(
            "tls.client.authServer=true needs tls.client.trustCertPath: without it every certificate is accepted".to_owned(),
        ));
    }
    if let Some(line) = &line {
        line.refuse_further_sets(&settings)?;
    }
    Ok(ProcessSettings {
        settings,
        line,
        name_server,
        notes,
    })
}

/// The error about a mistyped account would otherwise put its password into the log.
fn without_password(mut error: BrokerError) -> BrokerError {
    let accounts = [
        "initAuthenticationUser",
        "innerClientAuthenticationCredentials",
    ];
    if let BrokerError::BadSetting { key, value, .. } = &mut error
        && accounts.iter().any(|account| key.contains(account))
    {
        "***".clone_into(value);
    }
    error
}

/// The settings of RocketMQ's proxy. None: this broker does not stand in for one.
fn proxy_file(args: &Args) -> Result<Option<ProxyFile>, BrokerError> {
    if !args.enable_proxy && args.proxy_config.is_none() {
        return Ok(None);
    }
    match ProxyFile::read(args.proxy_config.as_deref()) {
        // Printing the settings starts nothing.
        Err(error) if args.print || args.print_important => Ok(Some(ProxyFile::ignored(&error))),
        read => read.map(Some),
    }
}

/// RocketMQ's default store is below `-Duser.home`, and containers mount their volume there. A store below `$HOME` stays in use.
fn store_below_java_home() -> Option<(String, String)> {
    let store = arguments::java_home_directory()?.join("store");
    let usual = std::fs::read_dir(Config::default().store_dir);
    let is_used = usual.is_ok_and(|mut entries| entries.next().is_some());
    (!is_used).then(|| ("storePathRootDir".to_owned(), store.display().to_string()))
}

fn start_log(config: &Config, with_proxy: bool) -> Result<logging::Logging, BrokerError> {
    let logs = Logs {
        dir: &config.log_dir,
        file: "broker.log",
        format: config.log_format,
        level: &config.log_level,
        default_level: DEFAULT_LOG_LEVEL,
    };
    let copies: &[&str] = match with_proxy {
        true => &[logs.file, proxy::LOG_FILE],
        false => &[logs.file],
    };
    logging::start_with_copies(&logs, copies).map_err(|source| BrokerError::Io {
        what: format!("logDir {}", config.log_dir),
        source,
    })
}

/// Whether `-m` prints a setting. With several sets it may have the name of one before it.
fn is_important(key: &str) -> bool {
    let of_one = |known: &&str| {
        key.strip_suffix(*known)
            .is_some_and(|name| name.ends_with('.'))
    };
    IMPORTANT.contains(&key) || IMPORTANT.iter().any(of_one)
}

fn run(args: Args) -> Result<(), Arc<BrokerError>> {
    let ProcessSettings {
        settings,
        line,
        mut name_server,
        mut notes,
    } = settings(&args)?;
    notes
        .warnings
        .extend(raftmq_server::limits::raise_open_files());
    for SetSettings { config, .. } in &settings.sets {
        for warning in security_dir::unauthenticated_warnings(config) {
            if !notes.warnings.contains(&warning) {
                notes.warnings.push(warning);
            }
        }
        if args.bootstrap && !config.peers()?.is_empty() {
            return Err(Arc::new(BrokerError::SwitchWithoutEffect {
                switch: "--bootstrap",
                reason: format!(
                    "it creates a set of one replica, and raftPeers lists {}",
                    config.raft_peers
                ),
            }));
        }
    }
    let witness_addr = line.as_ref().and_then(|line| line.own_witness_addr.clone());
    if args.print || args.print_important {
        let notes = notes.warnings.iter().chain(&notes.infos);
        notes.for_each(|note| eprintln!("{note}"));
        for (key, value) in settings.entries() {
            let is_used = witness_addr.is_none() || witness::SETTINGS.contains(&key.as_str());
            if is_used && (args.print || is_important(&key)) {
                print(&format!("{key}={value}"));
            }
        }
        return Ok(());
    }
    let witness = witness_addr.map(|addr| witness::options(&settings, &addr));
    let witness = witness.transpose()?;
    if args.check {
        let warn = |warning: &String| print(&format!("warning: {warning}"));
        notes.warnings.iter().for_each(warn);
        notes
            .infos
            .iter()
            .for_each(|i| print(&format!("note: {i}")));
        if let Some(witness) = witness {
            let (addr, dir) = (witness.bind, witness.dir.display());
            print(&format!("OK: a witness at {addr}, with its file in {dir}"));
            return Ok(());
        }
        let founding = founding(&args, &settings);
        let unnamed = first_start::unnamed(&settings, founding);
        for (nth, SetSettings { config, .. }) in settings.sets.iter().enumerate() {
            let mut config = config.clone();
            if unnamed == Some(nth) {
                let default = std::mem::replace(&mut config.name, default_name::host_name());
                print(&format!(
                    "note: without brokerName it joins {default} if a name server knows that set, and is named after its host otherwise"
                ));
            }
            let (would, doubt) = prospect(&config, founding)?;
            doubt.iter().for_each(warn);
            print(&format!("OK: {would}"));
        }
        return Ok(());
    }
    // What belongs to the process is the same in the settings of all sets.
    let Some(SetSettings { config, .. }) = settings.sets.first() else {
        return Ok(());
    };
    let _logging = start_log(config, args.enable_proxy)?;
    notes.warnings.iter().for_each(|w| tracing::warn!("{w}"));
    notes.infos.iter().for_each(|i| tracing::info!("{i}"));
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.enable_all().thread_name("client-io");
    builder.worker_threads(match config.worker_threads {
        // The other processors serve Raft, the disk and the kernel's network. More threads would only wake each other.
        0 => std::thread::available_parallelism().map_or(1, |n| (n.get() / 2).max(1)),
        n => n,
    });
    builder.max_blocking_threads(BLOCKING_THREADS);
    let runtime = builder.build().map_err(|source| BrokerError::Io {
        what: "threads".to_owned(),
        source,
    })?;
    if line.is_some() && args.namesrv.is_some() {
        name_server.take_if(|own| runtime.block_on(standalone::runs_already(own, config)));
    }
    let served = match witness {
        Some(witness) => {
            (runtime.block_on(witness::serve(witness, name_server, config))).map_err(Arc::new)
        }
        None => runtime.block_on(serve(args, settings, line, name_server)),
    };
    if served.is_err() {
        // A disk that hangs must not hold up the end.
        runtime.shutdown_background();
    }
    served
}

fn founding(args: &Args, settings: &NodeSettings) -> Founding {
    match args.bootstrap || args.standalone {
        true => Founding::Bootstrap,
        false => first_start::founding(settings),
    }
}

/// Sets that are closing already get so long after a second signal.
const CLOSE_AFTER_SIGNAL: Duration = Duration::from_secs(10);

async fn serve(
    args: Args,
    mut settings: NodeSettings,
    line: Option<ClusterLine>,
    name_server: Option<NamesrvConfig>,
) -> Result<(), Arc<BrokerError>> {
    let io = |source| BrokerError::Io {
        what: "signals".to_owned(),
        source,
    };
    let mut signals = StopSignals::catch().map_err(io)?;
    if let Some(standby) = line.as_ref().and_then(|line| line.standby_addr.as_ref()) {
        second_site::refuse_beside_promoted(&settings, standby, args.join).await?;
    }
    rejoin::before_start(&mut settings, line.as_ref()).await?;
    let name_server = match name_server.zip(settings.sets.first()) {
        Some((config, first)) => {
            let without = match args.standalone {
                true => "write --bootstrap in place of --standalone",
                false => "name it with -n HOST:PORT",
            };
            Some(standalone::start_name_server(config, &first.config, without).await?)
        }
        None => standalone::start_for_standby(line.as_ref(), &settings).await,
    };
    if let Some(addr) = line.as_ref().and_then(ClusterLine::standby_client_addr) {
        standby::NAMED_STANDBY.get_or_init(|| addr);
    }
    if let Some(addr) = line.as_ref().and_then(ClusterLine::standby_name_server)
        && name_server.is_some()
    {
        standby::OWN_NAME_SERVER.get_or_init(|| addr);
    }
    let awaits_proxy = AtomicBool::new(args.enable_proxy);
    let say = Arc::new(move |line: &str| {
        print(line);
        tracing::info!("{line}");
        // Scripts for RocketMQ wait for either line.
        if line.contains("boot success") && awaits_proxy.swap(false, Ordering::Relaxed) {
            proxy::announce();
        }
    });
    let founding = founding(&args, &settings);
    let founding = tokio::select! {
        named = first_start::choose_name(&mut settings, founding, say.as_ref()) => named?,
        _ = signals.next() => return Ok(()),
    };
    let start = Start {
        founding,
        switch_bootstrap: args.bootstrap,
        lost_log_end: match args.accept_data_loss {
            true => LostLogEnd::Accept,
            false => LostLogEnd::Wait,
        },
        is_first: true,
    };
    second_site::forbid_creation(&settings, args.join)?;
    let node = Node::start(settings, start, say.clone())?;
    if let Some(name_server) = &name_server {
        standalone::accept_members(name_server, &node);
    }
    if let Some(copied) = line.and_then(|line| line.copied) {
        tokio::spawn(second_site::add_further_sets(Arc::downgrade(&node), copied));
    }
    let serves = async {
        if let Some(line) = node.serves().await {
            say(&line);
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = serves => {}
        () = standalone::report_sickness(&node, name_server.as_ref()) => {}
        _ = signals.next() => {}
        error = node.ended() => {
            node.close().await;
            return Err(error);
        }
    }
    tracing::info!("stopping; a second signal stops at once");
    node.drain();
    let gives_up = async {
        signals.next().await;
        if node.hurry() {
            tracing::warn!("stopped at once");
            signals.next().await;
        } else {
            // The sender cannot know that the wait for the clients has just ended.
            let _ = tokio::time::timeout(CLOSE_AFTER_SIGNAL, signals.next()).await;
        }
    };
    tokio::select! {
        stopped = node.stopped() => stopped?,
        () = gives_up => std::process::exit(1),
    }
    if let Some(name_server) = name_server {
        name_server.shutdown().await;
    }
    Ok(())
}
