//! Shows a disk's [forecast](super::forecast) to the operators of one set, with the groups that a shorter retention would cost messages.

use std::sync::Arc;

use raftmq_remoting::body::DiskForecast;
use tokio::sync::watch;

use super::cleaner::Round;
use super::forecast::HOUR_MS;
use super::policy::RetentionPolicy;
use super::{Retention, situation};
use crate::clients::Clients;
use crate::set::write::disk::low_percent;
use crate::set::{blocking, settings};

/// The advice names so many groups.
const MAX_GROUPS: usize = 10;

/// Follows the cleaner's rounds; for the life of the set.
pub async fn publish(
    retention: &Arc<Retention>,
    clients: &Arc<Clients>,
    mut rounds: watch::Receiver<Round>,
) {
    while rounds.changed().await.is_ok() {
        let round = *rounds.borrow_and_update();
        let forecast = if retention.set.config().clean_forcibly {
            None
        } else {
            let (retention, clients) = (retention.clone(), clients.clone());
            blocking(move || for_set(&retention, &clients, round)).await
        };
        retention.set.disk.set_forecast(forecast);
    }
}

fn for_set(retention: &Retention, clients: &Clients, round: Round) -> DiskForecast {
    let (set, config) = (&retention.set, retention.set.config());
    let kept_hours = settings::stored_reserved_hours(set)
        .unwrap_or(0)
        .max(config.file_reserved_hours);
    let helps = |hours: &u32| *hours < kept_hours && set.tiered.store.is_none();
    let mut forecast = DiskForecast::default();
    forecast.is_low = round.used >= low_percent(&config);
    forecast.full_in_ms = round.forecast.full_in_ms;
    forecast.fitting_hours = round.forecast.fitting_hours.filter(helps);
    let Some(hours) = forecast.fitting_hours else {
        return forecast;
    };
    let policy = RetentionPolicy {
        reserved_ms: i64::from(hours) * HOUR_MS,
        ..RetentionPolicy::of(&config)
    };
    let start = policy.expired_before(&situation(set, &set.replica.boundaries(), round.used));
    if start > 0 {
        let groups = retention.groups_before(clients, start);
        forecast.more_groups = groups.len().saturating_sub(MAX_GROUPS);
        forecast.losing_groups = groups.into_iter().take(MAX_GROUPS).collect();
    }
    forecast
}
