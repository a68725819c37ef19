//! Name servers: key-value pairs, settings, and whether clients may write to a broker set.

mod config;
mod kv;
mod write_perm;

use raftmq_client::Admin;

#[derive(clap::Subcommand)]
#[command(rename_all = "camelCase")]
pub enum Command {
    /// Removes the write permission from all topics of a broker set, until addWritePerm
    WipeWritePerm(write_perm::Args),
    /// Restores the write permission of a broker set's topics
    AddWritePerm(write_perm::Args),
    /// Stores a key and its value on all name servers
    UpdateKvConfig(kv::PutArgs),
    /// Deletes a key on all name servers
    DeleteKvConfig(kv::DeleteArgs),
    /// Shows the settings of the name servers
    GetNamesrvConfig(config::Args),
    /// Changes a setting of all name servers at runtime
    UpdateNamesrvConfig(config::UpdateArgs),
}

/// # Errors
/// As the command's.
pub async fn run(admin: &Admin, command: &Command) -> anyhow::Result<()> {
    match command {
        Command::WipeWritePerm(args) => write_perm::wipe(admin, args).await,
        Command::AddWritePerm(args) => write_perm::add(admin, args).await,
        Command::UpdateKvConfig(args) => kv::put(admin, args).await,
        Command::DeleteKvConfig(args) => kv::delete(admin, args).await,
        Command::GetNamesrvConfig(_) => config::run(admin).await,
        Command::UpdateNamesrvConfig(args) => config::update(admin, args).await,
    }
}
