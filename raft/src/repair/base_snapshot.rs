//! A replica that has lost the snapshot at its log's start (the base snapshot) gets it from another member whose log
//! begins at the same position. If no member has it, the next trim of the log makes another snapshot the base.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use raftmq_proto::raft as pb;
use raftmq_store::commitlog::CommitLog;
use raftmq_store::snapshots::{self, Snapshots};
use tokio::sync::watch;

use crate::environment::{Environment, blocking};
use crate::log::role::Role;
use crate::log::snapshot::SnapshotWriter;
use crate::wire::Call;
use crate::wire::dial::dial;

/// How often a replica checks that it has the snapshot.
const LOOK: Duration = Duration::from_secs(2);
/// Longest wait for an answer, and for each piece. After that the next member is asked.
const ANSWER: Duration = Duration::from_secs(15);

/// Fetches the base snapshot when it is lost.
pub struct BaseSnapshotRepair {
    pub log: CommitLog,
    pub snapshots: Arc<Snapshots>,
    pub environment: Environment,
    /// The store directory.
    pub dir: PathBuf,
    pub call: Call,
    pub role: watch::Receiver<Arc<Role>>,
}

impl BaseSnapshotRepair {
    /// Runs for the life of the replica.
    pub async fn run(self) {
        let mut told = String::new();
        loop {
            tokio::time::sleep(LOOK).await;
            let log_is_cut = self.log.bounds().0.is_some();
            if !log_is_cut || self.snapshots.base().is_some() {
                continue;
            }
            let role = self.role.borrow().clone();
            let own = self.call.from;
            for member in role.members.iter().filter(|m| m.node_id != own) {
                match self.fetch(&member.peer_addr).await {
                    Ok(()) => {
                        tracing::info!(
                            from = member.name,
                            "the snapshot at the log's start is restored"
                        );
                        break;
                    }
                    Err(why) if why == told => {}
                    Err(why) => {
                        tracing::warn!(
                            why,
                            from = member.name,
                            "the snapshot at the log's start is lost, and this member does not send it"
                        );
                        told = why;
                    }
                }
            }
        }
    }

    async fn fetch(&self, addr: &str) -> Result<(), String> {
        let said = |status: tonic::Status| status.message().to_owned();
        let client = dial(&self.environment.net, addr, ANSWER).await;
        let mut client = client.map_err(said)?;
        // Without the name of its set the call would reach the first set of that process.
        let request = self
            .call
            .sign(pb::ReadBaseRequest::default())
            .map_err(said)?;
        let answer = client.read_base(request).await;
        let mut chunks = answer.map_err(said)?.into_inner();
        let mut next = async || {
            let piece = tokio::time::timeout(ANSWER, chunks.message()).await;
            piece
                .map_err(|_| "it stopped sending".to_owned())?
                .map_err(said)
        };
        let head = next().await?;
        let head = head.and_then(|chunk| chunk.head);
        let head = head.ok_or("an invalid answer")?;
        let start = self.log.start();
        if head.cluster_id != self.call.cluster_id || head.start != start {
            return Err(format!(
                "its log begins at {} and not at {start}",
                head.start
            ));
        }
        let io = |e: std::io::Error| e.to_string();
        let path = self.snapshots.incoming_path();
        let mut writer =
            SnapshotWriter::create(self.environment.storage.fs.clone(), path, &self.dir)
                .map_err(io)?;
        while let Some(chunk) = next().await? {
            writer = writer.write(chunk.data).await.map_err(io)?;
        }
        let file = writer.finish().await.map_err(io)?;
        let store = (self.snapshots.clone(), self.log.clone());
        let taken = blocking::run(move || {
            let (snapshots, log) = store;
            let mark = snapshots::check(file.fs.as_ref(), &file.path)?.mark;
            let purged = log.bounds().0.map(|id| (id.term, id.index));
            match purged == Some((mark.term, mark.index)) && snapshots.restore_base(&file.path)? {
                true => Ok(()),
                false => Err(raftmq_store::StoreError::Refused(
                    "the log's start has moved meanwhile".to_owned(),
                )),
            }
        });
        let taken = taken.await.map_err(|e| e.to_string())?;
        taken.map_err(|e| e.to_string())
    }
}
