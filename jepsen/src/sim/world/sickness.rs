//! A machine that is worse than both of its peers loses its leaderships, and no other does. All times are simulated.

use raftmq_raft::{AckLevel, Policy};

use super::World;
use super::elections::{pass, serving};

fn links_of(host: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..3)
        .filter(move |other| *other != host)
        .flat_map(move |other| [(host, other), (other, host)])
}

/// Delays each packet by up to 90 ms, which causes no election.
fn jitter(world: &World, host: usize) {
    links_of(host).for_each(|(from, to)| world.net.worsen(from, to, 90_000, 0));
}

fn sick(world: &World) -> [String; 3] {
    [0, 1, 2].map(|host| {
        let _clock = world.hosts[host].enter();
        let sick = world.hosts[host].replica(0).unwrap().sick_members();
        sick.into_iter().map(|(member, _)| member.name).collect()
    })
}

fn led_by_n0(ack: AckLevel) -> World {
    let world = serving(
        1,
        1,
        3,
        Policy {
            ack,
            preferred_leader: Some("n0".to_owned()),
            ..Policy::default()
        },
    );
    assert_eq!(leading(&world), 0);
    world
}

/// Returns the newest term and its leader, which may have no lease.
fn leader(world: &World) -> Option<(u64, usize)> {
    (0..3)
        .filter_map(|host| Some((world.sets[0].looks[host].as_ref()?.leads_in?, host)))
        .max()
}

fn leading(world: &World) -> usize {
    leader(world).expect("a leader").1
}

fn idle(world: &mut World, seconds: u64) {
    (0..seconds * 1000).for_each(|_| world.tick().expect("no rule is broken"));
}

#[test]
fn a_sick_leader_leaves_until_it_has_recovered_unless_the_action_is_off() {
    let mut world = led_by_n0(AckLevel::Majority);
    let set_action = |world: &World, is_on| {
        (0..3).for_each(|host| {
            world.hosts[host]
                .replica(0)
                .unwrap()
                .set_avoids_sick_machines(is_on)
        })
    };
    set_action(&world, false);
    jitter(&world, 0);
    pass(&mut world, 15_000);
    assert_eq!(sick(&world), ["n0"; 3]);
    assert_eq!(leading(&world), 0);

    set_action(&world, true);
    pass(&mut world, 5_000);
    let next = leader(&world);
    assert_ne!(leading(&world), 0);
    idle(&mut world, 30);
    assert_eq!(leader(&world), next);

    links_of(0).for_each(|(from, to)| world.net.worsen(from, to, 0, 0));
    idle(&mut world, 40);
    assert_eq!(sick(&world), [""; 3]);
    assert_eq!(leading(&world), 0);
}

#[test]
fn a_leader_whose_entries_vanish_steps_down_and_counts_its_loss() {
    for ack in [AckLevel::Majority, AckLevel::Leader] {
        let mut world = led_by_n0(ack);
        let replica = world.hosts[0].replica(0).unwrap().clone();
        links_of(0).for_each(|(from, to)| world.net.limit_packets(from, to, Some(150)));
        pass(&mut world, 8_000);
        assert_eq!(leading(&world), 0);
        let leaderless = (0..120).filter(|_| {
            pass(&mut world, 100);
            leader(&world).is_none()
        });
        assert!(leaderless.count() <= 10, "the election takes over a second");
        assert_ne!(leading(&world), 0);
        assert_eq!(sick(&world), ["n0"; 3]);
        links_of(0).for_each(|(from, to)| world.net.limit_packets(from, to, None));
        idle(&mut world, 15);
        assert_eq!(replica.lost_async_messages() > 0, ack == AckLevel::Leader);
    }
}

#[test]
fn a_sick_machine_leads_if_no_other_can() {
    let mut world = led_by_n0(AckLevel::Majority);
    jitter(&world, 2);
    idle(&mut world, 15);
    assert_eq!(sick(&world), ["n2"; 3]);
    world.net.cut(0, 1, true);
    pass(&mut world, 300);
    world.crash(0, true);
    let is_elected = (0..100).any(|_| {
        pass(&mut world, 50);
        leader(&world).is_some_and(|(_, host)| host == 2)
    });
    assert!(is_elected);
}

#[test]
fn a_common_fault_one_bad_link_and_an_outage_make_nobody_sick() {
    let faults: [fn(&mut World); 3] = [
        |world| (0..3).for_each(|host| jitter(world, host)),
        |world| world.net.cut(2, 1, true),
        |world| {
            links_of(2).for_each(|(from, to)| world.net.cut(from, to, true));
            idle(world, 12);
            links_of(2).for_each(|(from, to)| world.net.cut(from, to, false));
        },
    ];
    for fault in faults {
        let mut world = led_by_n0(AckLevel::Majority);
        let before = leader(&world);
        fault(&mut world);
        for _ in 0..30 {
            idle(&mut world, 1);
            assert_eq!(sick(&world), [""; 3]);
        }
        assert_eq!(leader(&world), before);
    }
}

#[test]
fn the_third_voter_leads_while_a_link_of_the_preferred_one_is_cut() {
    let mut world = led_by_n0(AckLevel::Majority);
    let (term, _) = leader(&world).unwrap();
    for (is_cut, expected) in [(true, (term + 1, 2)), (false, (term + 2, 0))] {
        world.net.cut(0, 1, is_cut);
        world.net.cut(1, 0, is_cut);
        for _ in 0..2 {
            idle(&mut world, 20);
            assert_eq!(leader(&world), Some(expected));
            assert_eq!(sick(&world), [""; 3]);
        }
    }
}

#[test]
fn a_machine_that_fails_every_forty_seconds_leads_only_twice() {
    let mut world = led_by_n0(AckLevel::Majority);
    let mut leaders_hit = 0;
    for _ in 0..5 {
        leaders_hit += u32::from(leading(&world) == 0);
        world.crash(0, false);
        idle(&mut world, 5);
        world.start(0).unwrap();
        idle(&mut world, 35);
    }
    assert_eq!(leaders_hit, 2);
    idle(&mut world, 95);
    assert_eq!(leading(&world), 0);
}
