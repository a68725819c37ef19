//! `attachStatus`: how far a set is with the broker that it follows.

use raftmq_client::Admin;
use raftmq_remoting::body::{AttachState, AttachStatus};

use super::FollowingSet;
use crate::output;

#[derive(clap::Args)]
pub struct Args {
    #[command(flatten)]
    set: FollowingSet,
    /// Also shows the offsets of this topic's queues
    #[arg(short = 't', long)]
    topic: Option<String>,
}

/// # Errors
/// The set does not answer, or has no leader.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let leader = args.set.leader(admin).await?;
    let status = admin.attach_status(&leader, args.topic.as_deref()).await?;
    output::show(&status, render)
}

pub fn render(status: &AttachStatus) -> String {
    let (set, source) = (&status.set, &status.source);
    let behind = format!(
        "{} KiB and {} s behind",
        status.behind_bytes >> 10,
        status.behind_ms.max(0) / 1000
    );
    let mut text = match status.state {
        AttachState::Alone => format!("{set} follows no other broker.\n"),
        AttachState::TookOver => format!("{set} has taken over from {source}.\n"),
        AttachState::Waiting => format!("{set} cannot follow {source}: {}\n", status.why),
        AttachState::Copying => format!(
            "{set} copies {source}: {behind}, {} MiB/s\n",
            status.bytes_per_second >> 20
        ),
        AttachState::Level => format!("{set} is in sync with {source}: {behind}\n"),
    };
    if status.slave_id > 0 {
        let id = status.slave_id;
        text.push_str(&format!("Consumers find it as the slave {id}.\n"));
    }
    if status.rewinds > 0 {
        text.push_str(&format!(
            "Warning: {source} has lost the end of its log {} times. The lost messages were rolled back here, too.\n",
            status.rewinds
        ));
    }
    for queue in &status.queues {
        text.push_str(&format!(
            "queue {}: {} to {}\n",
            queue.queue_id, queue.min_offset, queue.max_offset
        ));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_that_cannot_copy_says_why() {
        let mut status = AttachStatus {
            set: "broker-a".into(),
            source: "old:10911".into(),
            state: AttachState::Waiting,
            why: "old:10911: connection refused".into(),
            ..Default::default()
        };
        let text = render(&status);
        assert_eq!(
            text,
            "broker-a cannot follow old:10911: old:10911: connection refused\n"
        );
        status.state = AttachState::Copying;
        status.behind_bytes = 3 << 20;
        status.behind_ms = 61_000;
        assert!(render(&status).contains("3072 KiB and 61 s behind"));
    }
}
