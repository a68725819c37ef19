//! `wipeWritePerm` and `addWritePerm`: producers leave a broker set, or come back.

use raftmq_client::{Admin, ClientError};

use crate::brokers;

#[derive(clap::Args)]
pub struct Args {
    /// Name of the broker set
    #[arg(short = 'b', long = "brokerName", value_name = "SET")]
    set: String,
}

/// # Errors
/// A name server does not answer; the others have done it.
pub async fn wipe(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let change = async |addr: &str| admin.wipe_write_perm_at(addr, &args.set).await;
    let set = &args.set;
    let wiped = at_all(admin, "wipe", set, change).await;
    eprintln!(
        "mqadmin: wipeWritePerm does not drain {set}. It changes only the routes of the name servers in -n, and each forgets that \
         when it restarts. The set still gets gRPC sends, sends to ordered topics or fixed queues, and sends to topics with \
         duplicate.window. To drain it, run `mqadmin updateBrokerConfig -b {set} -k brokerPermission -v 4`"
    );
    wiped
}

/// # Errors
/// As [`wipe`].
pub async fn add(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let change = async |addr: &str| admin.add_write_perm_at(addr, &args.set).await;
    at_all(admin, "add", &args.set, change).await
}

async fn at_all(
    admin: &Admin,
    verb: &str,
    set: &str,
    change: impl AsyncFn(&str) -> Result<i32, ClientError>,
) -> anyhow::Result<()> {
    let servers = brokers::name_servers(admin);
    brokers::change_each(&servers, change, |addr, topics| {
        format!("{verb} write perm of broker[{set}] in name server[{addr}] OK, {topics}")
    })
    .await
}
