//! A remoting client, with the requests that many tests make.

use std::panic::Location;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;

use raftmq_remoting::body::{KVTable, TopicRouteData};
use raftmq_remoting::codes::{request, response};
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::handler::{Handler, Request};
use raftmq_remoting::header::SendMessageResponseHeader;
use raftmq_remoting::signature::Credentials;
use raftmq_remoting::stream::Connector;
use raftmq_remoting::tls::ClientTls;
use raftmq_remoting::{ClientOptions, RemotingClient};
use tokio::sync::mpsc;

use super::{
    Pull, ResponseExt, Send, TIMEOUT, command, creation, eventually, header, offset_commit, remark,
};

/// The response to a request that must succeed.
pub type Success<'a> = Pin<Box<dyn Future<Output = RemotingCommand> + std::marker::Send + 'a>>;

/// Hands what the broker pushes to the test.
struct Pushes(mpsc::UnboundedSender<RemotingCommand>);

impl Handler for Pushes {
    fn handle(&self, request: Request) {
        let _ = self.0.send(request.cmd.clone());
    }
}

/// One client with its own connection.
pub struct Client {
    remoting: RemotingClient,
    addr: String,
    pub pushes: mpsc::UnboundedReceiver<RemotingCommand>,
}

impl Client {
    pub fn new(addr: &str) -> Self {
        Self::with(addr, ClientOptions::default())
    }

    pub fn as_user(addr: &str, name: &str, password: &str) -> Self {
        let options = ClientOptions {
            credentials: Some(Credentials::new(name, password)),
            ..ClientOptions::default()
        };
        Self::with(addr, options)
    }

    /// Over TLS, with the certificate and key of these files.
    pub fn certified(addr: &str, certificate: &Path, key: &Path) -> Self {
        let tls = ClientTls::new(None, Some((certificate, key))).expect("files");
        Self::through(addr, tls.connector())
    }

    pub fn through(addr: &str, connector: Connector) -> Self {
        let (tx, pushes) = mpsc::unbounded_channel();
        let pushed = Some(Arc::new(Pushes(tx)) as _);
        let remoting = RemotingClient::through(ClientOptions::default(), pushed, connector);
        Self {
            remoting,
            addr: addr.to_owned(),
            pushes,
        }
    }

    fn with(addr: &str, options: ClientOptions) -> Self {
        let (tx, pushes) = mpsc::unbounded_channel();
        let remoting = RemotingClient::new(options, Some(Arc::new(Pushes(tx))));
        Self {
            remoting,
            addr: addr.to_owned(),
            pushes,
        }
    }

    pub async fn invoke(&self, command: impl Into<RemotingCommand>) -> RemotingCommand {
        self.remoting
            .invoke(&self.addr, command.into(), TIMEOUT)
            .await
            .expect("an answer")
    }

    /// The answer, if one comes.
    pub async fn try_invoke(&self, command: impl Into<RemotingCommand>) -> Option<RemotingCommand> {
        let answer = self
            .remoting
            .invoke(&self.addr, command.into(), TIMEOUT)
            .await;
        answer.ok()
    }

    /// Whether the broker answers.
    pub async fn reaches(&self) -> bool {
        let asked = RemotingCommand::request(request::GET_BROKER_CONFIG);
        self.try_invoke(asked).await.is_some()
    }

    pub async fn oneway(&self, command: impl Into<RemotingCommand>) {
        self.remoting
            .oneway(&self.addr, command.into())
            .await
            .expect("sent");
    }

    pub async fn channel(&self) -> raftmq_remoting::Channel {
        self.remoting
            .channel(&self.addr)
            .await
            .expect("a connection")
    }

    pub async fn ask(&self, code: i32, ext: &[(&str, &str)]) -> RemotingCommand {
        self.invoke(command(code, ext)).await
    }

    pub async fn ask_with(
        &self,
        code: i32,
        ext: &[(&str, &str)],
        body: impl Into<Vec<u8>>,
    ) -> RemotingCommand {
        self.invoke(command(code, ext).with_body(body.into())).await
    }

    /// As [`Self::invoke`], and asserts success. A failure names the line of the test, which an `async fn` could not.
    #[track_caller]
    pub fn invoke_ok(&self, command: impl Into<RemotingCommand>) -> Success<'_> {
        let (command, caller) = (command.into(), Location::caller());
        Box::pin(async move {
            let answer = self.invoke(command).await;
            assert_eq!(
                answer.code,
                response::SUCCESS,
                "{caller}: {}",
                remark(&answer)
            );
            answer
        })
    }

    #[track_caller]
    pub fn ask_ok(&self, code: i32, ext: &[(&str, &str)]) -> Success<'_> {
        self.invoke_ok(command(code, ext))
    }

    #[track_caller]
    pub fn ask_with_ok(
        &self,
        code: i32,
        ext: &[(&str, &str)],
        body: impl Into<Vec<u8>>,
    ) -> Success<'_> {
        self.invoke_ok(command(code, ext).with_body(body.into()))
    }

    /// Sends to queue 0 of a topic that is created when it is missing.
    #[track_caller]
    pub fn send(&self, topic: &str, body: &str) -> Success<'_> {
        self.invoke_ok(Send::to(topic).body(body))
    }

    /// Sends a message, and returns where it is stored.
    pub async fn store(&self, send: impl Into<RemotingCommand>) -> SendMessageResponseHeader {
        header(&self.invoke_ok(send).await)
    }

    /// Creates or changes a topic; see [`creation`].
    #[track_caller]
    pub fn put_topic(&self, topic: &str, changes: &[(&str, &str)]) -> Success<'_> {
        self.ask_ok(request::UPDATE_AND_CREATE_TOPIC, &creation(topic, changes))
    }

    /// Creates a topic or changes its attributes. The broker may refuse.
    pub async fn try_put_topic(&self, topic: &str, attributes: &str) -> RemotingCommand {
        let fields = creation(topic, &[("attributes", attributes)]);
        self.ask(request::UPDATE_AND_CREATE_TOPIC, &fields).await
    }

    #[track_caller]
    pub fn delete_topic(&self, topic: &str) -> Success<'_> {
        self.ask_ok(request::DELETE_TOPIC_IN_BROKER, &[("topic", topic)])
    }

    #[track_caller]
    pub fn create_group(&self, group: &str) -> Success<'_> {
        let body = format!(r#"{{"groupName":"{group}"}}"#);
        self.ask_with_ok(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP, &[], body)
    }

    /// Commits a group's offset in queue 0.
    #[track_caller]
    pub fn commit(&self, group: &str, topic: &str, offset: impl ToString) -> Success<'_> {
        self.invoke_ok(offset_commit(group, topic, offset))
    }

    /// Changes settings of the running broker. They are `key=value` lines.
    #[track_caller]
    pub fn configure(&self, settings: impl Into<Vec<u8>>) -> Success<'_> {
        self.ask_with_ok(request::UPDATE_BROKER_CONFIG, &[], settings)
    }

    pub async fn runtime_info(&self) -> KVTable {
        self.ask(request::GET_BROKER_RUNTIME_INFO, &[]).await.json()
    }

    /// The route of a topic, from a name server or a broker.
    pub async fn route(&self, topic: &str) -> Option<TopicRouteData> {
        let fields = [("topic", topic)];
        let answer = self.ask(request::GET_ROUTEINFO_BY_TOPIC, &fields).await;
        (answer.code == response::SUCCESS).then(|| answer.json())
    }

    /// Pulls from queue 0.
    pub async fn pull(&self, topic: &str, offset: i64) -> RemotingCommand {
        self.invoke(Pull::of(topic).offset(offset)).await
    }

    /// The bodies that queue 0 has now.
    pub async fn stored_bodies(&self, topic: &str) -> Vec<String> {
        self.pull(topic, 0).await.bodies()
    }

    /// The bodies of queue 0 from an offset on, as soon as there are `count`.
    pub async fn bodies(&self, topic: &str, from: i64, count: usize) -> Vec<String> {
        eventually(&format!("{topic} has {count} messages"), async || {
            let answer = self.pull(topic, from).await;
            let bodies = answer.bodies();
            (answer.code == response::SUCCESS && bodies.len() >= count).then_some(bodies)
        })
        .await
    }

    /// Repeats a request until its response has this code.
    pub async fn until_code(&self, command: impl Into<RemotingCommand>, code: i32) {
        let command = command.into();
        let what = format!("the request {} gets the code {code}", command.code);
        eventually(&what, async || {
            self.invoke(command.clone()).await.code == code
        })
        .await;
    }

    /// The next request with this code that the broker sends. Others are skipped.
    pub async fn pushed(&mut self, code: i32) -> RemotingCommand {
        loop {
            let next = tokio::time::timeout(TIMEOUT, self.pushes.recv()).await;
            let command = next.expect("asked in time").expect("a connection");
            if command.code == code {
                return command;
            }
        }
    }

    pub fn close(&self) {
        self.remoting.close();
    }
}
