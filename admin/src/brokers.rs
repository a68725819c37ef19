//! The broker sets that a command addresses, and the requests to each of them.

use anyhow::{anyhow, bail};
use raftmq_client::admin::{Failure, Responses, removal};
use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::{ClusterInfo, TopicRouteData};
use raftmq_remoting::response_code;
use serde::Serialize;

use crate::output;
use crate::sets::{self, BrokerSet, told};

/// One broker, or the sets of a cluster. Of both the broker counts, as in RocketMQ.
#[derive(clap::Args, Clone)]
#[group(required = true, multiple = true)]
pub struct Brokers {
    /// Address of a broker, or the name of a broker set
    #[arg(short = 'b', long = "brokerAddr", value_name = "ADDR")]
    addr: Option<String>,
    /// All sets of this cluster
    #[arg(short = 'c', long = "clusterName", value_name = "CLUSTER")]
    cluster: Option<String>,
}

impl Brokers {
    /// The cluster, if the command is for a whole one.
    pub fn cluster(&self) -> Option<&String> {
        self.cluster.as_ref().filter(|_| self.addr.is_none())
    }

    /// # Errors
    /// No name server answers, or there is no such cluster or set.
    pub async fn sets(&self, admin: &Admin) -> anyhow::Result<Vec<BrokerSet>> {
        match self.cluster() {
            Some(cluster) => whole_cluster(admin, cluster).await,
            None => chosen(admin, self.addr.as_deref(), None).await,
        }
    }

    /// Every replica as a set of its own.
    ///
    /// # Errors
    /// As [`Self::sets`].
    pub async fn replicas(&self, admin: &Admin) -> anyhow::Result<Vec<BrokerSet>> {
        let sets = self.sets(admin).await?;
        let addrs = sets.iter().flat_map(|set| &set.addrs);
        let down = sets.iter().filter(|set| set.addrs.is_empty()).cloned();
        Ok(addrs
            .map(|addr| BrokerSet::alone(addr))
            .chain(down)
            .collect())
    }
}

/// The set that a command changes.
#[derive(clap::Args)]
#[group(required = true, multiple = false)]
pub struct Target {
    /// Name of the broker set
    #[arg(short = 'b', long = "brokerName", value_name = "SET")]
    broker: Option<String>,
    /// Connects to this broker of the set instead of querying a name server
    #[arg(short = 'a', long = "brokerAddr", value_name = "ADDR")]
    addr: Option<String>,
}

impl Target {
    pub async fn addrs(&self, admin: &Admin) -> anyhow::Result<Vec<String>> {
        match (&self.broker, &self.addr) {
            (Some(place), _) => Ok(at(admin, place).await?.addrs),
            (None, addr) => Ok(addr.iter().cloned().collect()),
        }
    }
}

/// The broker at an address, or the set of that name: RocketMQ's `-b` has either meaning, depending on the command.
///
/// # Errors
/// No name server answers, or there is no such set.
pub async fn at(admin: &Admin, place: &str) -> anyhow::Result<BrokerSet> {
    if place.contains(':') {
        return Ok(BrokerSet::alone(place));
    }
    let info = cluster_info(admin).await?;
    let set = sets::named(&info, place);
    // The scripts of the Helm chart look for these words.
    if let Err(error) = &set
        && removal::removed_sets(admin, &sets::of_cluster(&info, None)?)
            .await
            .contains_key(place)
    {
        bail!("{error}. {place} was removed from the cluster");
    }
    set
}

/// The set at a place, and without one the sets of a cluster, or of all clusters.
///
/// # Errors
/// As [`at`] and [`registered`].
pub async fn chosen(
    admin: &Admin,
    place: Option<&str>,
    cluster: Option<&str>,
) -> anyhow::Result<Vec<BrokerSet>> {
    match place {
        Some(place) => Ok(vec![at(admin, place).await?]),
        None => registered(admin, cluster).await,
    }
}

/// The sets of a cluster, or of all clusters.
///
/// # Errors
/// No name server answers, nothing is registered, or there is no such cluster.
pub async fn registered(admin: &Admin, cluster: Option<&str>) -> anyhow::Result<Vec<BrokerSet>> {
    sets::of_cluster(&cluster_info(admin).await?, cluster)
}

/// The sets of a cluster. Those that are wholly down have no addresses, so that every request to them is a reported failure.
///
/// # Errors
/// As [`registered`].
pub async fn whole_cluster(admin: &Admin, cluster: &str) -> anyhow::Result<Vec<BrokerSet>> {
    let mut sets = registered(admin, Some(cluster)).await?;
    let missing = removal::missing_sets(admin, Some(cluster), &sets).await;
    sets.extend(missing.into_keys().map(|name| BrokerSet {
        name,
        addrs: Vec::new(),
    }));
    Ok(sets)
}

/// As [`of_topic`], with the sets of the topic's clusters that are wholly down: no route says whether they have the topic.
///
/// # Errors
/// As [`of_topic`].
pub async fn of_topic_to_change(
    admin: &Admin,
    topic: &str,
    cluster: Option<&str>,
) -> anyhow::Result<Vec<BrokerSet>> {
    let mut sets = of_topic(admin, topic, cluster).await?;
    for (cluster, names) in cluster_info(admin).await?.cluster_addr_table {
        if sets.iter().any(|set| names.contains(&set.name)) {
            let all = whole_cluster(admin, &cluster).await?.into_iter();
            sets.extend(all.filter(|set| set.addrs.is_empty()));
        }
    }
    Ok(sets)
}

/// All clusters.
///
/// # Errors
/// No name server answers, or nothing is registered there.
pub async fn cluster_info(admin: &Admin) -> anyhow::Result<ClusterInfo> {
    let info = admin.cluster_info().await?;
    match info.broker_addr_table.is_empty() {
        true => bail!("{}", nobody(admin)),
        false => Ok(info),
    }
}

/// The name servers, each of which is asked by itself.
pub fn name_servers(admin: &Admin) -> Vec<BrokerSet> {
    let addrs = admin.name_servers().iter();
    addrs.map(|addr| BrokerSet::alone(addr)).collect()
}

/// Explains an empty cluster.
pub fn nobody(admin: &Admin) -> String {
    format!(
        "no broker is registered at {}; brokers do not register before their set is formed",
        admin.name_servers().join(";")
    )
}

/// Explains the error of a broker whose address was given as that of a name server. None: the error has another cause.
pub fn no_name_server(admin: &Admin, error: &ClientError) -> Option<String> {
    let ClientError::Broker { addr, code, .. } = error else {
        return None;
    };
    let is_broker = *code == response_code::REQUEST_CODE_NOT_SUPPORTED;
    (is_broker && admin.name_servers().contains(addr)).then(|| {
        format!("{addr} is a broker, not a name server: name servers usually listen on port 9876")
    })
}

/// A topic's route.
///
/// # Errors
/// No name server answers, or no broker has the topic.
pub async fn route(admin: &Admin, topic: &str) -> anyhow::Result<TopicRouteData> {
    admin.topic_route(topic).await.map_err(|e| match e {
        ClientError::NoRoute { topic } => anyhow!("there is no topic {topic}"),
        e => e.into(),
    })
}

/// The sets that have a topic, in a cluster or in all.
///
/// # Errors
/// As [`route`]; the topic is not in that cluster.
pub async fn of_topic(
    admin: &Admin,
    topic: &str,
    cluster: Option<&str>,
) -> anyhow::Result<Vec<BrokerSet>> {
    let route = route(admin, topic).await?;
    let wanted = route.broker_datas.into_iter();
    let wanted = wanted.filter(|set| cluster.is_none_or(|cluster| cluster == set.cluster));
    let sets: Vec<_> = wanted.map(BrokerSet::from).collect();
    match (sets.is_empty(), cluster) {
        (true, Some(cluster)) => bail!("there is no topic {topic} in the cluster {cluster}"),
        _ => Ok(sets),
    }
}

/// The answer of one set.
pub struct Answer<'a, T> {
    pub set: &'a BrokerSet,
    /// The replica that answered.
    pub addr: &'a str,
    pub found: T,
}

/// The answers of the sets, and the errors of the others.
pub struct Answers<'a, T> {
    pub found: Vec<Answer<'a, T>>,
    pub failures: Vec<Failure>,
}

impl<T> Answers<'_, T> {
    /// Call it after the answers are printed.
    ///
    /// # Errors
    /// Some sets failed. The error names all of them with their reasons.
    pub fn complete(&self) -> anyhow::Result<()> {
        complete(&self.failures)
    }
}

/// # Errors
/// There are failures. The error has a line for each.
pub fn complete(failures: &[Failure]) -> anyhow::Result<()> {
    let line = |(name, error): &Failure| match told(error) {
        // The error may begin with the address, which is also the name of the set.
        why if why.starts_with(name) => why,
        why => format!("{name}: {why}"),
    };
    sets::none_failed(&Vec::from_iter(failures.iter().map(line)))
}

/// Ends a change that prints no line for each set.
///
/// # Errors
/// There are failures. The error also names the sets that have made the change.
pub fn whole(responses: &Responses) -> anyhow::Result<()> {
    let changed = Vec::from_iter(responses.accepted.iter().map(|one| one.name.as_str()));
    complete(&responses.failed).map_err(|error| match changed.is_empty() {
        true => error,
        false => anyhow!(
            "{error}\nThe change was made in {}. Repeat the command for the rest",
            changed.join(", ")
        ),
    })
}

/// Prints a line for the address of each set that has accepted a change.
pub fn print_accepted(responses: &Responses, line: impl Fn(&str) -> String) -> anyhow::Result<()> {
    let mut accepted = responses.accepted.iter();
    accepted.try_for_each(|one| output::print(&format!("{}\n", line(&one.addr))))
}

/// Prints the warnings with which sets have accepted a change.
pub fn print_warnings(responses: &Responses) {
    for (set, warning) in responses.warnings() {
        eprintln!("mqadmin: {set}: {warning}");
    }
}

/// Asks every set, also after a failure. In each set the first replica that can be reached answers, beginning with the master.
pub async fn ask_each<'a, T>(
    sets: &'a [BrokerSet],
    ask: impl AsyncFn(&str) -> Result<T, ClientError>,
) -> Answers<'a, T> {
    let (mut found, mut failures) = (Vec::new(), Vec::new());
    for set in sets {
        match sets::reach(&set.addrs, &ask).await {
            Ok((addr, answer)) => found.push(Answer {
                set,
                addr,
                found: answer,
            }),
            Err(e) => failures.push((set.name.clone(), e)),
        }
    }
    Answers { found, failures }
}

/// Makes a change at each set, and prints a line for each that has made it.
///
/// # Errors
/// A set refuses or cannot be reached; the others have changed.
pub async fn change_each<T>(
    sets: &[BrokerSet],
    change: impl AsyncFn(&str) -> Result<T, ClientError>,
    line: impl Fn(&str, &T) -> String,
) -> anyhow::Result<()> {
    let answers = ask_each(sets, change).await;
    for answer in &answers.found {
        output::print(&format!("{}\n", line(answer.addr, &answer.found)))?;
    }
    answers.complete()
}

/// Asks each set, and prints the rows that `row` makes of the answers.
///
/// # Errors
/// A set does not answer; the others are printed first.
pub async fn show_each<'a, T, R: Serialize>(
    sets: &'a [BrokerSet],
    ask: impl AsyncFn(&str) -> Result<T, ClientError>,
    row: impl Fn(&'a str, T) -> R,
    render: impl Fn(&R) -> String,
) -> anyhow::Result<()> {
    let Answers { found, failures } = ask_each(sets, ask).await;
    let rows = found
        .into_iter()
        .map(|answer| row(answer.addr, answer.found));
    let rows: Vec<R> = rows.collect();
    output::show(&rows, |rows| rows.iter().map(render).collect())?;
    complete(&failures)
}
