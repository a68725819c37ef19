use super::*;

/// The voter `n<id>` with a whole log up to this entry.
fn voter(id: u64, index: u64) -> LogCopy {
    LogCopy {
        state: CopyState::Answers,
        end: Some(LogEnd { term: 1, index }),
        needed_from: Some(0),
        ..silent(id)
    }
}

fn silent(id: u64) -> LogCopy {
    LogCopy {
        name: format!("n{id}"),
        node_id: id,
        broker_id: Some(id),
        voter: true,
        ..LogCopy::default()
    }
}

fn slave(id: u64, index: u64) -> LogCopy {
    changed(voter(id, index), |c| (c.voter, c.slave) = (false, true))
}

fn changed(mut copy: LogCopy, change: impl FnOnce(&mut LogCopy)) -> LogCopy {
    change(&mut copy);
    copy
}

fn survey<const N: usize>(own: LogCopy, others: [LogCopy; N]) -> Survey {
    Survey {
        set: "s".to_owned(),
        own,
        others: others.into(),
        ..Survey::default()
    }
}

#[test]
fn a_set_that_can_serve_is_never_replaced() {
    let follower = changed(slave(3, 5), |c| c.leader_id = 1);
    let leader = changed(voter(2, 5), |c| c.serves = true);
    for (lives, why) in [
        (survey(slave(2, 5), [voter(1, 5)]), "the master answers"),
        (survey(slave(2, 5), [silent(1), follower]), "hears a leader"),
        (survey(voter(1, 5), [leader, silent(3)]), "n2 leads"),
        (survey(voter(1, 5), [voter(2, 4), silent(3)]), "a majority"),
    ] {
        let refusal = lives.refusal(Step::RecoverAlone, true).unwrap();
        assert!(refusal.contains(why), "{refusal}");
    }
}

fn with_witness(own: LogCopy, other: LogCopy, listed: &[u64], has_leader: bool) -> Survey {
    Survey {
        witness: Some(WitnessRecord {
            place: "c".to_owned(),
            responds: !listed.is_empty(),
            why: String::new(),
            has_leader,
            sync_state_set: listed.to_vec(),
        }),
        ..survey(own, [other])
    }
}

#[test]
fn a_leader_that_only_the_witness_hears_is_never_replaced() {
    let cut_off = with_witness(voter(2, 5), silent(1), &[1], true);
    let refusal = cut_off.refusal(Step::RecoverAlone, true).unwrap();
    assert!(refusal.contains("the witness hears a leader"), "{refusal}");
    assert!(cut_off.leader_may_be_gone());
}

#[test]
fn a_replica_that_the_witness_does_not_list_goes_on_only_with_a_stated_loss() {
    let wiped = changed(silent(1), |c| c.state = CopyState::Empty);
    for other in [silent(1), wiped] {
        let stale = with_witness(voter(2, 5), other, &[1], false);
        let refusal = stale.refusal(Step::RecoverAlone, false).unwrap();
        assert!(refusal.contains("n1 has acknowledged alone"), "{refusal}");
        assert_eq!(stale.refusal(Step::RecoverAlone, true), None);
        assert!(stale.next_step().contains("--accept-data-loss"));
    }
    let listed = with_witness(voter(2, 5), silent(1), &[1, 2], false);
    assert_eq!(listed.refusal(Step::RecoverAlone, false), None);
    assert!(listed.next_step().contains("enough voters"));
    let unknown = with_witness(voter(2, 5), silent(1), &[], false);
    let refusal = unknown.refusal(Step::RecoverAlone, false).unwrap();
    assert!(refusal.contains("only the witness at c knows"), "{refusal}");
    let next = unknown.next_step();
    assert!(next.starts_with("start n1, or the witness at c"), "{next}");
}

#[test]
fn going_back_to_a_replaced_set_needs_the_flag_and_nothing_else() {
    let mut replaced = survey(voter(1, 5), [slave(2, 4)]);
    replaced.note_successor("there");
    let refusal = replaced.refusal(Step::RecoverAlone, false).unwrap();
    assert!(refusal.contains("a newer set at there"), "{refusal}");
    assert_eq!(replaced.refusal(Step::RecoverAlone, true), None);
}

#[test]
fn the_best_of_a_minority_goes_on_and_a_later_term_beats_a_longer_log() {
    let minority = |other| survey(voter(1, 9), [other, silent(3), silent(4), silent(5)]);
    // A leader without its majority still names itself.
    let cut_off = changed(voter(2, 9), |c| c.leader_id = 2);
    assert_eq!(minority(cut_off).refusal(Step::RecoverAlone, false), None);
    let later = minority(changed(voter(2, 0), |c| {
        c.end = Some(LogEnd { term: 2, index: 7 });
    }));
    let refusal = later.refusal(Step::RecoverAlone, false).unwrap();
    assert!(refusal.contains("stop n2 and run"), "{refusal}");
    assert_eq!(later.refusal(Step::RecoverAlone, true), None);
}

#[test]
fn a_beginning_is_missing_only_until_any_copy_knows_that_it_has_expired() {
    let short = changed(slave(2, 5), |c| c.start = 4096);
    let whole = survey(short.clone(), [silent(1), slave(3, 5)]);
    let refusal = whole.refusal(Step::Promote, false).unwrap();
    assert!(refusal.contains("4 KiB") && refusal.contains("-b 3`"));
    let trimmed = changed(slave(3, 5), |c| c.needed_from = Some(4096));
    let expired = survey(short, [silent(1), trimmed]);
    assert_eq!(expired.refusal(Step::Promote, false), None);
}

#[test]
fn a_lease_without_a_majority_may_be_about_to_end() {
    let leader = || changed(voter(1, 5), |c| c.serves = true);
    assert!(survey(leader(), [silent(2), silent(3)]).leader_may_be_gone());
    assert!(!survey(leader(), [voter(2, 5), silent(3)]).leader_may_be_gone());
}

#[test]
fn only_a_tool_can_lack_the_secret() {
    let listens = changed(silent(1), |c| c.state = CopyState::Unreadable);
    let pair = survey(slave(2, 5), [listens]);
    assert_eq!(pair.refusal(Step::Promote, false), None);
    let refusal = pair.refusal(Step::RecoverAlone, false).unwrap();
    assert!(refusal.contains("--peer-secret-file"), "{refusal}");
}

#[test]
fn each_state_has_one_next_step() {
    let empty = changed(silent(1), |c| c.state = CopyState::Empty);
    let doubt = |id| changed(voter(id, 5), |c| c.in_doubt = true);
    let backup = changed(LogCopy::backup("file:///b"), |c| {
        (c.state, c.end) = (CopyState::Answers, voter(0, 6).end);
    });
    let otherwise = "Only if that is impossible for good,";
    for (survey, step) in [
        (
            survey(slave(2, 5), [empty, slave(3, 6)]),
            "run `mqadmin electMaster --brokerName s -b 3`".to_owned(),
        ),
        (
            survey(voter(1, 5), [silent(2), silent(3)]),
            format!("start n2 or n3. {otherwise} stop n1 and run `mqstore recover-alone"),
        ),
        (
            survey(slave(2, 5), [silent(1), backup]),
            format!("start n1. {otherwise} stop the brokers of s"),
        ),
        (
            survey(voter(1, 5), [doubt(2), silent(3)]),
            format!("start n3. {otherwise} restart n2 once with `mqbroker --accept-data-loss`"),
        ),
        (survey(doubt(1), [doubt(2), doubt(3)]), "wait".to_owned()),
        (
            survey(voter(1, 5), [voter(2, 5), silent(3)]),
            "enough voters answer".to_owned(),
        ),
    ] {
        let next = survey.next_step();
        assert!(next.starts_with(&step), "{next}");
    }
}

#[test]
fn a_survey_of_a_newer_program_is_read() {
    let text =
        br#"{"own":{"state":"answers","end":{"index":3}},"others":[{"state":"unheard of"}]}"#;
    let read: Survey = crate::json::from_slice(text).unwrap();
    assert_eq!(read.own.end, Some(LogEnd { term: 0, index: 3 }));
    assert_eq!(read.others[0].state, CopyState::Silent);
}

#[test]
fn times_are_written_in_utc() {
    assert_eq!(text::time(1_769_828_400_123), "2026-01-31T03:00:00.123Z");
    assert_eq!(text::time(1_709_251_199_000), "2024-02-29T23:59:59.000Z");
}

#[test]
fn a_standby_is_promoted_without_consent_to_a_loss_unless_it_is_known_to_lack_messages() {
    let refusal = |change: fn(&mut LogCopy)| {
        let standby = changed(voter(4, 10), |copy| {
            (copy.voter, copy.standby) = (false, true)
        });
        let survey = Survey {
            own: changed(standby, change),
            others: vec![silent(1), silent(2)],
            witness: Some(WitnessRecord {
                responds: true,
                sync_state_set: vec![1, 2],
                ..WitnessRecord::default()
            }),
            ..Survey::default()
        };
        assert!(survey.next_step().contains("mqadmin promoteStandby"));
        assert_eq!(survey.refusal(Step::Promote, true), None);
        survey.refusal(Step::Promote, false).unwrap_or_default()
    };
    assert_eq!(refusal(|_| {}), "");
    assert!(refusal(|copy| copy.was_far_behind = true).contains("still catching up"));
    let without_bucket = refusal(|copy| copy.bucket_problem = "has no tieredStoreUrl".to_owned());
    assert!(without_bucket.contains("only in the bucket"));
    let own = changed(voter(4, 10), |copy| {
        copy.cannot_restart = "no URL".to_owned()
    });
    let survey = Survey {
        own,
        ..Survey::default()
    };
    assert!(
        survey
            .refusal(Step::Promote, true)
            .unwrap()
            .ends_with("no URL")
    );
}

#[test]
fn a_replica_and_the_witness_that_lists_it_are_not_replaced() {
    let refusal = |listed| {
        let standby = changed(voter(4, 10), |copy| {
            (copy.voter, copy.standby) = (false, true)
        });
        let witness = Some(WitnessRecord {
            responds: true,
            sync_state_set: vec![listed],
            ..WitnessRecord::default()
        });
        Survey {
            witness,
            ..survey(standby, [voter(1, 10), silent(2)])
        }
        .refusal(Step::Promote, true)
    };
    assert!(refusal(1).unwrap().contains("a majority"));
    assert_eq!(refusal(2), None);
}
