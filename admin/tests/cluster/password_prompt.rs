//! Passwords that are typed at a terminal.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command};

use rustix::process::Signal;
use rustix::termios::{LocalModes, tcgetattr};

use crate::pseudo_terminal::open_terminal;

/// Starts `createUser` with a controlling terminal of its own. It asks for the password before it connects.
fn create_user(terminal: OwnedFd) -> Child {
    Command::new("setsid")
        .args(["--ctty", env!("CARGO_BIN_EXE_mqadmin")])
        .args("createUser -n 127.0.0.1:1 -c DefaultCluster -u shop".split(' '))
        .stdin(terminal.try_clone().unwrap())
        .stdout(terminal.try_clone().unwrap())
        .stderr(terminal)
        .spawn()
        .unwrap()
}

/// Waits for `end`, and returns what the screen has shown up to it.
fn read_through(screen: &mut File, end: &str) -> String {
    let mut shown = Vec::new();
    while !shown.ends_with(end.as_bytes()) {
        let mut byte = [0];
        screen.read_exact(&mut byte).unwrap();
        shown.extend(byte);
    }
    String::from_utf8(shown).unwrap()
}

fn modes(screen: &File) -> String {
    format!("{:?}", tcgetattr(screen).unwrap())
}

#[test]
fn ctrl_c_at_a_password_prompt_restores_the_terminal() {
    let (mut screen, terminal) = open_terminal();
    let before = modes(&screen);
    let mut mqadmin = create_user(terminal);
    read_through(&mut screen, "New password of shop: ");
    let at_prompt = tcgetattr(&screen).unwrap().local_modes;
    assert!(!at_prompt.contains(LocalModes::ECHO), "{at_prompt:?}");
    screen.write_all(b"sec\x03").unwrap();
    let status = mqadmin.wait().unwrap();
    assert_eq!(status.signal(), Some(Signal::INT.as_raw()), "{status}");
    assert_eq!(modes(&screen), before);
}

#[test]
fn a_new_password_is_typed_twice_and_not_shown() {
    let (mut screen, terminal) = open_terminal();
    let before = modes(&screen);
    let mut mqadmin = create_user(terminal);
    read_through(&mut screen, "New password of shop: ");
    screen.write_all(b"secret-1\n").unwrap();
    assert_eq!(read_through(&mut screen, ": "), "\r\nAgain: ");
    screen.write_all(b"secret-2\n").unwrap();
    assert_eq!(mqadmin.wait().unwrap().code(), Some(1));
    assert_eq!(
        read_through(&mut screen, "differ"),
        "\r\nmqadmin: the passwords differ"
    );
    assert_eq!(modes(&screen), before);
}
