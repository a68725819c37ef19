//! Runs a program at a pseudo-terminal. The tests of `mqstore` use this file, too.

use std::fs::File;
use std::io::Read;
use std::os::fd::OwnedFd;
use std::process::Command;

use rustix::io::Errno;
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};

/// Returns the user's side of a new terminal, and the program's side.
pub fn open_terminal() -> (File, OwnedFd) {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let screen = openpt(flags).unwrap();
    unlockpt(&screen).unwrap();
    let terminal = ioctl_tiocgptpeer(&screen, flags).unwrap();
    (screen.into(), terminal)
}

/// Everything that the program writes to stdout and stderr, with `\n` for the terminal's `\r\n`.
pub fn at_terminal(mut command: Command) -> String {
    let (mut screen, terminal) = open_terminal();
    command.stdout(terminal.try_clone().unwrap());
    let mut child = command.stderr(terminal).spawn().unwrap();
    // The output ends only when nobody has the terminal open any more. Linux reports that as EIO.
    drop(command);
    let mut written = Vec::new();
    if let Err(error) = screen.read_to_end(&mut written) {
        assert_eq!(Errno::from_io_error(&error), Some(Errno::IO));
    }
    child.wait().unwrap();
    String::from_utf8(written).unwrap().replace("\r\n", "\n")
}
