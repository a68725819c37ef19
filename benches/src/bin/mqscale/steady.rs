//! The 1000 sends a second beside each load. They have a thread and connections of their own, so that they wait only
//! for the servers.

use std::sync::Arc;
use std::time::Duration;

use raftmq_benches::samples::ms;
use raftmq_benches::scale::Goal;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::task::{JoinHandle, JoinSet};

use crate::Result;
use crate::client::{Client, SETS, TIMEOUT, ensure, retry};
use crate::cluster::{Cluster, STEADY_TOPIC};
use crate::report::Report;
use crate::requests::{self, QUEUES};

static BODY: [u8; 1024] = [b'x'; 1024];

/// Dropping it ends the sends.
pub struct SteadySends {
    stop: oneshot::Sender<()>,
    latencies: JoinHandle<Result<Vec<Option<Duration>>>>,
    terms: u64,
}

impl SteadySends {
    pub async fn start(cluster: &Cluster) -> Result<Self> {
        let terms = terms(cluster).await?;
        let (stop, stopped) = oneshot::channel();
        let name_servers = cluster.client.name_servers.clone();
        let latencies = tokio::task::spawn_blocking(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?;
            runtime.block_on(send(&name_servers, stopped))
        });
        Ok(Self {
            stop,
            latencies,
            terms,
        })
    }

    /// Ends the sends. Reports their p99 and their failures, and the elections since their start.
    pub async fn finish(
        self,
        cluster: &Cluster,
        report: &Report,
        phase: &str,
        goal: Goal,
    ) -> Result {
        drop(self.stop);
        let latencies = self.latencies.await??;
        report.figure(
            &format!("{phase}: p99 of the steady sends"),
            "ms",
            goal,
            p99_ms(&latencies),
        );
        let failed = latencies.iter().filter(|time| time.is_none()).count();
        report.count(
            &format!("{phase}: failed steady sends"),
            Goal::NoGoal,
            failed,
        );
        if cluster.system.is_raftmq() {
            let elections = terms(cluster)
                .await
                .map(|now| now.abs_diff(self.terms) as f64);
            report.figure(
                &format!("{phase}: elections"),
                "",
                Goal::AtMost(0.0),
                elections,
            );
        }
        Ok(())
    }
}

async fn terms(cluster: &Cluster) -> Result<u64> {
    Ok(cluster.statuses().await?.iter().map(|set| set.term).sum())
}

/// A latency counts from the time at which the send was due. None: it failed, and was not repeated.
async fn send(
    name_servers: &[String],
    mut stop: oneshot::Receiver<()>,
) -> Result<Vec<Option<Duration>>> {
    let client = Arc::new(Client::new(name_servers)?);
    retry(TIMEOUT, || client.refresh()).await?;
    let mut ticks = tokio::time::interval(Duration::from_millis(1));
    let (mut sends, mut latencies) = (JoinSet::new(), Vec::new());
    for n in 0.. {
        let (due, client) = (ticks.tick().await, client.clone());
        sends.spawn(async move {
            let request = requests::send(STEADY_TOPIC, n / SETS % QUEUES, n, &BODY[..], None);
            client
                .call(n % SETS, 0, request)
                .await
                .ok()
                .map(|_| due.elapsed())
        });
        while let Some(latency) = sends.try_join_next() {
            latencies.push(latency?);
        }
        if stop.try_recv() != Err(TryRecvError::Empty) {
            break;
        }
    }
    latencies.extend(sends.join_all().await);
    Ok(latencies)
}

/// A failed request counts as slower than all others.
pub fn p99_ms(latencies: &[Option<Duration>]) -> Result<f64> {
    let all = latencies.len();
    ensure(all > 0, "nothing was sent")?;
    let mut times = Vec::from_iter(latencies.iter().flatten());
    times.sort_unstable();
    match times.get((all * 99).div_ceil(100) - 1) {
        Some(time) => Ok(ms(**time)),
        None => Err(format!("{} of {all} requests failed", all - times.len()).into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_do_not_improve_the_p99() {
        let mut latencies = Vec::from_iter((1..=100).map(|ms| Some(Duration::from_millis(ms))));
        assert_eq!(p99_ms(&latencies).unwrap(), 99.0);
        latencies[0] = None;
        assert_eq!(p99_ms(&latencies).unwrap(), 100.0);
        latencies[1] = None;
        assert!(p99_ms(&latencies).is_err() && p99_ms(&[]).is_err());
    }
}
