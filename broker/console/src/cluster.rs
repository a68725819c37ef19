//! The cluster's page: sets, replicas and elections, and one sentence on top of all pages.

use futures_util::future::join_all;
use raftmq_broker_core::admin::replica::{
    AskReplica, DiskSpace, FollowedBroker, LeaderElected, ReplicaFacts,
};
use raftmq_broker_core::admin::views::values::{Big, Known, Maybe, Text, answers};
use raftmq_client::admin::health::spare_voters;
use raftmq_client::admin::members::{leader, newer_version};
use raftmq_remoting::body::{RaftReplica, RaftRole, RaftStatus, TieredStatus};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::{json, program_version};

use super::asked::{Asked, List, MissingSet, Reply};
use super::each::ask_each;
use super::merged::OF_ALL_PAGES;
use super::reply::Problem;
use super::sessions::Viewer;
use super::sets::SetLine;
use super::{ANSWER, Console, health};

answers! {
    /// A sentence about something that is wrong.
    pub struct Trouble: Text {
        /// `warning` or `bad`.
        level: String,
        /// null: it concerns several sets, which `args` lists.
        set: Option<String>,
        replica: Option<String>,
    }

    /// The whole cluster in a few lines.
    pub struct Overview {
        as_of: Big,
        cluster: String,
        version: String,
        /// Set and name of the replica that answers.
        answered_by: String,
        /// `good`, `warning` or `bad`.
        level: String,
        sentence: Text,
        one_more_failure: Trouble,
        problems: Vec<Trouble>,
        sets: u32,
        sets_with_leader: Known<u32>,
        replicas: u32,
        replicas_up: Known<u32>,
        topics: Known<u32>,
        groups: Known<u32>,
        clients: Known<u32>,
        in_per_second: Known<f64>,
        out_per_second: Known<f64>,
        lag: Known<Big>,
        dead: Known<Big>,
    }

    /// The replica that leads next, without an operator.
    pub struct NextLeader {
        name: Option<String>,
        why: String,
    }

    /// The object storage of a broker set, as its leader sees it.
    pub struct TieredStoreView {
        url: String,
        /// false: the set runs as without a store, and the overview says why.
        in_use: bool,
        /// How much a restore would lose now, ms; null: the leader makes no backup.
        backup_age_ms: Option<Big>,
        /// The earliest time to which a restore can go; null: nothing can be restored yet.
        restorable_from: Option<Big>,
        /// The size of the objects with cold messages.
        cold_bytes: Big,
        /// The sealed segments that wait for their upload.
        untiered_bytes: Big,
    }

    /// A member that votes and stores no messages.
    pub struct WitnessView {
        address: String,
        reachable: bool,
    }

    /// A broker set.
    pub struct SetView {
        name: String,
        cluster: String,
        id: String,
        term: Known<Big>,
        leader: Maybe<String>,
        leader_since: Maybe<Big>,
        voters: u32,
        wanted_voters: u32,
        version: u32,
        /// A newer version that all members know.
        upgrade_to: Option<u32>,
        next_leader: NextLeader,
        in_per_second: Known<f64>,
        out_per_second: Known<f64>,
        log_bytes: Known<Big>,
        oldest: Maybe<Big>,
        clients: Known<u32>,
        /// The RocketMQ broker that it follows to take over from it; null: none.
        follows: Maybe<FollowedBroker>,
        /// null: it has no object storage.
        tiered_store: Maybe<TieredStoreView>,
        replicas: Vec<ReplicaView>,
        witness: Option<WitnessView>,
    }

    /// A replica of a broker set.
    pub struct ReplicaView {
        name: String,
        set: String,
        id: u32,
        address: String,
        peer_address: String,
        rack: Option<String>,
        role: String,
        voter: bool,
        /// It is the copy at a second site, and votes only after a promotion.
        standby: bool,
        in_sync: bool,
        drained: Known<bool>,
        term: Known<Big>,
        lag_bytes: Known<Big>,
        lag_ms: Known<Big>,
        lag_messages: Known<Big>,
        last_contact: Maybe<Big>,
        restriction: Option<String>,
        program: Known<String>,
        started: Known<Big>,
        damaged_ranges: Known<u32>,
        disk: Known<DiskSpace>,
    }
}

const NO_ANSWER: &str = "this replica is unreachable";
const NO_LEADER: &str = "the set has no leader";

/// A set's status and what its replicas say of themselves.
pub struct Told {
    pub status: RaftStatus,
    /// In the order of the replicas.
    pub facts: Vec<Known<ReplicaFacts>>,
}

/// A set as one of its replicas sees it.
pub async fn status(line: &SetLine, viewer: &Viewer) -> Result<RaftStatus, Problem> {
    let asked = RemotingCommand::request(request::RAFT_STATUS);
    let answer = line.invoke(viewer, asked, ANSWER).await?;
    let status = json::from_slice(&answer.body.to_bytes());
    status.map_err(|e| Problem::refused(format!("the status cannot be read: {e}")))
}

/// Asks a set and all its replicas.
pub async fn ask(line: &SetLine, viewer: &Viewer) -> Result<Told, Problem> {
    let status = status(line, viewer).await?;
    let facts = status.replicas.iter().map(|replica| async move {
        if !replica.reachable {
            return Known::unknown(NO_ANSWER);
        }
        let told = line.ask_at(replica, viewer, &AskReplica {}, ANSWER).await;
        told.map_or_else(|problem| Known::unknown(problem.message), Known::Value)
    });
    Ok(Told {
        facts: join_all(facts).await,
        status,
    })
}

fn positive(number: i64, why: &str) -> Known<Big> {
    Known::or((number >= 0).then_some(Big(number)), why)
}

fn replica_view(told: &Told, nth: usize) -> ReplicaView {
    let status = &told.status;
    let (replica, facts) = (&status.replicas[nth], &told.facts[nth]);
    let leader = leader(status);
    let why = match replica.reachable {
        true => NO_LEADER,
        false => NO_ANSWER,
    };
    let lag = leader
        .filter(|leader| leader.last_position >= 0 && replica.last_position >= 0)
        .map(|leader| Big((leader.last_position - replica.last_position).max(0)));
    ReplicaView {
        set: status.set.clone(),
        id: u32::try_from(replica.broker_id).unwrap_or_default(),
        address: replica.client_addr.clone(),
        peer_address: replica.peer_addr.clone(),
        rack: Some(replica.rack.clone()).filter(|rack| !rack.is_empty()),
        voter: replica.voter,
        standby: replica.standby,
        in_sync: replica.in_sync,
        drained: Known::or(replica.reachable.then_some(replica.drained), NO_ANSWER),
        term: Known::or(replica.reachable.then(|| replica.term.into()), NO_ANSWER),
        lag_bytes: Known::or(lag, why),
        lag_ms: positive(replica.lag_ms, why),
        lag_messages: positive(replica.lag_messages, why),
        last_contact: match (leader, replica.last_contact_ms) {
            (None, _) => Known::unknown(NO_LEADER),
            (Some(leader), _) if leader.node_id == replica.node_id => None.into(),
            (_, ..0) => Known::unknown("the leader has not heard from it"),
            (_, ms) => Some(Big(ms)).into(),
        },
        restriction: Some(replica.restriction.clone()).filter(|why| !why.is_empty()),
        program: facts.clone().map(|facts| facts.program),
        started: facts.clone().map(|facts| facts.started),
        damaged_ranges: facts.clone().map(|facts| facts.damaged_ranges),
        disk: match facts.clone() {
            Known::Value(facts) => facts.disk,
            Known::Unknown { unknown } => Known::Unknown { unknown },
        },
        role: replica.role.name().to_owned(),
        name: replica.name.clone(),
    }
}

fn tiered_store_view(leader: ReplicaFacts) -> Option<TieredStoreView> {
    let status = TieredStatus::from_table(&leader.tiered_store)?;
    let in_use = !status.attached_url.is_empty();
    Some(TieredStoreView {
        url: match in_use {
            true => status.attached_url,
            false => status.url,
        },
        in_use,
        backup_age_ms: status.backup_age_ms.map(Big::from),
        restorable_from: status.restorable_from_ms.map(Big),
        cold_bytes: status.cold_bytes.unwrap_or_default().into(),
        untiered_bytes: status.untiered_bytes.unwrap_or_default().into(),
    })
}

/// What a set and its replicas say, as the page shows it.
pub fn set_view(told: &Told) -> SetView {
    let status = &told.status;
    let led = status.leader_id != 0;
    let leads = |one: &RaftReplica| led && one.node_id == status.leader_id;
    let nth = status.replicas.iter().position(leads);
    let of_leader = match nth {
        Some(nth) => told.facts[nth].clone(),
        None => Known::unknown(NO_LEADER),
    };
    let elected = of_leader.value().and_then(|facts| facts.elections.first());
    let since = elected.filter(|one| one.leader.as_ref() == Some(&status.leader_name));
    // Followers may serve consumers, too.
    let rate = |of: fn(&ReplicaFacts) -> f64| {
        let all = told.facts.iter().filter_map(Known::value).map(of).sum();
        of_leader.clone().map(|_| all)
    };
    let voters = (status.voters.len() + usize::from(status.witness.is_some())) as u32;
    SetView {
        name: status.set.clone(),
        cluster: status.cluster.clone(),
        id: status.cluster_id.clone(),
        term: Known::or(led.then(|| status.term.into()), NO_LEADER),
        leader: match led {
            true => Some(status.leader_name.clone()).into(),
            false => None.into(),
        },
        leader_since: match led {
            true => Known::or(
                since.map(|one| Some(one.at)),
                "the leader does not report it",
            ),
            false => None.into(),
        },
        voters,
        wanted_voters: match status.wanted_voters {
            0 => voters,
            wanted => wanted,
        },
        version: status.set_version,
        // A new set gets its version in its first moments.
        upgrade_to: newer_version(status).filter(|_| status.set_version > 0),
        next_leader: NextLeader {
            name: Some(status.next_leader.clone()).filter(|name| !name.is_empty()),
            why: status.next_leader_why.clone(),
        },
        in_per_second: rate(|facts| facts.in_per_second),
        out_per_second: rate(|facts| facts.out_per_second),
        log_bytes: of_leader.clone().map(|f| Big(f.log_end.0 - f.log_start.0)),
        oldest: match of_leader.clone() {
            Known::Value(facts) => facts.oldest,
            Known::Unknown { unknown } => Known::Unknown { unknown },
        },
        follows: of_leader.clone().map(|facts| facts.follows),
        tiered_store: of_leader.clone().map(tiered_store_view),
        clients: of_leader.map(|facts| facts.clients),
        witness: status.witness.as_ref().map(|one| WitnessView {
            address: one.addr.clone(),
            reachable: one.reachable,
        }),
        replicas: (0..status.replicas.len())
            .map(|nth| replica_view(told, nth))
            .collect(),
    }
}

/// All sets of the cluster, and those that do not respond.
///
/// # Errors
/// The viewer may not see a set.
pub async fn all(
    console: &Console,
    viewer: &Viewer,
) -> Result<(Vec<Told>, Vec<MissingSet>), Problem> {
    let lines = console.lines().await;
    let told = ask_each(&lines, |line| async move { ask(&line, viewer).await }).await;
    let (told, mut missing) = told.unless(Problem::is_forbidden)?;
    for (set, own) in console.own.all() {
        if own.is_none() && !lines.iter().any(|line| line.name == set) {
            let why = "it does not run in this process, and no other one is known".to_owned();
            missing.push(MissingSet { set, why });
        }
    }
    Ok((told.into_iter().map(|(_, one)| one).collect(), missing))
}

/// The list of sets as `GET /sets` and the stream give it.
pub fn listed(told: &[Told], missing: &[MissingSet]) -> List<SetView> {
    List::all(told.iter().map(set_view).collect(), missing.to_vec())
}

/// GET /sets
pub async fn sets(asked: Asked) -> Result<Reply, Problem> {
    let (told, missing) = all(&asked.console, &asked.viewer).await?;
    Reply::json(&listed(&told, &missing))
}

/// GET /sets/{set}
pub async fn set(asked: Asked) -> Result<Reply, Problem> {
    let name = asked.name();
    let line = asked.console.line(name).await;
    let line = line.ok_or_else(|| Problem::not_found(format!("no set {name} is known")))?;
    Reply::json(&set_view(&ask(&line, &asked.viewer).await?))
}

/// GET /elections
pub async fn elections(asked: Asked) -> Result<Reply, Problem> {
    let wanted = asked.query.get("set");
    let (told, missing) = all(&asked.console, &asked.viewer).await?;
    let facts = told
        .iter()
        .flat_map(|one| &one.facts)
        .filter_map(Known::value);
    let mut all: Vec<LeaderElected> = facts.flat_map(|facts| facts.elections.clone()).collect();
    all.retain(|one| wanted.is_none_or(|set| set == one.set));
    // Every replica has seen the same elections, and one that started later knows less.
    let knows = |one: &LeaderElected| u8::from(one.before.is_none());
    all.sort_by(|a, b| (&a.set, b.term, knows(a)).cmp(&(&b.set, a.term, knows(b))));
    all.dedup_by(|a, b| (&a.set, a.term) == (&b.set, b.term));
    all.sort_by_key(|one| std::cmp::Reverse(one.at));
    Reply::json(&List::part(all, &asked.query, missing)?)
}

/// GET /overview
pub async fn overview(asked: Asked) -> Result<Reply, Problem> {
    let (told, missing) = all(&asked.console, &asked.viewer).await?;
    let overview = summary(&asked.console, &asked.viewer, &told, &missing).await;
    Reply::json(&overview)
}

/// The cluster in a few lines.
pub async fn summary(
    console: &Console,
    viewer: &Viewer,
    told: &[Told],
    missing: &[MissingSet],
) -> Overview {
    let board = console.board(viewer, OF_ALL_PAGES).await;
    let views: Vec<SetView> = told.iter().map(set_view).collect();
    let own = console.own.doors();
    let first = own.first();
    let health::Verdict {
        level,
        sentence,
        one_more_failure,
        problems,
    } = health::verdict(told, missing);
    let silent = missing.first().map(|one| {
        let MissingSet { set, why } = one;
        format!("{set} does not respond: {why}")
    });
    // A sum without one of its parts would be wrong.
    fn whole<T>(silent: &Option<String>, value: T) -> Known<T> {
        match silent {
            Some(why) => Known::unknown(why),
            None => Known::Value(value),
        }
    }
    fn sum<T: Clone, S: std::iter::Sum<T>>(
        silent: &Option<String>,
        all: impl Iterator<Item = Known<T>>,
    ) -> Known<S> {
        let mut parts = Vec::new();
        for one in all {
            match one {
                Known::Value(value) => parts.push(value),
                Known::Unknown { unknown } => return Known::Unknown { unknown },
            }
        }
        whole(silent, parts.into_iter().sum())
    }
    let replicas = || views.iter().flat_map(|set| &set.replicas);
    let up = replicas().filter(|r| r.role != RaftRole::Unreachable.name());
    // A leader without a majority stores nothing.
    let with_leader = told.iter().filter_map(|set| spare_voters(&set.status));
    Overview {
        as_of: Big(machine_ms()),
        cluster: first.map_or(String::new(), |own| own.set.config().cluster.clone()),
        version: program_version!().to_owned(),
        answered_by: first.map_or(String::new(), |own| {
            format!("{}/{}", own.name(), own.set.replica.role().me.name)
        }),
        level,
        sentence,
        one_more_failure,
        problems,
        sets: (views.len() + missing.len()) as u32,
        sets_with_leader: whole(&silent, with_leader.count() as u32),
        replicas: replicas().count() as u32,
        replicas_up: whole(&silent, up.count() as u32),
        topics: board.topics_total(),
        groups: board.groups_total(),
        clients: sum(&silent, views.iter().map(|set| set.clients.clone())),
        in_per_second: sum(&silent, views.iter().map(|set| set.in_per_second.clone())),
        out_per_second: sum(&silent, views.iter().map(|set| set.out_per_second.clone())),
        lag: board.lag(),
        dead: board.dead(),
    }
}
