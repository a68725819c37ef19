//! How the leader gets an external port that no other set has, without an authority above the sets.
//!
//! It stores a claim, which its replicas register. It confirms the claim when a majority of the name servers show it, and none
//! shows another set's claim to that port. Two majorities share a name server, so of two rivals at least one sees the other.
//! Then the later name chooses again. Clients get confirmed ports only, and only an operator changes those.
//!
//! Clients follow their old routes for a while, and many requests name no set. So a set remembers the port that it has left,
//! and no other set takes that port meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_remoting::body::{ClusterInfo, ExternalPort};
use raftmq_remoting::client::RemotingClient;

use super::directory::{Directory, Entry, ask_name_servers};
use super::{StoredPort, is_wanted, with_siblings};
use crate::config::external::MAX_PORTS;
use crate::set::BrokerSet;

/// Bounds of the pause between two steps. It doubles while nothing is to be stored.
const MIN_PAUSE: Duration = Duration::from_millis(20);
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// How long a claim waits for a rival with a later name to give way. That set may have no leader.
const RIVAL_WAIT: Duration = Duration::from_secs(10);
/// How long a set keeps the port that it has left. Clients read their routes every 30 s, and may miss a round.
const KEEP_FORMER_PORT: Duration = Duration::from_secs(120);

/// Gives the set its port whenever this replica leads; for the life of the broker.
pub async fn run(set: Arc<BrokerSet>, client: RemotingClient) {
    let (mut role, mut settings) = (set.replica.watch_role(), set.settings.changes());
    let (mut pause, mut claimed) = (MIN_PAUSE, Instant::now());
    let mut reported = None;
    loop {
        let (term, leads) = {
            let role = role.borrow_and_update();
            (role.term, role.serving)
        };
        let is_active = leads && !set.config().external_address.is_empty();
        if !is_active {
            pause = MIN_PAUSE;
        } else if let Some(next) = next(&set, &client, claimed.elapsed(), &mut reported).await {
            let before = set.external.index();
            let stored = set.proposed(set.entry(term, Vec::new(), vec![next.put()]));
            if matches!(stored.await, Some(Ok(_))) {
                (pause, claimed) = (MIN_PAUSE, Instant::now());
                if next.confirmed && before != Some(next.index) {
                    let address = set.config().external_address_at(next.index);
                    tracing::info!(address, "this set has an external port");
                }
            }
        }
        let changed = tokio::select! {
            () = tokio::time::sleep(pause), if is_active => Ok(()),
            changed = role.changed() => changed,
            changed = settings.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
        if !is_active {
            // A new leader does not know when the record was stored, so its waits begin now.
            claimed = Instant::now();
        }
        pause = (pause * 2).min(MAX_PAUSE);
    }
}

/// The record to store next. None: the stored one stays for now. That one has at least this `age`. `reported` is the pinned
/// index of the last warning.
async fn next(
    set: &Arc<BrokerSet>,
    client: &RemotingClient,
    age: Duration,
    reported: &mut Option<u16>,
) -> Option<StoredPort> {
    if !is_wanted(set) {
        return None;
    }
    let stored = StoredPort::of(set);
    let mut next = stored.clone().unwrap_or_default();
    let pinned = u16::try_from(set.config().external_index).ok();
    if pinned.is_none() && !next.confirmed {
        (next.index, next.confirmed) = claim(set, client, age < RIVAL_WAIT).await?;
    }
    let (config, mut others) = (set.config(), Directory::of(set).0);
    others.retain(|name, Entry { port, .. }| {
        *name != config.name && port.cluster == config.cluster && port.confirmed
    });
    if age >= KEEP_FORMER_PORT {
        next.others.remove(&config.name);
    }
    let free_before_ms = set.now_ms() - KEEP_FORMER_PORT.as_millis() as i64;
    next.others.retain(|name, _| {
        set.removed_set(name)
            .is_none_or(|record| record.removed_ms > free_before_ms)
    });
    let current = next.confirmed.then_some(next.index);
    if let Some(index) = pinned.filter(|index| current != Some(*index)) {
        let is_taken = others.iter().any(|(name, Entry { port, .. })| {
            port.index == index || port.others.get(name) == Some(&index)
        });
        // The record has room for one former port.
        let former = next.others.get(&config.name);
        if !is_taken && former.is_none_or(|former| *former == index) {
            next.others
                .extend(current.map(|left| (config.name.clone(), left)));
            (next.index, next.confirmed, *reported) = (index, true, None);
        } else {
            if reported.replace(index) != Some(index) {
                tracing::warn!(
                    index,
                    "externalPortIndex waits until two minutes after another set has left that port, and after this set's last move"
                );
            }
            // A set without a port must not store a claim to the first one.
            current?;
        }
    }
    for (name, entry) in others {
        if next.others.len() < usize::from(MAX_PORTS) || next.others.contains_key(&name) {
            next.others.insert(name, entry.port.index);
        }
    }
    (stored.as_ref() != Some(&next)).then_some(next)
}

/// The index to claim, and whether it is confirmed. None: it is too early to say.
async fn claim(
    set: &Arc<BrokerSet>,
    client: &RemotingClient,
    is_patient: bool,
) -> Option<(u16, bool)> {
    let config = Arc::clone(&set.config());
    let (own, name_servers) = (set.external.port(), set.name_servers());
    let responses = ask_name_servers(&name_servers, client).await;
    let is_majority = |count: usize| count > name_servers.len() / 2 || !config.has_name_servers();
    if !is_majority(responses.len()) {
        return None;
    }
    let mut siblings = with_siblings(set);
    siblings.retain(|other| other.config().name != config.name);
    let registered = responses
        .iter()
        .flat_map(|info| info.external_ports.clone());
    let mut others: Vec<(String, ExternalPort)> = registered
        .filter(|(name, port)| *name != config.name && port.cluster == config.cluster)
        .collect();
    // The sets of a process share its ports, whatever their clusters are.
    let local = siblings.iter();
    others.extend(local.filter_map(|set| Some((set.config().name.clone(), set.external.port()?))));
    // Name servers forget a set that is down. The other sets do not.
    let here = siblings.iter().filter_map(|set| StoredPort::of(set));
    let mut remembered: BTreeSet<(String, u16)> = here.flat_map(|stored| stored.others).collect();
    remembered.extend(others.iter().flat_map(|(_, port)| port.others.clone()));
    let is_reserved = |index: u16| {
        let mut all = remembered.iter();
        all.any(|(name, taken)| *taken == index && *name != config.name)
    };

    if let Some(own) = own.filter(|own| !is_reserved(own.index)) {
        let shows_claim = |info: &&ClusterInfo| {
            let port = info.external_ports.get(&config.name);
            port.is_some_and(|port| port.index == own.index)
        };
        let mut rivals = others
            .iter()
            .filter(|(_, port)| port.index == own.index)
            .peekable();
        if rivals.peek().is_none() {
            let is_shown = is_majority(responses.iter().filter(shows_claim).count());
            return is_shown.then_some((own.index, true));
        }
        if is_patient && rivals.all(|(name, port)| !port.confirmed && *name > config.name) {
            return None;
        }
    }

    let known = others.iter().map(|(name, port)| (name, port.index));
    let known = known.chain(remembered.iter().map(|(name, index)| (name, *index)));
    let (former, known): (Vec<_>, Vec<_>) = known.partition(|(name, _)| **name == config.name);
    let taken: BTreeSet<u16> = known.iter().map(|(_, index)| *index).collect();
    // Sets that are founded together leave the first ports to the earlier names, so they seldom meet.
    let earlier = siblings.iter().filter(|other| {
        let name = other.config().name.clone();
        is_wanted(other) && name < config.name && known.iter().all(|(known, _)| **known != name)
    });
    let is_free =
        |index: &u16| !taken.contains(index) && config.external_address_at(*index).is_some();
    let former = former.iter().map(|(_, index)| *index).find(is_free);
    let index = former.or_else(|| (0..MAX_PORTS).filter(is_free).nth(earlier.count()))?;
    Some((index, false))
}
