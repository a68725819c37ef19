//! What all changes have in common: a preview, the sets that take part, and the way back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use hyper::StatusCode;
use hyper::header::IF_NONE_MATCH;
use raftmq_broker_core::admin::views::question::Question;
use raftmq_broker_core::admin::views::values::{Text, answers};
use raftmq_client::admin::changes::Change;
use raftmq_client::admin::removal::missing_sets;
use raftmq_client::admin::{Responses, send_each};
use raftmq_remoting::command::RemotingCommand;
use serde_json::{Value, json};

use super::asked::{Asked, Reply};
use super::reply::Problem;
pub use super::sets::CHANGE_TIME;
use super::sets::SetLine;

answers! {
    /// One thing that changes.
    pub struct ChangedValue {
        set: String,
        /// A field, or a thing like `queue 3`.
        what: String,
        from: Option<String>,
        to: Option<String>,
    }

    /// What a change would do.
    pub struct Preview {
        preview: bool,
        changes: Vec<ChangedValue>,
        warnings: Vec<Text>,
    }

    /// The request that takes a change back.
    pub struct Undo {
        method: String,
        path: String,
        body: Value,
    }

    /// A change was made.
    pub struct Done {
        done: bool,
        undo: Option<Undo>,
        warnings: Vec<Text>,
    }
}

/// The difference of a value; none if it stays.
pub fn difference(
    set: &str,
    what: &str,
    from: Option<String>,
    to: Option<String>,
) -> Option<ChangedValue> {
    (from != to).then(|| ChangedValue {
        set: set.to_owned(),
        what: what.to_owned(),
        from,
        to,
    })
}

/// The settings that differ, by name.
pub fn differences(
    set: &str,
    old: &BTreeMap<String, String>,
    new: &BTreeMap<String, String>,
) -> Vec<ChangedValue> {
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let changed = names
        .into_iter()
        .filter_map(|name| difference(set, name, old.get(name).cloned(), new.get(name).cloned()));
    changed.collect()
}

/// The sets that a request names; without names all of them, also those that are wholly down.
///
/// # Errors
/// One of them is not known.
pub async fn chosen(asked: &Asked, sets: Option<&[String]>) -> Result<Vec<Arc<SetLine>>, Problem> {
    let mut lines = asked.console.lines().await;
    if lines.is_empty() {
        return Err(Problem::no_leader("no set of this process runs"));
    }
    let Some(sets) = sets else {
        if let Some(own) = asked.console.own.doors().first() {
            let cluster = own.set.config().cluster.clone();
            let known = Vec::from_iter(lines.iter().map(|line| line.target()));
            let missing = missing_sets(asked, Some(&cluster), &known).await;
            lines.extend(
                missing
                    .keys()
                    .map(|name| Arc::new(own.line_to(name, Vec::new()))),
            );
        }
        return Ok(lines);
    };
    let is_known = |set: &&String| lines.iter().any(|line| line.name == **set);
    if let Some(set) = sets.iter().find(|set| !is_known(set)) {
        return Err(Problem::not_found(format!("no set {set} is known")));
    }
    lines.retain(|line| sets.contains(&line.name));
    Ok(lines)
}

/// With `If-None-Match: *`, refuses a name for which the response of any set `exists`.
pub async fn check_is_new<Q: Question>(
    asked: &Asked,
    question: &Q,
    exists: fn(&Q::Answer) -> bool,
) -> Result<(), Problem> {
    if !only_creates(asked) {
        return Ok(());
    }
    for line in asked.console.lines().await {
        let found = match line.ask_before_change(asked, question).await {
            // The change leaves this set out, and says so.
            Err(problem) if problem.is_silence() => continue,
            found => found?,
        };
        check_may_exist(asked, exists(&found))?;
    }
    Ok(())
}

fn only_creates(asked: &Asked) -> bool {
    (asked.headers.get(IF_NONE_MATCH)).is_some_and(|tag| tag == "*")
}

/// With `If-None-Match: *`, refuses a name that `exists`.
pub fn check_may_exist(asked: &Asked, exists: bool) -> Result<(), Problem> {
    if !exists || !only_creates(asked) {
        return Ok(());
    }
    Err(Problem {
        status: StatusCode::PRECONDITION_FAILED,
        code: "exists",
        ..Problem::refused(format!("{} already exists.", asked.name()))
    })
}

/// Sets attributes, or removes those with `-` before their key. As at a broker, the others stay. A removal keeps its key with
/// the sign, because the request to the broker needs it.
pub fn change_attributes(all: &mut BTreeMap<String, String>, changes: &BTreeMap<String, String>) {
    for (key, value) in changes {
        if let Some(removed) = key.strip_prefix('-') {
            all.remove(removed);
        }
        all.insert(key.trim_start_matches('+').to_owned(), value.clone());
    }
}

/// The attributes that a topic or group has after [`change_attributes`].
pub fn kept_attributes(all: &BTreeMap<String, String>) -> impl Iterator<Item = (String, String)> {
    let kept = all.iter().filter(|(key, _)| !key.starts_with('-'));
    kept.map(|(key, value)| (key.clone(), value.clone()))
}

/// The sets in which fields have changed, and the old values of these fields. Takes the fields of each set before and after, as
/// JSON objects. None: nothing has changed, or the sets had different values, which one request cannot bring back.
pub fn old_values<'a>(
    sets: impl IntoIterator<Item = (&'a str, Value, Value)>,
) -> Option<(Vec<&'a str>, Value)> {
    let (mut changed, mut common) = (Vec::new(), None);
    for (set, mut old, new) in sets {
        let fields = old.as_object_mut()?;
        fields.retain(|name, value| new[name] != *value);
        if fields.is_empty() {
            continue;
        }
        if *common.get_or_insert_with(|| old.clone()) != old {
            return None;
        }
        changed.push(set);
    }
    Some((changed, common?))
}

impl Undo {
    pub fn new(method: &str, path: String, body: Value) -> Self {
        Self {
            method: method.to_owned(),
            path,
            body,
        }
    }

    /// The request that restores the changed `fields` of a topic or group, only in the sets in which they have changed.
    pub fn of_fields<T>(path: String, sets: &[Change<T>], fields: fn(&T) -> Value) -> Option<Self> {
        let of_sets = sets.iter().map(|Change { set, before, after }| {
            Some((&*set.name, fields(before.as_ref()?), fields(after)))
        });
        let (sets, mut body) = old_values(of_sets.collect::<Option<Vec<_>>>()?)?;
        body["sets"] = sets.into();
        Some(Self::new("PUT", path, body))
    }

    pub fn deletion(path: String) -> Self {
        Self::new("DELETE", path, json!({}))
    }
}

/// Answers with a preview.
pub fn preview(changes: Vec<ChangedValue>, warnings: Vec<Text>) -> Result<Reply, Problem> {
    Reply::json(&Preview {
        preview: true,
        changes,
        warnings,
    })
}

/// Answers that a change was made.
pub fn done(undo: Option<Undo>, warnings: Vec<Text>) -> Result<Reply, Problem> {
    Reply::json(&Done {
        done: true,
        undo,
        warnings,
    })
}

/// Sends each set its request.
pub async fn send(
    asked: &Asked,
    requests: Vec<(&SetLine, RemotingCommand)>,
) -> Result<(), Problem> {
    let (mut sets, mut commands) = (Vec::new(), Vec::new());
    for (line, cmd) in requests {
        sets.push(line.target());
        commands.push(cmd);
    }
    all_accepted(send_each(asked, sets.iter().zip(commands)).await)
}

/// The sets are independent: an error says which of them have changed.
pub fn all_accepted(responses: Responses) -> Result<(), Problem> {
    LeftOut::default().all_accepted(responses)
}

/// The sets that a change leaves out, because it could not read their state.
#[derive(Default)]
pub(crate) struct LeftOut(Vec<(String, Problem)>);

impl LeftOut {
    /// Keeps the result of a read, or notes the silence of its set.
    ///
    /// # Errors
    /// The set has refused the read.
    pub fn unless_silent<T>(
        &mut self,
        line: &SetLine,
        read: Result<T, Problem>,
    ) -> Result<Option<T>, Problem> {
        match read {
            Err(problem) if problem.is_silence() => {
                // Only the read has an unknown outcome. The set gets no change.
                self.0
                    .push((line.name.clone(), Problem::no_leader(problem.message)));
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    /// The warnings for a preview.
    pub fn warnings(&self) -> Vec<Text> {
        let sentence =
            "{set} does not respond, and is left out. Repeat the change when it is back.";
        let sets = self.0.iter();
        sets.map(|(set, _)| Text::new("setLeftOut", &[("set", set)], sentence))
            .collect()
    }

    /// The problem when no responding set has the topic or group. A silent one may have it.
    pub fn or_not_found(self, message: String) -> Problem {
        let silent = self.all_accepted(Responses::default()).err();
        silent.unwrap_or_else(|| Problem::not_found(message))
    }

    /// Fails unless the change is whole. The problem names every set that lacks it, and those that have it.
    pub fn all_accepted(self, responses: Responses) -> Result<(), Problem> {
        let failed = responses
            .failed
            .into_iter()
            .map(|(set, error)| (set, Problem::from(error)));
        let is_refused_by_all = self.0.is_empty() && responses.accepted.is_empty();
        let failed = Vec::from_iter(failed.chain(self.0));
        let Some((_, mut problem)) = failed.first().cloned() else {
            return Ok(());
        };
        if is_refused_by_all && failed.iter().all(|(_, one)| one.message == problem.message) {
            return Err(problem);
        }
        let mut parts = Vec::from_iter(
            failed
                .iter()
                .map(|(set, one)| format!("{set}: {}.", one.message.trim_end_matches('.'))),
        );
        let changed = Vec::from_iter(responses.accepted.into_iter().map(|one| one.name)).join(", ");
        parts.extend((!changed.is_empty()).then(|| format!("The change was made in {changed}.")));
        problem.message = parts.join(" ");
        Err(problem)
    }
}

/// Splits the sets into those that respond to a question, and the others.
///
/// # Errors
/// A set refuses the question.
pub(crate) async fn responding<Q: Question>(
    asked: &Asked,
    lines: Vec<Arc<SetLine>>,
    question: &Q,
) -> Result<(Vec<Arc<SetLine>>, LeftOut), Problem> {
    let reads = join_all(
        lines
            .iter()
            .map(|line| line.ask_before_change(asked, question)),
    )
    .await;
    let (mut responding, mut left_out) = (Vec::new(), LeftOut::default());
    for (line, read) in lines.into_iter().zip(reads) {
        responding.extend(left_out.unless_silent(&line, read)?.map(|_| line));
    }
    Ok((responding, left_out))
}
