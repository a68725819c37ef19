//! Simulated clusters, through the program: a seed gives the same run each time, and every broken promise is noticed.

use std::process::Command;

#[cfg(feature = "sabotage")]
use raftmq_store::sabotage::Sabotage;

/// Runs the program. Returns whether it succeeded, and its output.
fn simulate(args: &[&str]) -> (bool, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_raftmq-jepsen"))
        .arg("simulate")
        .args(args)
        .output()
        .expect("runs");
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    (output.status.success(), printed)
}

/// A number of the result lines.
fn figure(printed: &str, name: &str) -> u64 {
    let mut words = printed.split_whitespace();
    let value = words.find_map(|word| word.strip_prefix(name));
    value.expect(name).parse().expect(name)
}

#[test]
fn a_seed_is_the_same_run_each_time() {
    let hashes = |jobs: &str| {
        let (good, printed) = simulate(&["--seeds", "12", "--verbose", "--jobs", jobs]);
        assert!(good, "{printed}");
        let mut runs: Vec<String> = printed
            .lines()
            .filter(|line| line.starts_with("seed "))
            .map(str::to_owned)
            .collect();
        runs.sort();
        runs
    };
    let runs = hashes("1");
    assert_eq!(runs.len(), 12, "{runs:?}");
    assert_eq!(runs, hashes("2"));
    let hash = |run: &String| run.split_once(':').map(|(head, _)| head.to_owned());
    let mut different: Vec<_> = runs.iter().filter_map(hash).collect();
    different.dedup_by_key(|head| head.split(' ').next_back().map(str::to_owned));
    assert_eq!(different.len(), 12, "each seed is another run");
}

/// A leader that cannot open a connection for entries uses gRPC, and nothing else would show that.
#[test]
fn entries_travel_as_between_real_replicas() {
    let (good, printed) = simulate(&["--seeds", "4"]);
    let figure = |name| figure(&printed, name);
    assert!(good, "{printed}");
    assert!(
        figure("entry_answers=") > figure("entries=") / 2,
        "{printed}"
    );
}

#[test]
fn consumers_of_sets_with_a_bucket_read_cold_messages() {
    let (good, printed) = simulate(&["--seeds", "4", "--bucket", "true"]);
    assert!(good, "{printed}");
    let mut words = printed.split_whitespace();
    let read = words.find_map(|word| word.strip_prefix("cold_reads="));
    assert!(read.is_some_and(|read| read != "0"), "{printed}");
}

/// Runs these seeds with members twice, and demands that each of the counted events took place.
fn repeats_with_members(replicas: &str, seeds: &str, counts: &[&str]) {
    let run = || {
        let (good, printed) = simulate(&["--members", "--replicas", replicas, "--seeds", seeds]);
        assert!(good, "{printed}");
        for name in counts {
            assert!(figure(&printed, name) > 0, "{name} {printed}");
        }
        let hash = printed.rsplit_once("hash=").expect("a hash");
        hash.1.to_owned()
    };
    assert_eq!(run(), run());
}

#[test]
fn voters_change_during_faults() {
    let counts = ["voter_changes=", "wipes=", "removals=", "pending_ended="];
    repeats_with_members("3", "4", &counts);
}

fn pass_with_members(seeds: &[&str]) {
    for seed in seeds {
        let (good, printed) = simulate(&["--members", "--from", seed, "--seeds", "1"]);
        assert!(good, "{printed}");
    }
}

#[test]
fn one_of_two_voters_loses_power_while_a_third_is_added() {
    pass_with_members(&["331", "582"]);
}

#[test]
fn the_old_master_of_an_interrupted_swap_does_not_serve_beside_the_new_one() {
    pass_with_members(&["608", "1220"]);
}

#[test]
fn a_quarantined_voter_lacks_the_membership_in_which_its_vote_is_needed() {
    pass_with_members(&["3795", "3860", "3985"]);
}

#[test]
fn a_leader_that_finishes_its_own_removal_hands_over() {
    pass_with_members(&["4167", "4285"]);
}

#[test]
fn entries_that_a_master_has_lost_reach_its_frozen_slave_late() {
    pass_with_members(&["650"]);
}

#[test]
fn pairs_lose_their_masters() {
    repeats_with_members("2", "8", &["promotions=", "lost_tails=", "swaps="]);
}

#[test]
fn two_replicas_and_a_witness_go_on_with_either_replica() {
    let (good, printed) = simulate(&["--members", "--witness", "--seeds", "12"]);
    assert!(good, "{printed}");
    for name in ["single_copies=", "witness_wipes=", "wipes=", "removals="] {
        assert!(figure(&printed, name) > 0, "{name} {printed}");
    }
}

#[test]
fn a_standby_gets_the_log_and_no_vote() {
    let (good, printed) = simulate(&["--members", "--standby", "--seeds", "12"]);
    assert!(good, "{printed}");
    for name in ["standby_link_faults=", "voter_changes=", "wipes="] {
        assert!(figure(&printed, name) > 0, "{name} {printed}");
    }
}

#[cfg(feature = "sabotage")]
#[test]
fn a_standby_that_gets_a_vote_is_noticed() {
    let name = Sabotage::StandbyGetsVote.name();
    let args = ["--members", "--standby", "--seeds", "100", "--first"];
    let (noticed, printed) = simulate(&[&args[..], &["--sabotage", name]].concat());
    assert!(noticed && printed.contains("is a voter, as"), "{printed}");
}

#[test]
fn the_model_of_the_witness_holds_and_its_weaker_forms_do_not() {
    let mut program = Command::new(env!("CARGO_BIN_EXE_raftmq-jepsen"));
    let output = program.args(["witness-model", "--quick"]).output();
    let output = output.expect("runs");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{printed}");
    assert!(figure(&printed, "states=") > 100_000, "{printed}");
}

#[cfg(feature = "sabotage")]
const WITH_WITNESS: [Sabotage; 2] = [Sabotage::SkipWitnessRecord, Sabotage::VoteForStaleReplica];

#[cfg(feature = "sabotage")]
#[test]
fn a_weaker_witness_is_noticed() {
    for name in WITH_WITNESS.map(Sabotage::name) {
        let args = ["--members", "--witness", "--seeds", "100", "--first"];
        let (noticed, printed) = simulate(&[&args[..], &["--sabotage", name]].concat());
        assert!(noticed && printed.contains("FAILED"), "{name}: {printed}");
    }
}

/// The controls that need members: the replicas of their set, and what their checker says.
#[cfg(feature = "sabotage")]
const WITH_MEMBERS: [(Sabotage, &str, &str); 6] = [
    (Sabotage::ReuseNodeId, "3", "is used twice, now for"),
    (Sabotage::ReadmitRemoved, "3", "a removal is undone"),
    (Sabotage::KeepWipedVoter, "3", "ms: the members are"),
    (Sabotage::SkipOffsetJump, "2", "an offset is used twice"),
    (Sabotage::ForgetAncestor, "2", "knows the ancestors"),
    (Sabotage::KeepDoneTimer, "2", "has pending"),
];

#[cfg(feature = "sabotage")]
#[test]
fn each_checker_of_members_catches_its_control() {
    for (sabotage, replicas, says) in WITH_MEMBERS {
        let name = sabotage.name();
        let layout = ["--members", "--replicas", replicas];
        let args = ["--seeds", "100", "--first", "--sabotage", name];
        let (noticed, printed) = simulate(&[&layout[..], &args].concat());
        assert!(noticed && printed.contains(says), "{name}: {printed}");
    }
}

#[cfg(feature = "sabotage")]
#[test]
fn every_promise_that_is_broken_on_purpose_is_noticed() {
    // Simulated clients create no topic that could make apply fail: the command `enemy` does. Simulated processes do not
    // start their sets again: `smoke` has real ones. They have no broker that revives popped messages or drops repeats. The store's own tests
    // notice a start that trusts the page cache; these seeds do not.
    let elsewhere = [
        Sabotage::FragileApply,
        Sabotage::EndTogether,
        Sabotage::ReviveAndKeep,
        Sabotage::TrustPageCache,
        Sabotage::TrustHash,
        Sabotage::ConstantHash,
    ];
    let needs_members = WITH_MEMBERS.map(|(sabotage, ..)| sabotage);
    let needs_standby = [Sabotage::StandbyGetsVote];
    let others = [
        &elsewhere[..],
        &needs_members,
        &WITH_WITNESS,
        &needs_standby,
    ]
    .concat();
    let here = |one: &Sabotage| !others.contains(one);
    for sabotage in Sabotage::ALL.into_iter().filter(here) {
        let name = sabotage.name();
        let bucket = format!("--bucket={}", sabotage == Sabotage::TrimBeforeUpload);
        let args = ["--seeds", "100", "--first", &bucket, "--sabotage", name];
        let (noticed, printed) = simulate(&args);
        assert!(noticed, "{name}: {printed}");
        assert!(printed.contains("FAILED"), "{name}: {printed}");
    }
}
