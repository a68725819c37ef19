//! Dead letters over all groups.

use base64::Engine as _;
use futures_util::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::Response;
use hyper::body::{Bytes, Frame};
use hyper::header::{CONTENT_DISPOSITION, CONTENT_TYPE, HeaderValue};
use raftmq_remoting::names::dlq_topic;

use super::asked::{Asked, List, Reply};
use super::merged::OF_LISTS;
use super::messages::{browse, read};
use super::reply::{self, Problem};
use crate::admin::details::AskDetails;
use crate::admin::values::{Big, Known, Maybe, answers};

/// Messages in one file.
const MAX_EXPORTED: usize = 100_000;

answers! {
    /// The dead letters of a group.
    pub struct DeadRow {
        group: String,
        topic: String,
        messages: Known<Big>,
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

/// GET /dead/{group}/export
pub async fn export(mut asked: Asked) -> Result<Reply, Problem> {
    let group = asked.name().to_owned();
    let topic = dlq_topic(&group);
    asked.query.set("limit", "100");
    // The first part shows whether the user may read them.
    let first = browse(&asked, &topic).await?;
    let lines = stream::unfold(Some((asked, topic, first, 0)), |state| async {
        let (mut asked, topic, found, mut count) = state?;
        let mut text = Vec::new();
        for row in &found.items {
            asked.names = vec![row.set.clone(), row.position.0.to_string()];
            // A message may expire meanwhile.
            if let Ok(message) = read(&asked, true).await
                && let Ok(mut line) = serde_json::to_vec(&message)
            {
                line.push(b'\n');
                text.extend(line);
                count += 1;
            }
        }
        let next = match found.next {
            Some(next) if count < MAX_EXPORTED => {
                asked.query.set("after", &next);
                browse(&asked, &topic).await.ok()
            }
            _ => None,
        };
        let frame = Ok::<_, std::convert::Infallible>(Frame::data(Bytes::from(text)));
        Some((frame, next.map(|next| (asked, topic, next, count))))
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
