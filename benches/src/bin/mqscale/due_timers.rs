//! Many timers that are due in the same second.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use raftmq_benches::scale::Goal::{AtMost, NoGoal};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::message::StoredRecord;
use tokio::time::sleep;

use crate::Result;
use crate::client::{Client, POLL, SETS, ensure};
use crate::cluster::Cluster;
use crate::report::Report;
use crate::requests::{self, QUEUES, group, topic};
use crate::steady::SteadySends;

/// One timer in so many is sent beforehand, for another day, to estimate how long the sending takes.
const SAMPLE: usize = 20;

/// Which timers a consumer has received, and when.
#[derive(Default)]
struct Deliveries {
    second_ms: i64,
    seen: Vec<bool>,
    missing: usize,
    early: usize,
    repeated: usize,
    last_ms: i64,
}

impl Deliveries {
    fn new(count: usize, second_ms: i64) -> Self {
        Self {
            second_ms,
            seen: vec![false; count],
            missing: count,
            ..Self::default()
        }
    }

    fn due_ms(&self, timer: usize) -> i64 {
        self.second_ms + (timer % 1000) as i64
    }

    /// The time of storing counts, too: a consumer that lags would hide an early delivery.
    fn note(&mut self, timer: usize, stored_ms: i64, received_ms: i64) -> Result {
        self.early += usize::from(stored_ms.min(received_ms) < self.due_ms(timer));
        let seen = self
            .seen
            .get_mut(timer)
            .ok_or("a message that was not sent")?;
        if std::mem::replace(seen, true) {
            self.repeated += 1;
        } else {
            self.missing -= 1;
            self.last_ms = received_ms;
        }
        Ok(())
    }

    fn seconds(&self) -> Result<f64> {
        ensure(
            self.missing == 0,
            "some were not delivered within the timeout",
        )?;
        Ok((self.last_ms - self.second_ms) as f64 / 1e3)
    }
}

pub async fn measure(cluster: &Cluster, size: usize, report: &Report) -> Result {
    let (client, topics) = (&cluster.client, [topic(0), topic(1)]);
    client.create_topics(&topics, QUEUES).await?;
    client.create_groups(1).await?;
    let timer = |topic, n: usize, due_ms| {
        requests::send(topic, n / SETS % QUEUES, n, n.to_string(), Some(due_ms))
    };
    let (began, tomorrow_ms) = (Instant::now(), machine_ms() + 86_400_000);
    let sample = client.pipeline(size / SAMPLE, |n| timer(&topics[1], n, tomorrow_ms));
    report.step("storing a sample", sample).await?;
    let lead = (began.elapsed() * 2 * SAMPLE as u32).min(report.limit);
    let second_ms = (machine_ms() / 1000 + lead.as_secs() as i64 + 6) * 1000;
    let deliveries = RefCell::new(Deliveries::new(size, second_ms));

    let load = async {
        let store = client.pipeline(size, |n| {
            timer(&topics[0], n, deliveries.borrow().due_ms(n))
        });
        report.step("storing the timers", store).await?;
        let left_ms = u64::try_from(second_ms - machine_ms())
            .map_err(|_| "the timers were due before all were stored")?;
        sleep(Duration::from_millis(left_ms.saturating_sub(1000))).await;
        let (steady, began) = (SteadySends::start(cluster).await?, Instant::now());
        while deliveries.borrow().missing > 0 && began.elapsed() < report.limit {
            sleep(POLL).await;
        }
        steady.finish(cluster, report, "delivery", NoGoal).await
    };
    let consumers = (0..SETS * QUEUES).map(|n| consume(client, n % SETS, n / SETS, &deliveries));
    tokio::select! {
        done = load => done?,
        failed = try_join_all(consumers) => drop(failed?),
    }
    let deliveries = deliveries.into_inner();
    report.count("timers delivered early", AtMost(0.0), deliveries.early);
    report.count("timers not delivered", AtMost(0.0), deliveries.missing);
    report.count("timers delivered again", NoGoal, deliveries.repeated);
    report.figure(
        "all are consumed after",
        "s",
        AtMost(30.0),
        deliveries.seconds(),
    );
    Ok(())
}

/// Ends only at a message that is none of the timers.
async fn consume(
    client: &Client,
    set: usize,
    queue: usize,
    deliveries: &RefCell<Deliveries>,
) -> Result {
    let (group, topic, mut offset) = (group(0), topic(0), 0);
    loop {
        let Ok(records) = client
            .pull(set, 1, (&group, &topic, queue), &mut offset)
            .await
        else {
            sleep(POLL).await;
            continue;
        };
        let now_ms = machine_ms();
        for record in StoredRecord::all(&records) {
            let record = record?;
            let timer = std::str::from_utf8(record.body())?.parse()?;
            deliveries
                .borrow_mut()
                .note(timer, record.store_timestamp(), now_ms)?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Early, missing and seconds of two timers, due at 5000 and 5001 ms.
    fn verdict(received: &[(usize, i64, i64)]) -> (usize, usize, Option<f64>) {
        let mut deliveries = Deliveries::new(2, 5000);
        for &(timer, stored_ms, received_ms) in received {
            deliveries.note(timer, stored_ms, received_ms).unwrap();
        }
        (
            deliveries.early,
            deliveries.missing,
            deliveries.seconds().ok(),
        )
    }

    #[test]
    fn punctual_timers_pass() {
        assert_eq!(
            verdict(&[(0, 5000, 5000), (1, 5001, 7000)]),
            (0, 0, Some(2.0))
        );
    }

    #[test]
    fn one_millisecond_early_is_found_by_either_clock() {
        assert_eq!(verdict(&[(0, 5000, 4999), (1, 5000, 7000)]).0, 2);
    }

    #[test]
    fn neither_a_duplicate_nor_a_stranger_replaces_a_lost_timer() {
        assert_eq!(verdict(&[(0, 5000, 5000), (0, 5001, 5001)]), (0, 1, None));
        assert!(Deliveries::new(2, 0).note(2, 9, 9).is_err());
    }
}
