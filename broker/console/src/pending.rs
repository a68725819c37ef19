//! The page of what waits: delayed messages, half messages and messages in flight.

use std::sync::Arc;

use raftmq_broker_core::admin::views::pending::{
    AskFlying, AskHalves, AskPending, AskTimers, FlyingRow, HalfRow, PendingHere, TimerRow,
};
use raftmq_broker_core::admin::views::question::Question;
use raftmq_broker_core::admin::views::values::{Big, Known, Maybe, Shape, answers};
use raftmq_broker_core::schedule::recall;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::message::properties as prop;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::SLOW_ANSWER;
use super::asked::{Asked, List, MissingSet, Reply};
use super::changes::{self, difference};
use super::each::{Parts, ask_each};
use super::messages::read;
use super::reply::Problem;
use super::sets::{At, SetLine};

answers! {
    /// Delayed messages.
    pub struct TimersView {
        count: Known<Big>,
        next: Maybe<Big>,
        /// How late the next one is, ms.
        late: Maybe<Big>,
    }

    /// Half messages.
    pub struct HalvesView {
        count: Known<Big>,
        oldest: Maybe<Big>,
    }

    /// Messages in flight.
    pub struct FlyingView {
        count: Known<Big>,
        /// When the next one comes back.
        next: Maybe<Big>,
    }

    /// What waits in all sets.
    pub struct PendingView {
        timers: TimersView,
        half: HalvesView,
        in_flight: FlyingView,
        missing: Vec<MissingSet>,
        as_of: Big,
    }
}

/// Rows that go on with `after`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Rows<T> {
    items: Vec<T>,
    next: Option<String>,
    missing: Vec<MissingSet>,
    as_of: Big,
}

impl<T: Shape> Shape for Rows<T> {
    fn shape(all: &mut raftmq_broker_core::admin::views::values::Schemas) -> serde_json::Value {
        let items = Vec::<T>::shape(all);
        serde_json::json!({"type": "object", "properties": {
            "items": items,
            "next": {"anyOf": [{"type": "string"}, {"type": "null"}]},
            "missing": Vec::<MissingSet>::shape(all),
            "asOf": Big::shape(all),
        }})
    }
}

/// The answers of all sets.
async fn all<Q: Question>(
    asked: &Asked,
    question: impl Fn(&str) -> Q,
) -> Result<Parts<Q::Answer>, Problem> {
    let ask = |line: Arc<SetLine>| {
        let question = question(&line.name);
        async move {
            line.ask(&asked.viewer, At::Here, &question, SLOW_ANSWER)
                .await
        }
    };
    let told = ask_each(&asked.console.lines().await, ask).await;
    told.unless(|problem| !problem.is_silence())
}

/// GET /pending
pub async fn summary(asked: Asked) -> Result<Reply, Problem> {
    let (told, missing) = all(&asked, |_| AskPending {}).await?;
    let sum = |of: fn(&PendingHere) -> Known<Big>| -> Known<Big> {
        let mut sum = 0;
        for (_, here) in &told {
            match of(here) {
                Known::Value(number) => sum += number.0,
                unknown => return unknown,
            }
        }
        match missing.first() {
            Some(one) => Known::unknown(format!("{}: {}", one.set, one.why)),
            None => Big(sum).into(),
        }
    };
    let first = |of: fn(&PendingHere) -> Maybe<Big>| -> Maybe<Big> {
        let times = told
            .iter()
            .filter_map(|(_, here)| of(here).value().copied().flatten());
        times.min().into()
    };
    let next = first(|here| here.next_timer.clone());
    let late = next
        .value()
        .copied()
        .flatten()
        .map(|at| machine_ms() - at.0);
    Reply::json(&PendingView {
        timers: TimersView {
            count: sum(|here| here.timers.clone()),
            late: late.filter(|late| *late > 0).map(Big).into(),
            next,
        },
        half: HalvesView {
            count: sum(|here| here.halves.clone()),
            oldest: first(|here| here.oldest_half.clone()),
        },
        in_flight: FlyingView {
            count: sum(|here| here.flying.into()),
            next: first(|here| here.next_back.clone()),
        },
        as_of: Big(machine_ms()),
        missing,
    })
}

/// Where the sets go on: `set:time:position`, `,` between them.
fn places(asked: &Asked) -> Vec<(String, i64, i64)> {
    let text = asked.query.get("after").unwrap_or_default();
    let parts = text.split(',').filter_map(|part| {
        let (rest, position) = part.rsplit_once(':')?;
        let (set, time) = rest.rsplit_once(':')?;
        Some((set.to_owned(), time.parse().ok()?, position.parse().ok()?))
    });
    parts.collect()
}

/// Puts the rows of all sets in order. `key` is their time, set and position.
fn rows<T: Serialize + DeserializeOwned>(
    mut items: Vec<T>,
    limit: usize,
    before: Vec<(String, i64, i64)>,
    missing: Vec<MissingSet>,
    key: fn(&T) -> (i64, &str, i64),
) -> Result<Reply, Problem> {
    items.sort_by(|a, b| key(a).cmp(&key(b)));
    let more = items.len() > limit;
    items.truncate(limit);
    let mut places = before;
    for item in &items {
        let (time, set, position) = key(item);
        places.retain(|(known, ..)| known != set);
        places.push((set.to_owned(), time, position));
    }
    let next = places
        .iter()
        .map(|(set, time, position)| format!("{set}:{time}:{position}"));
    let next: Vec<String> = next.collect();
    Reply::json(&Rows {
        next: more.then(|| next.join(",")),
        items,
        missing,
        as_of: Big(machine_ms()),
    })
}

/// GET /pending/timers
pub async fn timers(asked: Asked) -> Result<Reply, Problem> {
    let (_, limit) = asked.query.part()?;
    let before = places(&asked);
    let topic = asked.query.get("topic").map(str::to_owned);
    let question = |set: &str| AskTimers {
        topic: topic.clone(),
        after: before
            .iter()
            .find(|one| one.0 == set)
            .map(|one| (one.1, one.2)),
        limit: limit + 1,
    };
    let (told, missing) = all(&asked, question).await?;
    let items: Vec<TimerRow> = told.into_iter().flat_map(|(_, rows)| rows).collect();
    rows(items, limit, before, missing, |one| {
        (one.due.0, &one.base.set, one.base.position.0)
    })
}

/// GET /pending/half
pub async fn halves(asked: Asked) -> Result<Reply, Problem> {
    let (_, limit) = asked.query.part()?;
    let before = places(&asked);
    let question = |set: &str| AskHalves {
        after: before.iter().find(|one| one.0 == set).map(|one| one.2),
        limit: limit + 1,
    };
    let (told, missing) = all(&asked, question).await?;
    let items: Vec<HalfRow> = told.into_iter().flat_map(|(_, rows)| rows).collect();
    rows(items, limit, before, missing, |one| {
        (one.base.stored.0, &one.base.set, one.base.position.0)
    })
}

/// GET /pending/inflight
pub async fn flying(asked: Asked) -> Result<Reply, Problem> {
    let text = |name: &str| asked.query.get(name).map(str::to_owned);
    let (told, missing) = all(&asked, |_| AskFlying {
        group: text("group"),
        topic: text("topic"),
    })
    .await?;
    let mut items: Vec<FlyingRow> = told.into_iter().flat_map(|(_, rows)| rows).collect();
    match asked.query.get("sort") {
        Some("back") => items.sort_by_key(|one| one.back),
        Some("group") => items.sort_by(|a, b| a.group.cmp(&b.group)),
        None | Some("taken") => items.sort_by_key(|one| one.taken),
        Some(other) => return Err(Problem::bad(format!("sort={other} is not supported here"))),
    }
    if asked.query.flag("desc") {
        items.reverse();
    }
    Reply::json(&List::part(items, &asked.query, missing)?)
}

/// DELETE /pending/timers/{set}/{position}
pub async fn take_back(asked: Asked) -> Result<Reply, Problem> {
    let message = read(&asked, false).await?;
    let line = asked.console.line(&message.base.set).await;
    let line = line.ok_or_else(|| Problem::not_found("the set is not known"))?;
    let property = |name: &str| message.properties.get(name);
    let due = property(prop::TIMER_OUT_MS).and_then(|ms| ms.parse().ok());
    let named = property(prop::REAL_TOPIC)
        .zip(due)
        .zip(message.base.id.as_ref());
    let ((topic, due), id) =
        named.ok_or_else(|| Problem::refused("only a timer message can be recalled"))?;
    if asked.is_preview() {
        if due <= machine_ms() {
            return Err(Problem::refused("the message has been delivered already"));
        }
        let gone = difference(&line.name, "delayed message", Some(id.clone()), None);
        return changes::preview(gone.into_iter().collect(), Vec::new());
    }
    let request = RemotingCommand::request(request::RECALL_MESSAGE)
        .with_ext("topic", topic)
        .with_ext(
            "recallHandle",
            recall::handle(topic, &message.base.set, due, id),
        );
    changes::send(&asked, vec![(&*line, request)]).await?;
    changes::done(None, Vec::new())
}
