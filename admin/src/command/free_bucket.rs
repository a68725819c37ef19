//! `freeBucket`: deletes the objects that a set keeps only for restores.

use anyhow::anyhow;
use raftmq_client::Admin;
use raftmq_remoting::body::FreeBucket;

use crate::brokers::Target;
use crate::words::counted;
use crate::{output, sets, times};

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    target: Target,
    /// Does not ask for confirmation
    #[arg(short = 'y', long)]
    yes: bool,
}

/// # Errors
/// The set has no leader or no bucket, or the answer was no.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let addrs = args.target.addrs(admin).await?;
    let request = async |before| {
        let response = sets::reach(&addrs, async |addr| admin.free_bucket(addr, before).await);
        let response = response.await.map(|(_, body)| body);
        response.map_err(|error| anyhow!(sets::told(&error)))
    };
    let mut kept = request(None).await?;
    if kept.objects > 0 {
        let (objects, set) = (counted(kept.objects, "object"), &kept.set);
        let question = format!("{} Delete {objects} of {set}?", consequence(&kept));
        output::confirm(&question, args.yes)?;
        kept = request(Some(kept.before)).await?;
    }
    output::show(&kept, |kept| match kept.objects {
        0 => format!(
            "{} keeps no cold object only for restores. Delete a topic or shorten a retention, and run this again after \
             tieredStoreUploadInterval. Or shorten tieredStoreBackupReservedTime.\n",
            kept.set
        ),
        count => {
            let objects = counted(count, "object");
            format!(
                "{} now deletes {objects}. {}\n",
                kept.set,
                consequence(kept)
            )
        }
    })
}

fn consequence(kept: &FreeBucket) -> String {
    let newest = match kept.restorable_until_ms {
        Some(ms) if ms >= kept.needed_until_ms => "The newest restore point is later.".to_owned(),
        Some(ms) => format!(
            "That includes the newest restore point, {}, until the backup has caught up.",
            times::to_the_second(ms)
        ),
        None => "That may include the newest restore point.".to_owned(),
    };
    format!(
        "A restore to any time before {} will lack the messages that had expired by then, and those of the topics that were deleted \
         by then. {newest}",
        times::to_the_second(kept.needed_until_ms)
    )
}
