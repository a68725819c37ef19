//! `importPlainAcl`: makes users and policies of the accounts in RocketMQ 4's `plain_acl.yml`.

mod file;
mod rights;

use std::path::PathBuf;

use anyhow::{Context, bail};
use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{AclInfo, UserInfo};

use crate::brokers::{self, Brokers};
use crate::output;
use file::{Account, Plain};
use rights::Rights;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    brokers: Brokers,
    /// A file of accounts: conf/plain_acl.yml, and those in conf/acl
    #[arg(short = 'f', long = "file", value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Prints what would be created; changes nothing
    #[arg(long)]
    dry_run: bool,
}

/// Reads the accounts of all files, and says what is not imported.
fn read(files: &[PathBuf]) -> anyhow::Result<Vec<(Account, Rights)>> {
    let mut accounts: Vec<(Account, Rights)> = Vec::new();
    for path in files {
        let place = path.display().to_string();
        let plain = Plain::read(path).with_context(|| place.clone())?;
        let free = plain.global_white_remote_addresses.unwrap_or_default();
        if !free.is_empty() {
            eprintln!(
                "{place}: the IP whitelist is not imported: clients at {} need credentials, too",
                free.join(", ")
            );
        }
        let of_other_files = accounts.len();
        for account in plain.accounts.unwrap_or_default() {
            let name = &account.access_key;
            if name.is_empty() || account.secret_key.is_empty() {
                bail!("{place}: an account without accessKey or secretKey");
            }
            if let Some(at) = accounts
                .iter()
                .position(|(known, _)| known.access_key == *name)
            {
                // Between files, the order in which RocketMQ has listed its directory decided.
                if at < of_other_files && accounts[at].0 != account {
                    bail!(
                        "{place}: another file has the account {name}, too: keep the one that counted"
                    );
                }
                eprintln!(
                    "{place}: the account {name} is repeated: the first one counts, as in RocketMQ"
                );
                continue;
            }
            let from = &account.white_remote_address;
            if !from.is_empty() {
                eprintln!(
                    "{place}: the IP whitelist of {name} is not imported: clients at {from} need credentials, too"
                );
            }
            let rights = Rights::of(&account).with_context(|| format!("{place}: {name}"))?;
            for note in &rights.notes {
                eprintln!("{place}: {name}: {note}");
            }
            accounts.push((account, rights));
        }
    }
    if accounts.iter().any(|(_, rights)| !rights.is_super) {
        eprintln!(
            "Users that are no super users may only send and consume. RocketMQ 4 also let them read statistics and settings and reset \
             offsets: grant Get or Update with createAcl where that is needed"
        );
    }
    Ok(accounts)
}

/// Existing users do not change. If a file cannot be understood, nothing is created.
///
/// # Errors
/// A file cannot be understood, or a set refuses or cannot be reached. The other sets have the users then.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let accounts = read(&args.files)?;
    for (
        account,
        Rights {
            is_super, policies, ..
        },
    ) in &accounts
    {
        let kind = if *is_super { "super user" } else { "user" };
        output::print(&format!("{kind} {}\n", account.access_key))?;
        for entry in policies.iter().flat_map(|policy| &policy.entries) {
            let text = |text: &Option<String>| text.clone().unwrap_or_default();
            let (decision, actions) = (text(&entry.decision), entry.actions.join(","));
            output::print(&format!(
                "  {decision} {actions} {}\n",
                text(&entry.resource)
            ))?;
        }
    }
    if args.dry_run {
        return Ok(());
    }
    let sets = args.brokers.sets(admin).await?;
    let made =
        brokers::ask_each(&sets, async |addr: &str| make(admin, addr, &accounts).await).await;
    for answer in &made.found {
        let (count, there) = (accounts.len() - answer.found, answer.found);
        let addr = &answer.addr;
        output::print(&format!(
            "{count} users made at {addr}, {there} were there.\n"
        ))?;
    }
    made.complete()
}

/// The number of existing users.
async fn make(
    admin: &Admin,
    addr: &str,
    accounts: &[(Account, Rights)],
) -> Result<usize, ClientError> {
    let mut there = 0;
    for (
        account,
        Rights {
            is_super, policies, ..
        },
    ) in accounts
    {
        let name = &account.access_key;
        let subject = format!("User:{name}");
        let user = UserInfo {
            username: Some(name.clone()),
            password: Some(account.secret_key.clone()),
            user_type: Some(if *is_super { "Super" } else { "Normal" }.to_owned()),
            user_status: None,
        };
        if let Some(known) = admin.user_at(addr, name).await? {
            there += 1;
            // Only a super user is told the password.
            let is_other = known.password.is_some() && known.password != user.password;
            if is_other || known.user_type != user.user_type {
                eprintln!(
                    "{addr}: the user {name} exists with another password or type, and stays as it is: delete it to import the account"
                );
                continue;
            }
            // A user without policies is left from an interrupted run.
            let known = admin.policies_at(addr, &subject).await?;
            if known.is_some_and(|known| !known.policies.is_empty()) {
                continue;
            }
        } else {
            admin.create_user_at(addr, &user).await?;
        }
        if !policies.is_empty() {
            let info = AclInfo {
                policies: policies.clone(),
                subject: Some(subject),
            };
            admin.put_policies_at(addr, &info).await?;
        }
    }
    Ok(there)
}
