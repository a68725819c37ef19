//! Tests whether a standby would serve clients after its promotion. `promoteStandby --dry-run` and `check` share the tests,
//! which change nothing.

use std::collections::BTreeMap;

use raftmq_client::admin::{health, members};
use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::RaftStatus;
use raftmq_remoting::message::perm;
use raftmq_remoting::settings_text::{addresses, host_and_port};
use raftmq_remoting::survey::{CopyState, Step, Survey};

type Settings = BTreeMap<String, String>;

const PERMISSION: &str = "brokerPermission";
/// These settings describe a machine: its identity, addresses, files, size and monitoring. A `*` stands for any ending. All
/// other settings are compared, so a new one is not forgotten.
const OF_MACHINE: &str = "accessMessageInMemoryMaxRatio asyncLearner bindAddress brokerIP* brokerId brokerName* console* \
    controllerAddr diskMaxUsedSpaceRatio diskSpace* drainTimeout enableDLegerCommitLog externalListenPort externalPortIndex \
    fetchName* haFlowControlEnable healthCheckEnable import* initAuthenticationUser listenPort logDir logFormat logLevel \
    maxHaTransferByteInSecond metrics* namesrvAddr peer* preferredLeaderId rack raft* regionId registerAtMemberNameServers rmqAddressServer* \
    scrubBytesPerSecond sendThreadPoolQueueCapacity serverWorkerThreads storePath* tieredStoreAbandon tieredStoreAddressStyle \
    tieredStoreAdopt tieredStoreCredentialsFile tieredStoreEndpoint tieredStoreLocalLogBytes tieredStoreRegion tieredStoreRole* \
    updateNameServerAddrPeriod waitingRoomBytes warmMapedFileEnable";

/// The result for one set.
pub struct Drill {
    /// The reasons why the promotion would be refused or could not be requested.
    pub obstacles: Vec<String>,
    /// The commands without which the promoted standby would acknowledge no send.
    pub one_copy_step: Option<String>,
    /// Why the promoted standby would refuse clients, although the first site does not.
    pub refuses_clients: Option<String>,
    /// Each setting that differs from the leader's: its key, and a text with both values.
    pub differences: Vec<(String, String)>,
}

/// Tests the standby at `addr`, whose survey this is. `first_site` is the status of the set there, while that site serves.
///
/// # Errors
/// The standby or the leader does not respond.
pub async fn run(
    admin: &Admin,
    addr: &str,
    survey: &Survey,
    first_site: Option<&RaftStatus>,
    accepts_loss: bool,
) -> Result<Drill, ClientError> {
    let (status, figures, mut own) = tokio::try_join!(
        admin.raft_status(addr),
        admin.runtime_info(addr),
        admin.broker_config(addr)
    )?;
    let mut obstacles = Vec::new();
    if survey.own.end.is_none_or(|end| end.index == 0) {
        obstacles.push("it has not copied anything yet".to_owned());
    }
    let mut expected = survey.clone();
    if first_site.is_some() || survey.others.iter().any(|copy| copy.serves) {
        // The backup survives that site. It is measured later than the standby, so it may seem ahead of one that keeps up.
        let keeps_up = first_site.iter().flat_map(|set| &set.replicas).any(|one| {
            one.node_id == survey.own.node_id && (0..=health::MAX_LAG_MS).contains(&one.lag_ms)
        });
        let backup_has_more = survey
            .others
            .iter()
            .any(|copy| copy.is_backup && copy.end > survey.own.end);
        if backup_has_more && !keeps_up && !accepts_loss {
            // The real refusal advises a restore, which would replace the running site.
            obstacles.push(
                "the backup has more, so it needs --accept-data-loss until it has caught up"
                    .to_owned(),
            );
        }
        // The drill assumes the loss of that site.
        expected
            .others
            .retain(|copy| copy.state == CopyState::Successor);
        (expected.witness, expected.own.leader_id) = (None, 0);
        // In controller mode, a learner need not be meant as a second site.
        let is_learner = own
            .get("enableControllerMode")
            .is_some_and(|on| on == "true");
        let name_servers = figures.get("standbyNameServers").filter(|_| !is_learner);
        if name_servers.is_some_and(|list| !has_surviving_name_server(list, addr, &status)) {
            obstacles.push(
                "it is registered at no name server outside the first site: run one at its site, and add that to its namesrvAddr".to_owned(),
            );
        }
    }
    obstacles.extend(expected.refusal(Step::Promote, accepts_loss));
    obstacles.extend(damage_refusal(&figures, accepts_loss));
    let differences = match first_site.and_then(members::leader) {
        Some(leader) => differences(&own, &admin.broker_config(&leader.client_addr).await?),
        None => Vec::new(),
    };
    // An operator may have closed the whole set.
    if first_site.is_some() && !differences.iter().any(|(key, _)| key == PERMISSION) {
        own.remove(PERMISSION);
    }
    Ok(Drill {
        refuses_clients: refuses_clients(&own, &figures),
        obstacles,
        one_copy_step: health::how_to_accept_one_copy(&promoted(status, survey.own.node_id)),
        differences,
    })
}

/// Refuses to promote a replica that has found damage in its log, because no other one could repair that afterwards.
pub fn damage_refusal(figures: &Settings, accepts_loss: bool) -> Option<String> {
    let is_damaged = figures
        .get("storeDamagedRanges")
        .is_some_and(|count| count != "0");
    (is_damaged && !accepts_loss).then(|| {
        "its log is damaged, and consumers would stop there. Start another replica, which repairs that, or restore a backup. To go \
         on all the same, add --accept-data-loss, and keep the other directories"
            .to_owned()
    })
}

/// Explains why a leader with these settings and figures refuses producers or consumers.
pub fn refuses_clients(settings: &Settings, figures: &Settings) -> Option<String> {
    if figures
        .get("diskFull")
        .is_some_and(|is_full| is_full == "true")
    {
        return Some("sends are refused until its disk has room".to_owned());
    }
    let permission: i32 = settings.get(PERMISSION)?.parse().ok()?;
    let needed = perm::READ | perm::WRITE;
    (permission & needed != needed)
        .then(|| format!("{PERMISSION}={permission} refuses clients: set it to {needed}"))
}

pub fn host_of(addr: &str) -> &str {
    host_and_port(addr).map_or(addr, |(host, _)| host)
}

fn has_surviving_name_server(list: &str, standby: &str, set: &RaftStatus) -> bool {
    let voters = set
        .replicas
        .iter()
        .filter(|one| one.voter)
        .map(|one| &one.client_addr);
    let lost = Vec::from_iter(
        voters
            .chain(set.witness.iter().map(|one| &one.addr))
            .map(|addr| host_of(addr)),
    );
    addresses(list)
        .iter()
        .map(|addr| host_of(addr))
        .any(|host| host == host_of(standby) || !lost.contains(&host))
}

/// Returns the status that the set would have with this member alone.
fn promoted(mut set: RaftStatus, node_id: u64) -> RaftStatus {
    set.replicas.retain(|one| one.node_id == node_id);
    set.replicas.iter_mut().for_each(|one| one.voter = true);
    RaftStatus {
        leader_id: node_id,
        voters: vec![node_id],
        witness: None,
        ..set
    }
}

/// A setting that only one of the two binaries has is left out.
fn differences(standby: &Settings, leader: &Settings) -> Vec<(String, String)> {
    let difference = |(key, own): (&String, &String)| {
        let other = leader.get(key)?;
        let fits = |pattern: &str| {
            pattern
                .strip_suffix('*')
                .map_or(pattern == key, |start| key.starts_with(start))
        };
        // A port, a file or a load balancer may differ between machines, but must not be missing on one.
        let is_off = |value: &str| matches!(value, "" | "0");
        let differs = match [
            "Port",
            "Path",
            "File",
            "externalAddress",
            "proxyProtocolTrusted",
        ]
        .iter()
        .any(|end| key.ends_with(end))
        {
            true => is_off(own) != is_off(other),
            false => own != other,
        };
        (differs && !OF_MACHINE.split_whitespace().any(fits))
            .then(|| (key.clone(), format!("{key}={own} instead of {other:?}")))
    };
    standby.iter().filter_map(difference).collect()
}

impl Drill {
    /// Describes [`Self::differences`], after the name of the standby.
    pub fn other_settings(&self) -> Option<String> {
        let list =
            Vec::from_iter(self.differences.iter().map(|(_, text)| text.as_str())).join("; ");
        (!list.is_empty()).then(|| {
            format!("has other settings than the leader, and they apply after a promotion ({list}): restart it with the first site's settings")
        })
    }
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::RaftReplica;

    use super::*;

    #[test]
    fn a_name_server_on_a_voters_machine_does_not_survive_the_first_site() {
        let voter = RaftReplica {
            voter: true,
            client_addr: "a:10911".to_owned(),
            ..RaftReplica::default()
        };
        let set = RaftStatus {
            replicas: vec![voter],
            ..RaftStatus::default()
        };
        let survives = |list| has_surviving_name_server(list, "d:10911", &set);
        assert_eq!(
            ["", "a:9876", "a:9876;d:9876", "x:9876"].map(survives),
            [false, false, true, true]
        );
    }
}
