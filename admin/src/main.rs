//! `mqadmin`: the command line of operators.
//!
//! Options have the letters and names of RocketMQ's tool. Exit status: 0 done, 1 refused or failed, with the reason on
//! stderr, 2 wrong usage. Plain functions render all output, so that tests see it without a cluster.

/// Replaces std's macro in the whole program: errors quote text from clients, which a terminal must get escaped.
macro_rules! eprintln {
    ($($argument:tt)*) => {{
        $crate::status_line::erase();
        raftmq_remoting::printable::to_stderr(&format!($($argument)*))
    }};
}

mod brokers;
mod command;
mod elsewhere;
mod java_text;
mod lag;
mod lists;
mod output;
mod password;
mod progress;
mod sets;
mod spelling;
mod status_line;
mod table;
mod times;
mod words;

use std::process::ExitCode;
use std::time::Duration;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, Parser};
use raftmq_client::{Admin, ClientConfig, Profile};

use command::Command;

const ENVIRONMENT: &str = "Environment:
  RAFTMQ_CREDENTIALS  A profile, such as the admin.yml of initSecurity: accessKey, secretKey, namesrvAddr and caFile
  RAFTMQ_TLS          true, false or the file of a CA; it overrides the profile, as NAMESRV_ADDR does";

/// Pause of `--watch` without a number, seconds.
const DEFAULT_PAUSE: &str = "2";

/// Manages RaftMQ clusters.
#[derive(Parser)]
#[command(name = "mqadmin", version = raftmq_remoting::program_version!(), after_help = ENVIRONMENT)]
struct Cli {
    /// Name servers, host:port separated by ';' [default: $NAMESRV_ADDR, else 127.0.0.1:9876]
    #[arg(short = 'n', long = "namesrvAddr", value_name = "ADDR", global = true)]
    namesrv: Option<String>,
    /// Acts as this user, with a password from a prompt or the standard input; it stands before the command
    #[arg(long, value_name = "USER")]
    login: Option<String>,
    /// Prints one line of JSON for each result
    #[arg(long, global = true)]
    json: bool,
    /// Repeats the command at this interval, with a timestamp; -i does the same if the command has no other -i
    #[arg(
        long,
        value_name = "SECONDS",
        global = true,
        num_args = 0..=1,
        default_missing_value = DEFAULT_PAUSE,
        value_parser = clap::value_parser!(u64).range(1..)
    )]
    watch: Option<u64>,
    #[command(subcommand)]
    command: Command,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let args = spelling::known(Cli::command(), std::env::args_os());
    let cli = Cli::try_parse_from(args).unwrap_or_else(|e| {
        if let Some(ContextValue::String(name)) = e.get(ContextKind::InvalidSubcommand)
            && let Some(instead) = elsewhere::instead_of(name)
        {
            eprintln!("mqadmin: {instead}");
            std::process::exit(1);
        }
        e.exit()
    });
    let admin = admin(&cli).unwrap_or_else(|e| {
        Cli::command()
            .error(ErrorKind::ValueValidation, e.to_string())
            .exit()
    });
    if cli.json {
        output::as_json();
    }
    let pause = cli.watch.or(cli.command.usual_pause());
    let round = async || match command::run(&admin, &cli.command).await {
        Err(error) => Err(with_remedy(&admin, error).await),
        status => status,
    };
    let tell = |e: &anyhow::Error| {
        let hint = e.downcast_ref();
        let hint = hint.and_then(|e| brokers::no_name_server(&admin, e));
        eprintln!("mqadmin: {}", hint.unwrap_or_else(|| format!("{e:#}")));
    };
    match output::every(pause.map(Duration::from_secs), round, tell).await {
        Ok(status) => status,
        // The reader, such as `head`, has closed the pipe.
        Err(e) if output::is_closed(&e) => ExitCode::SUCCESS,
        Err(e) => {
            tell(&e);
            ExitCode::FAILURE
        }
    }
}

fn admin(cli: &Cli) -> anyhow::Result<Admin> {
    // The environment may already name the files that this command creates.
    if matches!(cli.command, Command::InitSecurity(_)) {
        return Ok(Admin::with_config(ClientConfig::new("127.0.0.1:9876"))?);
    }
    let mut profile = Profile::of_tool()?;
    if let Some(user) = &cli.login {
        profile.user = Some((
            user.clone(),
            password::read(&format!("Password of {user}"))?,
        ));
    }
    let namesrv = cli.namesrv.clone().filter(|addrs| !addrs.is_empty());
    Ok(Admin::with_profile(
        &profile,
        namesrv.unwrap_or_else(|| profile.default_name_servers()),
    )?)
}

async fn with_remedy(admin: &Admin, error: anyhow::Error) -> anyhow::Error {
    let text = format!("{error:#}");
    match admin.refusal(&text).await {
        Some(remedy) => anyhow::anyhow!("{text}\nRefused: {remedy}"),
        None => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_name_every_command() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/mqadmin.md");
        let page = std::fs::read_to_string(path).expect("the page");
        let words: Vec<&str> = page.split(|c: char| !c.is_ascii_alphanumeric()).collect();
        let tool = Cli::command();
        let missing: Vec<&str> = tool
            .get_subcommands()
            .filter(|command| !command.is_hide_set())
            .map(clap::Command::get_name)
            .filter(|name| !words.contains(name))
            .collect();
        assert!(missing.is_empty(), "not in docs/mqadmin.md: {missing:?}");
    }
}
