//! The secret with which replicas authenticate each other, for commands that talk to a running replica.

use std::path::PathBuf;
use std::sync::LazyLock;

use raftmq_client::Profile;
use raftmq_raft::PeerSecret;

/// An unusable profile must not prevent a recovery, so it only causes a warning.
pub static PROFILE: LazyLock<Profile> = LazyLock::new(|| {
    Profile::of_tool()
        .inspect_err(|error| eprintln!("mqstore: the profile is ignored: {error}"))
        .unwrap_or_default()
});

/// The option with its file.
#[derive(clap::Args)]
pub struct Secret {
    /// Reads the shared secret of the replicas (peerSecretFile) from this file, if they have one; the profile in RAFTMQ_CREDENTIALS may name it, too
    #[arg(long = "peer-secret-file", value_name = "FILE")]
    file: Option<PathBuf>,
}

impl Secret {
    /// The secret of the set; `None`: it has none.
    pub fn peer_secret(&self) -> anyhow::Result<Option<PeerSecret>> {
        let read = |file: &PathBuf| PeerSecret::from_file(file, true).map_err(anyhow::Error::msg);
        self.file
            .as_ref()
            .or_else(|| PROFILE.peer_secret_file.as_ref())
            .map(read)
            .transpose()
    }
}
