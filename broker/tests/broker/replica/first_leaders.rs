//! A set is founded with its preferred leader.

use crate::harness::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn the_preferred_replica_leads_a_new_set_from_its_first_term() {
    let cluster = Cluster::start_with(|config| config.preferred_leader = "n2".to_owned()).await;
    assert_eq!(cluster.wait_for_leader().await, 2);
    let has_led = |n| cluster.set(n).replica.last_led().is_some();
    assert!(!has_led(0) && !has_led(1));
    cluster.stop().await;
}
