//! Brokers: runtime figures, settings, and statistics of their topics and groups.

mod config;
pub mod consume_stats;
mod ha_status;
pub mod stats_all;
mod status;
mod tidy_up;
mod update_config;

use raftmq_client::Admin;
use raftmq_remoting::request_code;

#[derive(clap::Subcommand)]
#[command(rename_all = "camelCase")]
pub enum Command {
    /// Shows the runtime statistics of brokers
    BrokerStatus(status::Args),
    /// Shows the current settings
    GetBrokerConfig(config::Args),
    /// Changes a setting at runtime
    UpdateBrokerConfig(update_config::Args),
    /// Shows the lag of every group at one broker
    BrokerConsumeStats(consume_stats::Args),
    /// Shows the messages sent to each topic and consumed by each group
    StatsAll(stats_all::Args),
    /// Shows the replication lag of followers, with RocketMQ's columns; `raftStatus` shows more
    HaStatus(ha_status::Args),
    /// Deletes log segments older than fileReservedTime now, without waiting for the hour of deleteWhen
    DeleteExpiredCommitLog(tidy_up::Args),
    /// Exists for compatibility: consume queues are deleted automatically with the log
    #[command(name = "cleanExpiredCQ")]
    CleanExpiredCq(tidy_up::Args),
    /// Exists for compatibility: consume queues are deleted automatically with their topic
    CleanUnusedTopic(tidy_up::Args),
    /// Exists for compatibility: POP records have only one store, so none need to be exported
    ExportPopRecord(tidy_up::PopArgs),
}

/// # Errors
/// As the command's.
pub async fn run(admin: &Admin, command: &Command) -> anyhow::Result<()> {
    match command {
        Command::BrokerStatus(args) => status::run(admin, args).await,
        Command::GetBrokerConfig(args) => config::run(admin, args).await,
        Command::UpdateBrokerConfig(args) => update_config::run(admin, args).await,
        Command::BrokerConsumeStats(args) => consume_stats::run(admin, args).await,
        Command::StatsAll(args) => stats_all::run(admin, args).await,
        Command::HaStatus(args) => ha_status::run(admin, args).await,
        Command::DeleteExpiredCommitLog(args) => {
            tidy_up::run(admin, args, request_code::DELETE_EXPIRED_COMMITLOG).await
        }
        Command::CleanExpiredCq(args) => {
            tidy_up::run(admin, args, request_code::CLEAN_EXPIRED_CONSUMEQUEUE).await
        }
        Command::CleanUnusedTopic(args) => {
            tidy_up::run(admin, args, request_code::CLEAN_UNUSED_TOPIC).await
        }
        Command::ExportPopRecord(args) => tidy_up::pop_records(admin, args).await,
    }
}
