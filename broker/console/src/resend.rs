//! The job that resends dead letters of a consumer group. Each set runs its own part; these routes start, join and cancel them.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use raftmq_broker_core::admin::resend::{
    Job, JobState, MAX_PER_SECOND, ResendRequest, ResendResponse, Selection,
};
use raftmq_broker_core::admin::views::values::{Big, answers, requests};
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;

use super::ANSWER;
use super::asked::{Asked, MissingSet, Reply};
use super::changes::{self, CHANGE_TIME, Preview};
use super::each::ask_each;
use super::messages::SetAndPosition;
use super::reply::Problem;
use super::sets::SetLine;

const DEFAULT_PER_SECOND: u32 = 100;

requests! {
    /// Without `messages` and `key`: all dead letters that the group has now.
    #[serde(deny_unknown_fields)]
    pub struct NewJob {
        /// At most 1000 of each set.
        messages: Option<Vec<SetAndPosition>>,
        /// Only dead letters with this key; at most 1000 of each set.
        key: Option<String>,
        /// Also those that were resent before.
        #[serde(default)]
        include_resent: bool,
        /// All groups of this topic get the copies. Without it only the group of the dead letters does.
        topic: Option<String>,
        /// From 1 to 10000; 100 without it.
        per_second: Option<u32>,
    }
}

answers! {
    /// The preview of a job.
    pub struct ResendPreview: Preview {
        messages: Big,
        /// Left out, because they were resent before.
        already_resent: Big,
        /// Where the first of them go.
        topics: Vec<String>,
    }

    /// A job that resends dead letters. Its numbers are sums over the sets.
    pub struct ResendJob {
        /// When it was started, ms since 1970.
        started: Big,
        /// `running`, `done`, `cancelled` or `failed`.
        state: String,
        user: Option<String>,
        total: Big,
        sent: Big,
        /// Dead letters that have expired, or cannot be resent.
        skipped: Big,
        /// Where the copies go.
        topics: Vec<String>,
        /// Why the job has failed, or a dead letter was skipped.
        error: Option<String>,
    }

    /// The dead letters of a set from the offset `from` to the one before `to`.
    pub struct ResentRange {
        set: String,
        from: Big,
        to: Big,
    }

    /// The latest job of a group, and the dead letters that were resent.
    pub struct ResendStatus {
        job: Option<ResendJob>,
        resent: Vec<ResentRange>,
        /// The parts of these sets are not included.
        missing: Vec<MissingSet>,
        as_of: Big,
    }
}

/// Sends a request to the leader of a set.
pub async fn invoke(
    asked: &Asked,
    set: &SetLine,
    group: &str,
    request: &ResendRequest,
) -> Result<ResendResponse, Problem> {
    let time = match request {
        ResendRequest::Status => ANSWER,
        _ => CHANGE_TIME,
    };
    let response = set.invoke(&asked.viewer, command(group, request), time);
    serde_json::from_slice(&response.await?.body.to_bytes())
        .map_err(|e| Problem::refused(format!("the response of {} cannot be read: {e}", set.name)))
}

fn command(group: &str, request: &ResendRequest) -> RemotingCommand {
    RemotingCommand::request(request::RESEND_DEAD_LETTERS)
        .with_ext("consumerGroup", group)
        // Names and numbers can always be written.
        .with_body(serde_json::to_vec(request).unwrap_or_default())
}

impl NewJob {
    fn selection(&self, set: &str) -> Selection {
        let of_set = |all: &Vec<SetAndPosition>| {
            let own = all.iter().filter(|one| one.set == set);
            own.map(|one| one.position.0).collect()
        };
        Selection {
            positions: self.messages.as_ref().map(of_set),
            key: self.key.clone(),
            include_resent: self.include_resent,
            topic: self.topic.clone(),
        }
    }
}

/// POST /dead/{group}/resend
pub async fn start(asked: Asked) -> Result<Reply, Problem> {
    let (wanted, group): (NewJob, _) = (asked.json()?, asked.name());
    let per_second = wanted.per_second.unwrap_or(DEFAULT_PER_SECOND);
    if !(1..=MAX_PER_SECOND).contains(&per_second) {
        return Err(Problem::bad(format!(
            "perSecond is from 1 to {MAX_PER_SECOND}"
        )));
    }
    if wanted.messages.is_some() && wanted.key.is_some() {
        return Err(Problem::bad("give messages or key, not both"));
    }
    let sets = asked.console.lines().await;
    let mut named = wanted.messages.iter().flatten().map(|one| &one.set);
    if let Some(set) = named.find(|name| sets.iter().all(|set| set.name != **name)) {
        return Err(Problem::not_found(format!("no set {set} is known")));
    }
    // No part starts unless every set accepts its own.
    let (asked, wanted) = (&asked, &wanted);
    let plan = |set: Arc<SetLine>| async move {
        let preview = ResendRequest::Preview(wanted.selection(&set.name));
        invoke(asked, &set, group, &preview).await
    };
    let (plans, _) = ask_each(&sets, plan).await.unless(|_| true)?;
    let total: i64 = plans.iter().map(|(_, plan)| plan.selected).sum();
    if asked.is_preview() {
        let topics = plans.iter().flat_map(|(_, plan)| &plan.topics);
        return Reply::json(&ResendPreview {
            base: Preview {
                preview: true,
                changes: Vec::new(),
                warnings: Vec::new(),
            },
            messages: Big(total),
            already_resent: plans.iter().map(|(_, plan)| Big(plan.already_resent)).sum(),
            topics: distinct(topics),
        });
    }
    if total == 0 {
        return Err(Problem::refused(
            "there is no dead letter to resend; includeResent selects those that were resent before",
        ));
    }
    // Later than every earlier job, also if the clock of this machine is behind.
    let earlier = plans.iter().filter_map(|(_, plan)| plan.job.as_ref());
    let id = earlier.map(|job| job.id.saturating_add(1));
    let id = id.fold(machine_ms(), i64::max);
    let parts = plans.iter().filter(|(_, plan)| plan.selected > 0);
    let starts = parts.map(|(set, plan)| {
        let share = f64::from(per_second) * plan.selected as f64 / total as f64;
        let start = ResendRequest::Start {
            id,
            per_second: share.round() as u32,
            selection: wanted.selection(&set.name),
        };
        (&**set, command(group, &start))
    });
    changes::send(asked, starts.collect()).await?;
    respond(asked).await
}

/// GET /dead/{group}/resend
pub async fn status(asked: Asked) -> Result<Reply, Problem> {
    respond(&asked).await
}

/// DELETE /dead/{group}/resend
pub async fn cancel(asked: Asked) -> Result<Reply, Problem> {
    let sets = changes::chosen(&asked, None).await?;
    let cancel = command(asked.name(), &ResendRequest::Cancel);
    let cancels = sets.iter().map(|set| (&**set, cancel.clone()));
    changes::send(&asked, cancels.collect()).await?;
    respond(&asked).await
}

async fn respond(asked: &Asked) -> Result<Reply, Problem> {
    let sets = asked.console.lines().await;
    let (group, status) = (asked.name(), ResendRequest::Status);
    let responses = join_all(sets.iter().map(|set| invoke(asked, set, group, &status))).await;
    let (mut jobs, mut resent, mut missing) = (Vec::new(), Vec::new(), Vec::new());
    for (set, response) in sets.iter().zip(responses) {
        match response {
            Ok(response) => {
                resent.extend(response.resent.iter().map(|range| ResentRange {
                    set: set.name.clone(),
                    from: Big(range.start),
                    to: Big(range.end),
                }));
                jobs.extend(response.job);
            }
            Err(problem) if problem.is_forbidden() || problem.code == "badRequest" => {
                return Err(problem);
            }
            Err(problem) => missing.push(set.missing(problem)),
        }
    }
    Reply::json(&ResendStatus {
        job: latest(jobs),
        resent,
        missing,
        as_of: Big(machine_ms()),
    })
}

/// Joins the parts of the job that runs, or else of the newest one. A set that had no part in it still has an older job.
fn latest(mut parts: Vec<Job>) -> Option<ResendJob> {
    let rank = |job: &Job| (job.state == JobState::Running, job.id);
    let (_, id) = parts.iter().map(rank).max()?;
    parts.retain(|job| job.id == id);
    parts.sort_by_key(|job| std::cmp::Reverse(job.state));
    let first = parts.first()?;
    let sum = |of: fn(&Job) -> i64| parts.iter().map(|job| Big(of(job))).sum();
    Some(ResendJob {
        started: Big(id),
        state: first.state.name().to_owned(),
        user: first.user.clone(),
        total: sum(|job| job.total),
        sent: sum(|job| job.sent),
        skipped: sum(|job| job.skipped),
        topics: distinct(parts.iter().flat_map(|job| &job.topics)),
        error: parts.iter().find_map(|job| job.error.clone()),
    })
}

fn distinct<'a>(topics: impl Iterator<Item = &'a String>) -> Vec<String> {
    let topics: BTreeSet<&String> = topics.collect();
    topics.into_iter().cloned().collect()
}
