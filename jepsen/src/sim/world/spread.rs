//! Without faults, leadership goes to the replicas that the numbers of the sets choose, and leaves an emptied process.

use raftmq_raft::{HandOver, Policy, Replica};

use super::World;
use crate::sim::Options;

/// A run without faults. All its processes have started.
fn quiet(sets: usize) -> World {
    let options = Options {
        sets,
        replicas: 3,
        only: Some(Vec::new()),
        ..Options::default()
    };
    let mut world = World::new(1, options);
    (0..3).for_each(|host| world.start(host).expect("starts"));
    world
}

fn replica(world: &World, set: usize, host: usize) -> Replica {
    world.hosts[host].replica(set).expect("runs").clone()
}

/// By the real clock, the lease would have expired on a machine that simulates slower than real time.
fn next_hand_over(world: &World, host: usize) -> HandOver {
    let _clock = world.hosts[host].enter();
    replica(world, 0, host).next_hand_over()
}

/// Simulates until a replica of the set serves for which `wanted` holds, at most until this time, ms. Returns its number.
fn led_by(world: &mut World, set: usize, until: u64, wanted: impl Fn(usize) -> bool) -> usize {
    loop {
        match world.sets[set].serving() {
            Some(leader) if wanted(leader) => return leader,
            leader => assert!(world.now < until, "{leader:?} leads at {} ms", world.now),
        }
        world.tick().expect("no rule is broken");
    }
}

/// Makes `wanted` the replica that should lead.
fn prefer(world: &World, set: usize, wanted: usize) {
    let policy = Policy {
        rank: Some(3 + wanted),
        ..Policy::default()
    };
    (0..3).for_each(|host| replica(world, set, host).set_policy(policy.clone()));
}

#[test]
fn leadership_goes_where_it_belongs_and_leaves_an_emptied_process() {
    let mut world = quiet(1);
    let first = led_by(&mut world, 0, 10_000, |_| true);
    let wanted = (first + 1) % 3;
    prefer(&world, 0, wanted);

    // Its process has to run for half a minute, and to keep up.
    while world.now < 29_000 {
        world.tick().expect("no rule is broken");
        assert_eq!(world.sets[0].serving(), Some(first), "at {} ms", world.now);
    }
    let next = next_hand_over(&world, first);
    assert_eq!(
        next.to.map(|to| to.name),
        Some(format!("n{wanted}")),
        "{}",
        next.why
    );
    led_by(&mut world, 0, 45_000, |leader| leader == wanted);

    replica(&world, 0, wanted).give_up_leading(true);
    let until = world.now + 5_000;
    let other = led_by(&mut world, 0, until, |leader| leader != wanted);
    // Longer than the pause between two attempts.
    let until = world.now + 65_000;
    while world.now < until {
        world.tick().expect("no rule is broken");
        assert_eq!(world.sets[0].serving(), Some(other), "at {} ms", world.now);
    }
    let next = next_hand_over(&world, other);
    assert!(next.why.contains("is being emptied"), "{}", next.why);
    replica(&world, 0, wanted).give_up_leading(false);
    let until = world.now + 10_000;
    led_by(&mut world, 0, until, |leader| leader == wanted);
}

#[test]
fn a_process_takes_over_the_sets_that_it_should_lead_one_after_the_other() {
    let mut world = quiet(3);
    let leaders = [0, 1, 2].map(|set| led_by(&mut world, set, 10_000, |_| true));
    // All sets should be led by one process that leads none of two sets now.
    let led = |host: usize| leaders.iter().filter(|leader| **leader == host).count();
    let wanted = (0..3).find(|host| led(*host) <= 1).expect("one of three");
    (0..3).for_each(|set| prefer(&world, set, wanted));
    let mut taken = Vec::new();
    while taken.len() < 3 - led(wanted) {
        assert!(world.now < 90_000, "taken over at {taken:?} ms");
        let serves = |world: &World| {
            let leads = |set: &usize| world.sets[*set].serving() == Some(wanted);
            (0..3).filter(leads).count()
        };
        let before = serves(&world);
        world.tick().expect("no rule is broken");
        if serves(&world) > before {
            taken.push(world.now);
        }
    }
    assert!(taken[0] >= 30_000, "{taken:?}");
    let pauses = taken.windows(2).map(|pair| pair[1] - pair[0]);
    assert!(pauses.min() >= Some(10_000), "{taken:?}");
}

/// Kills all processes, and starts two. Returns the one that leads when the third, which should lead, has just started.
fn restart_all(world: &mut World) -> usize {
    led_by(world, 0, 10_000, |_| true);
    keeps_leading(world, None, 1_000);
    (0..3).for_each(|host| world.crash(host, false));
    (0..2).for_each(|host| world.start(host).expect("starts"));
    world.tick().expect("no rule is broken");
    let first = led_by(world, 0, world.now + 10_000, |_| true);
    keeps_leading(world, Some(first), 4_000);
    world.start(2).expect("starts");
    prefer(world, 0, 2);
    first
}

/// Simulates for so many ms.
fn keeps_leading(world: &mut World, leader: Option<usize>, ms: u64) {
    let until = world.now + ms;
    while world.now < until {
        world.tick().expect("no rule is broken");
        let serving = world.sets[0].serving();
        assert!(
            leader.is_none() || serving == leader,
            "{serving:?} at {} ms",
            world.now
        );
    }
}

#[test]
fn after_a_restart_of_all_the_preferred_replica_leads_at_once_but_only_once() {
    let mut world = quiet(1);
    restart_all(&mut world);
    let until = world.now + 6_000;
    led_by(&mut world, 0, until, |leader| leader == 2);

    keeps_leading(&mut world, None, 1_000);
    world.crash(2, false);
    let until = world.now + 10_000;
    let other = led_by(&mut world, 0, until, |leader| leader != 2);
    world.start(2).expect("starts");
    prefer(&world, 0, 2);
    keeps_leading(&mut world, Some(other), 15_000);
}

#[test]
fn a_leader_with_consumers_waits_until_the_preferred_replica_has_had_their_heartbeats() {
    let mut world = quiet(1);
    let first = restart_all(&mut world);
    replica(&world, 0, first).note_own_consumer();
    keeps_leading(&mut world, Some(first), 29_000);
    let until = world.now + 10_000;
    led_by(&mut world, 0, until, |leader| leader == 2);
}
