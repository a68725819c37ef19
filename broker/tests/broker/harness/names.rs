//! A name server in this process.

use std::ops::Deref;

use raftmq_namesrv::{NameServer, NamesrvConfig};
use tempfile::TempDir;

use super::{Client, eventually};

pub struct Names {
    server: NameServer,
    dir: TempDir,
}

impl Names {
    /// On any port. It keeps no memory of sets.
    pub async fn start() -> Self {
        Self::start_at(0).await
    }

    pub async fn start_at(port: u16) -> Self {
        Self::start_in(TempDir::new().expect("a directory"), port).await
    }

    /// Starts with the directory that [`Self::shutdown`] has returned.
    pub async fn start_in(dir: TempDir, port: u16) -> Self {
        let config = NamesrvConfig {
            bind_address: [127, 0, 0, 1].into(),
            listen_port: port,
            kv_config_path: dir.path().join("kv.json"),
            ..NamesrvConfig::default()
        };
        let server = NameServer::start(config).await.expect("a name server");
        Self { server, dir }
    }

    pub fn addr(&self) -> String {
        self.local_addr().to_string()
    }

    pub fn client(&self) -> Client {
        Client::new(&self.addr())
    }

    pub async fn until_routed(&self, topic: &str) {
        let (client, what) = (self.client(), format!("{topic} has a route"));
        eventually(&what, async || client.route(topic).await).await;
    }

    pub async fn shutdown(self) -> TempDir {
        self.server.shutdown().await;
        self.dir
    }
}

impl Deref for Names {
    type Target = NameServer;

    fn deref(&self) -> &NameServer {
        &self.server
    }
}
