//! Behind `externalAddress`, a sick replica disconnects its clients. Their routes never change, and a load balancer such as a Kubernetes
//! Service moves only new connections.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::{Door, external};

const CHECK_EVERY: Duration = Duration::from_millis(500);
/// Some clients return to this replica. The pause until the next attempt doubles, because they may reach no other.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(16);

/// Runs for the life of the set.
pub async fn run(door: Arc<Door>) {
    loop {
        sleep(CHECK_EVERY).await;
        let mut pause = FIRST_PAUSE;
        while door.set.replica.is_avoided_as_sick() {
            external::disconnect_all(&door, "this machine is sick");
            sleep(pause).await;
            pause = (pause * 2).min(MAX_PAUSE);
        }
    }
}
