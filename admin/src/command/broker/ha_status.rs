//! `haStatus`: how far the followers of a set are, with RocketMQ's columns.

use raftmq_client::Admin;
use raftmq_remoting::body::{HaConnectionRuntimeInfo, HaRuntimeInfo};
use serde::Serialize;

use crate::brokers::{self, Brokers};
use crate::{table, times};

#[derive(clap::Args)]
pub struct Args {
    /// With -b, makes a follower report its own status
    #[command(flatten)]
    brokers: Brokers,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status<'a> {
    broker_addr: &'a str,
    #[serde(flatten)]
    info: HaRuntimeInfo,
}

/// # Errors
/// A set does not answer; the others are printed first.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let sets = args.brokers.sets(admin).await?;
    let ask = async |addr: &str| admin.ha_status_at(addr).await;
    let row = |broker_addr, info| Status { broker_addr, info };
    brokers::show_each(&sets, ask, row, render).await
}

fn render(status: &Status) -> String {
    let (addr, info) = (status.broker_addr, &status.info);
    if !info.master {
        let own = &info.ha_client_runtime_info;
        return format!(
            "\n#MasterAddr\t{}\n#CommitLogMaxOffset\t{}\n#TransferSpeed(KB/s)\t{}\n#LastReadTime\t{}\n\
             #LastWriteTime\t{}\n#MasterFlushOffset\t{}\n",
            own.master_addr,
            own.max_offset,
            speed(own.transferred_byte_in_second),
            times::to_the_millisecond(own.last_read_timestamp),
            times::to_the_millisecond(own.last_write_timestamp),
            own.master_flush_offset,
        );
    }
    let row = |follower: &HaConnectionRuntimeInfo| {
        [
            follower.addr.clone(),
            follower.slave_ack_offset.to_string(),
            follower.diff.to_string(),
            speed(follower.transferred_byte_in_second),
            if follower.in_sync {
                "OK"
            } else {
                "Fall Behind"
            }
            .to_owned(),
            follower.transfer_from_where.to_string(),
        ]
    };
    let rows: Vec<_> = info.ha_connection_info.iter().map(row).collect();
    let headings = [
        "#SlaveAddr",
        "#SlaveAckOffset",
        "#Diff",
        "#TransferSpeed(KB/s)",
        "#Status",
        "#TransferFromWhere",
    ];
    format!(
        "\n#MasterAddr\t{addr}\n#MasterCommitLogMaxOffset\t{}\n#SlaveNum\t{}\n#InSyncSlaveNum\t{}\n{}",
        info.master_commit_log_max_offset,
        info.ha_connection_info.len(),
        info.in_sync_slave_nums,
        table::render(headings, &rows)
    )
}

fn speed(bytes: i64) -> String {
    format!("{:.2}", bytes as f64 / 1024.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_tells_about_its_followers() {
        let follower = |addr: &str, diff, in_sync| HaConnectionRuntimeInfo {
            addr: addr.into(),
            diff,
            in_sync,
            ..Default::default()
        };
        let mut info = HaRuntimeInfo {
            master: true,
            in_sync_slave_nums: 1,
            ha_connection_info: vec![follower("b:1", 0, true), follower("c:1", 9, false)],
            ..Default::default()
        };
        let text = |info: &HaRuntimeInfo| {
            render(&Status {
                broker_addr: "a:1",
                info: info.clone(),
            })
        };
        let master = text(&info);
        assert!(
            master.contains("\n#SlaveNum\t2\n#InSyncSlaveNum\t1\n#SlaveAddr"),
            "{master}"
        );
        assert!(master.contains("Fall Behind"), "{master}");
        info.master = false;
        assert!(text(&info).contains("#CommitLogMaxOffset\t0\n"));
    }
}
