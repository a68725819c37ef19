//! Clients that `protectedMode` refuses. They get routes as at a name server, so that their first send or pull shows the reason.

use std::sync::Arc;
use std::time::Duration;

use raftmq_broker_core::failure::{Reason, Refusal};
use raftmq_remoting::channel::Channel;
use raftmq_remoting::codes::request;
use raftmq_remoting::handler::{Handler, Request};
use raftmq_server::protected_mode::refusal;
use tokio::time::timeout;

use super::Door;
use super::call::Call;
use crate::listener::refused_grpc::REFUSED_FOR;

pub struct RefusedPort(Arc<Door>);

impl RefusedPort {
    pub fn new(door: Arc<Door>) -> Self {
        Self(door)
    }
}

impl Handler for RefusedPort {
    fn handle(&self, request: Request) {
        let client = request.channel.remote().ip();
        let call = Call::new(request, Duration::ZERO, false);
        match call.cmd.code {
            request::GET_ROUTEINFO_BY_TOPIC => self.0.dispatch(call),
            // A new member learns the peer port from this response, and joins there.
            _ => self
                .0
                .deny(call, Refusal::new(Reason::NoPermission, refusal(client))),
        }
    }

    fn connected(&self, channel: &Channel) {
        let channel = channel.clone();
        tokio::spawn(async move {
            if timeout(REFUSED_FOR, channel.closed()).await.is_err() {
                channel.close("protectedMode refuses this client");
            }
        });
    }
}
