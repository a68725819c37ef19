//! Name servers: each of them answers, and knows every broker that another one knows. None refuses a second set with the name of
//! another, and all have the same set under each name.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use raftmq_client::Admin;
use raftmq_client::refusal::unsigned_client;
use raftmq_remoting::body::ClusterInfo;
use raftmq_remoting::{RemotingCommand, request_code, response_code};

use super::{Finding, Level, is_refusal, refused, routes};
use crate::brokers::{no_name_server, nobody};
use crate::sets::told;
use crate::words::counted;

/// The answer of one name server, or its error.
type Answer = Result<ClusterInfo, String>;

/// Also the clusters, from the first name server that knows the most sets, with the replacements that any reports. They are `None` if no
/// name server responds.
pub async fn look(admin: &Admin, cluster: Option<&str>) -> (Vec<Finding>, Option<ClusterInfo>) {
    let mut answers = Vec::new();
    for addr in admin.name_servers() {
        let answer = admin.cluster_info_at(addr).await;
        let why = |e| no_name_server(admin, &e).unwrap_or_else(|| told(&e));
        answers.push((addr.as_str(), answer.map_err(why)));
    }
    let mut findings = judge(&answers);
    for (finding, (addr, answer)) in findings.iter_mut().zip(&answers) {
        if let Err(why) = answer
            && let Some(remedy) = admin.refusal(why).await
        {
            *finding = refused(finding.status, &format!("name server {addr}"), &remedy);
        }
    }
    findings.extend(unprotected(admin, &answers).await);
    // A name server that has just started may lack the writable sets.
    let masters = |answer: &Answer| {
        answer
            .iter()
            .flat_map(|info| info.broker_addr_table.values())
            .filter(|set| set.broker_addrs.contains_key(&0))
            .count()
    };
    let most = answers
        .iter()
        .map(|(_, answer)| masters(answer))
        .fold(1, usize::max);
    let complete = answers.iter().filter(|(_, answer)| masters(answer) == most);
    let complete = Vec::from_iter(complete.map(|(addr, _)| *addr));
    findings.extend(routes::look(admin, &complete, cluster).await);
    findings.extend(second_sets(&answers));
    findings.extend(different_ids(admin, &answers).await);
    let infos = Vec::from_iter(answers.into_iter().filter_map(|(_, answer)| answer.ok()));
    let sets = |info: &&ClusterInfo| info.broker_addr_table.len();
    let info = (infos.iter().rev().max_by_key(sets)).filter(|info| sets(info) > 0);
    if info.is_none() && !(infos.is_empty() && findings.iter().any(is_refusal)) {
        findings.push(Finding::new(Level::Fail, "leader", nobody(admin)));
    }
    let replaced_by = infos.iter().flat_map(|info| info.replaced_by.clone());
    let info = info.or(infos.first()).map(|info| ClusterInfo {
        replaced_by: replaced_by.collect(),
        ..info.clone()
    });
    (findings, info)
}

/// Returns a note if this tool has a user, and a name server requires none.
async fn unprotected(admin: &Admin, answers: &[(&str, Answer)]) -> Option<Finding> {
    let config = Some(admin.config()).filter(|config| config.credentials.is_some())?;
    let (client, mut open) = (unsigned_client(config.tls.as_ref()), Vec::new());
    for (addr, _) in answers.iter().filter(|(_, answer)| answer.is_ok()) {
        // No name server supports this code, and a protected one checks the user first.
        let request = RemotingCommand::request(request_code::UNREGISTER_CLIENT);
        let response = client.invoke(addr, request, config.request_timeout).await;
        if response.is_ok_and(|response| response.code == response_code::REQUEST_CODE_NOT_SUPPORTED)
        {
            open.push(*addr);
        }
    }
    let text = format!(
        "everybody may change the routes at {}: see \"Name servers\" in docs/security.md",
        open.join(", ")
    );
    (!open.is_empty()).then(|| Finding::new(Level::Note, "users", text))
}

fn brokers(info: &ClusterInfo) -> BTreeSet<&str> {
    let sets = info.broker_addr_table.values();
    sets.flat_map(|set| set.broker_addrs.values().map(String::as_str))
        .collect()
}

fn judge(answers: &[(&str, Answer)]) -> Vec<Finding> {
    let known = answers
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().ok());
    let all: BTreeSet<_> = known.clone().flat_map(brokers).collect();
    let silent = match known.count() {
        0 => Level::Fail,
        _ => Level::Warn,
    };
    let finding = |(addr, answer): &(&str, Answer)| {
        let (level, text) = match answer {
            Err(why) => (silent, format!("does not answer: {why}")),
            Ok(info) => {
                let missing: Vec<_> = all.difference(&brokers(info)).copied().collect();
                match missing.is_empty() {
                    true => (
                        Level::Ok,
                        format!("answers and knows {}", counted(all.len(), "broker")),
                    ),
                    false => (Level::Warn, format!("does not know {}", missing.join(", "))),
                }
            }
        };
        Finding::new(level, "nameServer", format!("name server {addr} {text}"))
    };
    answers.iter().map(finding).collect()
}

/// Returns a failure for each name under which the name servers have different sets. None of them sees both, so both may accept sends.
async fn different_ids(admin: &Admin, answers: &[(&str, Answer)]) -> Vec<Finding> {
    let mut names: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (addr, answer) in answers {
        for (name, set) in answer.iter().flat_map(|info| &info.broker_addr_table) {
            names
                .entry((name, &set.cluster))
                .or_default()
                .push((*addr, &set.broker_addrs));
        }
    }
    names.retain(|_, views| views.iter().any(|(_, brokers)| *brokers != views[0].1));
    let mut findings = Vec::new();
    for ((name, cluster), views) in names {
        let ids = join_all(
            views
                .iter()
                .map(|(addr, _)| admin.set_id_at(addr, cluster, name)),
        )
        .await;
        let mut sets: BTreeMap<String, [BTreeSet<&str>; 2]> = BTreeMap::new();
        for ((addr, brokers), id) in views.into_iter().zip(ids) {
            if let Ok(Some(id)) = id {
                let [name_servers, members] = sets.entry(id).or_default();
                name_servers.insert(addr);
                members.extend(brokers.values().map(String::as_str));
            }
        }
        if sets.len() > 1 {
            let sides = sets.into_iter().map(|(id, addrs)| {
                let [name_servers, members] = addrs.map(|all| Vec::from_iter(all).join(", "));
                format!("{id} (brokers {members}) at {name_servers}")
            });
            let text = format!(
                "the name servers have different sets named {name}: {}. Consumers of one do not get the messages of another: stop \
                 the unwanted set, and save its messages with `mqstore dump`",
                Vec::from_iter(sides).join("; ")
            );
            findings.push(Finding::new(Level::Fail, "nameServer", text));
        }
    }
    findings
}

/// A failure for each name that two sets have.
fn second_sets(answers: &[(&str, Answer)]) -> Vec<Finding> {
    let mut names: BTreeMap<&str, [BTreeSet<&str>; 2]> = BTreeMap::new();
    let mut replaced_by = BTreeMap::new();
    for info in answers.iter().flat_map(|(_, answer)| answer) {
        replaced_by.extend(
            info.replaced_by
                .iter()
                .map(|(name, by)| (name.as_str(), by)),
        );
        for (name, addrs) in &info.refused_brokers {
            let [kept, refused] = names.entry(name).or_default();
            let set = info.broker_addr_table.get(name).into_iter();
            kept.extend(set.flat_map(|set| set.broker_addrs.values().map(String::as_str)));
            refused.extend(addrs.iter().map(String::as_str));
        }
    }
    let finding = |(name, sides): (&str, [BTreeSet<&str>; 2])| {
        let [kept, refused] = sides.map(|addrs| Vec::from_iter(addrs).join(", "));
        let text = match replaced_by.get(name) {
            Some(successor) => format!(
                "{name}: an operator has replaced the set at {refused} by the one at {successor}. The old set refuses sends, and \
                 consumers do not find its messages. Once the new set runs, stop the old one, save its last messages with \
                 `mqstore dump`, and start its brokers with empty directories (after promoteStandby: with --join)"
            ),
            None => format!(
                "two sets are named {name}: clients get the one at {kept}. The one at {refused} refuses sends, and \
                 consumers do not find its messages: stop it"
            ),
        };
        Finding::new(Level::Fail, "nameServer", text)
    };
    names.into_iter().map(finding).collect()
}

#[cfg(test)]
mod tests {
    use raftmq_remoting::body::BrokerData;

    use super::*;

    fn knows(addrs: &[&str]) -> Answer {
        let broker_addrs = (0..).zip(addrs.iter().map(|addr| (*addr).to_owned()));
        let set = BrokerData {
            broker_addrs: broker_addrs.collect(),
            ..Default::default()
        };
        Ok(ClusterInfo {
            broker_addr_table: [("broker-a".to_owned(), set)].into(),
            ..Default::default()
        })
    }

    #[test]
    fn a_second_set_with_one_name_fails_once() {
        let refuses = |addr: &str| {
            knows(&["x:1", "y:1"]).map(|info| ClusterInfo {
                refused_brokers: [("broker-a".to_owned(), [addr.to_owned()].into())].into(),
                ..info
            })
        };
        let answers = [
            ("a:1", knows(&["x:1", "y:1"])),
            ("b:1", refuses("v:1")),
            ("c:1", refuses("w:1")),
        ];
        assert_eq!(second_sets(&answers[..1]), []);
        let findings = second_sets(&answers);
        assert!(matches!(&findings[..], [only] if only.status == Level::Fail));
        let begins = "two sets are named broker-a: clients get the one at x:1, y:1. The one at v:1, w:1 refuses";
        assert!(findings[0].text.starts_with(begins), "{findings:?}");

        let replaced = refuses("v:1").map(|info| ClusterInfo {
            replaced_by: [("broker-a".to_owned(), "x:1".to_owned())].into(),
            ..info
        });
        let findings = second_sets(&[("a:1", replaced)]);
        let begins = "broker-a: an operator has replaced the set at v:1 by the one at x:1";
        assert!(findings[0].text.starts_with(begins), "{findings:?}");
    }

    #[test]
    fn name_servers_are_compared() {
        let answers = [
            ("a:1", knows(&["x:1", "y:1"])),
            ("b:1", knows(&["x:1"])),
            ("c:1", Err("refused".to_owned())),
        ];
        let findings = judge(&answers);
        let told: Vec<_> = findings.iter().map(|f| (f.status, &f.text[..])).collect();
        assert_eq!(
            told,
            [
                (Level::Ok, "name server a:1 answers and knows 2 brokers"),
                (Level::Warn, "name server b:1 does not know y:1"),
                (Level::Warn, "name server c:1 does not answer: refused"),
            ]
        );
        assert_eq!(judge(&answers[2..])[0].status, Level::Fail);
    }
}
