//! `promoteStandby`: the standby at a second site becomes the leader of all its sets.
//!
//! All sets are surveyed before the first one is promoted, so that a refusal changes nothing. No step waits for the first site
//! longer than the survey does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use futures_util::future::join_all;
use raftmq_client::Admin;
use raftmq_client::admin::{health, members};
use raftmq_remoting::body::{ClusterInfo, RaftStatus};
use raftmq_remoting::codes::NAME_SERVER_NOT_READY;
use raftmq_remoting::printable;
use raftmq_remoting::survey::Survey;

use super::promote_slave;
use super::promotion_drill::{self, host_of};
use super::site_lines::{join_line, stay_line};
use crate::words::counted;
use crate::{output, sets};

/// A name server that has just started waits for its former masters, for one registration period.
const WARM_UP: Duration = Duration::from_secs(75);
const RETRY: Duration = Duration::from_millis(500);
/// The longest wait for a broker of the first site.
const RESPONSE: Duration = Duration::from_secs(3);

#[derive(clap::Args)]
pub struct Args {
    /// The host of the standby, if the name server knows several
    #[arg(long, value_name = "HOST")]
    host: Option<String>,
    /// Confirm that the first site is stopped or fenced, without a prompt
    #[arg(short = 'y', long = "yes")]
    yes: bool,
    /// Promote the standby although it is known to lack messages or sets
    #[arg(long = "accept-data-loss")]
    accepts_loss: bool,
    /// Change nothing, and report whether a promotion would serve clients and what it would lose; the first site may run
    #[arg(long = "dry-run")]
    dry_run: bool,
}

/// # Errors
/// A survey speaks against it, the operator does not confirm, or a set does not serve afterwards.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let info = cluster_info(admin).await?;
    let addrs = choose(&info, args.host.as_deref())?;
    let (missing, (surveys, failed), serving) = tokio::join!(
        missing_sets(admin, &info, &addrs),
        survey_all(admin, &addrs),
        serving_elsewhere(admin, &info, &addrs, args)
    );
    let mut serving = serving?;
    if !serving.is_empty() {
        // The site may have failed a moment ago.
        serving = serving_elsewhere(admin, &info, &addrs, args).await?;
    }
    let missing = [missing.context("nothing was changed")?, failed].concat();
    let (done, due): (Vec<_>, Vec<_>) = surveys.iter().partition(|(_, survey)| leads(survey));
    let mut refusals = Vec::new();
    for (addr, survey) in &due {
        eprint!("{}", printable::lines(&survey.report()));
        if !survey.own.shorter_retention.is_empty() {
            eprintln!(
                "Warning: {}",
                printable::lines(&survey.own.shorter_retention)
            );
        }
        let refusal = match serving.get(&survey.set) {
            first_site if args.dry_run => dry_run(admin, addr, survey, first_site, args).await?,
            Some(set) if !survey.others.iter().any(|copy| copy.serves) => Some(still_serves(set)),
            _ => promote_slave::refusal(admin, addr, survey, args.accepts_loss).await,
        };
        refusals.extend(refusal.map(|why| format!("{}: {why}", survey.set)));
    }
    if !missing.is_empty() {
        let lacks = format!("the standby has no running copy of {}", missing.join(", "));
        match args.accepts_loss {
            true => eprintln!("Warning: {}.", printable::lines(&lacks)),
            false => refusals.push(format!(
                "{lacks}. If it has just started, try again. If a set has stopped there, its copy is kept: restart the standby while \
                 the first site is down. If a set is retired or of another cluster, run `mqadmin deleteKvConfig -s REPLICATED_SETS -k \
                 NAME`. To promote only the other sets, add --accept-data-loss"
            )),
        }
    }
    sets::none_failed(&refusals).context(match args.dry_run {
        true => "a promotion would not serve clients",
        false => "nothing was changed",
    })?;
    for (addr, survey) in &done {
        output::print(&format!("{addr} leads {} already\n", survey.set))?;
    }
    if args.dry_run {
        let (addr, _) = surveys.first().context("no set would be promoted")?;
        warn_of_external_address(&admin.broker_config(addr).await?);
        return output::print(match due.is_empty() {
            true => "No set is left to promote.\n",
            false => "A promotion would serve clients. Nothing was changed.\n",
        });
    }
    if let Some((_, first)) = due.first() {
        eprint!("{}", first.consequences());
        let question = "Is the first site stopped or fenced, and should the standby replace it?";
        output::confirm(question, args.yes)?;
        // The first site may have returned while the question was open.
        if !args.yes
            && let Some((name, set)) = serving_elsewhere(admin, &info, &addrs, args)
                .await?
                .pop_first()
        {
            bail!("nothing was changed: {name}: {}", still_serves(&set));
        }
    }
    let promotions = (due.iter()).map(|(addr, survey)| promote(admin, addr, survey, args));
    let mut failures = Vec::new();
    for ((addr, survey), promoted) in due.iter().zip(join_all(promotions).await) {
        match promoted {
            Ok(set) => {
                output::print(&format!("{addr} leads {}\n", set.set))?;
                if let Some(step) = health::how_to_accept_one_copy(&set) {
                    eprintln!("{}: {}", set.set, printable::lines(&step));
                }
            }
            Err(error) => failures.push(format!("{}: {error:#}", survey.set)),
        }
    }
    sets::none_failed(&failures).context("not all sets are promoted, so run the command again")?;
    let (addr, _) = surveys.first().context("no set was promoted")?;
    let settings = admin.broker_config(addr).await.unwrap_or_default();
    warn_of_external_address(&settings);
    for (addr, survey) in &surveys {
        let figures = admin.runtime_info(addr).await.unwrap_or_default();
        let settings = admin.broker_config(addr).await.unwrap_or_default();
        if let Some(why) = promotion_drill::refuses_clients(&settings, &figures) {
            eprintln!("Warning: {}: {why}.", survey.set);
        }
        if figures
            .get("overriddenSettings")
            .is_some_and(|keys| keys.contains("raftWitness"))
        {
            eprintln!(
                "Warning: raftWitness was set at run time, and overrides --witness. For another witness, run `mqadmin \
                 updateBrokerConfig -b {} -k raftWitness -v HOST:PORT`.",
                survey.set
            );
        }
    }
    output::print(&format!(
        "To return to the first site, start its machines with empty directories and this line, followed by their usual -c FILE \
         and settings:\n    {}\nTo stay at this site instead, restart the standby and start two empty machines with:\n    {}\n",
        join_line(&settings),
        stay_line(&settings)
    ))
}

fn warn_of_external_address(settings: &BTreeMap<String, String>) {
    if let Some(external) = settings.get("externalAddress").filter(|at| !at.is_empty()) {
        eprintln!(
            "Warning: routes send clients to externalAddress={external}. If that address does not reach the standby, change it \
             with mqadmin updateBrokerConfig."
        );
    }
}

/// Prints what the promotion of one set would lose and change. Returns why it would not serve clients.
async fn dry_run(
    admin: &Admin,
    addr: &str,
    survey: &Survey,
    first_site: Option<&RaftStatus>,
    args: &Args,
) -> anyhow::Result<Option<String>> {
    let (set, own) = (&survey.set, &survey.own);
    if first_site.is_some_and(|status| status.cluster_id != survey.cluster_id) {
        return Ok(Some(
            "another set with this name serves, and mqadmin check says what to do".to_owned(),
        ));
    }
    let mut drill =
        promotion_drill::run(admin, addr, survey, first_site, args.accepts_loss).await?;
    let mut replicas = first_site.iter().flat_map(|status| &status.replicas);
    match replicas.find(|one| one.node_id == own.node_id && one.lag_ms >= 0) {
        Some(lag) => eprintln!(
            "{set}: a promotion now would lose the last {:.1} s, in which the present leader has counted {}.",
            lag.lag_ms as f64 / 1e3,
            counted(usize::try_from(lag.lag_messages).unwrap_or(0), "message")
        ),
        None => eprintln!(
            "{set}: mqadmin reaches no leader of this standby, so its lag and its settings were not compared."
        ),
    }
    if let Some(text) = drill.other_settings() {
        eprintln!("Warning: {} of {set} {text}.", own.name);
    }
    drill.obstacles.extend(
        drill
            .one_copy_step
            .into_iter()
            .chain(drill.refuses_clients)
            .map(|step| format!("after a promotion, {step}")),
    );
    Ok(Some(drill.obstacles.join(". ")).filter(|text| !text.is_empty()))
}

/// Returns the status of each set that can serve without its standby, from the brokers that this tool reaches. The standby
/// alone cannot tell a lost site from a lost link.
async fn serving_elsewhere(
    admin: &Admin,
    info: &ClusterInfo,
    standbys: &BTreeMap<String, String>,
    args: &Args,
) -> anyhow::Result<BTreeMap<String, RaftStatus>> {
    let statuses = standbys
        .iter()
        .map(|(name, standby)| serving_status(admin, info, name, standby));
    let mut serving = BTreeMap::new();
    for status in join_all(statuses).await {
        match status {
            Ok(set) => serving.extend(set.map(|set| (set.set.clone(), set))),
            Err(why) if args.accepts_loss => eprintln!("Warning: {why}."),
            Err(why) => bail!(
                "nothing was changed: {why}. Correct that, stop that broker, or add --accept-data-loss"
            ),
        }
    }
    Ok(serving)
}

/// Fails if no broker reports that the set serves, but one refuses this tool.
async fn serving_status(
    admin: &Admin,
    info: &ClusterInfo,
    name: &str,
    standby: &str,
) -> Result<Option<RaftStatus>, String> {
    let own = admin.raft_status(standby).await.ok();
    let registered = info
        .broker_addr_table
        .get(name)
        .into_iter()
        .flat_map(|set| set.broker_addrs.values());
    let members = own
        .iter()
        .flat_map(|own| &own.replicas)
        .map(|one| &one.client_addr);
    let addrs = BTreeSet::from_iter(registered.chain(members).filter(|addr| *addr != standby));
    let serves = |set: &RaftStatus| {
        // A generation that this standby's own one has replaced is no obstacle.
        let is_current = own
            .as_ref()
            .is_none_or(|own| set.cluster_id == own.cluster_id || set.term > own.term);
        let responds = |id| {
            set.replicas
                .iter()
                .any(|one| one.node_id == id && one.reachable)
        };
        let can_serve =
            health::spare_voters(set).is_some() || set.layout().voters().has_majority(responds);
        let is_promoted = members::leader(set).is_some_and(|leader| leader.client_addr == standby);
        set.set == name && is_current && can_serve && !is_promoted
    };
    let requests = addrs
        .iter()
        .map(|addr| tokio::time::timeout(RESPONSE, admin.raft_status(addr)));
    let responses = join_all(requests).await;
    let statuses = responses.iter().flatten().flatten().cloned();
    if let Some(set) = statuses
        .filter(serves)
        .max_by_key(|set| (set.leader_id != 0, set.term))
    {
        return Ok(Some(set));
    }
    for (addr, response) in addrs.iter().zip(responses) {
        if let Ok(Err(error)) = response
            && let Some(remedy) = admin.refusal(&error.to_string()).await
        {
            return Err(format!(
                "{name} may still serve at {addr}, which refuses this tool: {remedy}"
            ));
        }
    }
    Ok(None)
}

fn still_serves(set: &RaftStatus) -> String {
    let reporter = set.replicas.iter().find(|one| one.name == set.answered_by);
    let state = match set.leader_id {
        0 => "a majority of the voters runs".to_owned(),
        _ => format!("{} leads", set.leader_name),
    };
    format!(
        "{} responds to mqadmin at {}, and reports that {state}: repair the link between the sites, or stop the first site. For a \
         drill, use --dry-run",
        set.answered_by,
        reporter.map_or("", |one| &one.client_addr)
    )
}

async fn cluster_info(admin: &Admin) -> anyhow::Result<ClusterInfo> {
    let began = Instant::now();
    let mut is_warming_up = false;
    loop {
        let error = match admin.cluster_info().await {
            Ok(info) => return Ok(info),
            Err(error) => error,
        };
        if !is_warming_up && error.to_string().contains(NAME_SERVER_NOT_READY) {
            eprintln!("The name server has just started, and waits up to 30 s for the first site.");
            is_warming_up = true;
        }
        // Meanwhile it also closes connections, so that clients try another one.
        if !is_warming_up || began.elapsed() >= WARM_UP {
            return Err(error.into());
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Returns the client address of one standby for each of its sets.
fn choose(info: &ClusterInfo, host: Option<&str>) -> anyhow::Result<BTreeMap<String, String>> {
    let all = info.standbys.iter();
    let all = all.flat_map(|(set, addrs)| addrs.iter().map(move |addr| (set, addr)));
    let chosen = all.filter(|(_, addr)| host.is_none_or(|host| host_of(addr) == host));
    let chosen = Vec::from_iter(chosen);
    let hosts = BTreeSet::from_iter(chosen.iter().map(|(_, addr)| host_of(addr)));
    let addrs =
        BTreeMap::from_iter((chosen.iter()).map(|&(set, addr)| (set.clone(), addr.clone())));
    if chosen.is_empty() {
        bail!(
            "the name server knows no such standby: give the standby's own name server with -n. If this is the one, the standby has joined no set, and its log says why"
        );
    }
    if hosts.len() > 1 || addrs.len() < chosen.len() {
        let hosts = sets::listed(&Vec::from_iter(hosts));
        bail!("there are several standbys, on {hosts}: choose one with --host");
    }
    Ok(addrs)
}

/// The sets of the cluster without a registered copy on the standby. The first site may be gone from the name server, so the
/// standby's own list counts, too, and so do the sets that the name server only remembers.
async fn missing_sets(
    admin: &Admin,
    info: &ClusterInfo,
    addrs: &BTreeMap<String, String>,
) -> anyhow::Result<Vec<String>> {
    let mut all = admin.remembered_sets().await?;
    // A registered set names its cluster, which may be another one.
    all.retain(|set| !info.broker_addr_table.contains_key(set));
    for addr in addrs.values().take(1) {
        let process = admin.process_status(addr).await;
        let process = process.map_err(|e| anyhow!("{addr}: {}", sets::told(&e)))?;
        all.extend(process.sets.into_iter().map(|replica| replica.set));
        let registered = info.cluster_addr_table.get(&process.cluster);
        all.extend(registered.into_iter().flatten().cloned());
    }
    let copies = Vec::from_iter(addrs.values().map(|addr| sets::BrokerSet::alone(addr)));
    let removed = raftmq_client::admin::removal::removed_sets(admin, &copies).await;
    all.retain(|set| !addrs.contains_key(set) && !removed.contains_key(set));
    Ok(Vec::from_iter(all))
}

/// Returns the surveys with their addresses, and the sets that have none, each with the reason.
async fn survey_all(
    admin: &Admin,
    addrs: &BTreeMap<String, String>,
) -> (Vec<(String, Survey)>, Vec<String>) {
    let results = join_all(addrs.values().map(|addr| admin.survey(addr, &[]))).await;
    let (mut surveys, mut failed) = (Vec::new(), Vec::new());
    for ((set, addr), result) in addrs.iter().zip(results) {
        match result {
            Ok(survey) => surveys.push((addr.clone(), survey)),
            Err(error) => failed.push(format!("{set} ({})", sets::told(&error))),
        }
    }
    (surveys, failed)
}

/// Whether an earlier run has promoted this copy.
fn leads(survey: &Survey) -> bool {
    survey.own.serves || survey.own.voter && survey.others.iter().all(|copy| !copy.voter)
}

async fn promote(
    admin: &Admin,
    addr: &str,
    survey: &Survey,
    args: &Args,
) -> anyhow::Result<RaftStatus> {
    let promoted = admin.promote_slave_with(addr, &survey.cluster_id, args.accepts_loss);
    promoted.await.map_err(|e| anyhow!("{}", sets::told(&e)))?;
    promote_slave::until_serving(admin, addr, &survey.cluster_id).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_standbys_the_operator_has_to_choose_one() {
        let mut info = ClusterInfo::default();
        let refusal = choose(&info, None).unwrap_err().to_string();
        assert!(refusal.contains("no such standby"), "{refusal}");
        let both = ["d:10911", "e:10911"].map(str::to_owned);
        info.standbys.insert("a".to_owned(), both.into());
        let refusal = choose(&info, None).unwrap_err().to_string();
        assert!(refusal.contains("on d, e"), "{refusal}");
        assert_eq!(choose(&info, Some("e")).unwrap()["a"], "e:10911");
    }
}
