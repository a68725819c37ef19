//! `updateBrokerConfig`: changes a setting while the set serves. RaftMQ keeps it for the whole set, over restarts.

use std::collections::BTreeSet;

use raftmq_client::Admin;
use raftmq_client::admin::changes;

use crate::brokers::{self, Brokers};
use crate::sets::{BrokerSet, told};

/// The one setting that holds all quotas.
const QUOTAS: &str = "quotas";

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    brokers: Brokers,
    /// Sends the request to every replica and not only to the masters; a RaftMQ set does not need this
    #[arg(short = 'a', long = "updateAllBroker", value_name = "true|false")]
    all: Option<bool>,
    #[arg(short = 'k', long = "key", value_name = "KEY")]
    key: String,
    /// Sets this value; an empty one restores the value of the configuration file, or the default
    #[arg(
        short = 'v',
        long = "value",
        value_name = "VALUE",
        allow_hyphen_values = true
    )]
    value: String,
}

/// # Errors
/// A set refuses or cannot be reached; the others have changed it.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let sets = match args.all {
        Some(true) => args.brokers.replicas(admin).await?,
        _ => args.brokers.sets(admin).await?,
    };
    let change = [(args.key.trim(), args.value.trim())];
    let losses = match change {
        [(QUOTAS, new)] => lost_quotas(admin, &sets, new).await,
        _ => Vec::new(),
    };
    let responses = changes::update_settings(admin, &sets, &change)?.await;
    brokers::print_accepted(&responses, |addr| {
        format!("update broker config success, {addr}")
    })?;
    brokers::print_warnings(&responses);
    for (set, loss) in losses {
        if responses.accepted.iter().any(|one| one.name == set) {
            eprintln!("mqadmin: {set}: {loss}");
        }
    }
    brokers::complete(&responses.failed)
}

/// The sets that have quotas which the `new` value lacks, each with a sentence.
async fn lost_quotas(admin: &Admin, sets: &[BrokerSet], new: &str) -> Vec<(String, String)> {
    // The order of a quota's limits, and blanks, make no difference.
    let parts = |quota: &str| {
        BTreeSet::from_iter(quota.split(['=', ',']).map(|part| part.trim().to_owned()))
    };
    let kept = BTreeSet::from_iter(new.split(';').map(parts));
    let what = match new {
        "" => "those of the settings file, if any, replace these quotas",
        _ => "the new value removes or replaces these quotas",
    };
    let settings =
        brokers::ask_each(sets, async |addr: &str| admin.broker_config(addr).await).await;
    let mut losses = Vec::new();
    for answer in &settings.found {
        let old = answer
            .found
            .get(QUOTAS)
            .into_iter()
            .flat_map(|all| all.split(';'));
        let lost = Vec::from_iter(old.filter(|one| !one.is_empty() && !kept.contains(&parts(one))));
        if !lost.is_empty() {
            losses.push((
                answer.set.name.clone(),
                format!("{what}: {}", lost.join(";")),
            ));
        }
    }
    for (set, error) in settings.failures {
        losses.push((
            set,
            format!("all older quotas were replaced unread: {}", told(&error)),
        ));
    }
    losses
}
