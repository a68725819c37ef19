//! Resending dead letters: to a retry topic that only their consumer group reads, or to a named topic.
//!
//! Each set resends its own dead letters. One log entry holds the copies together with the group's [`Ledger`], which has the
//! marks and the progress of the job. So no copy is stored twice or left out, and a new leader goes on where the old one was.
//!
//! Invariant: the ledger is read and written by one [`Resends::update`] at a time, from applied state, within one term.

mod batch;
pub mod job;
mod ledger;
mod ranges;

use std::sync::Arc;

use raftmq_raft::ProposeError;
use raftmq_remoting::message::{NewMessage, StoredRecord, properties as prop};
use raftmq_store::Command;
use serde::{Deserialize, Serialize};
use tokio::sync::{Mutex, Notify, Semaphore};

use crate::clients::Clients;
use crate::failure::{Failure, Reason, Refusal};
use crate::names;
use crate::set::read::lookup::Lookup;
use crate::set::write::evidence::Confirmed;
use crate::set::{BrokerSet, blocking};
use batch::Destination;
pub use batch::OF_DELIVERY;
pub use ledger::{Job, JobState, is_resent, resent_count};
use ledger::{Ledger, QUEUE};
pub use ranges::OffsetRanges;

/// Dead letters that a job names one by one, or finds by a key.
pub const MAX_CHOSEN: usize = 1_000;
/// The highest rate of a job, messages a second.
pub const MAX_PER_SECOND: u32 = 10_000;
/// Jobs that run in a set. They take turns, so together they hold one batch in memory.
const MAX_JOBS: usize = 16;
/// Requests that wait for their turn.
const MAX_WAITING: usize = 64;
/// Dead letters that a preview reads to find their topics.
const PREVIEWED: usize = 100;

/// A request about the dead letters of one group in one set.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ResendRequest {
    Status,
    Preview(Selection),
    Start {
        id: i64,
        per_second: u32,
        selection: Selection,
    },
    Cancel,
    /// Resends the dead letter at a log position to its group now.
    One {
        position: i64,
    },
    /// Marks a dead letter whose copy was sent to a topic as a producer does.
    Mark {
        position: i64,
        topic: String,
    },
}

/// The dead letters of a job, and where they go.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Selection {
    /// Log positions. None: those with the key, or all.
    pub positions: Option<Vec<i64>>,
    pub key: Option<String>,
    pub include_resent: bool,
    /// None: the group's retry topic.
    pub topic: Option<String>,
}

/// The response to every request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ResendResponse {
    /// The latest job.
    pub job: Option<Job>,
    pub resent: OffsetRanges,
    /// Of a preview: dead letters that the job would resend, and those that it leaves out because they were resent before.
    pub selected: i64,
    pub already_resent: i64,
    /// Of a preview and of one dead letter: where the copies go.
    pub topics: Vec<String>,
    /// The message ID of one dead letter's copy.
    pub id: Option<String>,
}

impl ResendRequest {
    /// The topic that it names.
    pub fn topic(&self) -> Option<&str> {
        match self {
            Self::Preview(selection) | Self::Start { selection, .. } => selection.topic.as_deref(),
            Self::Mark { topic, .. } => Some(topic),
            Self::Status | Self::Cancel | Self::One { .. } => None,
        }
    }
}

/// The content of a log entry.
#[derive(Default)]
struct Entry {
    messages: Vec<NewMessage>,
    commands: Vec<Command>,
}

/// The resends of one set.
pub struct Resends {
    set: Arc<BrokerSet>,
    clients: Arc<Clients>,
    /// Held during an update. True: the outcome of the last entry is unknown, so the applied state may still change.
    in_doubt: Mutex<bool>,
    waiting: Semaphore,
    started: Notify,
}

fn refused(remark: impl Into<String>) -> Failure {
    Refusal::new(Reason::IllegalOperation, remark).into()
}

fn invalid(remark: impl Into<String>) -> Failure {
    Refusal::new(Reason::InvalidParameter, remark).into()
}

impl Resends {
    pub fn new(set: Arc<BrokerSet>, clients: Arc<Clients>) -> Self {
        Self {
            set,
            clients,
            in_doubt: Mutex::new(false),
            waiting: Semaphore::new(MAX_WAITING),
            started: Notify::new(),
        }
    }

    /// Serves a request on the leader. The permissions of `user` are checked already.
    ///
    /// # Errors
    /// It is refused, or the log did not accept it.
    pub async fn serve(
        self: &Arc<Self>,
        group: &str,
        user: Option<String>,
        request: ResendRequest,
    ) -> Result<(Confirmed, ResendResponse), Failure> {
        let Ok(_place) = self.waiting.try_acquire() else {
            let remark = "[OVERLOAD]too many requests resend dead letters";
            return Err(Refusal::new(Reason::Busy, remark).into());
        };
        let starts = matches!(request, ResendRequest::Start { .. });
        let change = move |resends: &Self, lookup: &Lookup, group: &str, mut ledger: Ledger| {
            let (user, request) = (user.clone(), request.clone());
            let (entry, response) = resends.respond(lookup, group, &mut ledger, user, request)?;
            let response = ResendResponse {
                job: ledger.job,
                resent: ledger.resent,
                ..response
            };
            Ok((entry, response))
        };
        let response = self.update(group, change).await;
        // Also when the outcome is unknown.
        if starts {
            self.started.notify_one();
        }
        response
    }

    /// Runs `change` with the group's ledger on a thread that may block, and stores the entry that it returns. It runs once for
    /// each pass of the [`Lookup`], and other updates go on while it waits for the bucket.
    async fn update<T: Send + 'static>(
        self: &Arc<Self>,
        group: &str,
        change: impl Fn(&Self, &Lookup, &str, Ledger) -> Result<(Entry, T), Failure>
        + Send
        + Sync
        + 'static,
    ) -> Result<(Confirmed, T), Failure> {
        let change = Arc::new(change);
        let mut lookup = Lookup::new(&self.set, self.set.own_deadline());
        loop {
            let mut in_doubt = self.in_doubt.lock().await;
            let (term, lease) = self.settle(&mut in_doubt).await?;
            let (resends, change, group) = (self.clone(), change.clone(), group.to_owned());
            let work = move || {
                let ledger = Ledger::load(&resends.set, &group);
                (change(&resends, &lookup, &group, ledger), lookup)
            };
            let (changed, passed) = blocking(work).await.ok_or(ProposeError::Stopped)?;
            if passed.needs_bucket() {
                drop((in_doubt, changed));
                lookup = passed.fetch().await;
                continue;
            }
            let (entry, result) = changed?;
            if entry.commands.is_empty() {
                return Ok((lease, result));
            }
            // The messages of an entry precede its commands, so a new queue must get its first offset in an earlier one.
            let is_start = |command: &Command| matches!(command, Command::StartQueue { .. });
            let (starts, commands): (Vec<_>, _) = entry.commands.into_iter().partition(is_start);
            if !starts.is_empty() {
                let started = self
                    .set
                    .proposed(self.set.entry(term, Vec::new(), starts))
                    .await;
                started.ok_or(ProposeError::Stopped)??;
            }
            let proposal = self.set.entry(term, entry.messages, commands);
            let outcome = self.set.written(proposal).await;
            *in_doubt = matches!(outcome, None | Some(Err(ProposeError::Unknown)));
            return Ok((outcome.ok_or(ProposeError::Unknown)??.confirmed, result));
        }
    }

    /// Makes sure that the applied ledgers are final. Returns the term and the lease.
    async fn settle(&self, in_doubt: &mut bool) -> Result<(u64, Confirmed), Failure> {
        let term = self.set.replica.role().term;
        let lease = self.set.lease()?;
        if *in_doubt {
            // Entries are applied in order: after this one, the doubtful one is applied or never will be. No group has this name.
            let barrier = self.set.entry(term, Vec::new(), vec![Ledger::delete("-/")]);
            if !matches!(self.set.proposed(barrier).await, Some(Ok(_))) {
                return Err(Failure::Nobody("an earlier resend is not committed yet"));
            }
            *in_doubt = false;
        }
        Ok((term, lease))
    }

    fn respond(
        &self,
        lookup: &Lookup,
        group: &str,
        ledger: &mut Ledger,
        user: Option<String>,
        request: ResendRequest,
    ) -> Result<(Entry, ResendResponse), Failure> {
        let (mut entry, mut response) = (Entry::default(), ResendResponse::default());
        match request {
            ResendRequest::Status => return Ok((entry, response)),
            ResendRequest::Preview(selection) => {
                return Ok((entry, self.plan(lookup, group, ledger, &selection)?.1));
            }
            ResendRequest::Start {
                id,
                per_second,
                selection,
            } => {
                let (pending, plan) = self.plan(lookup, group, ledger, &selection)?;
                ledger.job = Some(Job {
                    id,
                    state: JobState::Running,
                    user,
                    topic: selection.topic,
                    per_second: per_second.clamp(1, MAX_PER_SECOND),
                    pending,
                    total: plan.selected,
                    sent: 0,
                    skipped: 0,
                    topics: plan.topics,
                    error: None,
                });
                if plan.selected == 0 {
                    return Err(refused("there is no dead letter to resend"));
                }
            }
            ResendRequest::Cancel => match &mut ledger.job {
                Some(job) if job.state == JobState::Running => job.end(JobState::Cancelled),
                _ => return Ok((entry, response)),
            },
            ResendRequest::One { position } => {
                let offsets = self.offsets_at(lookup, group, &[position])?;
                let destination = Destination::new(&self.set, &self.clients, group, None)?;
                let batch = destination.batch(lookup, &offsets, 1)?;
                let Some(copy) = batch.messages.first() else {
                    return Err(refused(batch.skip_reason.unwrap_or_default()));
                };
                let id = prop::iter(&copy.properties).find(|(name, _)| *name == prop::UNIQ_KEY);
                response.id = id.map(|(_, id)| id.to_owned());
                response.topics = batch.topics;
                offsets.iter().for_each(|range| ledger.resent.insert(range));
                (entry.messages, entry.commands) = (batch.messages, batch.commands);
            }
            ResendRequest::Mark { position, .. } => {
                let offsets = self.offsets_at(lookup, group, &[position])?;
                offsets.iter().for_each(|range| ledger.resent.insert(range));
            }
        }
        entry.commands.push(ledger.put(&self.set, group));
        Ok((entry, response))
    }

    /// The offsets that a new job would resend, and its preview.
    fn plan(
        &self,
        lookup: &Lookup,
        group: &str,
        ledger: &Ledger,
        selection: &Selection,
    ) -> Result<(OffsetRanges, ResendResponse), Failure> {
        if ledger.running().is_some() {
            return Err(refused(format!(
                "dead letters of {group} are being resent: wait for that job, or cancel it"
            )));
        }
        let mut offsets = self.selected(lookup, group, selection)?;
        let mut preview = ResendResponse::default();
        if !selection.include_resent {
            let left_out = ledger.resent.iter().map(|range| offsets.remove(range));
            preview.already_resent = left_out.sum();
        }
        preview.selected = offsets.count();
        if offsets.is_empty() {
            return Ok((offsets, preview));
        }
        let groups = Ledger::groups(&self.set);
        if groups.iter().filter(|(_, runs)| *runs).count() >= MAX_JOBS {
            return Err(refused(format!("{MAX_JOBS} resend jobs are running")));
        }
        let topic = selection.topic.as_deref();
        let destination = Destination::new(&self.set, &self.clients, group, topic)?;
        let batch = destination.batch(lookup, &offsets, PREVIEWED)?;
        let is_all = offsets.iter().all(|range| range.end <= batch.next);
        if is_all && batch.messages.is_empty() {
            return Err(refused(batch.skip_reason.unwrap_or_default()));
        }
        preview.topics = batch.topics;
        Ok((offsets, preview))
    }

    fn selected(
        &self,
        lookup: &Lookup,
        group: &str,
        selection: &Selection,
    ) -> Result<OffsetRanges, Failure> {
        if let Some(positions) = &selection.positions {
            return self.offsets_at(lookup, group, positions);
        }
        let topic = names::dlq_topic(group);
        let mut offsets = OffsetRanges::default();
        let Some(key) = &selection.key else {
            let (min, max) = self.set.queue_range(&topic, QUEUE);
            offsets.insert(min..max);
            for gap in self.set.replica.queue_gaps(&topic, QUEUE) {
                offsets.remove(gap);
            }
            return Ok(offsets);
        };
        let most = MAX_CHOSEN + 1;
        let found = lookup.with_key(&topic, key, (0, i64::MAX), (most, most))?;
        if let Some(refusal) = found.incomplete {
            return Err(refusal.into());
        }
        check_chosen(found.records.len())?;
        for record in &found.records {
            let position = StoredRecord::parse(record).map_or(-1, |one| one.physical_offset());
            let offset = self.offset_of(lookup, &topic, record);
            let offset = offset.ok_or_else(|| no_dead_letter(group, position))?;
            offsets.insert(offset..offset + 1);
        }
        Ok(offsets)
    }

    /// The offsets of the group's dead letters at these log positions.
    fn offsets_at(
        &self,
        lookup: &Lookup,
        group: &str,
        positions: &[i64],
    ) -> Result<OffsetRanges, Failure> {
        check_chosen(positions.len())?;
        let topic = names::dlq_topic(group);
        // No error ends the pass, so that the cold ones are read at the same time.
        let records: Vec<_> = positions.iter().map(|at| lookup.record_at(*at)).collect();
        let mut offsets = OffsetRanges::default();
        for (record, position) in records.into_iter().zip(positions) {
            let offset = record?.and_then(|record| self.offset_of(lookup, &topic, &record));
            let offset = offset.ok_or_else(|| no_dead_letter(group, *position))?;
            offsets.insert(offset..offset + 1);
        }
        Ok(offsets)
    }

    /// The offset of a message that `lookup` has found, if it is in this dead letter topic.
    fn offset_of(&self, lookup: &Lookup, topic: &str, record: &[u8]) -> Option<i64> {
        let record = StoredRecord::parse(record).ok()?;
        let offset = record.queue_offset();
        let is_queued = match lookup.is_from_bucket(&record) {
            true => record.topic() == topic && record.queue_id() == QUEUE,
            // The queue decides: the log also has the messages of a deleted topic of this name.
            false => {
                ledger::position_of(&self.set, topic, offset) == Some(record.physical_offset())
            }
        };
        is_queued.then_some(offset)
    }
}

fn check_chosen(count: usize) -> Result<(), Failure> {
    match count > MAX_CHOSEN {
        true => Err(invalid(format!(
            "more than {MAX_CHOSEN} dead letters are selected: select fewer, or all"
        ))),
        false => Ok(()),
    }
}

fn no_dead_letter(group: &str, position: i64) -> Failure {
    let remark = format!("there is no dead letter of {group} at position {position}");
    Refusal::new(Reason::NotFound, remark).into()
}
