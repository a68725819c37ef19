//! Header fields of remoting requests that a replica or the console passes on for somebody else. They count on
//! connections that have proved to be a replica's, or that come from this process.

use raftmq_remoting::command::RemotingCommand;

/// Marks a request that a replica forwards to its leader. Always 1. Such a request is never forwarded again in that set.
pub const COUNT: &str = "__RAFTMQ_HOP";
/// The term in which the forwarding replica knew its leader.
pub const TERM: &str = "__RAFTMQ_TERM";
/// Time left until the request's deadline, ms.
pub const LEFT_MS: &str = "__RAFTMQ_LEFT_MS";
/// The deadline of an administrative change or an offset commit in the set's agreed time, ms since 1970. Unlike [`LEFT_MS`] it also
/// counts the time on the way.
pub const UNTIL_MS: &str = "__RAFTMQ_UNTIL_MS";
/// The client's address, which is stored with a message as its born host. Without [`COUNT`] the request comes from the
/// console, and is served like a client's.
pub const CLIENT: &str = "__RAFTMQ_CLIENT";
/// The user whom the forwarding replica has authenticated.
pub const USER: &str = "__RAFTMQ_USER";
/// The home set of a send was chosen already. The value is its name, or [`ASKED_SET`].
pub const HOME: &str = "__RAFTMQ_HOME";
/// The value of [`HOME`] when the client has asked the home set itself.
pub const ASKED_SET: &str = "*";
/// In a request for a client, to the replica that holds its connection: that replica's id of the connection.
pub const CONNECTION: &str = "__RAFTMQ_CONNECTION";
/// In an answer: nothing was stored, so the request may start again.
pub const REFUSED: &str = "__RAFTMQ_REFUSED";

/// The fields that a replica adds to a request that it forwards.
pub const FIELDS: [&str; 6] = [COUNT, TERM, LEFT_MS, CLIENT, USER, HOME];
/// Room for the names of [`FIELDS`] and their usual values, bytes.
pub const USUAL_BYTES: usize = 192;

/// A request as the client sent it.
pub fn without(cmd: &RemotingCommand) -> RemotingCommand {
    let mut cmd = cmd.clone();
    for name in FIELDS.into_iter().chain([UNTIL_MS]) {
        cmd.ext.remove(name);
    }
    cmd
}
