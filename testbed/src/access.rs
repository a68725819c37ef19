//! The user and the TLS settings with which the clients of a test connect.

use std::sync::Arc;

use raftmq_client::{ClientConfig, ClientTls, Credentials};
use raftmq_remoting::{ClientOptions, Handler, RemotingClient};

/// The default is an anonymous client without TLS.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct ClientAccess {
    /// Name and password.
    pub user: Option<(String, String)>,
    pub tls: Option<ClientTls>,
}

impl ClientAccess {
    pub fn credentials(&self) -> Option<Credentials> {
        let (name, password) = self.user.as_ref()?;
        Some(Credentials::new(name, password))
    }

    /// The default configuration of a producer, consumer or administrator.
    pub fn config(&self, name_servers: &str) -> ClientConfig {
        ClientConfig {
            credentials: self.credentials(),
            tls: self.tls.clone(),
            ..ClientConfig::new(name_servers)
        }
    }

    /// As [`RemotingClient::new`].
    pub fn remoting(
        &self,
        options: ClientOptions,
        push: Option<Arc<dyn Handler>>,
    ) -> RemotingClient {
        let options = ClientOptions {
            credentials: self.credentials(),
            ..options
        };
        match self.tls.clone() {
            Some(tls) => RemotingClient::through(options, push, tls.connector()),
            None => RemotingClient::new(options, push),
        }
    }
}
