//! The lines of RocketMQ's guides, typed into the layout of the archive. The lines are in `packaging/test-guides`.

use std::path::Path;
use std::process::Command;

fn follow(part: &str) {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/test-guides");
    let programs = Path::new(env!("CARGO_BIN_EXE_mqadmin")).parent().unwrap();
    let status = Command::new(script).arg(programs).arg(part).status();
    assert!(status.unwrap().success());
}

#[test]
fn the_launcher_finds_its_program() {
    follow("launcher");
}

#[test]
fn the_quick_start_for_automatic_fail_over() {
    follow("controller_quick_start");
}

#[test]
fn the_quick_start_of_version_5() {
    follow("quick_start_5");
}

#[test]
fn the_quick_start_of_version_4_with_a_proxy() {
    follow("quick_start_4");
}

#[test]
fn two_masters_and_two_slaves_with_prepared_folders() {
    follow("masters_and_slaves");
}

#[test]
fn a_broker_in_a_container() {
    follow("container");
}

#[test]
fn mqadmin_in_a_script() {
    follow("admin_script");
}

#[test]
fn restarts_by_mqrestart_and_by_the_units() {
    follow("restarts");
}
