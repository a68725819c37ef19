//! Gauges of a set that follows another RocketMQ broker. Its leader reports them.

use metrics::gauge;
use raftmq_broker_core::attach;
use raftmq_remoting::body::AttachState;

use crate::services::Services;

/// Sets the gauges in the recorder of this scrape.
pub fn observe(services: &Services) {
    if !services.set.leads() || !services.set.follows() {
        return;
    }
    let status = attach::status(&services.attach, None);
    let connected = matches!(status.state, AttachState::Copying | AttachState::Level);
    gauge!("raftmq_attach_connected").set(f64::from(u8::from(connected)));
    gauge!("raftmq_attach_rewinds_total").set(f64::from(status.rewinds));
    for (name, value) in [
        ("raftmq_attach_behind_bytes", status.behind_bytes),
        ("raftmq_attach_behind_ms", status.behind_ms),
    ] {
        if value >= 0 {
            gauge!(name).set(value as f64);
        }
    }
}
