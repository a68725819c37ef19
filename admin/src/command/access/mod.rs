//! Users and what they may do: RocketMQ's ACL 2.0.

mod plain;
mod policies;
mod replaced;
pub mod tables;
mod users;

use raftmq_client::{Admin, ClientError};

use crate::brokers::{self, Answers, Brokers};

#[derive(clap::Subcommand)]
#[command(rename_all = "camelCase")]
pub enum Command {
    /// Creates a user
    CreateUser(users::CreateArgs),
    /// Changes a user's password, type or status
    UpdateUser(users::UpdateArgs),
    /// Deletes a user
    DeleteUser(users::DeleteArgs),
    /// Shows a user
    GetUser(users::GetArgs),
    /// Lists the users
    ListUser(users::ListArgs),
    /// Copies users from one broker set to another
    CopyUser(users::CopyArgs),
    /// Sets a user's permissions on a resource, in place of those that it has there
    CreateAcl(policies::PutArgs),
    /// Does the same as createAcl
    UpdateAcl(policies::PutArgs),
    /// Deletes policies of a user
    DeleteAcl(policies::DeleteArgs),
    /// Shows the policies of a user
    GetAcl(policies::GetArgs),
    /// Lists the policies of all users
    ListAcl(policies::ListArgs),
    /// Checks a permission of a user, and shows the policy that applies
    ExplainAcl(policies::ExplainArgs),
    /// Copies policies from one broker set to another
    CopyAcl(policies::CopyArgs),
    /// Creates users and policies from the accounts in RocketMQ 4's plain_acl.yml
    ImportPlainAcl(plain::Args),
}

/// # Errors
/// As the command's.
pub async fn run(admin: &Admin, command: &Command) -> anyhow::Result<()> {
    match command {
        Command::CreateUser(args) => users::create(admin, args).await,
        Command::UpdateUser(args) => users::update(admin, args).await,
        Command::DeleteUser(args) => users::delete(admin, args).await,
        Command::GetUser(args) => users::get(admin, args).await,
        Command::ListUser(args) => users::list(admin, args).await,
        Command::CopyUser(args) => users::copy(admin, args).await,
        Command::CreateAcl(args) => policies::put(admin, args, "create acl").await,
        Command::UpdateAcl(args) => policies::put(admin, args, "update acl").await,
        Command::DeleteAcl(args) => policies::delete(admin, args).await,
        Command::GetAcl(args) => policies::get(admin, args).await,
        Command::ListAcl(args) => policies::list(admin, args).await,
        Command::ExplainAcl(args) => policies::explain(admin, args).await,
        Command::CopyAcl(args) => policies::copy(admin, args).await,
        Command::ImportPlainAcl(args) => plain::run(admin, args).await,
    }
}

/// Makes a change at each set and prints it.
async fn change(
    admin: &Admin,
    brokers: &Brokers,
    what: &str,
    change: impl AsyncFn(&str) -> Result<(), ClientError>,
) -> anyhow::Result<()> {
    let sets = brokers.sets(admin).await?;
    brokers::change_each(&sets, change, |addr, ()| {
        format!("{what} to {addr} success.")
    })
    .await
}

/// Names with `,` between them.
fn listed(text: &str) -> Vec<String> {
    let parts = text.split(',').map(str::trim);
    parts
        .filter(|part| !part.is_empty())
        .map(str::to_owned)
        .collect()
}

/// The users or policies of several sets, each different one once. A warning names those that some sets lack.
fn once<T: Clone + PartialEq>(responses: &Answers<'_, Vec<T>>, name: fn(&T) -> String) -> Vec<T> {
    let mut all: Vec<T> = Vec::new();
    for one in responses.found.iter().flat_map(|set| &set.found) {
        if all.contains(one) {
            continue;
        }
        let having = responses.found.iter().filter(|set| set.found.contains(one));
        let having = Vec::from_iter(having.map(|response| response.set.name.as_str()));
        all.push(one.clone());
        if having.len() < responses.found.len() {
            eprintln!(
                "mqadmin: the sets differ: {} is only in {}",
                name(one),
                having.join(", ")
            );
        }
    }
    all
}
