//! The settings of every broker in a test, and changes that many tests make.

use chrono::Timelike;
use raftmq_broker::Config;
use raftmq_broker::config::delete_when::DeleteWhen;
use raftmq_broker::config::{BrokerRole, MetricsExporter};
use tempfile::TempDir;

use crate::free_port::free_port;

/// A change to the settings of [`config`]. It is applied at each start.
pub trait Change: Fn(&mut Config) + Send + Sync + 'static {}

impl<F: Fn(&mut Config) + Send + Sync + 'static> Change for F {}

pub fn config(dir: &TempDir) -> Config {
    Config {
        listen_port: 0,
        bind_address: "127.0.0.1".to_owned(),
        ip1: "127.0.0.1".to_owned(),
        store_dir: dir.path().join("store").to_string_lossy().into_owned(),
        segment_size: 32 << 20,
        // Answered when applied, so that a test reads what it wrote.
        role: BrokerRole::SyncMaster,
        // With the defaults, a stall of half a second ends the lease or changes the leader. Founding does not wait for
        // these timeouts: the first founder campaigns at once. Replacing a leader takes their sum.
        election_min_ms: 3_000,
        election_max_ms: 4_000,
        // On a busy machine the defaults turn a slow write into an error.
        ack_timeout_ms: 20_000,
        waiting_room_ms: 5_000,
        // Longer than any wait: what a name server learns in a test was announced at once, not with the next period.
        register_period_ms: 3_600_000,
        // The disk of the machine that tests may be nearly full.
        disk_clean_forcibly: 100,
        disk_warning: 100,
        ..Config::default()
    }
}

const FIRST_USER: &str = r#"{"username":"root","password":"rootpass"}"#;

pub fn with_users(config: &mut Config) {
    config.authentication = true;
    config.authorization = true;
    config.init_user = FIRST_USER.parse().expect("a user");
}

pub fn with_secret(config: &mut Config) {
    let file = format!("{}.secret", config.store_dir);
    std::fs::write(&file, "the secret of these three replicas\n").expect("written");
    config.peer_secret_file = file;
}

pub fn with_console(config: &mut Config) {
    config.console_port = free_port();
}

pub fn with_metrics(config: &mut Config) {
    (config.metrics_exporter, config.http_port) = (MetricsExporter::Prom, 0);
}

/// The console and the metrics.
pub fn with_all_views(config: &mut Config) {
    with_console(config);
    with_metrics(config);
}

pub const SMALL: u64 = 65_536;

/// Segments of 64 KiB, and everything has expired at once; it goes when somebody asks.
pub fn small(config: &mut Config) {
    config.segment_size = SMALL;
    config.file_reserved_hours = 0;
    config.delete_when = far_hour();
    config.clean_interval_ms = 1_000;
    config.disk_max_used = 95;
}

/// `deleteWhen` half a day from now: nothing is deleted because of the time of a test.
fn far_hour() -> DeleteWhen {
    let hour = (chrono::Local::now().hour() + 12) % 24;
    hour.to_string().parse().unwrap()
}

/// `deleteWhen` with all hours of the day.
pub fn any_hour() -> DeleteWhen {
    let hours: Vec<String> = (0..24).map(|hour| hour.to_string()).collect();
    hours.join(";").parse().unwrap()
}
