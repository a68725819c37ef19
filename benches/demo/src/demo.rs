//! The demonstration with one set: traffic, `kill -9` of the leader, the leader's return, the count.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_testbed::load::MessageTally;
use raftmq_testbed::load::tally::run_number;
use raftmq_testbed::load::traffic::{SteadyProducer, TrafficOptions, start_consumer};
use raftmq_testbed::{Cluster, ClusterOptions, Layout, TestbedError};

use crate::run::{BODY, DRAIN_LIMIT, QUEUES, READY_LIMIT, Run, leader};
use crate::show::{Screen, grouped, millis};

/// The topic's attribute, with which the sends that are repeated after a kill are stored once.
const STORED_ONCE: (&str, &str) = ("duplicate.window", "30");

/// How long each part of a round lasts.
struct Times {
    before_kill: Duration,
    until_restart: Duration,
    after_restart: Duration,
}

const ONE_KILL: Times = Times {
    before_kill: Duration::from_secs(6),
    until_restart: Duration::from_secs(4),
    after_restart: Duration::from_secs(6),
};
const MANY_KILLS: Times = Times {
    before_kill: Duration::from_secs(2),
    until_restart: Duration::from_secs(2),
    after_restart: Duration::from_secs(2),
};

/// Options of the demonstration.
pub struct Demo {
    pub plain: bool,
    pub kills: Option<u32>,
    pub rate: u32,
    pub route_poll: Duration,
    /// Leaves the cluster running afterwards.
    pub stay: bool,
    /// File for a picture of the run.
    pub svg: Option<PathBuf>,
}

/// The effects of one kill.
struct Round {
    election: Duration,
    /// Longest time between two acknowledgements.
    gap: Duration,
}

impl Demo {
    /// Runs the demonstration. The exit status tells whether an acknowledged message was lost.
    ///
    /// # Errors
    /// The cluster does not start or recover.
    pub async fn run(self, options: ClusterOptions) -> Result<ExitCode, TestbedError> {
        let screen = Screen::new(self.plain);
        let replicas = options.replicas;
        let has_witness = options.layout == Layout::Controller;
        if replicas < 3 && !has_witness {
            return Err(TestbedError::Failed(
                "a set goes on without its leader only when it has 3 replicas or more".to_owned(),
            ));
        }
        screen.progress(&["Starting a name server and the replicas…"]);
        let began = Instant::now();
        let cluster = Cluster::start(options)?;
        cluster.wait_ready(READY_LIMIT).await?;
        let set = cluster.sets().into_iter().next().unwrap_or_default();
        screen.line(&format!(
            "A name server {}on {} and {replicas} replicas of {set}, ready after {} ms:",
            if has_witness { "with a witness " } else { "" },
            cluster.namesrv_addr(),
            began.elapsed().as_millis()
        ));
        let (first, master) = leader(&cluster, &set).await?;
        for broker in &cluster.brokers {
            let leads = if broker.addr == master {
                screen.bold("  leads")
            } else {
                String::new()
            };
            screen.line(&format!(
                "  {}  {}{leads}",
                broker.process.name(),
                broker.addr
            ));
        }

        let traffic = self.traffic(&cluster);
        cluster
            .create_topic_with(&traffic.topic, QUEUES, &[STORED_ONCE])
            .await?;
        let tally = Arc::new(MessageTally::new(run_number(), BODY));
        let consumer = start_consumer(&traffic, tally.clone()).await?;
        let sender = SteadyProducer::start(&traffic, tally.clone()).await?;
        screen.line(&format!(
            "A producer sends {} messages of {BODY} bytes a second; a consumer reads them. Both read their routes every {} ms.",
            self.rate, self.route_poll.as_millis()
        ));
        let (attribute, seconds) = STORED_ONCE;
        screen.line(&format!(
            "The topic has {attribute}={seconds}: a message that the producer sends again is stored once."
        ));
        let mut run = Run::new(screen, cluster, tally, format!("{} leads", first.name()));
        let times = if self.kills.is_some() {
            MANY_KILLS
        } else {
            ONE_KILL
        };
        let kills = self.kills.unwrap_or(1);
        let mut rounds = Vec::new();
        for number in 1..=kills {
            rounds.push(round(&mut run, &set, &times, number).await?);
        }

        let unanswered = sender.finish(DRAIN_LIMIT).await;
        if unanswered > 0 {
            run.screen
                .line(&format!("{unanswered} messages were never acknowledged."));
        }
        run.drain().await;
        consumer.shutdown().await;
        let (screen, tally) = (&run.screen, &run.tally);
        let lost = tally.counts().lost;
        if self.kills.is_some() {
            many_results(screen, tally, &rounds);
        } else {
            one_result(screen, tally, &rounds, self.plain);
        }
        if let Some(file) = &self.svg {
            std::fs::write(file, run.course.svg()).map_err(TestbedError::io(file))?;
        }
        if !self.plain && self.kills.is_none() {
            let (leader, _) = leader(&run.cluster, &set).await?;
            run.try_next(self.stay, &leader, "the leader, once more")
                .await;
        }
        run.cluster.stop();
        Ok(if lost == 0 {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }

    fn traffic(&self, cluster: &Cluster) -> TrafficOptions {
        TrafficOptions {
            namesrv: cluster.namesrv_addr(),
            topic: format!("Demo{}", run_number() / 1_000_000),
            producer_group: "demo-producer".to_owned(),
            consumer_group: "demo-consumer".to_owned(),
            rate: self.rate,
            route_poll: Some(self.route_poll),
        }
    }
}

/// Steady traffic, a kill, an election, the return of the killed broker.
async fn round(
    run: &mut Run,
    set: &str,
    times: &Times,
    number: u32,
) -> Result<Round, TestbedError> {
    run.watch(times.before_kill).await?;
    let (process, master) = leader(&run.cluster, set).await?;
    let name = process.name();
    run.tally.forget_gap();
    let killed = Instant::now();
    process.kill();
    let text = run.screen.red(&format!("kill -9 of the leader {name}"));
    run.say(&format!("{text} (kill {number})"));
    run.course.mark(&format!("kill -9 {name}"), 1);
    run.state = "nobody leads".to_owned();
    let new = run.wait_new_master(set, &master).await?;
    let election = killed.elapsed();
    let leader = match run.cluster.broker_at(&new) {
        Some(i) => run.cluster.brokers[i].process.name(),
        None => &new,
    };
    run.state = format!("{leader} leads");
    run.course.mark(&run.state, 2);
    let text = run.screen.green(&run.state);
    run.say(&format!("{text} after {} ms", millis(election)));

    run.watch(times.until_restart.saturating_sub(killed.elapsed()))
        .await?;
    let gap = run.tally.longest_gap();
    process.restart()?;
    let restarted = Instant::now();
    run.course.mark(&format!("{name} is started again"), 0);
    run.say(&format!("{name} is started again"));
    run.wait_for_return(set).await?;
    run.say(&format!(
        "{name} is back after {} ms",
        restarted.elapsed().as_millis()
    ));
    run.watch(times.after_restart.saturating_sub(restarted.elapsed()))
        .await?;
    Ok(Round {
        election,
        gap: gap.max(run.tally.longest_gap()),
    })
}

fn one_result(screen: &Screen, tally: &MessageTally, rounds: &[Round], plain: bool) {
    let counts = tally.counts();
    let election = rounds.iter().map(|r| millis(r.election)).max().unwrap_or(0);
    let gap = rounds.iter().map(|r| millis(r.gap)).max().unwrap_or(0);
    if plain {
        return screen.line(&format!(
            "acked={} consumed={} lost={} duplicated={} election_ms={election} gap_ms={gap}",
            counts.acked, counts.consumed, counts.lost, counts.duplicated
        ));
    }
    screen.line("");
    screen.table(&[
        ("sent", grouped(counts.sent)),
        ("acknowledged", grouped(counts.acked)),
        ("consumed", grouped(counts.consumed)),
        ("lost", grouped(counts.lost)),
        ("duplicated", grouped(counts.duplicated)),
        ("election", format!("{election} ms")),
        ("longest gap in acknowledgements", format!("{gap} ms")),
    ]);
    screen.line("");
    screen.verdict(&counts);
}

fn many_results(screen: &Screen, tally: &MessageTally, rounds: &[Round]) {
    let counts = tally.counts();
    let mut elections: Vec<_> = rounds.iter().map(|r| millis(r.election)).collect();
    elections.sort_unstable();
    let gap = rounds.iter().map(|r| millis(r.gap)).max().unwrap_or(0);
    screen.line(&format!(
        "sent={} acked={} consumed={}",
        counts.sent, counts.acked, counts.consumed
    ));
    screen.line(&format!(
        "kills={} lost={} duplicated={} election_ms_median={} election_ms_max={} gap_ms_max={gap}",
        rounds.len(),
        counts.lost,
        counts.duplicated,
        median(&elections),
        elections.last().copied().unwrap_or(0),
    ));
}

/// Of sorted numbers; of an even count the mean of the middle two.
fn median(sorted: &[u128]) -> u128 {
    match sorted.len() {
        0 => 0,
        n if n % 2 == 1 => sorted[n / 2],
        n => (sorted[n / 2 - 1] + sorted[n / 2]).div_ceil(2),
    }
}

#[cfg(test)]
mod tests {
    use super::median;

    #[test]
    fn the_median_of_few_numbers() {
        assert_eq!(median(&[]), 0);
        assert_eq!(median(&[7]), 7);
        assert_eq!(median(&[1, 2]), 2);
        assert_eq!(median(&[1, 5, 9]), 5);
    }
}
