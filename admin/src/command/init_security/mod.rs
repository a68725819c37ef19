//! `initSecurity` writes a security directory for each host of a cluster. It connects to nothing.
//!
//! The top directory holds the originals of all shared files, so a later run can add a host.

mod authority;
mod files;

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, ensure};
use raftmq_client::Profile;
use raftmq_remoting::security_dir::{
    CA, CERTIFICATE, KEY, PASSWORD_KEY, PEER_SECRET, PROFILE, SETTINGS,
};
use raftmq_remoting::settings_text::{self, addresses, host_and_port};
use raftmq_remoting::tls::verify_certificate;
use rustix::fs::{FlockOperation, flock};
use rustls::pki_types::ServerName;
use serde::Serialize;
use serde_json::json;

use self::authority::Authority;
use self::files::{PUBLIC, SECRET};
use crate::output;

const ADMIN_PROFILE: &str = "admin.yml";
/// The values of `--names` from all runs, one per line.
const NAMES: &str = "names.txt";
/// The `EnvironmentFile` of the unit `mqcluster`.
const UNIT_ENVIRONMENT: &str = "cluster.env";
/// Every host gets a copy of these.
const SHARED: [(&str, u32); 4] = [
    (PEER_SECRET, SECRET),
    (PASSWORD_KEY, SECRET),
    (PROFILE, SECRET),
    (CA, PUBLIC),
];
const CLIENT_PORT: u16 = 10911;
const NAME_SERVER_PORT: u16 = 9876;

#[derive(clap::Args)]
pub struct Args {
    /// Adds these machines, written as in mqbroker --cluster; include a witness and a standby
    #[arg(long, value_name = "HOST,HOST,HOST")]
    hosts: Vec<String>,
    /// Writes into this directory; existing secrets are kept
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    /// Adds these names or addresses to all certificates, such as the host of externalAddress
    #[arg(long, value_name = "NAME,NAME")]
    names: Vec<String>,
    /// Also writes cluster.env, with which the unit mqcluster starts a cluster of exactly these --hosts
    #[arg(long, requires = "hosts")]
    systemd: bool,
    /// Issues all certificates again
    #[arg(long)]
    renew: bool,
    /// Makes new certificates valid for this many days
    #[arg(long, default_value_t = 730, value_parser = clap::value_parser!(u16).range(1..=3650))]
    days: u16,
}

#[derive(Serialize)]
struct HostResult {
    host: String,
    directory: PathBuf,
    result: &'static str,
}

/// # Errors
/// A file cannot be used, or a host lacks a valid certificate. The other hosts are done first.
pub fn run(args: &Args) -> anyhow::Result<()> {
    let (out, listed) = (&args.out, addresses(&args.hosts.join(",")));
    let listed_names = host_names(&listed)?;
    let mut hosts = listed_names.clone();
    let mut names = host_names(&addresses(&args.names.join(",")))?;
    let name_servers = listed
        .iter()
        .map(|host| name_server(host))
        .collect::<Result<Vec<_>, _>>()?;
    let existing = existing_hosts(out)?;
    hosts.extend(existing.iter().cloned());
    ensure!(
        !hosts.is_empty(),
        "{} has no hosts yet: name them with --hosts",
        out.display()
    );
    ensure!(
        !out.join(SETTINGS).exists(),
        "{} is one host's directory: --out needs its parent",
        out.display()
    );

    // A cluster line that leaves out members would create a second cluster.
    ensure!(
        !args.systemd || listed_names == hosts,
        "--systemd describes a new cluster, but {} has other hosts, too: add a machine without it",
        out.display()
    );

    files::create_dir(out)?;
    let lock = File::open(out)?;
    flock(&lock, FlockOperation::NonBlockingLockExclusive)
        .context("another initSecurity uses this directory")?;
    for file in SHARED.map(|(file, _)| file).iter().chain([&ADMIN_PROFILE]) {
        let path = out.join(file);
        ensure!(
            existing.is_empty() || path.exists(),
            "{} is missing, and a new one would not match the existing hosts: put it back",
            path.display()
        );
    }
    let settings = create_secrets(out, &name_servers.join(";"))?;
    let authority = Authority::open(out)?;
    let earlier = files::read(&out.join(NAMES))?.unwrap_or_default();
    let earlier = settings_text::decode(&earlier)
        .text
        .replace(['\r', '\n'], ",");
    names.extend(host_names(&addresses(&earlier)).context(NAMES)?);
    let lines = String::from_iter(names.iter().flat_map(|name| [name, "\n"]));
    files::replace(&out.join(NAMES), PUBLIC, lines.as_bytes())?;

    let mut failures = Vec::new();
    for host in hosts {
        let directory = out.join(&host);
        let names = Vec::from_iter([&host].into_iter().chain(&names).map(String::as_str));
        let is_issued = copy_shared(out, &directory, &settings)
            .and_then(|()| match args.systemd {
                true => write_unit_environment(&directory, &listed),
                false => Ok(()),
            })
            .and_then(|()| certify(authority.as_ref(), &directory, names, args));
        let result = match is_issued {
            Ok(_) if !existing.contains(&host) => "created",
            Ok(true) => "new certificate",
            Ok(false) => "unchanged",
            Err(error) => {
                failures.push(format!("{}: {error:#}", directory.display()));
                continue;
            }
        };
        output::show(
            &HostResult {
                host,
                directory,
                result,
            },
            |one| format!("{}: {}\n", one.directory.display(), one.result),
        )?;
    }
    let known = addresses(
        &Profile::read(&out.join(ADMIN_PROFILE))?
            .name_servers
            .unwrap_or_default(),
    );
    for addr in name_servers.iter().filter(|addr| !known.contains(addr)) {
        eprintln!(
            "mqadmin: if a name server will run at {addr}, add it to namesrvAddr in {ADMIN_PROFILE}"
        );
    }
    crate::sets::none_failed(&failures)?;
    if output::is_json() {
        return Ok(());
    }
    output::print(&format!(
        "Copy each host's directory to that host, for mqbroker --security-dir. Keep {} private, and back it up.\n\
         The tools need RAFTMQ_CREDENTIALS={}\n",
        out.display(),
        std::path::absolute(out.join(ADMIN_PROFILE))?.display()
    ))
}

/// Drops the ports. A name that is valid in a certificate is also a safe name of a directory.
fn host_names(list: &[String]) -> anyhow::Result<BTreeSet<String>> {
    let name = |text: &String| {
        let host = host_and_port(text)
            .map_or(text.as_str(), |(host, _)| host)
            .trim_matches(['[', ']']);
        ensure!(
            ServerName::try_from(host).is_ok(),
            "{text:?} is neither a host name nor an IP address"
        );
        Ok(host.to_owned())
    };
    list.iter().map(name).collect()
}

/// With `--cluster HOST:PORT`, all ports move by the same distance.
fn name_server(host: &str) -> anyhow::Result<String> {
    let (name, port) = host_and_port(host).unwrap_or((host, CLIENT_PORT));
    let distance = CLIENT_PORT - NAME_SERVER_PORT;
    ensure!(
        port > distance,
        "the client port of {host} must be above {distance}"
    );
    Ok(format!("{name}:{}", port - distance))
}

fn existing_hosts(out: &Path) -> anyhow::Result<BTreeSet<String>> {
    let mut hosts = BTreeSet::new();
    if out.exists() {
        for entry in
            std::fs::read_dir(out).with_context(|| format!("cannot read {}", out.display()))?
        {
            let name = entry?.file_name().to_string_lossy().into_owned();
            hosts.extend(out.join(&name).join(SETTINGS).exists().then_some(name));
        }
    }
    Ok(hosts)
}

/// Creates the missing originals, and returns the brokers' settings.
fn create_secrets(out: &Path, name_servers: &str) -> anyhow::Result<String> {
    for file in [PEER_SECRET, PASSWORD_KEY] {
        files::keep_or_create(&out.join(file), SECRET, files::random_text()? + "\n")?;
    }
    let account = |file: &str, user: &str| {
        let (path, password) = (out.join(file), files::random_text()?);
        files::keep_or_create(
            &path,
            SECRET,
            format!(
                "accessKey: {user}\nsecretKey: \"{password}\"\nnamesrvAddr: \"{name_servers}\"\ncaFile: {CA}\npeerSecretFile: {PEER_SECRET}\n"
            ),
        )?;
        let profile = Profile::read(&path)?;
        ensure!(
            profile.ca_file.is_some(),
            "{} needs the line `caFile: {CA}`, because the cluster will require TLS",
            path.display()
        );
        let (user, password) = profile
            .user
            .with_context(|| format!("{} names no user", path.display()))?;
        anyhow::Ok(
            json!({"username": user, "password": password})
                .to_string()
                .replace('\\', "\\\\"),
        )
    };
    Ok(format!(
        "initAuthenticationUser={}\ninnerClientAuthenticationCredentials={}\ntls.enable=true\ntls.server.mode=enforcing\n\
         authenticationEnabled=true\nauthorizationEnabled=true\nprotectNameServer=true\n",
        account(ADMIN_PROFILE, "admin")?,
        account(PROFILE, "raftmq-broker")?
    ))
}

fn copy_shared(out: &Path, dir: &Path, settings: &str) -> anyhow::Result<()> {
    files::create_dir(dir)?;
    for (file, mode) in SHARED {
        let (original, copy) = (out.join(file), dir.join(file));
        let content = files::read(&original)?.context(file)?;
        if files::keep_or_create(&copy, mode, &content)? != content {
            eprintln!(
                "mqadmin: {} is kept, although it differs from {}",
                copy.display(),
                original.display()
            );
        }
    }
    let path = dir.join(SETTINGS);
    if files::keep_or_create(&path, SECRET, settings)? != settings.as_bytes() {
        eprintln!(
            "mqadmin: {} is kept, although a new host would get other users or settings",
            path.display()
        );
    }
    Ok(())
}

fn write_unit_environment(dir: &Path, hosts: &[String]) -> anyhow::Result<()> {
    let path = dir.join(UNIT_ENVIRONMENT);
    let hosts = hosts.join(",");
    let text = format!("HOSTS={hosts}\nOPTIONS=--security-dir /etc/raftmq\n");
    if files::keep_or_create(&path, PUBLIC, &text)? != text.as_bytes() {
        eprintln!("mqadmin: {} is kept, although it differs", path.display());
    }
    Ok(())
}

/// Issues a certificate if the host needs one, and returns whether it did.
fn certify(
    authority: Option<&Authority>,
    dir: &Path,
    mut names: Vec<&str>,
    args: &Args,
) -> anyhow::Result<bool> {
    let validity = match dir.join(KEY).exists() && dir.join(CERTIFICATE).exists() {
        true => names
            .iter()
            .try_for_each(|name| verify_certificate(&dir.join(CERTIFICATE), &dir.join(CA), name)),
        false => Err("a file is missing".to_owned()),
    };
    let why = match validity {
        Ok(()) if !args.renew => return Ok(false),
        Ok(()) => "--renew needs the CA's key".to_owned(),
        Err(why) => why,
    };
    let authority = authority.ok_or_else(|| {
        anyhow!(
            "put {CERTIFICATE} and {KEY} from your CA here, for {} ({why})",
            names.join(", ")
        )
    })?;
    // Tools on the host and SSH tunnels use these.
    names.extend(["localhost", "127.0.0.1"]);
    authority.issue(dir, &names, args.days).map(|()| true)
}
