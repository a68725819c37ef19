//! Finds topics whose sets do not all share their message groups and ids. Each set has stored its partners with the topic, so the
//! present placement of the replicas does not tell.

use std::collections::BTreeSet;

use futures_util::{StreamExt, TryStreamExt, stream};
use raftmq_client::admin::{BrokerSet, Transport, topic_plan};
use raftmq_client::{Admin, ClientError};
use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::header::GetTopicConfigRequestHeader;
use raftmq_remoting::{RemotingCommand, request_code, response_code};

use crate::sets::told;
use crate::words::named;

/// With this field, GET_TOPIC_CONFIG returns a set's partners in it.
const PARTNERS: &str = "__RAFTMQ_PARTNERS";
/// Topics that are queried at the same time.
const MAX_QUERIES: usize = 32;

/// Whether a topic's messages choose their set by their message group or id.
pub fn is_spread(topic: &TopicConfig) -> bool {
    topic.has_home_sets() || topic_plan::has_message_groups(topic)
}

/// None: the set takes no such messages of the topic.
async fn partners(
    admin: &Admin,
    set: &BrokerSet,
    topic: &str,
) -> Result<Option<BTreeSet<String>>, ClientError> {
    let header = GetTopicConfigRequestHeader {
        topic: topic.to_owned(),
    };
    let request = RemotingCommand::request_with(request_code::GET_TOPIC_CONFIG, &header);
    match admin.to_set(set, request.with_ext(PARTNERS, "true")).await {
        Ok((_, response)) => {
            let text = response.ext.get(PARTNERS);
            Ok(text.and_then(|text| serde_json::from_str(text).ok()))
        }
        Err(e) if e.code() == Some(response_code::TOPIC_NOT_EXIST) => Ok(None),
        Err(e) => Err(e),
    }
}

/// Names two of these sets of which neither lists the other. An older set takes a new one into its list a little later.
async fn unlinked_sets(
    admin: &Admin,
    topic: &str,
    sets: &[BrokerSet],
) -> Result<Option<String>, ClientError> {
    let mut lists = Vec::new();
    for set in sets {
        let list = partners(admin, set, topic).await?;
        lists.extend(list.map(|list| (&set.name, list)));
    }
    Ok(lists.iter().find_map(|(one, list)| {
        let mut others = lists.iter().filter(|(other, _)| other != one);
        let (other, _) =
            others.find(|(other, theirs)| !list.contains(*other) && !theirs.contains(*one))?;
        Some(format!("{one} and {other}"))
    }))
}

/// The advice for those of these topics, each with its sets, that are split. None: there are none.
pub async fn advice(admin: &Admin, topics: &[(&str, Vec<BrokerSet>)]) -> Option<String> {
    let queries = topics.iter().filter(|(_, sets)| sets.len() > 1);
    let queries = queries.map(|(topic, sets)| async move {
        let found = unlinked_sets(admin, topic, sets).await?;
        Ok::<_, ClientError>(found.map(|sets| (*topic, sets)))
    });
    let found = stream::iter(Vec::from_iter(queries)).buffered(MAX_QUERIES);
    let found: Vec<_> = match found.try_collect().await {
        Ok(found) => found,
        Err(e) => {
            return Some(format!(
                "it is unknown whether the sets of each topic share its message groups and ids: {}",
                told(&e)
            ));
        }
    };
    let (names, sets): (Vec<_>, Vec<_>) = found.into_iter().flatten().unzip();
    let (first, sets) = names.first().zip(sets.first())?;
    Some(format!(
        "the sets of {} did not run in the same processes when they got it. For {first} these are {sets}, so a message group or a \
         repeated send may be stored in both. To avoid that, keep such a topic on one set, or on sets that share their processes",
        named(&names, "topic")
    ))
}
