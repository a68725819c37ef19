//! The tiered store of one replica.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use raftmq_bucket::{Bucket, BucketError};
use raftmq_raft::environment::{Environment, clock};
use raftmq_raft::{
    AckLevel, AppliedState, Command, MemberLog, Proposal, ProposeError, Replica, Role,
    SETTINGS_NAMESPACE,
};
use raftmq_store::sabotage::{self, Sabotage};
use tokio::sync::oneshot;

use crate::attachment::{AccessCheck, Attachment, Report, Status};
use crate::names::{ObjectName, SetFolder};
use crate::retention::{DeletionStatus, ExpiryStatus, Retention, RetentionRules};
use crate::rival::Rival;
use crate::settings::Settings;
use crate::store::TieredStore;
use crate::upload_status::{Backlog, Reading, UploadStatus};

/// The longest wait of a proposal for a place in the log.
const PROPOSAL_WAIT: Duration = Duration::from_secs(5);
/// The KV config with the end of the sealed segments when the last pause ended.
const PAUSED_TO: &str = "pausedTo";

/// One replica's part of the tiered store, with the status of each of its tasks. A replica without `tieredStoreUrl` has one,
/// too, because its set may be attached all the same.
pub struct TieredSet {
    /// The `brokerName` of the set.
    pub name: String,
    /// The replica.
    pub replica: Replica,
    /// The files and clocks of the replica.
    pub environment: Environment,
    /// The store of the process. It is `None` without `tieredStoreUrl`.
    pub store: Option<Arc<TieredStore>>,
    pub(crate) expiry: Mutex<ExpiryStatus>,
    pub(crate) deletion: Mutex<DeletionStatus>,
    /// How far the continuous backup reaches.
    pub backup: crate::backup::progress::Progress,
    settings: RwLock<Arc<Settings>>,
    pub(crate) uploads: Mutex<UploadStatus>,
    pub(crate) reading: Mutex<Reading>,
    pub(crate) backlog: Mutex<Option<Backlog>>,
    /// The start of the range whose objects a check has missed. The leader uploads them again.
    pub(crate) lost_range: Mutex<Option<u64>>,
    /// When a check by this replica has last found a lost or damaged object.
    pub(crate) loss_seen_at: Mutex<Option<Instant>>,
    report: Mutex<Report>,
    /// The problem that the last round of `attach/leader.rs` has found.
    pub(crate) leader_problem: Mutex<Option<String>>,
    pub(crate) access_check: Mutex<AccessCheck>,
    /// The replica is about to stop, so the backup does not wait for its interval.
    pub(crate) is_stopping: AtomicBool,
    /// The end of the log when the set last held its uploads back because it might be a copy.
    held_back_to: AtomicU64,
    /// The end of the sealed segments when this replica last saw the set paused.
    paused_to: AtomicU64,
}

/// The permission to write and delete objects, for a leader in one term.
#[derive(Clone)]
pub struct Writer {
    /// The bucket.
    pub bucket: Arc<dyn Bucket>,
    /// The folder of the set under its present cluster id.
    pub folder: SetFolder,
    /// The term in which this replica leads.
    pub term: u64,
}

impl TieredSet {
    /// Makes the object of a replica. [`crate::run`] runs its tasks.
    pub fn new(
        name: String,
        replica: Replica,
        environment: Environment,
        store: Option<Arc<TieredStore>>,
        settings: Settings,
    ) -> Arc<Self> {
        let set = Arc::new(Self {
            name,
            replica,
            environment,
            store,
            expiry: Mutex::default(),
            deletion: Mutex::default(),
            backup: Default::default(),
            settings: RwLock::default(),
            uploads: Mutex::default(),
            reading: Mutex::default(),
            backlog: Mutex::default(),
            lost_range: Mutex::default(),
            loss_seen_at: Mutex::default(),
            report: Mutex::default(),
            leader_problem: Mutex::default(),
            access_check: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            held_back_to: AtomicU64::new(0),
            paused_to: AtomicU64::new(0),
        });
        set.set_settings(settings);
        set
    }

    /// Returns the settings in force. They may change, so read them at each use.
    pub fn settings(&self) -> Arc<Settings> {
        self.settings.read().clone()
    }

    /// Replaces the settings.
    pub fn set_settings(&self, settings: Settings) {
        self.change_report(|report| {
            report.url = self.store.as_ref().map(|store| store.url.clone());
            report.abandon.clone_from(&settings.abandon);
            report.retention = (self.store.as_ref()).map(|_| Retention::of_settings(&settings));
        });
        *self.settings.write() = Arc::new(settings);
    }

    /// Returns the times that decide about deletions: the longer ones of the set and of this replica's settings. `None`: the
    /// replicas have not agreed on them yet, so nothing may be deleted.
    pub fn retention(&self) -> Option<Retention> {
        let own = Retention::of_settings(&self.settings());
        Retention::stored(self.replica.state()).map(|stored| stored.max(own))
    }

    /// Returns the retention of every topic. It visits all topics.
    pub fn retention_rules(&self) -> RetentionRules {
        let own = || Retention::of_settings(&self.settings());
        let default_ms = self.retention().unwrap_or_else(own).default_ms;
        RetentionRules::new(self.replica.state(), Duration::from_millis(default_ms))
    }

    /// Returns the times in the settings of each voter and slave. They are `None` for one that is not among `others`, or has no
    /// `tieredStoreUrl`.
    pub(crate) fn reported_retentions(
        &self,
        role: &Role,
        others: &[MemberLog],
    ) -> Vec<Option<Retention>> {
        let report_of = |node_id: u64| {
            if node_id == role.me.node_id {
                return self.report().retention;
            }
            let other = others.iter().find(|o| o.member.node_id == node_id)?;
            Report::of(other)?.retention
        };
        Vec::from_iter(role.copies().map(|member| report_of(member.node_id)))
    }

    /// Returns the times that the set should store after these reports. The file of a promoted standby does not shorten the
    /// retention of messages, because the lost voters have not agreed to that.
    pub(crate) fn agreed_retention(&self, reports: &[Option<Retention>]) -> Option<Retention> {
        let state = self.replica.state();
        let stored = Retention::stored(state);
        let mut agreed = Retention::agree(stored, reports)?;
        let at_run_time = state.kv(SETTINGS_NAMESPACE, "tieredStoreFileReservedTime");
        let inherits = self.replica.runs_as_standby() && at_run_time.is_none();
        if let Some(stored) = stored.filter(|_| inherits) {
            agreed.default_ms = agreed.default_ms.max(stored.default_ms);
        }
        Some(agreed)
    }

    /// Whether messages may expire. The replicas must have agreed on the times. A set that follows another broker keeps all
    /// messages, because the other broker's consumers may need them.
    pub(crate) fn may_expire(&self) -> bool {
        let has_waited = |times: Retention| !self.was_restored_within(times.deletion_delay_ms);
        !self.replica.state().is_importing() && self.retention().is_some_and(has_waited)
    }

    /// Whether the set was restored or promoted so recently. That counts from its first probe, and until then from the start of
    /// this replica.
    pub(crate) fn was_restored_within(&self, time_ms: u64) -> bool {
        let cluster_id = self.replica.cluster_id();
        let own = Attachment::of(self.replica.state());
        let restored_ms = match own.filter(|one| !one.is_inherited(cluster_id.as_deref())) {
            Some(attachment) => attachment.restored_ms,
            None => (self.replica.role().generation() > 0).then(|| self.replica.started_ms()),
        };
        restored_ms.is_some_and(|ms| self.replica.expiry_ms() < ms.saturating_add_unsigned(time_ms))
    }

    /// Returns the cluster ids from which this set is known to descend. Only these are offered for adoption.
    pub fn ancestors(&self) -> BTreeSet<String> {
        let state = self.replica.state();
        let ranges = state.cold_ranges();
        let listed = ranges
            .iter()
            .filter_map(|range| ObjectName::parse(&range.index.name));
        let recorded = Attachment::of(state)
            .into_iter()
            .flat_map(|one| one.former_ids);
        let own = self.replica.cluster_id();
        let generations = raftmq_raft::rescue::ancestors(state).into_iter();
        let all = recorded.chain(generations.map(|ancestor| ancestor.cluster_id));
        let all = all.chain(listed.map(|name| name.folder.cluster_id));
        all.filter(|id| Some(id) != own.as_ref()).collect()
    }

    pub(crate) fn report(&self) -> Report {
        self.report.lock().clone()
    }

    /// Changes this replica's report, and passes it to the peer port.
    pub(crate) fn change_report(&self, change: impl FnOnce(&mut Report)) {
        let mut report = self.report.lock();
        change(&mut report);
        let json = serde_json::json!(*report).to_string();
        self.replica.set_tiered_store_report(json);
    }

    /// Returns the state of the attachment for operators. It asks nobody.
    pub fn attachment_status(&self) -> Status {
        let (role, report) = (self.replica.role(), self.report());
        let attachment = Attachment::of(self.replica.state());
        let own_problem = attachment.as_ref().and_then(|a| report.problem(a));
        let own_problem = own_problem.map(|why| format!("this replica {why}"));
        let unconfirmed = attachment.iter().flat_map(|a| a.unconfirmed(&role));
        Status {
            configured_url: report.url,
            attached_url: self.replica.state().tiered_store_url(),
            unconfirmed: unconfirmed.map(|member| member.name.clone()).collect(),
            id: attachment.map(|attachment| attachment.id),
            problem: (self.why_paused())
                .or_else(|| self.leader_problem.lock().clone())
                .or(own_problem),
        }
    }

    /// Whether the set has a bucket, and must not change it because it may be a copy of the set that does.
    pub fn is_paused(&self) -> bool {
        (self.store.is_some() || self.is_attached())
            && (self.replica.may_be_copy() || Rival::of(&self.replica).is_paused)
    }

    /// Notes that the log up to its present end waits for a pause or a challenge, and not for the bucket.
    pub(crate) fn hold_back(&self) {
        let end = self.replica.applied_log().positions.end;
        self.held_back_to.fetch_max(end, Ordering::Relaxed);
    }

    /// Whether the set itself has delayed the upload of the log at this position. Even a full disk then waits for that upload.
    pub fn was_held_back(&self, position: u64) -> bool {
        position < self.held_back_to.load(Ordering::Relaxed)
    }

    /// Notes that a pause delays the upload of the sealed segments.
    pub(crate) fn note_pause(&self) {
        self.paused_to
            .fetch_max(self.replica.sealed_log().end, Ordering::Relaxed);
    }

    /// Whether the set is paused, or a pause has delayed the segment at this position. No failure of the bucket may cost that one.
    pub fn is_paused_for(&self, position: u64) -> bool {
        let stored = (self.replica.state()).kv(AppliedState::ATTACHMENT_NAMESPACE, PAUSED_TO);
        let stored = stored.and_then(|end| end.parse().ok()).unwrap_or(0);
        let end = self.paused_to.load(Ordering::Relaxed).max(stored);
        // The caller's position falls to 0 whenever the backup's end is unknown.
        let position = position.max(self.replica.state().tiered_up_to());
        self.is_paused() || self.is_attached() && position < end
    }

    /// Stores how far a pause has delayed the uploads, so that [`Self::is_paused_for`] outlasts a restart. Call it before the pause ends.
    ///
    /// # Errors
    /// This replica does not lead, or the outcome is unknown.
    pub async fn store_paused_end(&self) -> Result<(), ProposeError> {
        if !self.is_paused() {
            return Ok(());
        }
        let command = Command::PutKv {
            namespace: AppliedState::ATTACHMENT_NAMESPACE.to_owned(),
            key: PAUSED_TO.to_owned(),
            value: self.replica.sealed_log().end.to_string(),
        };
        self.propose(self.replica.role().term, vec![command]).await
    }

    /// Whether the set is paused because another one has written in its bucket.
    pub fn has_rival(&self) -> bool {
        Rival::of(&self.replica).is_paused
    }

    /// Notes an operator's word that the other set which the pause reports is given up. `has_moved` is the result of
    /// [`Replica::confirm_move`]. Returns whether there was anything to confirm.
    ///
    /// A move alone gives nothing up, because the operator cannot know yet that the bucket has messages which this set lacks.
    ///
    /// # Errors
    /// This replica does not lead, or the outcome is unknown.
    pub async fn confirm_move(&self, has_moved: bool) -> Result<bool, ProposeError> {
        let replica = &self.replica;
        let has_rival = Rival::of(replica).is_paused;
        if has_rival {
            let command = Rival::command(replica, false, replica.now_ms());
            self.propose(replica.role().term, vec![command]).await?;
        }
        Ok(has_rival || has_moved)
    }

    /// Explains a pause to operators.
    pub(crate) fn why_paused(&self) -> Option<String> {
        if self.is_paused() && Rival::of(&self.replica).is_paused {
            return Some(format!(
                "another set with the same cluster id has written there, so one of the two runs on a copy of the disks. This one \
                 neither writes nor deletes there. If the other is gone for good and its messages are not needed, run \
                 `mqadmin confirmMove -b {} --accept-data-loss`",
                self.name
            ));
        }
        let is_stored = self.replica.has_unconfirmed_move();
        (self.is_paused() && (is_stored || self.replica.is_serving())).then(|| match is_stored {
            true => format!(
                "the set has moved to new addresses and may be a copy, so it neither writes nor deletes there. If its replicas \
                 at the old addresses are gone for good, run `mqadmin confirmMove -b {}`",
                self.name
            ),
            false => "the set has not stored its new addresses yet".to_owned(),
        })
    }

    /// Whether the set is attached to a bucket. This is applied state, and does not depend on this replica's settings.
    pub fn is_attached(&self) -> bool {
        self.replica.state().tiered_store_url().is_some()
    }

    /// Explains why this replica cannot read the messages that only the set's bucket has, as the end of a sentence that begins
    /// with its name. `failure` is that of a request just now. `None`: it can, or there are none.
    pub fn why_cold_messages_are_unreadable(&self, failure: Option<&str>) -> Option<String> {
        let (state, log_start) = (self.replica.state(), self.replica.local_start());
        let attachment = Attachment::of(state)?;
        let failed = || failure.map(|why| format!("cannot read {}: {why}", attachment.url));
        let problem = self.report().problem(&attachment).or_else(failed);
        problem.filter(|_| crate::attachment::has_messages_before(state, log_start))
    }

    /// Checks that this replica could start again with its present settings.
    ///
    /// # Errors
    /// As [`check_url`](crate::attachment::check_url).
    pub fn check_restart(&self) -> Result<(), String> {
        let (replica, Report { url, abandon, .. }) = (&self.replica, self.report());
        let (cluster_id, log_start) = (replica.cluster_id(), replica.local_start());
        crate::attachment::check_url(
            replica.state(),
            cluster_id.as_deref(),
            log_start,
            url.as_deref(),
            &abandon,
        )
    }

    /// Whether the set is attached to this replica's bucket, and all its present voters and slaves have read the probe. Only
    /// then may a segment be trimmed because it was uploaded.
    pub fn is_shared(&self) -> bool {
        let (role, cluster_id) = (self.replica.role(), self.replica.cluster_id());
        self.bucket().is_ok()
            && Attachment::of(self.replica.state()).is_some_and(|attachment| {
                Some(&attachment.cluster_id) == cluster_id.as_ref()
                    && attachment.unconfirmed(&role).is_empty()
            })
    }

    /// Returns the state of the upload of sealed segments.
    pub fn upload_status(&self) -> UploadStatus {
        self.uploads.lock().clone()
    }

    /// Returns the bytes of sealed segments that an attached set still has to upload.
    pub fn untiered_bytes(&self) -> u64 {
        let sealed = self.replica.sealed_log().end;
        sealed.saturating_sub(self.replica.state().tiered_up_to())
    }

    /// Whether segments are sealed faster than this leader uploads them.
    pub fn uploads_fall_behind(&self) -> bool {
        let (bytes, segment) = (
            self.untiered_bytes(),
            self.replica.applied_log().segment_size,
        );
        let (interval, now_ms) = (self.settings().upload_interval, self.replica.now_ms());
        (*self.backlog.lock())
            .is_some_and(|backlog| backlog.grows(bytes, segment, interval, now_ms))
    }

    /// Returns the position before which every voter can read the messages from the bucket. It is `None` unless the set is
    /// attached.
    pub fn readable_in_bucket(&self) -> Option<u64> {
        self.is_attached().then(|| match self.is_shared() {
            true => self.replica.state().tiered_up_to(),
            false => 0,
        })
    }

    /// Returns the position up to which the leader may trim the set's log without a loss for consumers or for a restore. It
    /// is `None` unless the set is attached.
    pub fn trim_limit(&self) -> Option<u64> {
        let readable = self.readable_in_bucket()?;
        Some(match sabotage::on(Sabotage::TrimBeforeUpload) {
            true => u64::MAX,
            false => readable.min(self.backup.backed_up_to()),
        })
    }

    /// Whether this replica uploads and nothing has failed, so that [`Self::trim_limit`] will soon rise.
    pub fn uploads_advance(&self) -> bool {
        self.is_shared()
            && self.writer().is_some()
            && self.uploads.lock().error.is_none()
            && self.backup.status().upload_error.is_none()
    }

    /// Returns the bucket for reading, on any replica.
    ///
    /// # Errors
    /// The set is not attached, or this replica's settings name no bucket or another one.
    pub fn bucket(&self) -> Result<Arc<dyn Bucket>, BucketError> {
        let why = match (self.replica.state().tiered_store_url(), &self.store) {
            (Some(url), Some(store)) if store.url == url => return Ok(store.bucket.clone()),
            (Some(url), _) => format!("this replica does not have tieredStoreUrl={url}"),
            (None, _) => "the set is not attached to a tiered store".to_owned(),
        };
        Err(BucketError::Unavailable(why))
    }

    /// Returns the permission to write if this replica is the serving leader, the set is attached, and this replica sees the
    /// same bucket as the others. Ask again for each piece of work.
    pub fn writer(&self) -> Option<Writer> {
        let bucket = self.bucket().ok()?;
        let (term, cluster_id) = (self.replica.role().term, self.replica.cluster_id()?);
        let attachment = Attachment::of(self.replica.state())?;
        let sees_bucket = attachment.cluster_id == cluster_id
            && self.report.lock().probe_read.as_ref() == Some(&attachment.probe);
        // A successor reads the objects of the set that it has replaced.
        let may_write = !self.replica.has_successor() && !self.is_paused();
        (sees_bucket && self.replica.is_serving() && may_write).then(|| Writer {
            bucket,
            folder: SetFolder::new(&self.name, &cluster_id),
            term,
        })
    }

    /// Proposes commands as the leader of `term`, and waits until they are applied.
    ///
    /// # Errors
    /// This replica does not lead in that term, or the outcome is unknown.
    pub async fn propose(&self, term: u64, commands: Vec<Command>) -> Result<(), ProposeError> {
        let proposal = Proposal {
            messages: Vec::new(),
            commands,
            ack: Some(AckLevel::Majority),
            only_term: Some(term),
            deadline: clock::now() + PROPOSAL_WAIT,
        };
        let (sender, result) = oneshot::channel();
        self.replica
            .propose(proposal, move |stored| drop(sender.send(stored)));
        result.await.map_err(|_| ProposeError::Stopped)?.map(drop)
    }
}
