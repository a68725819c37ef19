//! Changes of users and policies. They are made in all sets, so that these stay the same.

use raftmq_broker_core::access::policy::{Policies, ResourcePattern};
use raftmq_broker_core::admin::views::values::{Text, requests};
use raftmq_client::admin::changes::most_common;
use raftmq_client::admin::{BrokerSet, send_each};
use raftmq_remoting::body::{AclInfo, PolicyEntryInfo, PolicyInfo, UserInfo};
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::json;
use serde_json::json;

use super::access::{PolicyView, policies_of_all};
use super::asked::{Asked, Reply};
use super::changes::{self, ChangedValue, LeftOut, Undo, difference};
use super::reply::Problem;
use super::{SLOW_ANSWER, encoded};

/// Stands for a new password in a preview.
const HIDDEN: &str = "…";

/// Sends the same request to all sets.
async fn send(asked: &Asked, request: RemotingCommand) -> Result<(), Problem> {
    let lines = changes::chosen(asked, None).await?;
    let requests = lines.iter().map(|line| (&**line, request.clone()));
    changes::send(asked, requests.collect()).await
}

/// The user whom a path names, in each set.
async fn users(asked: &Asked) -> Result<(Vec<(String, Option<UserInfo>)>, LeftOut), Problem> {
    let question =
        RemotingCommand::request(request::AUTH_GET_USER).with_ext("username", asked.name());
    let (mut found, mut left_out) = (Vec::new(), LeftOut::default());
    for line in changes::chosen(asked, None).await? {
        let told = line
            .invoke(&asked.viewer, question.clone(), SLOW_ANSWER)
            .await;
        let Some(told) = left_out.unless_silent(&line, told)? else {
            continue;
        };
        let user = match told.body.is_empty() {
            true => None,
            false => json::from_slice(&told.body.to_bytes())
                .map_err(|e| Problem::refused(format!("{}: {e}", line.name)))?,
        };
        found.push((line.name.clone(), user));
    }
    Ok((found, left_out))
}

requests! {
    #[serde(deny_unknown_fields)]
    pub struct WantedUser {
        password: Option<String>,
        #[serde(rename = "type")]
        kind: Option<String>,
        enabled: Option<bool>,
    }
}

impl WantedUser {
    /// The fields that the request sets.
    fn info(&self, name: &str) -> UserInfo {
        let status = |on| if on { "enable" } else { "disable" }.to_owned();
        UserInfo {
            password: self.password.clone(),
            user_type: self.kind.clone(),
            user_status: self.enabled.map(status),
            username: Some(name.to_owned()),
        }
    }
}

/// `info`, with the type and the status of `known` where it has none.
fn completed(mut info: UserInfo, known: Option<&UserInfo>) -> UserInfo {
    let (kind, status) = match known {
        Some(user) => (user.user_type.clone(), user.user_status.clone()),
        None => (Some("Normal".to_owned()), Some("enable".to_owned())),
    };
    info.user_type = info.user_type.or(kind);
    info.user_status = info.user_status.or(status);
    info
}

/// The change of a user in a set.
fn compare_user(set: &str, before: Option<&UserInfo>, after: &UserInfo) -> Vec<ChangedValue> {
    let field = |what, of: fn(&UserInfo) -> Option<String>| {
        difference(set, what, before.and_then(of), of(after))
    };
    let made = after.username.clone().filter(|_| before.is_none());
    let password = after.password.as_ref().map(|_| HIDDEN.to_owned());
    let all = [
        difference(set, "user", None, made),
        field("type", |user| user.user_type.clone()),
        field("status", |user| user.user_status.clone()),
        difference(set, "password", None, password),
    ];
    all.into_iter().flatten().collect()
}

/// The request that takes the change of a user back. It reaches all sets, so they must have had the same change.
fn undo_user(name: &str, before: &[(String, Option<UserInfo>)], info: &UserInfo) -> Option<Undo> {
    let path = format!("/users/{}", encoded(name));
    if before.iter().all(|(_, user)| user.is_none()) {
        return Some(Undo::deletion(path));
    }
    // Nobody can give an old password back.
    if info.password.is_some() {
        return None;
    }
    let fields = |user: &UserInfo| {
        let enabled = user.user_status.as_deref() != Some("disable");
        json!({"type": user.user_type, "enabled": enabled})
    };
    let of_sets = before.iter().filter_map(|(set, user)| {
        let after = completed(info.clone(), user.as_ref());
        Some((set.as_str(), fields(user.as_ref()?), fields(&after)))
    });
    let (sets, body) = changes::old_values(of_sets)?;
    (sets.len() == before.len()).then(|| Undo::new("PUT", path, body))
}

/// PUT /users/{user}
pub async fn put_user(asked: Asked) -> Result<Reply, Problem> {
    let wanted: WantedUser = asked.json()?;
    let name = asked.name();
    if let Some(kind) = &wanted.kind
        && !["Normal", "Super"].contains(&kind.as_str())
    {
        return Err(Problem::bad(format!(
            "type={kind:?} is not Normal or Super"
        )));
    }
    let (before, left_out) = users(&asked).await?;
    let usual = most_common(before.iter().flat_map(|(_, user)| user));
    changes::check_may_exist(&asked, usual.is_some())?;
    if wanted.password.is_none() && before.iter().any(|(_, user)| user.is_none()) {
        return Err(Problem::bad(format!(
            "{name} is a new user, who needs a password"
        )));
    }
    let info = wanted.info(name);
    // A set that lacks the user gets the type and the status that the others have.
    let new = completed(info.clone(), usual);
    if asked.is_preview() {
        let all = before.iter().flat_map(|(set, user)| {
            let after = completed(info.clone(), user.as_ref().or(usual));
            compare_user(set, user.as_ref(), &after)
        });
        return changes::preview(all.collect(), left_out.warnings());
    }
    let sets = Vec::from_iter(before.iter().map(|(set, _)| BrokerSet::alone(set)));
    let mut requests = Vec::new();
    for (set, (_, known)) in sets.iter().zip(&before) {
        let (code, info) = match known {
            Some(_) => (request::AUTH_UPDATE_USER, &info),
            None => (request::AUTH_CREATE_USER, &new),
        };
        let request = RemotingCommand::request(code).with_ext("username", name);
        requests.push((set, request.with_body(json::to_bytes(info))));
    }
    left_out.all_accepted(send_each(&asked, requests).await)?;
    changes::done(undo_user(name, &before, &info), Vec::new())
}

/// DELETE /users/{user}
pub async fn delete_user(asked: Asked) -> Result<Reply, Problem> {
    let name = asked.name();
    if asked.is_preview() {
        let (before, left_out) = users(&asked).await?;
        let known = before.iter().filter(|(_, user)| user.is_some());
        let gone =
            known.filter_map(|(set, _)| difference(set, "user", Some(name.to_owned()), None));
        let (policies, _) = policies_of_all(&asked).await?;
        let policies = policies.iter().filter(|one| one.user == name).count();
        let sentence =
            "{policies} {policies|policy of the user is|policies of the user are} deleted, too.";
        let warning = Text::new("losesPolicies", &[("policies", &policies)], sentence);
        let warnings = (policies > 0).then_some(warning);
        return changes::preview(
            gone.collect(),
            warnings.into_iter().chain(left_out.warnings()).collect(),
        );
    }
    let request = RemotingCommand::request(request::AUTH_DELETE_USER);
    send(&asked, request.with_ext("username", name)).await?;
    changes::done(None, Vec::new())
}

requests! {
    #[serde(deny_unknown_fields)]
    pub struct WantedPolicy {
        resource: String,
        actions: Vec<String>,
        #[serde(default)]
        sources: Vec<String>,
        decision: String,
    }
}

/// A policy in one line: `Allow Pub, Sub from 10.0.0.0/8`.
fn line_of(decision: &str, actions: &[String], sources: &[String]) -> String {
    let line = format!("{decision} {}", actions.join(", "));
    match sources.is_empty() {
        true => line,
        false => format!("{line} from {}", sources.join(", ")),
    }
}

/// The policies of the user whom a path names: all, or the custom ones for a resource. A change of those leaves a default one.
async fn policies(asked: &Asked, resource: Option<&str>) -> Result<Vec<PolicyView>, Problem> {
    let pattern = |text: &str| ResourcePattern::parse(text);
    let wanted = resource.map(pattern);
    if let Some(None) = wanted {
        let resource = resource.unwrap_or_default();
        return Err(Problem::bad(format!(
            "{resource:?} is not a resource such as Topic:orders"
        )));
    }
    let (mut all, missing) = policies_of_all(asked).await?;
    if let Some(one) = missing.first() {
        return Err(Problem::no_leader(format!("{}: {}", one.set, one.why)));
    }
    all.retain(|one| {
        one.user == asked.name()
            && wanted.as_ref().is_none_or(|wanted| {
                *wanted == pattern(&one.resource) && one.is_default != Some(true)
            })
    });
    Ok(all)
}

/// The change of policies in each set. `to` is the new one for all of them.
fn compare(
    sets: &[String],
    old: &[PolicyView],
    resource: &str,
    to: Option<&str>,
) -> Vec<ChangedValue> {
    let of_set = |set: &String| {
        let old = old.iter().filter(|one| one.sets.contains(set));
        let mut old: Vec<(&str, Option<String>)> = old
            .map(|one| {
                let line = line_of(&one.decision, &one.actions, &one.sources);
                (one.resource.as_str(), Some(line))
            })
            .collect();
        if old.is_empty() {
            old.push((resource, None));
        }
        let changes = old.into_iter();
        let changes =
            changes.filter_map(|(what, from)| difference(set, what, from, to.map(str::to_owned)));
        changes.collect::<Vec<ChangedValue>>()
    };
    sets.iter().flat_map(of_set).collect()
}

async fn names_of_sets(asked: &Asked) -> Vec<String> {
    let lines = asked.console.lines().await;
    lines.iter().map(|line| line.name.clone()).collect()
}

fn undo(name: &str, sets: usize, old: &[PolicyView], resource: &str) -> Option<Undo> {
    let path = format!("/policies/{}", encoded(name));
    match old {
        [] => {
            let path = format!("{path}?resource={}", encoded(resource));
            Some(Undo::deletion(path))
        }
        [one] if one.sets.len() == sets && one.is_default != Some(true) => {
            let body = json!({
                "resource": one.resource, "actions": one.actions,
                "sources": one.sources, "decision": one.decision,
            });
            Some(Undo::new("PUT", path, body))
        }
        _ => None,
    }
}

/// PUT /policies/{user}
pub async fn put_policy(asked: Asked) -> Result<Reply, Problem> {
    let wanted: WantedPolicy = asked.json()?;
    let subject = format!("User:{}", asked.name());
    let to = line_of(&wanted.decision, &wanted.actions, &wanted.sources);
    let resource = wanted.resource.clone();
    let info = AclInfo {
        subject: Some(subject.clone()),
        policies: vec![PolicyInfo {
            entries: vec![PolicyEntryInfo {
                actions: wanted.actions,
                decision: Some(wanted.decision),
                resource: Some(wanted.resource),
                source_ips: wanted.sources,
            }],
            policy_type: Some("Custom".to_owned()),
        }],
    };
    Policies::parse(&info).map_err(Problem::bad)?;
    let old = policies(&asked, Some(&resource)).await;
    let sets = names_of_sets(&asked).await;
    if asked.is_preview() {
        let (known, _) = users(&asked).await?;
        if let Some((set, _)) = known.iter().find(|(_, user)| user.is_none()) {
            let name = asked.name();
            return Err(Problem::not_found(format!("{set} has no user {name}")));
        }
        return changes::preview(compare(&sets, &old?, &resource, Some(&to)), Vec::new());
    }
    let request = RemotingCommand::request(request::AUTH_UPDATE_ACL).with_ext("subject", subject);
    send(&asked, request.with_body(json::to_bytes(&info))).await?;
    // A user without the right to see policies can change them, but gets no way back.
    let back = old
        .ok()
        .and_then(|old| undo(asked.name(), sets.len(), &old, &resource));
    changes::done(back, Vec::new())
}

/// DELETE /policies/{user}
pub async fn delete_policy(asked: Asked) -> Result<Reply, Problem> {
    let resource = asked.query.get("resource");
    let old = policies(&asked, resource).await;
    let sets = names_of_sets(&asked).await;
    if asked.is_preview() {
        return changes::preview(compare(&sets, &old?, "", None), Vec::new());
    }
    let subject = format!("User:{}", asked.name());
    let request = RemotingCommand::request(request::AUTH_DELETE_ACL).with_ext("subject", subject);
    let request = match resource {
        Some(resource) => request.with_ext("resource", resource),
        None => request,
    };
    send(&asked, request).await?;
    let back = old.ok().filter(|old| !old.is_empty());
    let back = back.and_then(|old| undo(asked.name(), sets.len(), &old, ""));
    changes::done(back, Vec::new())
}
