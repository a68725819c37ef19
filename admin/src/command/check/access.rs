//! Sets of one cluster that differ in users or policies. A client is then refused by some sets, or keeps a revoked permission there.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_client::Admin;

use super::{Finding, Level};
use crate::command::access::tables;
use crate::sets::told;
use crate::words::named;

/// Compares the leaders, which are named with their sets.
pub async fn look(
    admin: &Admin,
    cluster: &str,
    leaders: impl Iterator<Item = &(String, String)>,
) -> Vec<Finding> {
    let (mut findings, mut users, mut policies) = (Vec::new(), Vec::new(), Vec::new());
    for (set, addr) in leaders {
        match tables::at(admin, addr).await {
            Ok(tables) => {
                users.push((set.as_str(), tables.users));
                policies.push((set.as_str(), tables.policies));
            }
            Err(error) => {
                let text = format!("the users of {set} are not compared: {}", told(&error));
                findings.push(Finding::new(Level::Ok, "users", text));
            }
        }
    }
    // A set whose leader does not authenticate yet returns no passwords.
    if users
        .iter()
        .flat_map(|(_, all)| all.values())
        .any(|user| user.password.is_none())
    {
        users
            .iter_mut()
            .flat_map(|(_, all)| all.values_mut())
            .for_each(|user| user.password = None);
    }
    for (found, what, command) in [
        (difference(&users), "", "listUser"),
        (difference(&policies), "the policies of ", "listAcl"),
    ] {
        findings.extend(found.map(|found| {
            let text = format!("the sets differ in {what}{found}. See mqadmin {command} -c {cluster}, and repeat the change with -c");
            Finding::new(Level::Warn, "users", text)
        }));
    }
    findings
}

/// Names the users whose entries differ, and the sets that have the first one.
fn difference<T: PartialEq>(sets: &[(&str, BTreeMap<String, T>)]) -> Option<String> {
    let mut names = BTreeSet::from_iter(
        sets.iter()
            .flat_map(|(_, all)| all.keys().map(String::as_str)),
    );
    names.retain(|name| {
        sets.windows(2)
            .any(|pair| pair[0].1.get(*name) != pair[1].1.get(*name))
    });
    let first = *names.first()?;
    let entry = sets.iter().find_map(|(_, all)| all.get(first));
    let having = sets.iter().filter(|(_, all)| all.get(first) == entry);
    let having = Vec::from_iter(having.map(|(set, _)| *set)).join(", ");
    Some(format!(
        "{}: an entry for {first} is only in {having}",
        named(&Vec::from_iter(names), "user")
    ))
}
