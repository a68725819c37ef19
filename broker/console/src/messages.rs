//! The pages of messages and dead letters: searches over all sets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use hyper::StatusCode;
use hyper::header::{CONTENT_DISPOSITION, HeaderValue};
use raftmq_broker_core::admin::messages::{
    AskBrowse, AskKeyed, AskMessage, MessageRow, MessageView, QueuePart,
};
use raftmq_broker_core::admin::views::life::AskLife;
use raftmq_broker_core::admin::views::values::{Big, Maybe, answers, requests};
use raftmq_client::admin::times::checked_ms;
use raftmq_remoting::clock::machine_ms;
use raftmq_remoting::names::dlq_topic;

use super::SLOW_ANSWER;
use super::asked::{Asked, MissingSet, Query, Reply};
use super::each::ask_each;
use super::reply::{self, Problem};
use super::sets::{At, SetLine};

/// Messages in one answer.
const MAX_MESSAGES: usize = 100;
const USUAL_MESSAGES: usize = 32;

answers! {
    /// What was searched.
    pub struct Searched {
        begin: Maybe<Big>,
        end: Maybe<Big>,
        /// Number of messages that were looked at.
        messages: Big,
        /// Everything in this time was looked at.
        complete: bool,
    }

    /// The result of a search.
    pub struct Found {
        items: Vec<MessageRow>,
        /// `after` of a request that goes on with the search; null: it is over.
        next: Option<String>,
        searched: Searched,
        /// Messages that a live view has left out, because too many came.
        skipped: Big,
        missing: Vec<MissingSet>,
        as_of: Big,
    }
}

requests! {
    /// Names a message.
    pub struct SetAndPosition {
        pub set: String,
        pub position: Big,
    }
}

/// Where each queue goes on, by set.
type Cursors = BTreeMap<String, BTreeMap<i32, i64>>;

fn token(cursors: &Cursors) -> String {
    URL_SAFE_NO_PAD.encode(serde_json::to_vec(cursors).unwrap_or_default())
}

fn cursors(query: &Query) -> Result<Option<Cursors>, Problem> {
    let Some(text) = query.get("after") else {
        return Ok(None);
    };
    let bytes = URL_SAFE_NO_PAD.decode(text).ok();
    let read = bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    read.map(Some)
        .ok_or_else(|| Problem::bad("after is not a token from an earlier response"))
}

fn filter(query: &Query) -> Option<(String, String)> {
    let tag = query
        .get("tag")
        .map(|tag| ("TAG".to_owned(), tag.to_owned()));
    tag.or_else(|| {
        query
            .get("sql")
            .map(|sql| ("SQL92".to_owned(), sql.to_owned()))
    })
}

fn limit(query: &Query) -> Result<usize, Problem> {
    Ok(query
        .number("limit")?
        .unwrap_or(USUAL_MESSAGES)
        .clamp(1, MAX_MESSAGES))
}

/// The wanted time, ms since 1970.
fn times(query: &Query) -> Result<(i64, i64), Problem> {
    let time = |name, default| {
        let checked = checked_ms(query.number(name)?.unwrap_or(default));
        checked.map_err(|why| Problem::bad(format!("{name}: {why}")))
    };
    Ok((time("begin", 0)?, time("end", i64::MAX)?))
}

fn known_time(time: i64) -> Maybe<Big> {
    Some(time)
        .filter(|time| (1..i64::MAX).contains(time))
        .map(Big)
        .into()
}

/// GET /messages
pub async fn search(asked: Asked) -> Result<Reply, Problem> {
    let query = &asked.query;
    let topic = query.get("topic");
    let key = query.get("id").map(|id| (id, true));
    let key = key.or_else(|| query.get("key").map(|key| (key, false)));
    match (topic, key) {
        (topic, Some((key, by_id))) if by_id || topic.is_some() => {
            Reply::json(&keyed(&asked, topic, key, by_id).await?)
        }
        (Some(topic), _) => Reply::json(&browse(&asked, topic).await?),
        (None, _) => Err(Problem::bad("topic is missing")),
    }
}

async fn keyed(
    asked: &Asked,
    topic: Option<&str>,
    key: &str,
    by_id: bool,
) -> Result<Found, Problem> {
    let (begin, end) = times(&asked.query)?;
    let question = AskKeyed {
        topic: topic.map(str::to_owned),
        key: key.to_owned(),
        by_id,
        begin,
        end,
    };
    let question = &question;
    let ask = |line: Arc<SetLine>| async move {
        line.ask(&asked.viewer, At::Here, question, SLOW_ANSWER)
            .await
    };
    let told = ask_each(&asked.console.lines().await, ask).await;
    let (told, missing) = told.unless(Problem::is_forbidden)?;
    let complete = missing.is_empty() && told.iter().all(|(_, one)| one.complete);
    let mut items: Vec<MessageRow> = told.into_iter().flat_map(|(_, one)| one.found).collect();
    items.sort_by_key(|one| std::cmp::Reverse(one.stored));
    items.truncate(MAX_MESSAGES);
    Ok(Found {
        searched: Searched {
            begin: known_time(begin),
            end: known_time(end),
            messages: Big(items.len() as i64),
            complete,
        },
        items,
        next: None,
        skipped: Big(0),
        missing,
        as_of: Big(machine_ms()),
    })
}

async fn parts(
    asked: &Asked,
    question: AskBrowse,
    after: &Option<Cursors>,
) -> Result<(Vec<(String, QueuePart)>, Vec<MissingSet>), Problem> {
    let only = asked.query.get("set");
    let mut lines = asked.console.lines().await;
    lines.retain(|line| only.is_none_or(|set| set == line.name));
    let ask = |line: Arc<SetLine>| {
        let from = after.as_ref().and_then(|after| after.get(&line.name));
        let question = AskBrowse {
            from: from.cloned().unwrap_or_default(),
            ..question.clone()
        };
        async move {
            line.ask(&asked.viewer, At::Here, &question, SLOW_ANSWER)
                .await
        }
    };
    let told = ask_each(&lines, ask).await;
    let (told, missing) = told.unless(|problem| !problem.is_silence())?;
    let parts = told.into_iter().flat_map(|(line, parts)| {
        let parts = parts.into_iter();
        parts.map(move |part| (line.name.clone(), part))
    });
    Ok((parts.collect(), missing))
}

/// A search by place or time.
pub async fn browse(asked: &Asked, topic: &str) -> Result<Found, Problem> {
    let query = &asked.query;
    let (begin, end) = times(query)?;
    let (limit, backwards) = (limit(query)?, query.flag("newest"));
    let queue: Option<i32> = query.number("queue")?;
    let after = cursors(query)?;
    let place: Option<i64> = query.number("from")?;
    let after = match (after, place, queue, query.get("set")) {
        (None, Some(offset), Some(queue), Some(set)) => Some(Cursors::from([(
            set.to_owned(),
            BTreeMap::from([(queue, offset)]),
        )])),
        (None, Some(_), ..) => return Err(Problem::bad("from needs set and queue")),
        (after, ..) => after,
    };
    let question = AskBrowse {
        topic: topic.to_owned(),
        from: BTreeMap::new(),
        queues: queue.into_iter().collect(),
        begin,
        end,
        backwards,
        filter: filter(query),
        limit,
    };
    let (parts, missing) = parts(asked, question, &after).await?;
    let Joined {
        items,
        cursors,
        is_over,
        frontier,
    } = join(&parts, backwards, limit);
    let reached = frontier.filter(|_| !is_over);
    let (begin, end) = match backwards {
        false => (begin, reached.unwrap_or(end)),
        true => (reached.unwrap_or(begin), end),
    };
    Ok(Found {
        items,
        next: (!is_over).then(|| token(&cursors)),
        searched: Searched {
            begin: known_time(begin),
            end: known_time(end),
            messages: parts.iter().map(|(_, part)| Big(part.looked_at)).sum(),
            complete: is_over && missing.is_empty(),
        },
        skipped: Big(0),
        missing,
        as_of: Big(machine_ms()),
    })
}

/// The messages of several queues in the order of their time.
struct Joined {
    items: Vec<MessageRow>,
    cursors: Cursors,
    /// No queue has more.
    is_over: bool,
    /// Every message up to this time was looked at.
    frontier: Option<i64>,
}

/// Puts the queues together. A message is shown only when no queue can still have one before it.
fn join(parts: &[(String, QueuePart)], backwards: bool, limit: usize) -> Joined {
    let open = || parts.iter().filter(|(_, part)| !part.ended);
    let reached = open().map(|(_, part)| part.reached_ms);
    // A queue of which nothing was looked at holds up all others.
    let frontier = match backwards {
        false => reached.map(|ms| ms.unwrap_or(0)).min(),
        true => reached.map(|ms| ms.unwrap_or(i64::MAX)).max(),
    };
    let is_clear = |time: i64| match (frontier, backwards) {
        (None, _) => true,
        (Some(frontier), false) => time <= frontier,
        (Some(frontier), true) => time >= frontier,
    };
    let mut items: Vec<&MessageRow> = parts.iter().flat_map(|(_, part)| &part.found).collect();
    items.retain(|one| is_clear(one.stored.0));
    items.sort_by(|a, b| {
        let order =
            (a.stored, &a.set, a.queue, a.offset).cmp(&(b.stored, &b.set, b.queue, b.offset));
        if backwards { order.reverse() } else { order }
    });
    items.truncate(limit);
    let taken: BTreeSet<(&str, i32, i64)> = items
        .iter()
        .map(|one| (one.set.as_str(), one.queue, one.offset.0))
        .collect();
    let mut cursors = Cursors::new();
    let mut all_taken = true;
    for (set, part) in parts {
        let left = part
            .found
            .iter()
            .find(|one| !taken.contains(&(one.set.as_str(), one.queue, one.offset.0)));
        let next = match left {
            None => part.next,
            Some(one) => one.offset.0 + i64::from(backwards),
        };
        all_taken &= left.is_none();
        let queues = cursors.entry(set.clone()).or_default();
        queues.insert(part.queue, next);
    }
    Joined {
        items: items.into_iter().cloned().collect(),
        cursors,
        is_over: all_taken && open().next().is_none(),
        frontier,
    }
}

/// GET /messages/tail
pub async fn tail(asked: Asked) -> Result<Reply, Problem> {
    let query = &asked.query;
    let topic = query
        .get("topic")
        .ok_or_else(|| Problem::bad("topic is missing"))?;
    let after = cursors(query)?;
    let question = AskBrowse {
        topic: topic.to_owned(),
        from: BTreeMap::new(),
        queues: Vec::new(),
        // Without a token: from the end on.
        begin: i64::MAX,
        end: i64::MAX,
        backwards: false,
        filter: filter(query),
        limit: limit(query)?,
    };
    let (parts, missing) = parts(&asked, question, &after).await?;
    let mut items: Vec<MessageRow> = parts
        .iter()
        .flat_map(|(_, part)| part.found.clone())
        .collect();
    items.sort_by(|a, b| {
        (a.stored, &a.set, a.queue, a.offset).cmp(&(b.stored, &b.set, b.queue, b.offset))
    });
    // A set that does not answer goes on where it was.
    let mut cursors = after.unwrap_or_default();
    let mut skipped = 0;
    for (set, part) in &parts {
        skipped += raftmq_remoting::offset_jump::count_at_least(part.next..part.end);
        cursors
            .entry(set.clone())
            .or_default()
            .insert(part.queue, part.end);
    }
    let more = items.len().saturating_sub(MAX_MESSAGES);
    skipped += more as i64;
    items.drain(..more);
    Reply::json(&Found {
        searched: Searched {
            begin: None.into(),
            end: None.into(),
            messages: parts.iter().map(|(_, part)| Big(part.looked_at)).sum(),
            complete: skipped == 0 && missing.is_empty(),
        },
        items,
        next: Some(token(&cursors)),
        skipped: Big(skipped),
        missing,
        as_of: Big(machine_ms()),
    })
}

/// GET /dead/{group}
pub async fn dead(mut asked: Asked) -> Result<Reply, Problem> {
    let topic = dlq_topic(asked.name());
    let key = asked.query.get("id").map(|id| (id.to_owned(), true));
    let key = key.or_else(|| asked.query.get("key").map(|key| (key.to_owned(), false)));
    if let Some((key, by_id)) = key {
        return Reply::json(&keyed(&asked, Some(&topic), &key, by_id).await?);
    }
    asked.query.set("newest", "true");
    Reply::json(&browse(&asked, &topic).await?)
}

const GONE: &str = "message not found: it has expired or never existed";

/// The set and the position that a path names.
async fn place(asked: &Asked) -> Result<(Arc<SetLine>, i64), Problem> {
    let [set, position] = &asked.names[..] else {
        return Err(Problem::not_found("no message is named"));
    };
    let position = position.parse();
    let position = position.map_err(|_| Problem::bad("the position must be a number"))?;
    let line = asked.console.line(set).await;
    let line = line.ok_or_else(|| Problem::not_found(format!("no set {set} is known")))?;
    Ok((line, position))
}

/// The message that a path names.
pub async fn read(asked: &Asked, whole: bool) -> Result<MessageView, Problem> {
    let (line, position) = place(asked).await?;
    let question = AskMessage { position, whole };
    let told = line
        .ask(&asked.viewer, At::Here, &question, SLOW_ANSWER)
        .await?;
    told.ok_or_else(|| Problem::not_found(GONE))
}

/// GET /messages/{set}/{position}
pub async fn one(asked: Asked) -> Result<Reply, Problem> {
    Reply::json(&read(&asked, false).await?)
}

/// GET /messages/{set}/{position}/life
pub async fn life(asked: Asked) -> Result<Reply, Problem> {
    let (line, position) = place(&asked).await?;
    let question = AskLife { position };
    let told = line
        .ask(&asked.viewer, At::Here, &question, SLOW_ANSWER)
        .await?;
    Reply::json(&told.ok_or_else(|| Problem::not_found(GONE))?)
}

/// GET /messages/{set}/{position}/body
pub async fn body(asked: Asked) -> Result<Reply, Problem> {
    let message = read(&asked, true).await?;
    let bytes = STANDARD.decode(&message.body.content);
    let bytes = bytes.map_err(|e| Problem::refused(format!("the body cannot be read: {e}")))?;
    // A browser must not run what a user has sent.
    let mut whole = reply::whole(StatusCode::OK, "application/octet-stream", bytes.into());
    let name = format!("attachment; filename=\"{}.bin\"", message.base.position.0);
    if let Ok(name) = HeaderValue::from_str(&name) {
        whole.headers_mut().insert(CONTENT_DISPOSITION, name);
    }
    Ok(Reply::Whole(whole))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(queue: i32, offset: i64, stored: i64) -> MessageRow {
        MessageRow {
            set: "a".to_owned(),
            position: Big(stored),
            topic: "T".to_owned(),
            queue,
            offset: Big(offset),
            id: None,
            offset_id: String::new(),
            stored: Big(stored),
            born: Big(stored),
            tag: None,
            keys: Vec::new(),
            size: 1,
            born_host: String::new(),
            retries: 0,
            start: String::new(),
            from: None,
            reason: None,
            resent: false,
        }
    }

    /// Messages are stored at these times, in queues of one message a time unit. Reads `step` messages of each queue at a time.
    fn search(queues: &[&[i64]], backwards: bool, step: usize, limit: usize) -> Vec<i64> {
        let mut at: Vec<i64> = queues
            .iter()
            .map(|times| if backwards { times.len() as i64 } else { 0 })
            .collect();
        let mut all = Vec::new();
        for _ in 0..100 {
            let parts: Vec<(String, QueuePart)> = queues
                .iter()
                .zip(&at)
                .zip(0..)
                .map(|((times, at), queue)| {
                    let rows = (0..times.len() as i64).map(|o| row(queue, o, times[o as usize]));
                    let mut rows: Vec<MessageRow> = rows
                        .filter(|one| (one.offset.0 < *at) == backwards)
                        .collect();
                    if backwards {
                        rows.reverse();
                    }
                    let ended = rows.len() <= step;
                    rows.truncate(step);
                    let last = rows.last();
                    let next = last.map_or(*at, |one| one.offset.0 + i64::from(!backwards));
                    let part = QueuePart {
                        queue,
                        first: *at,
                        next,
                        end: times.len() as i64,
                        reached_ms: last.map(|one| one.stored.0),
                        ended,
                        looked_at: rows.len() as i64,
                        found: rows,
                    };
                    ("a".to_owned(), part)
                })
                .collect();
            let joined = join(&parts, backwards, limit);
            all.extend(joined.items.iter().map(|one| one.stored.0));
            for (queue, next) in &joined.cursors["a"] {
                at[*queue as usize] = *next;
            }
            if joined.is_over {
                return all;
            }
        }
        panic!("the search does not end: {all:?}");
    }

    #[test]
    fn several_queues_are_one_list_in_the_order_of_time() {
        let queues: &[&[i64]] = &[&[1, 2, 3, 10, 11], &[4, 5], &[], &[6, 7, 8, 9, 12]];
        let sorted: Vec<i64> = (1..=12).collect();
        let newest: Vec<i64> = (1..=12).rev().collect();
        for step in [1, 2, 5] {
            for limit in [1, 3, 100] {
                assert_eq!(search(queues, false, step, limit), sorted, "{step} {limit}");
                assert_eq!(search(queues, true, step, limit), newest, "{step} {limit}");
            }
        }
    }
}
