//! When a set elects, and when it must not. All times are simulated.

use raftmq_raft::{AckLevel, Policy};

use super::World;
use crate::sim::Options;
use crate::sim::faults::Fault;
use crate::sim::host::ELECTION_MAX;

/// The promise of a follower, ms.
const PROMISE: u64 = ELECTION_MAX.as_millis() as u64;
/// A promise may have begun one heartbeat before a fault, ms.
const HEARTBEAT: u64 = 50;
/// An election and the first commit, with the head starts of three other voters, ms.
const ELECTION: u64 = 120;

/// Sets that have had leaders and clients for a second.
pub(super) fn serving(seed: u64, sets: usize, replicas: usize, policy: Policy) -> World {
    let options = Options {
        sets,
        replicas,
        only: Some(Vec::new()),
        ..Options::default()
    };
    let mut world = World::new(seed, options);
    for host in 0..replicas {
        world.hosts[host].drift = 0;
        world.hosts[host].set_policy(&policy);
        world.start(host).expect("starts");
    }
    world.common.policy = policy;
    world.net.repeat_votes(0);
    for set in 0..sets {
        until_serving(&mut world, set, 0);
    }
    pass(&mut world, 1_000 + seed * 7);
    world
}

pub(super) fn pass(world: &mut World, ms: u64) {
    for _ in 0..ms {
        world.clients();
        world.tick().expect("no rule is broken");
    }
}

/// The replica that serves, and its term.
fn leader(world: &World, set: usize) -> Option<(usize, u64)> {
    let host = world.sets[set].serving()?;
    Some((host, world.sets[set].looks[host].as_ref()?.leads_in?))
}

/// Simulates until a leader of a term after `term` serves. Returns its term.
fn until_serving(world: &mut World, set: usize, term: u64) -> u64 {
    let deadline = world.now + 10_000;
    loop {
        let leading = world.sets[set].looks.iter().flatten();
        let newest = leading.filter(|l| l.serving).filter_map(|l| l.leads_in);
        if let Some(newest) = newest.max().filter(|newest| *newest > term) {
            return newest;
        }
        assert!(world.now < deadline, "no leader after term {term}");
        world.tick().expect("no rule is broken");
    }
}

/// Time from a fault of the leader until the next one serves, ms. There must be one election only.
fn outage(world: &mut World, fault: impl FnOnce(&mut World, usize)) -> u64 {
    let (set, began) = (world.sets.len() - 1, world.now);
    let (host, term) = leader(world, set).expect("a leader");
    fault(world, host);
    assert_eq!(until_serving(world, set, term), term + 1, "a split vote");
    world.now - began
}

fn restart(world: &mut World, host: usize, power: bool) {
    world.crash(host, power);
    pass(world, 30);
    world.start(host).expect("starts");
}

#[test]
fn a_dead_leader_is_replaced_when_the_promise_to_it_ends() {
    for (seed, replicas) in [(1, 3), (2, 3), (3, 3), (4, 5), (5, 5)] {
        let mut world = serving(seed, 1, replicas, Policy::default());
        let took = outage(&mut world, |world, host| world.crash(host, false));
        let expected = PROMISE - HEARTBEAT..PROMISE + ELECTION;
        assert!(expected.contains(&took), "seed {seed}: {took} ms");
    }
}

#[test]
fn a_restarted_leader_is_replaced_before_the_promise_to_it_ends() {
    for (seed, sets, replicas) in [(1, 1, 3), (2, 3, 3), (3, 1, 5)] {
        let mut world = serving(seed, sets, replicas, Policy::default());
        let took = outage(&mut world, |world, host| restart(world, host, false));
        assert!(took < 2 * HEARTBEAT + ELECTION, "seed {seed}: {took} ms");
    }
}

#[test]
fn neither_a_reset_nor_a_copy_nor_another_boot_shortens_the_promise() {
    let async_master = Policy {
        ack: AckLevel::Leader,
        ..Policy::default()
    };
    for fault in [Fault::Reject, Fault::Copy, Fault::Power] {
        let mut world = serving(1, 1, 3, async_master.clone());
        let took = outage(&mut world, |world, host| match fault {
            Fault::Reject => world.reject(host, 5_000),
            Fault::Copy => {
                world.start_copy(host, 5_000);
                assert!(world.copy.is_some());
            }
            _ => restart(world, host, true),
        });
        assert!(took >= PROMISE - HEARTBEAT, "{fault:?}: {took} ms");
    }
}

#[test]
fn followers_that_were_stalled_together_keep_their_leader() {
    let mut world = serving(1, 1, 3, Policy::default());
    let before = leader(&world, 0).expect("a leader");
    for stall in [PROMISE - 20, PROMISE + 20, 4 * PROMISE] {
        // The leader is stalled, too, and a little longer: no heartbeat waits for them.
        world.paused.fill(true);
        pass(&mut world, stall);
        (0..3).for_each(|host| world.paused[host] = host == before.0);
        pass(&mut world, HEARTBEAT);
        world.paused.fill(false);
        pass(&mut world, 2 * PROMISE);
        assert_eq!(leader(&world, 0), Some(before), "after {stall} ms");
    }
}

#[test]
fn after_a_restart_of_all_machines_the_preferred_replica_is_elected() {
    for preferred in 0..3 {
        let policy = Policy {
            rank: Some(preferred),
            ..Policy::default()
        };
        let mut world = serving(1, 1, 3, policy);
        // Without clients the logs become equal.
        world.silent_until = u64::MAX;
        pass(&mut world, 500);
        let (_, term) = leader(&world, 0).expect("a leader");
        (0..3).for_each(|host| world.crash(host, false));
        for later in [1, 2, 0] {
            world.start((preferred + later) % 3).expect("starts");
            pass(&mut world, 40);
        }
        until_serving(&mut world, 0, term);
        assert_eq!(world.sets[0].serving(), Some(preferred));
    }
}
