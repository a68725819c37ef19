//! Messages: send some, find some, follow new ones, and see which groups have consumed them.

mod charset;
mod client_trace;
mod consume;
mod detail;
mod direct;
pub mod find;
mod line;
mod print;
mod print_by_queue;
mod query_by_id;
mod query_by_key;
mod query_by_offset;
mod query_by_unique_key;
mod quick_start;
mod read;
mod resend;
mod send;
mod send_times;
mod tail;
mod times_of_sets;
mod track;

use raftmq_client::Admin;

#[derive(clap::Subcommand)]
#[command(rename_all = "camelCase")]
pub enum Command {
    /// Sends a message
    SendMessage(send::Args),
    /// Sends messages again; reads the output of `mqstore dump --bodies base64` from standard input
    ResendMessages(resend::Args),
    /// Shows messages by message ID, and which groups have consumed them
    QueryMsgById(query_by_id::Args),
    /// Lists the messages with a key
    QueryMsgByKey(query_by_key::Args),
    /// Shows a message by its unique key, and which groups have consumed it
    QueryMsgByUniqueKey(query_by_unique_key::Args),
    /// Shows the message at an offset of a queue, and which groups have consumed it
    QueryMsgByOffset(query_by_offset::Args),
    /// Shows the trace that clients have reported for a message; `trace` works without client traces
    QueryMsgTraceById(client_trace::Args),
    /// Prints the new messages of a topic, as they are stored
    Tail(tail::Args),
    /// Prints the messages of a topic
    PrintMsg(print::Args),
    /// Prints the messages of a queue, or counts them by tag
    PrintMsgByQueue(print_by_queue::Args),
    /// Prints the oldest messages of a topic or queue; no offset changes
    ConsumeMessage(consume::Args),
    /// Sends messages to the queues of a topic in turn, and shows how long each takes
    #[command(name = "checkMsgSendRT")]
    CheckMsgSendRt(send_times::TopicArgs),
    /// Sends messages to a broker set, and shows how long each takes
    SendMsgStatus(send_times::SetArgs),
    /// Sends messages to each broker set repeatedly, and shows how long they take
    #[command(name = "clusterRT")]
    ClusterRt(times_of_sets::Args),
    /// The producer of RocketMQ's quick start, for tools.sh
    #[command(hide = true)]
    QuickStartProducer,
    /// The consumer of RocketMQ's quick start, for tools.sh
    #[command(hide = true)]
    QuickStartConsumer,
}

/// # Errors
/// As the command's.
pub async fn run(admin: &Admin, command: &Command) -> anyhow::Result<()> {
    match command {
        Command::SendMessage(args) => send::run(admin, args).await,
        Command::ResendMessages(args) => resend::run(admin, args).await,
        Command::QueryMsgById(args) => query_by_id::run(admin, args).await,
        Command::QueryMsgByKey(args) => query_by_key::run(admin, args).await,
        Command::QueryMsgByUniqueKey(args) => query_by_unique_key::run(admin, args).await,
        Command::QueryMsgByOffset(args) => query_by_offset::run(admin, args).await,
        Command::QueryMsgTraceById(args) => client_trace::run(admin, args).await,
        Command::Tail(args) => tail::run(admin, args).await,
        Command::PrintMsg(args) => print::run(admin, args).await,
        Command::PrintMsgByQueue(args) => print_by_queue::run(admin, args).await,
        Command::ConsumeMessage(args) => consume::run(admin, args).await,
        Command::CheckMsgSendRt(args) => send_times::of_topic(admin, args).await,
        Command::SendMsgStatus(args) => send_times::of_set(admin, args).await,
        Command::ClusterRt(args) => times_of_sets::run(admin, args).await,
        Command::QuickStartProducer => quick_start::produce(admin).await,
        Command::QuickStartConsumer => quick_start::consume(admin).await,
    }
}
