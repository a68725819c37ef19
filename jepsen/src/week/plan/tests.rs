use super::setup::{Feature, Layout};
use super::*;

fn plans() -> impl Iterator<Item = Plan> {
    (1..=200).map(|seed| Plan::new(seed, &[]).unwrap())
}

fn parse(layout: Layout, steps: &str) -> Result<Plan, String> {
    let chosen: Vec<ChosenStep> = steps.split(',').map(str::parse).collect::<Result<_, _>>()?;
    let setup = Setup {
        layout,
        ..Setup::default()
    };
    Plan::with(1, Some(setup), &chosen).map_err(|error| error.to_string())
}

#[test]
fn two_hundred_seeds_have_every_step_and_feature_and_repeat() {
    assert!(plans().eq(plans()));
    for step in Step::value_variants() {
        let setup = step.layout().map(|layout| Setup {
            layout,
            ..Setup::default()
        });
        let mut plans = (1..=200).map(|seed| Plan::with(seed, setup.clone(), &[]).unwrap());
        let is_drawn = plans.any(|plan| plan.count(&[*step]) > 0);
        assert_eq!(is_drawn, *step != Step::IgnoreStatements, "{step}");
    }
    for feature in Feature::value_variants() {
        let is_drawn = plans().any(|plan| plan.setup.has(*feature));
        assert_eq!(
            is_drawn,
            !matches!(feature, Feature::Tls | Feature::RoundTrip),
            "{feature:?}"
        );
    }
}

#[test]
fn a_printed_plan_can_be_chosen_again() {
    for plan in plans() {
        let steps = plan.step_list();
        let chosen = Vec::from_iter(steps.split(',').map(|step| step.parse().unwrap()));
        let again = Plan::with(plan.seed, Some(plan.setup.clone()), &chosen);
        assert_eq!(again.unwrap(), plan);
    }
}

#[test]
fn the_fourth_machine_is_hit_only_after_it_has_joined() {
    assert!(parse(Layout::Three, "kill@3").is_err());
    assert!(parse(Layout::Three, "move-sets@0,kill@3").is_ok());
}

#[test]
fn the_steps_of_the_first_release_are_possible_in_any_order() {
    let mut steps = Step::value_variants()[..14].to_vec();
    for seed in 0..200 {
        Random::new(seed).shuffle(&mut steps);
        let plan = Plan::new(seed, &steps).unwrap();
        assert!(plan.steps.iter().map(|one| &one.step).eq(&steps));
        assert_eq!(plan.setup, Setup::default());
    }
}

#[test]
fn no_plan_destroys_the_last_copy_without_a_recovery() {
    for (layout, steps) in [
        (Layout::Single, "wipe@0"),
        (Layout::Pair, "wipe@0"),
        (Layout::Pair, "swap@1,wipe@1"),
        (Layout::Pair, "swap@1+wipe@1"),
        (Layout::Pair, "short-disk@0,wipe@1"),
        (Layout::Three, "short-disk@0,short-disk@1"),
        (Layout::Three, "down@0,wipe@1,wipe@2"),
        (Layout::Three, "down@0,wipe@1,power@2"),
        (Layout::Three, "recover-alone@1,wipe@1"),
        (Layout::Three, "backup@0,add-set@0,restore@0"),
        (Layout::Witness, "down@0,wipe-witness@0"),
        (
            Layout::Witness,
            "add-bucket@0,damage-backup@0,restore-until@0",
        ),
        (Layout::Standby, "recover-alone@0,lose-site@0"),
    ] {
        let last = steps.split(',').count();
        let why = format!("step {last} of --steps is not possible in this state");
        assert_eq!(parse(layout, steps), Err(why), "{steps}");
    }
}

#[test]
fn a_malformed_step_is_named() {
    let error = |steps| parse(Layout::Three, steps).unwrap_err();
    assert_eq!(error("kill@x"), "kill@x is not STEP@MACHINE");
    assert_eq!(error("drain@0+kill"), "kill is not STEP@MACHINE");
    assert!(error("kil").starts_with("kil is none of kill,kill-all,"));
}

#[test]
fn clients_must_go_on_only_during_tolerable_faults() {
    for (layout, steps, sync_and_async) in [
        (Layout::Three, "cut@0", [true, true]),
        (Layout::Three, "cut@0,wipe@1", [false, false]),
        (Layout::Three, "add-bucket@0,bucket-full@0", [true, true]),
        (Layout::Three, "add-bucket@0,bucket-down@0", [false, false]),
        (Layout::Pair, "short-disk@0", [true, true]),
        (Layout::Pair, "down@1", [false, true]),
        (Layout::Pair, "down@0", [false, false]),
    ] {
        let plan = parse(layout, steps).unwrap();
        let mut model = Model::new(&plan.setup);
        plan.steps.iter().for_each(|step| model.apply(step));
        let serves = [false, true].map(|is_async| model.must_serve(is_async));
        assert_eq!(serves, sync_and_async, "{steps}");
    }
}
