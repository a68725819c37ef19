//! Dead letters over all groups.

use std::collections::BTreeMap;

use base64::Engine as _;
use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::Response;
use hyper::body::{Bytes, Frame};
use hyper::header::{CONTENT_DISPOSITION, CONTENT_TYPE, HeaderValue};
use raftmq_broker_core::admin::views::details::AskDetails;
use raftmq_broker_core::admin::views::values::{Big, Known, Maybe, answers};
use raftmq_remoting::names::dlq_topic;
use serde_json::json;

use super::asked::{Asked, List, Reply};
use super::merged::OF_LISTS;
use super::messages::{Found, browse, read};
use super::reply::{self, Problem};

/// Messages in one file.
const MAX_EXPORTED: usize = 100_000;

answers! {
    /// The dead letters of a group.
    pub struct DeadRow {
        group: String,
        topic: String,
        messages: Known<Big>,
        /// Those of them that were resent.
        resent: Known<Big>,
        bytes: Maybe<Big>,
        /// Those of the last hour.
        per_hour: Known<Big>,
        oldest: Maybe<Big>,
        newest: Maybe<Big>,
        members: Known<u32>,
    }
}

/// GET /dead
pub async fn list(asked: Asked) -> Result<Reply, Problem> {
    let (query, console) = (&asked.query, &asked.console);
    let merged = console.board(&asked.viewer, OF_LISTS).await;
    merged.permit_groups()?;
    let part = query.part_of_name();
    let dead = |group: &super::merged::Group| -> i64 {
        merged.of_group(group).map(|(_, one)| one.dead).sum()
    };
    let groups = merged.groups.iter().map(|group| (group, dead(group)));
    let mut found: Vec<_> = groups
        .filter(|(group, dead)| *dead > 0 && part.is_in(&group.name))
        .collect();
    match query.get("sort") {
        None | Some("messages") => found.sort_by_key(|(_, dead)| *dead),
        Some("group") => found.sort_by(|(a, _), (b, _)| a.name.cmp(&b.name)),
        Some(other) => return Err(Problem::bad(format!("sort={other} is not supported here"))),
    }
    // Without a wish the group with most of them is the first.
    if query.flag("desc") || query.get("sort").is_none() {
        found.reverse();
    }
    let list = List::part(found, query, merged.missing.clone())?;
    let topics = list.items.iter().map(|(group, _)| dlq_topic(&group.name));
    let question = AskDetails {
        topics: topics.collect(),
        sizes: true,
        ..AskDetails::default()
    };
    let details = console.details(&asked, question).await;
    let row = |nth, (group, dead): (&super::merged::Group, i64)| {
        let (span, (bytes, new)) = (details.span(nth), details.size(nth));
        DeadRow {
            group: group.name.clone(),
            topic: dlq_topic(&group.name),
            messages: merged.whole(Big(dead)),
            resent: merged.whole(merged.of_group(group).map(|(_, one)| Big(one.resent)).sum()),
            bytes: match bytes {
                Some(bytes) => merged.whole(Some(Big(bytes))),
                None => Known::unknown("there are too many to add their sizes"),
            },
            per_hour: merged.whole(Big(new)),
            oldest: span.clone().map(|span| span.map(|(oldest, _)| Big(oldest))),
            newest: span.map(|span| span.map(|(_, newest)| Big(newest))),
            members: merged.whole(super::groups::members(&merged, group)),
        }
    };
    Reply::json(&list.map(row))
}

/// An export under way.
struct Export {
    asked: Asked,
    topic: String,
    exported: usize,
    /// Why sets are left out. One that has missed a page has lost its place in the search, and stays out.
    missing: BTreeMap<String, String>,
    /// Messages that could not be read, and the last reason.
    unread: Option<(usize, String)>,
}

impl Export {
    /// The lines of a page, and the next page. The last line says so if anything is left out.
    async fn page(&mut self, found: Found) -> (Vec<u8>, Option<Found>) {
        let missing = found.missing.into_iter().map(|one| (one.set, one.why));
        self.missing.extend(missing);
        let mut text = Vec::new();
        for row in &found.items {
            if self.missing.contains_key(&row.set) {
                continue;
            }
            self.asked.names = vec![row.set.clone(), row.position.0.to_string()];
            let message = read(&self.asked, true).await;
            match message.and_then(|message| reply::json(&message)) {
                Ok(line) => {
                    text.extend_from_slice(&line);
                    text.push(b'\n');
                    self.exported += 1;
                }
                Err(problem) => {
                    let before = self.unread.as_ref().map_or(0, |(count, _)| *count);
                    self.unread = Some((before + 1, problem.message));
                }
            }
        }
        let stopped = match found.next {
            None => None,
            Some(_) if self.exported >= MAX_EXPORTED => Some(format!(
                "a file holds {MAX_EXPORTED} messages: export the rest with the parameter begin"
            )),
            Some(next) => {
                self.asked.query.set("after", &next);
                match browse(&self.asked, &self.topic).await {
                    Ok(next) => return (text, Some(next)),
                    Err(problem) => Some(problem.message),
                }
            }
        };
        let missing = self.missing.iter();
        let unread = self.unread.iter();
        let reasons: Vec<String> = missing
            .map(|(set, why)| format!("{set}: {why}"))
            .chain(unread.map(|(count, why)| format!("{count} could not be read: {why}")))
            .chain(stopped)
            .collect();
        if !reasons.is_empty() {
            let message = format!("this export is incomplete: {}", reasons.join("; "));
            let error = json!({"error": {"code": "incomplete", "message": message, "next": ""}});
            text.extend_from_slice(format!("{error}\n").as_bytes());
        }
        (text, None)
    }
}

/// GET /dead/{group}/export
pub async fn export(mut asked: Asked) -> Result<Reply, Problem> {
    let group = asked.name().to_owned();
    let topic = dlq_topic(&group);
    asked.query.set("limit", "100");
    // The first part shows whether the user may read them.
    let first = browse(&asked, &topic).await?;
    let export = Export {
        asked,
        topic,
        exported: 0,
        missing: BTreeMap::new(),
        unread: None,
    };
    let lines = stream::unfold(Some((export, first)), |state| async {
        let (mut export, found) = state?;
        let (text, next) = export.page(found).await;
        let frame = Ok::<_, std::convert::Infallible>(Frame::data(Bytes::from(text)));
        Some((frame, next.map(|next| (export, next))))
    });
    let mut response = Response::new(StreamBody::new(lines).boxed_unsync());
    let headers = response.headers_mut();
    headers.insert(
        CONTENT_TYPE,
        HeaderValue::from_static("application/x-ndjson"),
    );
    let name = base64::engine::general_purpose::URL_SAFE_NO_PAD.encode(&group);
    let name = match group
        .bytes()
        .all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
    {
        true => group,
        false => name,
    };
    if let Ok(name) = HeaderValue::from_str(&format!("attachment; filename=\"dead-{name}.ndjson\""))
    {
        headers.insert(CONTENT_DISPOSITION, name);
    }
    Ok(Reply::Whole(reply::secured(response)))
}
