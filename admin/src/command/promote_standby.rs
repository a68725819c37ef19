//! `promoteStandby`: the standby at a second site becomes the leader of all its sets.
//!
//! All sets are surveyed before the first one is promoted, so that a refusal changes nothing. No step waits for the first site
//! longer than the survey does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use futures_util::future::join_all;
use raftmq_client::Admin;
use raftmq_client::admin::health;
use raftmq_remoting::body::{ClusterInfo, RaftStatus};
use raftmq_remoting::codes::NAME_SERVER_NOT_READY;
use raftmq_remoting::printable;
use raftmq_remoting::settings_text::host_and_port;
use raftmq_remoting::survey::{Step, Survey};

use super::promote_slave;
use crate::{output, sets};

/// A name server that has just started waits for its former masters, for one registration period.
const WARM_UP: Duration = Duration::from_secs(75);
const RETRY: Duration = Duration::from_millis(500);
/// The port of a host in `--cluster` that names none.
const DEFAULT_PORT: u16 = 10911;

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
}

/// # Errors
/// A survey speaks against it, the operator does not confirm, or a set does not serve afterwards.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let info = cluster_info(admin).await?;
    let addrs = choose(&info, args.host.as_deref())?;
    let (missing, surveys) = tokio::try_join!(
        missing_sets(admin, &info, &addrs),
        survey_all(admin, &addrs)
    )
    .context("nothing was changed")?;
    let (done, due): (Vec<_>, Vec<_>) = surveys.iter().partition(|(_, survey)| leads(survey));
    let mut refusals = Vec::new();
    for (_, survey) in &due {
        eprint!("{}", printable::lines(&survey.report()));
        let refusal = survey.refusal(Step::Promote, args.accepts_loss);
        refusals.extend(refusal.map(|why| format!("{}: {why}", survey.set)));
    }
    if !missing.is_empty() {
        let lacks = format!("the standby has no running copy of {}", missing.join(", "));
        match args.accepts_loss {
            true => eprintln!("Warning: {}.", printable::lines(&lacks)),
            false => refusals.push(format!(
                "{lacks}. If it has just started, try again. To promote only the other sets, add --accept-data-loss"
            )),
        }
    }
    sets::none_failed(&refusals).context("nothing was changed")?;
    for (addr, survey) in &done {
        output::print(&format!("{addr} leads {} already\n", survey.set))?;
    }
    if let Some((_, first)) = due.first() {
        eprint!("{}", first.consequences());
        let question = "Is the first site stopped or fenced, and should the standby replace it?";
        output::confirm(question, args.yes)?;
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
    let surveys = Vec::from_iter(surveys.iter().map(|(_, survey)| survey));
    output::print(&format!(
        "To return to the first site, start its machines with empty directories and this line:\n    {}\n",
        join_line(&surveys)
    ))
}

async fn cluster_info(admin: &Admin) -> anyhow::Result<ClusterInfo> {
    let began = Instant::now();
    loop {
        match admin.cluster_info().await {
            Err(e)
                if e.to_string().contains(NAME_SERVER_NOT_READY) && began.elapsed() < WARM_UP =>
            {
                tokio::time::sleep(RETRY).await;
            }
            info => return Ok(info?),
        }
    }
}

fn host_of(addr: &str) -> &str {
    host_and_port(addr).map_or(addr, |(host, _)| host)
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
        bail!("the name server knows no such standby: give the standby's own name server with -n");
    }
    if hosts.len() > 1 || addrs.len() < chosen.len() {
        let hosts = sets::listed(&Vec::from_iter(hosts));
        bail!("there are several standbys, on {hosts}: choose one with --host");
    }
    Ok(addrs)
}

/// The sets of the cluster without a registered copy on the standby. The first site may be gone from the name server, so the
/// standby's own list counts, too.
async fn missing_sets(
    admin: &Admin,
    info: &ClusterInfo,
    addrs: &BTreeMap<String, String>,
) -> anyhow::Result<Vec<String>> {
    let mut all = BTreeSet::new();
    for addr in addrs.values().take(1) {
        let process = admin.process_status(addr).await;
        let process = process.map_err(|e| anyhow!("{addr}: {}", sets::told(&e)))?;
        all.extend(process.sets.into_iter().map(|replica| replica.set));
        let registered = info.cluster_addr_table.get(&process.cluster);
        all.extend(registered.into_iter().flatten().cloned());
    }
    all.retain(|set| !addrs.contains_key(set));
    Ok(Vec::from_iter(all))
}

async fn survey_all(
    admin: &Admin,
    addrs: &BTreeMap<String, String>,
) -> anyhow::Result<Vec<(String, Survey)>> {
    let surveys = addrs.iter().map(|(set, addr)| async move {
        let survey = admin.survey(addr, &[]).await;
        let survey = survey.map_err(|e| anyhow!("{set} at {addr}: {}", sets::told(&e)))?;
        anyhow::Ok((addr.clone(), survey))
    });
    join_all(surveys).await.into_iter().collect()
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

/// The command line with which empty machines join the promoted standby. After the promotion only the operator knows the hosts.
fn join_line(surveys: &[&Survey]) -> String {
    let host = |peer_addr: &str| match host_and_port(peer_addr) {
        Some((host, port)) if port.saturating_sub(1) != DEFAULT_PORT => {
            format!("{host}:{}", port.saturating_sub(1))
        }
        _ => host_of(peer_addr).to_owned(),
    };
    let voters = surveys.iter().flat_map(|survey| &survey.others);
    let voters = voters.filter(|copy| copy.voter && !copy.standby);
    // In this order n10 follows n9.
    let voters = voters.map(|copy| ((copy.name.len(), &copy.name), host(&copy.place)));
    let hosts = Vec::from_iter(BTreeMap::from_iter(voters).into_values());
    let witness = surveys.iter().find_map(|survey| survey.witness.as_ref());
    let first_site = match witness {
        Some(witness) if hosts.len() == 2 => {
            format!("{} --witness {}", hosts.join(","), host(&witness.place))
        }
        _ if hosts.len() >= 3 => hosts.join(","),
        _ => "HOST,HOST,HOST".to_owned(),
    };
    let standby = surveys.first().map(|survey| host(&survey.own.place));
    let secret = match surveys.iter().any(|survey| survey.has_secret) {
        true => " --secret FILE",
        false => "",
    };
    format!(
        "mqbroker --cluster {first_site} --standby {} --join{secret}",
        standby.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::survey::LogCopy;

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

    #[test]
    fn the_line_for_the_first_site_has_its_hosts_in_their_old_order() {
        let copy = |(name, place): (&str, &str)| LogCopy {
            name: name.to_owned(),
            place: place.to_owned(),
            voter: name != "standby",
            ..LogCopy::default()
        };
        let voters = [("n10", "a:10912"), ("n2", "c:20912"), ("n0", "b:10912")];
        let survey = Survey {
            own: copy(("standby", "d:10912")),
            others: voters.map(copy).into(),
            has_secret: true,
            ..Survey::default()
        };
        assert_eq!(
            join_line(&[&survey]),
            "mqbroker --cluster b,c:20911,a --standby d --join --secret FILE"
        );
    }
}
