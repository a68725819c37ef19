//! Whether the sets of a process may found themselves, and the name of one whose settings have none.

use std::path::Path;

use raftmq_broker_core::error::BrokerError;
use raftmq_raft::rescue::JOIN_ONLY;
use raftmq_store::refuse_foreign;

use super::{NodeSettings, directories};
use crate::replica::{Absence, Founding, default_name};

/// How the sets start without `--bootstrap`. Each set's own settings can still forbid that it founds itself.
pub fn founding(settings: &NodeSettings) -> Founding {
    // The default of this setting is true, so `Config` cannot tell.
    let is_dledger = |value: &str| value.eq_ignore_ascii_case("true");
    let mut roots = settings.roots.iter();
    match roots.any(|root| root.held.is_some() || root.says("enableDLegerCommitLog", is_dledger)) {
        true => Founding::FromPeers,
        false => Founding::automatic(),
    }
}

/// The set that is named when the name servers have responded. There is one at most, because two would both be `broker-a`.
pub fn unnamed(settings: &NodeSettings, founding: Founding) -> Option<usize> {
    // With automatic founding each file has one set.
    let mut sets = settings.sets.iter().zip(&settings.roots);
    sets.position(|(set, root)| {
        let dir = Path::new(&set.config.store_dir);
        matches!(founding.for_set(&set.config), Founding::Automatic(_))
            && !root.says("brokerName", |_| true)
            && !dir.join(JOIN_ONLY).exists()
            // The start fails then, and should do so at once.
            && refuse_foreign(dir).is_ok()
    })
}

/// Names that set, and returns how the sets start. `say` gets the reasons of the wait.
///
/// # Errors
/// A setting cannot work, or another set of the process has the name.
pub async fn choose_name(
    settings: &mut NodeSettings,
    founding: Founding,
    say: impl Fn(&str),
) -> Result<Founding, BrokerError> {
    let Some(nth) = unnamed(settings, founding) else {
        return Ok(founding);
    };
    let is_alone = settings.sets.len() == 1;
    let config = &mut settings.sets[nth].config;
    let (name, absence) = default_name::choose(config, say).await?;
    let dir = Path::new(&config.store_dir);
    directories::refuse_second(dir, dir, &name, &name)?;
    config.name = name;
    settings.check()?;
    // The inquiry says nothing about the other sets.
    Ok(Founding::Automatic(match is_alone {
        true => absence,
        false => Absence::default(),
    }))
}
