//! `raftStatus`: a line for every replica, then what an operator should look at.

use anyhow::bail;
use raftmq_client::Admin;
use raftmq_client::admin::health::{self, Level, SetState};
use raftmq_client::admin::members::{
    needed_sick_voter, restart_obstacle, witness_restart_obstacle,
};
use raftmq_remoting::body::{RaftReplica, RaftStatus, RaftWitness};

use crate::brokers;
use crate::output;
use crate::sets;
use crate::table::{self, Columns};

#[derive(clap::Args)]
pub struct Args {
    /// All sets of this cluster; of all clusters without -c, -b and -a
    #[arg(short = 'c', long = "clusterName", value_name = "CLUSTER", conflicts_with_all = ["broker", "addr"])]
    cluster: Option<String>,
    /// This broker set
    #[arg(
        short = 'b',
        long = "brokerName",
        value_name = "SET",
        conflicts_with = "addr"
    )]
    broker: Option<String>,
    /// Shows the status as this replica reports it, without a name server
    #[arg(short = 'a', long = "brokerAddr", value_name = "ADDR")]
    addr: Option<String>,
    /// Shows all columns, even on a terminal
    #[arg(long)]
    wide: bool,
    /// Fails while the restart of a broker or a witness would put a set at risk. Standbys do not count
    #[arg(long, value_name = "broker|witness", value_enum)]
    may_restart: Option<Restarted>,
}

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
enum Restarted {
    Broker,
    Witness,
}

/// # Errors
/// A set does not answer; the others are printed first.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let ask = async |addr: &str| admin.raft_status(addr).await;
    let columns = Columns::of(args.wide);
    let obstacle = async |set: &RaftStatus| {
        let why = match args.may_restart? {
            Restarted::Broker => restart_obstacle(set),
            Restarted::Witness if set.witness.as_ref().is_none_or(|one| !one.reachable) => {
                return None;
            }
            Restarted::Witness => witness_restart_obstacle(set),
        };
        let why = match why {
            Some(why) => why,
            None => sick_obstacle(admin, set, args.addr.as_ref()).await?,
        };
        Some(format!("{}: {why}", set.set))
    };
    let addrs = match (&args.addr, &args.broker) {
        (Some(addr), _) => Some(vec![addr.clone()]),
        (None, Some(place)) => Some(brokers::at(admin, place).await?.addrs),
        (None, None) => None,
    };
    if let Some(addrs) = addrs {
        let status = sets::status(&addrs, ask).await?;
        output::show(&status, |status| {
            render(std::slice::from_ref(status), columns)
        })?;
        return sets::none_failed(obstacle(&status).await.as_slice());
    }
    let known = admin.cluster_info().await?;
    // As JSON an empty cluster is an empty array.
    if known.broker_addr_table.is_empty() && !output::is_json() {
        bail!("{}", brokers::nobody(admin));
    }
    let (mut answered, mut silent) = (Vec::new(), Vec::new());
    for set in sets::of_cluster(&known, args.cluster.as_deref())? {
        match sets::status(&set.addrs, ask).await {
            Ok(status) => answered.push(status),
            // A set without a status is down, or is one of RocketMQ.
            Err(_) if args.may_restart == Some(Restarted::Witness) => {}
            Err(e) => silent.push(format!("{}: {e:#}", set.name)),
        }
    }
    output::show(&answered, |answered| render(answered, columns))?;
    for set in &answered {
        silent.extend(obstacle(set).await);
    }
    sets::none_failed(&silent)
}

/// A sick replica may itself restart. If `addr` names no replica, any of them may be the one that restarts.
async fn sick_obstacle(admin: &Admin, set: &RaftStatus, addr: Option<&String>) -> Option<String> {
    let own = set
        .replicas
        .iter()
        .find(|one| Some(&one.client_addr) == addr);
    for replica in own.map_or(&set.replicas[..], std::slice::from_ref) {
        match needed_sick_voter(admin, set, &replica.name).await {
            Ok(None) => {}
            Ok(Some(sick)) => return Some(format!("{sick} is sick")),
            Err(error) => return Some(sets::told(&error)),
        }
    }
    None
}

/// The name and the role under which a set's witness is shown.
pub const WITNESS: &str = "witness";

const HEADINGS: [&str; 17] = [
    "#Set",
    "#Id",
    "#Name",
    "#Role",
    "#Term",
    "#Voter",
    "#InSync",
    "#Last",
    "#Committed",
    "#Applied",
    "#LagMsgs",
    "#LagMs",
    "#ContactMs",
    "#Version",
    "#Knows",
    "#Rack",
    "#Addr",
];

/// Columns for a terminal: they show the leader, the voters and the lag.
const FEW: [usize; 9] = [0, 1, 2, 3, 4, 5, 6, 11, 16];

/// One set, after a change.
pub fn show(set: &RaftStatus) -> String {
    render(std::slice::from_ref(set), Columns::of(false))
}

/// The sets as columns, then their warnings.
fn render(sets: &[RaftStatus], columns: Columns) -> String {
    let rows: Vec<_> = sets
        .iter()
        .flat_map(|set| {
            let replicas = set.replicas.iter().map(|replica| row(&set.set, replica));
            replicas.chain(set.witness.iter().map(|one| witness_row(&set.set, one)))
        })
        .collect();
    let mut text = match columns {
        Columns::All => table::render(HEADINGS, &rows),
        Columns::Few => {
            let rows: Vec<_> = rows.iter().map(|row| table::pick(row, FEW)).collect();
            table::render(table::pick(&HEADINGS, FEW), &rows)
        }
    };
    let states = Vec::from_iter(sets.iter().map(|status| SetState {
        status,
        stores: Default::default(),
    }));
    for finding in health::judge(&states) {
        // A rolling restart or upgrade goes on when no warning is left. So a replica that is not in sync is one, and a
        // difference of versions or settings is none. Nor is a lack of replicas or messages that waiting does not end.
        match (finding.status, finding.check) {
            (Level::Ok, _) => {}
            (Level::Note | Level::Warn, "settings" | "messages" | "copies")
            | (_, "version" | "failover" | "machines") => {
                text.push_str(&format!("Note: {}\n", finding.text))
            }
            _ => text.push_str(&format!("Warning: {}\n", finding.text)),
        }
    }
    text
}

fn witness_row(set: &str, witness: &RaftWitness) -> [String; HEADINGS.len()] {
    HEADINGS.map(|heading| match heading {
        "#Set" => set.to_owned(),
        "#Id" => witness.node_id.to_string(),
        "#Role" if !witness.reachable => "unreachable".to_owned(),
        "#Name" | "#Role" => WITNESS.to_owned(),
        "#Voter" => true.to_string(),
        "#Addr" => witness.addr.clone(),
        _ => "-".to_owned(),
    })
}

fn row(set: &str, replica: &RaftReplica) -> [String; HEADINGS.len()] {
    let number = |n: i64| match n {
        -1 => "-".to_owned(),
        n => n.to_string(),
    };
    [
        set.to_owned(),
        replica.node_id.to_string(),
        replica.name.clone(),
        replica.role.to_string(),
        match replica.term {
            0 => "-".to_owned(),
            term => term.to_string(),
        },
        replica.voter.to_string(),
        replica.in_sync.to_string(),
        number(replica.last_index),
        number(replica.committed_index),
        number(replica.applied_index),
        number(replica.lag_messages),
        number(replica.lag_ms),
        number(replica.last_contact_ms),
        number(replica.set_version),
        number(replica.newest_version),
        match &replica.rack[..] {
            "" => "-".to_owned(),
            rack => rack.to_owned(),
        },
        replica.client_addr.clone(),
    ]
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::RaftRole;

    use super::*;

    fn status() -> RaftStatus {
        let replica = |node_id, role| RaftReplica {
            node_id,
            name: format!("n{}", node_id - 1),
            client_addr: format!("10.0.0.{node_id}:10911"),
            role,
            reachable: true,
            voter: true,
            in_sync: true,
            term: 7,
            last_index: 1234,
            committed_index: 1234,
            applied_index: 1230,
            lag_messages: 0,
            lag_ms: 0,
            last_contact_ms: 40,
            set_version: 1,
            newest_version: 1,
            ..Default::default()
        };
        RaftStatus {
            set: "broker-a".into(),
            term: 7,
            leader_id: 1,
            leader_name: "n0".into(),
            answered_by: "n0".into(),
            voters: vec![1, 2, 3],
            set_version: 1,
            replicas: vec![
                replica(1, RaftRole::Leader),
                replica(2, RaftRole::Follower),
                replica(3, RaftRole::Follower),
            ],
            ..Default::default()
        }
    }

    #[test]
    fn a_healthy_set_is_a_table_and_nothing_else() {
        assert_eq!(
            render(&[status()], Columns::All),
            "\
#Set      #Id  #Name  #Role     #Term  #Voter  #InSync  #Last  #Committed  #Applied  #LagMsgs  #LagMs  #ContactMs  #Version  #Knows  #Rack  #Addr
broker-a    1  n0     leader        7  true    true      1234        1234      1230         0       0          40         1       1      -  10.0.0.1:10911
broker-a    2  n1     follower      7  true    true      1234        1234      1230         0       0          40         1       1      -  10.0.0.2:10911
broker-a    3  n2     follower      7  true    true      1234        1234      1230         0       0          40         1       1      -  10.0.0.3:10911
"
        );
    }

    #[test]
    fn a_terminal_is_wide_enough() {
        let text = render(&[status()], Columns::Few);
        assert!(text.lines().all(|line| line.len() <= 80), "{text}");
        let first =
            "broker-a    1  n0     leader        7  true    true          0  10.0.0.1:10911";
        assert_eq!(text.lines().nth(1), Some(first));
    }

    #[test]
    fn what_is_unknown_is_a_dash() {
        let lost = RaftReplica {
            node_id: 3,
            name: "n2".into(),
            ..Default::default()
        };
        assert_eq!(
            row("s", &lost),
            [
                "s",
                "3",
                "n2",
                "unreachable",
                "-",
                "false",
                "false",
                "-",
                "-",
                "-",
                "-",
                "-",
                "-",
                "-",
                "-",
                "-",
                ""
            ]
        );
    }

    #[test]
    fn a_rolling_upgrade_waits_for_a_replica_that_is_not_in_sync_and_not_for_equal_versions() {
        let mut set = status();
        set.replicas[1].newest_version = 2;
        assert!(!show(&set).contains("Warning:") && show(&set).contains("Note:"));
        set.replicas[1].in_sync = false;
        assert!(show(&set).contains("Warning: n1 of"));
    }

    #[test]
    fn warnings_and_notes_follow_the_table() {
        let mut other = status();
        other.set = "b".into();
        other.replicas[1].drained = true;
        other.replicas[2].reachable = false;
        let text = render(&[status(), other], Columns::All);
        assert_eq!(
            Vec::from_iter(text.lines().skip(1 + 6)),
            [
                "Warning: b: 2 of 3 voters reachable; one more failure stops writes",
                "Warning: n1 of b is drained until a restart or mqadmin drainMachine --undo",
                "Warning: n2 of b is unreachable"
            ]
        );
    }
}
