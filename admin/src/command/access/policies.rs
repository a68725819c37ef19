//! `createAcl`, `updateAcl`, `deleteAcl`, `getAcl`, `listAcl`, `copyAcl`.

use raftmq_client::Admin;
use raftmq_remoting::body::{AclInfo, PolicyEntryInfo, PolicyInfo};
use raftmq_remoting::header::ExplainAccessRequestHeader;

use super::replaced::put_policies;
use super::{change, listed, once};
use crate::brokers::{self, Brokers};
use crate::output;
use crate::table;

#[derive(clap::Args)]
pub struct PutArgs {
    #[command(flatten)]
    brokers: Brokers,
    /// User:NAME
    #[arg(short = 's', long = "subject", value_name = "SUBJECT")]
    subject: String,
    /// Topic:NAME, Group:NAME, Cluster:NAME, a prefix with '*' at the end, or '*'; comma-separated
    #[arg(short = 'r', long = "resources", value_name = "RESOURCES")]
    resources: String,
    /// Pub, Sub, Create, Update, Delete, Get, List or All, comma-separated
    #[arg(short = 'a', long = "actions", value_name = "ACTIONS")]
    actions: String,
    /// Source IP addresses or CIDR ranges, comma-separated [default: anywhere]
    #[arg(short = 'i', long = "sourceIp", value_name = "IPS")]
    sources: Option<String>,
    #[arg(short = 'd', long = "decision", value_name = "Allow|Deny")]
    decision: String,
}

impl PutArgs {
    /// Lets a user send to these topics and consume them in these groups.
    pub(super) fn for_application(brokers: Brokers, user: &str, resources: &str) -> Self {
        Self {
            brokers,
            subject: format!("User:{user}"),
            resources: resources.to_owned(),
            actions: "Pub,Sub".to_owned(),
            sources: None,
            decision: "Allow".to_owned(),
        }
    }
}

/// Adds policies. A policy replaces an older one for the same resource.
///
/// # Errors
/// A set refuses or cannot be reached; the others have done it. So it is with every change here.
pub async fn put(admin: &Admin, args: &PutArgs, what: &str) -> anyhow::Result<()> {
    let entry = |resource: String| PolicyEntryInfo {
        actions: listed(&args.actions),
        decision: Some(args.decision.clone()),
        resource: Some(resource),
        source_ips: listed(args.sources.as_deref().unwrap_or_default()),
    };
    let info = AclInfo {
        policies: vec![PolicyInfo {
            entries: listed(&args.resources).into_iter().map(entry).collect(),
            policy_type: None,
        }],
        subject: Some(args.subject.clone()),
    };
    let put = async |addr: &str| put_policies(admin, addr, &info).await;
    change(admin, &args.brokers, what, put).await
}

#[derive(clap::Args)]
pub struct DeleteArgs {
    #[command(flatten)]
    brokers: Brokers,
    /// User:NAME
    #[arg(short = 's', long = "subject", value_name = "SUBJECT")]
    subject: String,
    /// The resource of the policy, as in createAcl [default: all policies of the user]
    #[arg(short = 'r', long = "resources", value_name = "RESOURCE")]
    resource: Option<String>,
}

pub async fn delete(admin: &Admin, args: &DeleteArgs) -> anyhow::Result<()> {
    let delete = async |addr: &str| {
        let resource = args.resource.as_deref();
        admin
            .delete_policies_at(addr, &args.subject, resource)
            .await
    };
    change(admin, &args.brokers, "delete acl", delete).await
}

#[derive(clap::Args)]
pub struct GetArgs {
    #[command(flatten)]
    brokers: Brokers,
    /// User:NAME
    #[arg(short = 's', long = "subject", value_name = "SUBJECT")]
    subject: String,
}

pub async fn get(admin: &Admin, args: &GetArgs) -> anyhow::Result<()> {
    let sets = args.brokers.sets(admin).await?;
    let get = async |addr: &str| admin.policies_at(addr, &args.subject).await;
    let answers = brokers::ask_each(&sets, get).await;
    let found = answers
        .found
        .iter()
        .filter_map(|answer| answer.found.clone());
    show(found.collect())?;
    answers.complete()
}

#[derive(clap::Args)]
pub struct ListArgs {
    #[command(flatten)]
    brokers: Brokers,
    /// Only subjects that contain this text
    #[arg(short = 's', long = "subject", value_name = "TEXT", default_value = "")]
    subject: String,
    /// Only resources that contain this text
    #[arg(
        short = 'r',
        long = "resource",
        value_name = "TEXT",
        default_value = ""
    )]
    resource: String,
}

/// Of a cluster the policies of each set, once where they are the same.
pub async fn list(admin: &Admin, args: &ListArgs) -> anyhow::Result<()> {
    let sets = args.brokers.sets(admin).await?;
    let list = async |addr: &str| {
        let (subject, resource) = (&args.subject, &args.resource);
        admin.all_policies_at(addr, subject, resource).await
    };
    let answers = brokers::ask_each(&sets, list).await;
    show(once(&answers, |info| {
        format!(
            "a list of policies of {}",
            info.subject.as_deref().unwrap_or("-")
        )
    }))?;
    answers.complete()
}

fn show(all: Vec<AclInfo>) -> anyhow::Result<()> {
    output::show(&all, |all| render(all))
}

fn render(all: &[AclInfo]) -> String {
    let text = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
    let mut rows = Vec::new();
    for info in all {
        for policy in &info.policies {
            rows.extend(policy.entries.iter().map(|entry| {
                let sources = match entry.source_ips.is_empty() {
                    true => "-".to_owned(),
                    false => entry.source_ips.join(","),
                };
                [
                    text(&info.subject),
                    text(&policy.policy_type),
                    text(&entry.resource),
                    entry.actions.join(","),
                    sources,
                    text(&entry.decision),
                ]
            }));
        }
    }
    let headings = [
        "#Subject",
        "#PolicyType",
        "#Resource",
        "#Actions",
        "#SourceIp",
        "#Decision",
    ];
    table::render(headings, &rows)
}

#[derive(clap::Args)]
pub struct CopyArgs {
    #[arg(short = 'f', long = "fromBroker", value_name = "ADDR")]
    from: String,
    /// The broker set to copy to; the users must exist there
    #[arg(short = 't', long = "toBroker", value_name = "ADDR")]
    to: String,
    /// User:NAME, comma-separated [default: all]
    #[arg(short = 's', long = "subjects", value_name = "SUBJECTS")]
    subjects: Option<String>,
}

pub async fn copy(admin: &Admin, args: &CopyArgs) -> anyhow::Result<()> {
    let subjects = listed(args.subjects.as_deref().unwrap_or_default());
    let all = admin.all_policies_at(&args.from, "", "").await?;
    for info in all {
        let subject = info.subject.clone().unwrap_or_default();
        if !subjects.is_empty() && !subjects.contains(&subject) {
            continue;
        }
        put_policies(admin, &args.to, &info).await?;
        let CopyArgs { from, to, .. } = args;
        output::print(&format!(
            "copy acl of {subject} from {from} to {to} success.\n"
        ))?;
    }
    Ok(())
}

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("what").required(true))]
pub struct ExplainArgs {
    #[command(flatten)]
    brokers: Brokers,
    #[arg(short = 'u', long = "username", value_name = "USER")]
    name: String,
    /// Source IP address [default: the broker's machine]
    #[arg(short = 'i', long = "sourceIp", value_name = "IP")]
    source: Option<String>,
    #[arg(short = 't', long = "topic", value_name = "TOPIC", group = "what")]
    topic: Option<String>,
    #[arg(short = 'g', long = "group", value_name = "GROUP", group = "what")]
    of_group: Option<String>,
    /// Pub, Sub, Create, Update, Delete, Get or List
    #[arg(short = 'a', long = "action", value_name = "ACTION")]
    action: String,
}

/// Each set answers by its own users and policies.
pub async fn explain(admin: &Admin, args: &ExplainArgs) -> anyhow::Result<()> {
    let resource = match (&args.topic, &args.of_group) {
        (Some(topic), _) => format!("Topic:{topic}"),
        (None, group) => format!("Group:{}", group.as_deref().unwrap_or_default()),
    };
    let header = ExplainAccessRequestHeader {
        username: args.name.clone(),
        resource,
        action: args.action.clone(),
        source_ip: args.source.clone(),
    };
    let sets = args.brokers.sets(admin).await?;
    let ask = async |addr: &str| admin.explain_access_at(addr, &header).await;
    let answers = brokers::ask_each(&sets, ask).await;
    for answer in &answers.found {
        let said = if answer.found.allowed { "yes" } else { "no" };
        output::print(&format!("{}: {said}: {}\n", answer.addr, answer.found.why))?;
    }
    answers.complete()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policies_have_a_line_each() {
        let entry = |resource: &str, sources: &[&str]| PolicyEntryInfo {
            actions: vec!["Pub".to_owned(), "Sub".to_owned()],
            decision: Some("Allow".to_owned()),
            resource: Some(resource.to_owned()),
            source_ips: sources.iter().map(|ip| (*ip).to_owned()).collect(),
        };
        let info = AclInfo {
            policies: vec![PolicyInfo {
                entries: vec![entry("Topic:a*", &[]), entry("*", &["10.0.0.1", "::1"])],
                policy_type: Some("Custom".to_owned()),
            }],
            subject: Some("User:alice".to_owned()),
        };
        assert_eq!(
            render(&[info]),
            "#Subject    #PolicyType  #Resource  #Actions  #SourceIp     #Decision\n\
             User:alice  Custom       Topic:a*   Pub,Sub   -             Allow\n\
             User:alice  Custom       *          Pub,Sub   10.0.0.1,::1  Allow\n"
        );
    }
}
