//! Users, policies, the audit, and whether somebody may do something.
//!
//! Each set has its own users and policies. Those that are the same in several sets are shown once.

use std::sync::Arc;

use futures_util::future::join_all;
use raftmq_broker_core::admin::audit::{AskAudit, AuditView};
use raftmq_broker_core::admin::views::values::answers;
use raftmq_remoting::body::{AccessExplained, AclInfo, UserInfo};
use raftmq_remoting::codes::request;
use raftmq_remoting::command::RemotingCommand;
use raftmq_remoting::json;
use serde::de::DeserializeOwned;

use super::ANSWER;
use super::asked::{Asked, List, MissingSet, Reply};
use super::each::ask_each;
use super::reply::Problem;
use super::sets::SetLine;

answers! {
    /// A user.
    pub struct UserView {
        name: String,
        /// `Normal` or `Super`.
        #[serde(rename = "type")]
        kind: String,
        enabled: bool,
        policies: u32,
        sets: Vec<String>,
    }

    /// What a user may do, or may not.
    pub struct PolicyView {
        user: String,
        resource: String,
        actions: Vec<String>,
        sources: Vec<String>,
        /// `Allow` or `Deny`.
        decision: String,
        /// It has the policy type `Default`, and counts only where no custom policy does. null: `/may` does not know.
        is_default: Option<bool>,
        sets: Vec<String>,
    }

    /// Whether a user may do something.
    pub struct MayView {
        allowed: bool,
        why: String,
        rule: Option<PolicyView>,
    }
}

/// The answers of all sets to a request. A list without rows has no body.
async fn all<T: DeserializeOwned + Default>(
    asked: &Asked,
    request: &RemotingCommand,
) -> Result<(Vec<(String, T)>, Vec<MissingSet>), Problem> {
    let ask = |line: Arc<SetLine>| async move {
        let answer = line.invoke(&asked.viewer, request.clone(), ANSWER).await?;
        if answer.body.is_empty() {
            return Ok((line.name.clone(), T::default()));
        }
        let read = json::from_slice(&answer.body.to_bytes());
        let read = read.map_err(|e| Problem::refused(format!("{}: {e}", line.name)))?;
        Ok((line.name.clone(), read))
    };
    let told = ask_each(&asked.console.lines().await, ask).await;
    let (found, missing) = told.unless(|problem| !problem.is_silence())?;
    Ok((found.into_iter().map(|(_, one)| one).collect(), missing))
}

/// The policies of all users. Those that several sets have in common stand there once.
pub async fn policies_of_all(asked: &Asked) -> Result<(Vec<PolicyView>, Vec<MissingSet>), Problem> {
    let request = RemotingCommand::request(request::AUTH_LIST_ACL);
    let (told, missing) = all::<Vec<AclInfo>>(asked, &request).await?;
    let mut found: Vec<PolicyView> = Vec::new();
    for (set, users) in told {
        for info in users {
            let user = info.subject.unwrap_or_default();
            let user = user.strip_prefix("User:").unwrap_or(&user).to_owned();
            let entries = info.policies.into_iter().flat_map(|policy| {
                let is_default = policy.policy_type.as_deref() == Some("Default");
                (policy.entries.into_iter()).map(move |entry| (entry, is_default))
            });
            for (entry, is_default) in entries {
                let view = PolicyView {
                    user: user.clone(),
                    resource: entry.resource.unwrap_or_default(),
                    actions: entry.actions,
                    sources: entry.source_ips,
                    decision: entry.decision.unwrap_or_default(),
                    is_default: Some(is_default),
                    sets: vec![set.clone()],
                };
                let same = found.iter_mut().find(|one| {
                    (
                        &one.user,
                        &one.resource,
                        &one.actions,
                        &one.sources,
                        &one.decision,
                        one.is_default,
                    ) == (
                        &view.user,
                        &view.resource,
                        &view.actions,
                        &view.sources,
                        &view.decision,
                        view.is_default,
                    )
                });
                match same {
                    Some(known) => known.sets.push(set.clone()),
                    None => found.push(view),
                }
            }
        }
    }
    found.sort_by(|a, b| (&a.user, &a.resource).cmp(&(&b.user, &b.resource)));
    Ok((found, missing))
}

/// GET /users
pub async fn users(asked: Asked) -> Result<Reply, Problem> {
    let request = RemotingCommand::request(request::AUTH_LIST_USER);
    let (told, missing) = all::<Vec<UserInfo>>(&asked, &request).await?;
    let (policies, _) = policies_of_all(&asked).await?;
    let mut found: Vec<UserView> = Vec::new();
    for (set, users) in told {
        for info in users {
            let name = info.username.unwrap_or_default();
            if let Some(known) = found.iter_mut().find(|one| one.name == name) {
                known.sets.push(set.clone());
                continue;
            }
            found.push(UserView {
                kind: info.user_type.unwrap_or_default(),
                enabled: info.user_status.as_deref() != Some("disable"),
                policies: policies.iter().filter(|one| one.user == name).count() as u32,
                sets: vec![set.clone()],
                name,
            });
        }
    }
    let part = asked.query.part_of_name();
    found.retain(|one| part.is_in(&one.name));
    found.sort_by(|a, b| a.name.cmp(&b.name));
    Reply::json(&List::part(found, &asked.query, missing)?)
}

/// GET /policies
pub async fn policies(asked: Asked) -> Result<Reply, Problem> {
    let (mut found, missing) = policies_of_all(&asked).await?;
    let user = asked.query.get("user");
    let part = asked.query.part_of_name();
    found.retain(|one| {
        user.is_none_or(|user| user == one.user)
            && (part.is_in(&one.user) || part.is_in(&one.resource))
    });
    Reply::json(&List::part(found, &asked.query, missing)?)
}

/// GET /may
pub async fn may(asked: Asked) -> Result<Reply, Problem> {
    let needed = |name: &str| {
        let value = asked.query.get(name);
        value.ok_or_else(|| Problem::bad(format!("{name} is missing")))
    };
    let mut request = RemotingCommand::request(request::AUTH_EXPLAIN)
        .with_ext("username", needed("user")?)
        .with_ext("resource", needed("resource")?)
        .with_ext("action", needed("action")?);
    if let Some(from) = asked.query.get("from") {
        request.ext.set("sourceIp", from);
    }
    let (told, missing) = all::<AccessExplained>(&asked, &request).await?;
    let Some((_, first)) = told.first() else {
        let why = missing.first().map_or(String::new(), |one| one.why.clone());
        return Err(Problem::no_leader(why));
    };
    // One set that forbids it is enough to fail.
    let decides = told.iter().find(|(_, one)| !one.allowed);
    let AccessExplained { allowed, why, rule } = decides.map_or(first, |(_, one)| one).clone();
    let rule = rule.map(|rule| PolicyView {
        user: asked.query.get("user").unwrap_or_default().to_owned(),
        resource: rule.resource.unwrap_or_default(),
        actions: rule.actions,
        sources: rule.source_ips,
        decision: rule.decision.unwrap_or_default(),
        is_default: None,
        sets: told.iter().map(|(set, _)| set.clone()).collect(),
    });
    Reply::json(&MayView { allowed, why, rule })
}

/// The audit records of all replicas, the newest first.
pub async fn records(asked: &Asked) -> (Vec<AuditView>, Vec<MissingSet>) {
    let ask = |line: Arc<SetLine>| async move {
        let status = super::cluster::status(&line, &asked.viewer).await?;
        let replicas = status.replicas.iter().filter(|replica| replica.reachable);
        let told =
            replicas.map(|replica| line.ask_at(replica, &asked.viewer, &AskAudit {}, ANSWER));
        let told = join_all(told).await.into_iter().flatten().flatten();
        Ok::<Vec<AuditView>, Problem>(told.collect())
    };
    let told = ask_each(&asked.console.lines().await, ask).await;
    let (found, missing) = told.parts();
    let mut found: Vec<AuditView> = found.into_iter().flat_map(|(_, told)| told).collect();
    found.sort_by_key(|one: &AuditView| std::cmp::Reverse(one.at));
    (found, missing)
}

/// GET /audit
pub async fn audit(asked: Asked) -> Result<Reply, Problem> {
    let (mut found, missing) = records(&asked).await;
    let (user, decision) = (asked.query.get("user"), asked.query.get("decision"));
    found.retain(|one| {
        user.is_none_or(|user| one.user.as_deref() == Some(user))
            && decision.is_none_or(|decision| decision == one.decision)
    });
    Reply::json(&List::part(found, &asked.query, missing)?)
}
