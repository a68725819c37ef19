//! The rate of sends that are spread over many queues, beside that with a single topic.

use raftmq_benches::scale::Goal::{AtLeast, NoGoal};
use serde_json::Value;

use crate::Result;
use crate::cluster::{Cluster, words};
use crate::report::{Report, within};
use crate::requests::QUEUES;
use crate::steady::SteadySends;

pub async fn measure(cluster: &Cluster, size: usize, report: &Report) -> Result {
    // In this order and not in turns: deferred work for the many queues would slow the few, and improve the ratio.
    let few = rate(cluster, report, "few", 1).await?;
    let many = rate(cluster, report, "many", size.div_ceil(QUEUES)).await?;
    report.figure(
        "share of the rate with 8 queues",
        "",
        AtLeast(0.85),
        Ok(many / few),
    );
    Ok(())
}

async fn rate(cluster: &Cluster, report: &Report, name: &str, topics: usize) -> Result<f64> {
    // The names that mqbench uses. It would create them one by one.
    let mut names = vec![name.to_owned()];
    names.extend((1..topics).map(|n| format!("{name}-{n}")));
    cluster.client.create_topics(&names, QUEUES).await?;
    // No load pays for the dirty pages of the one before it.
    rustix::fs::syncfs(std::fs::File::open(cluster.dir.path())?)?;
    let warm_up = if cluster.system.is_raftmq() { 3 } else { 30 };
    let name_servers = cluster.client.name_servers.join(";");
    let args = words(&format!(
        "-n {name_servers} -t {name} --topics {topics} -w 64 --warm-up {warm_up} --seconds 10 --json"
    ));
    let steady = SteadySends::start(cluster).await?;
    let output = within(
        report.limit,
        cluster.tool(name, cluster.bin_dir.join("mqbench"), args),
    )
    .await?;
    let result: Value = serde_json::from_str(output.lines().last().unwrap_or_default())?;
    let rate = result["messages_per_second"]
        .as_f64()
        .filter(|rate| *rate > 0.0);
    let rate = rate.ok_or_else(|| format!("no send succeeded: {}", result["errors"]))?;
    let phase = format!("{name} queues");
    report.figure(&format!("{phase}: sends"), "/s", NoGoal, Ok(rate));
    steady.finish(cluster, report, &phase, NoGoal).await?;
    Ok(rate)
}
