//! The secret with which replicas authenticate each other, for commands that talk to a running replica.

use std::path::PathBuf;

use raftmq_raft::PeerSecret;

/// The option with its file.
#[derive(clap::Args)]
pub struct Secret {
    /// Reads the shared secret of the replicas (peerSecretFile) from this file, if they have one
    #[arg(long = "peer-secret-file", value_name = "FILE")]
    file: Option<PathBuf>,
}

impl Secret {
    /// The secret of the set; `None`: it has none.
    pub fn peer_secret(&self) -> anyhow::Result<Option<PeerSecret>> {
        let read = |file: &PathBuf| PeerSecret::from_file(file, true).map_err(anyhow::Error::msg);
        self.file.as_ref().map(read).transpose()
    }
}
