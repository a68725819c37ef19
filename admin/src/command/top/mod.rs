//! `top`: the state of everything on one screen, again every two seconds: what is wrong, each set, and the consumers that are behind.
//!
//! An unknown value is shown as `-`, never as 0.

mod groups;
mod sets;

use std::cell::RefCell;
use std::time::Instant;

use raftmq_client::Admin;
use serde::Serialize;

use super::check::{self, Finding};
use crate::output;
use crate::table;
use groups::{Behind, Seen};
use sets::OfSet;

/// Groups on the screen.
const MOST_GROUPS: usize = 10;

#[derive(clap::Args)]
pub struct Args {
    /// Only the sets of this cluster
    #[arg(short = 'c', long = "clusterName", value_name = "CLUSTER")]
    cluster: Option<String>,
    /// The state at the last look. Changes are counted from there.
    #[arg(skip)]
    before: RefCell<Option<Seen>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Screen {
    /// Problems.
    findings: Vec<Finding>,
    sets: Vec<OfSet>,
    /// None: no set tells how far its consumers are.
    groups: Option<Vec<Behind>>,
}

/// # Errors
/// Nothing can be printed. A cluster that does not answer is a finding.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let cluster = args.cluster.as_deref();
    let (mut findings, sets) = tokio::join!(check::all(admin, cluster), sets::look(admin, cluster));
    findings.retain(Finding::is_wrong);
    let behind = groups::look(admin, &sets).await;
    let groups = behind.map(|behind| {
        let at = Instant::now();
        let seen = Seen { at, behind };
        let before = args.before.replace(None);
        let groups = groups::compare(before.as_ref(), &seen, MOST_GROUPS);
        args.before.replace(Some(seen));
        groups
    });
    let screen = Screen {
        findings,
        sets,
        groups,
    };
    output::screen(&screen, render)
}

fn render(screen: &Screen) -> String {
    let mut text = match screen.findings.is_empty() {
        true => "The cluster is healthy.\n".to_owned(),
        false => check::render(&screen.findings),
    };
    let sets: Vec<_> = screen.sets.iter().map(OfSet::row).collect();
    if !sets.is_empty() {
        text.push_str(&format!("\n{}", table::render(sets::HEADINGS, &sets)));
    }
    text.push_str(&match screen.groups.as_deref() {
        None => String::new(),
        Some([]) => "\nNo consumer group has lag.\n".to_owned(),
        Some(groups) => {
            let rows: Vec<_> = groups.iter().map(Behind::row).collect();
            format!("\n{}", table::render(groups::HEADINGS, &rows))
        }
    });
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_known_is_called_healthy() {
        let mut screen = Screen {
            findings: Vec::new(),
            sets: Vec::new(),
            groups: Some(Vec::new()),
        };
        let text = "The cluster is healthy.\n\nNo consumer group has lag.\n";
        assert_eq!(render(&screen), text);
        screen.groups = None;
        assert_eq!(render(&screen), "The cluster is healthy.\n");
    }
}
