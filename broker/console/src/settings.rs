//! The settings' page.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use raftmq_broker_core::admin::views::settings_view::AskSettings;
use raftmq_broker_core::admin::views::values::{Big, answers, requests};
use raftmq_broker_core::config::Config;
use raftmq_client::admin::Responses;
use raftmq_client::admin::changes::update_settings;
use raftmq_remoting::codes::request;
use serde_json::json;

use super::ANSWER;
use super::asked::{Asked, List, Reply};
use super::changes::{self, Undo, difference};
use super::reply::Problem;
use super::sets::At;

/// GET /settings
pub async fn list(asked: Asked) -> Result<Reply, Problem> {
    let lines = asked.console.lines().await;
    let wanted = asked.query.get("set");
    let line = lines
        .iter()
        .find(|line| wanted.is_none_or(|set| set == line.name));
    let line = line.ok_or_else(|| Problem::not_found("no such set is known"))?;
    let mut all = line
        .ask(&asked.viewer, At::Here, &AskSettings {}, ANSWER)
        .await?;
    let part = asked.query.part_of_name();
    let only_changed = asked.query.flag("changed");
    all.retain(|one| {
        (part.is_in(&one.key) || part.is_in(&one.text))
            && !(only_changed && one.source == "default")
    });
    Reply::json(&List::part(all, &asked.query, Vec::new())?)
}

answers! {
    /// A change of a setting while the set ran.
    pub struct SettingChange {
        at: Big,
        set: String,
        /// Who changed it, if there are users, and from where.
        user: Option<String>,
        from: String,
        /// null: back to the value in the files.
        value: Option<String>,
    }
}

/// GET /settings/{key}/history
pub async fn history(asked: Asked) -> Result<Reply, Problem> {
    let key = asked.name();
    let row = Config::ROWS
        .iter()
        .find(|row| row.key == key || row.aliases.contains(&key));
    let row = row.ok_or_else(|| Problem::not_found(format!("there is no setting {key}")))?;
    let set = asked.query.get("set");
    // Refuses a viewer who may not see the cluster.
    super::cluster::all(&asked.console, &asked.viewer).await?;
    let (records, missing) = super::access::records(&asked).await;
    let changes = records.into_iter().filter_map(|one| {
        let (key, value) = one.about.split_once('=')?;
        let is_it = request::name(request::UPDATE_BROKER_CONFIG) == Some(&one.request)
            && (key == row.key || row.aliases.contains(&key))
            && set.is_none_or(|set| set == one.set);
        is_it.then(|| SettingChange {
            at: one.at,
            value: Some(value.to_owned()).filter(|value| !value.is_empty()),
            set: one.set,
            user: one.user,
            from: one.from,
        })
    });
    Reply::json(&List::part(changes.collect(), &asked.query, missing)?)
}

requests! {
    #[serde(deny_unknown_fields)]
    pub struct Wanted {
        /// A set, or `*` for all.
        set: String,
        /// None: back to the value in the files.
        values: BTreeMap<String, Option<String>>,
        /// Further values for single sets, by their names. They take precedence.
        by_set: Option<BTreeMap<String, BTreeMap<String, Option<String>>>>,
    }
}

impl Wanted {
    /// The keys and values for a set. An empty value stands for that in the files, as at a broker.
    fn of_set(&self, set: &str) -> Vec<(&str, &str)> {
        let own = self.by_set.as_ref().and_then(|sets| sets.get(set));
        let values = self.values.iter().chain(own.into_iter().flatten());
        let values = values.map(|(key, value)| (&**key, value.as_deref().unwrap_or("").trim()));
        Vec::from_iter(BTreeMap::from_iter(values))
    }
}

/// PUT /settings
pub async fn put(asked: Asked) -> Result<Reply, Problem> {
    let wanted: Wanted = asked.json()?;
    let only = (wanted.set != "*").then_some(std::slice::from_ref(&wanted.set));
    let mut lines = changes::chosen(&asked, only).await?;
    if let Some(by_set) = &wanted.by_set {
        let is_chosen = |set: &&String| lines.iter().any(|line| line.name == **set);
        if let Some(set) = by_set.keys().find(|set| !is_chosen(set)) {
            let message = format!("bySet names {set}, which is not among the sets");
            return Err(Problem::not_found(message));
        }
        lines.retain(|line| !wanted.of_set(&line.name).is_empty());
    }
    let (lines, left_out) = changes::responding(&asked, lines, &AskSettings {}).await?;
    let (mut all, mut before) = (Vec::new(), BTreeMap::new());
    for line in &lines {
        let known = line
            .ask(&asked.viewer, At::Leader, &AskSettings {}, ANSWER)
            .await?;
        let old: &mut BTreeMap<_, _> = before.entry(&line.name).or_default();
        for (key, value) in wanted.of_set(&line.name) {
            let one = known
                .iter()
                .find(|one| one.key == key || one.aliases.iter().any(|alias| alias == key));
            let one =
                one.ok_or_else(|| Problem::not_found(format!("there is no setting {key}")))?;
            let to = match value {
                "" => one.file.as_ref().unwrap_or(&one.value),
                value => value,
            };
            let (from, to) = (Some(one.value.clone()), Some(to.to_owned()));
            all.extend(difference(&line.name, key, from, to));
            old.insert(key, (one.source == "set").then(|| one.value.clone()));
        }
    }
    if asked.is_preview() {
        return changes::preview(all, left_out.warnings());
    }
    let sets = Vec::from_iter(lines.iter().map(|line| [line.target()]));
    let updates = sets
        .iter()
        .map(|set| update_settings(&asked, set, &wanted.of_set(&set[0].name)));
    let mut responses = Responses::default();
    for one in join_all(updates.collect::<Result<Vec<_>, _>>()?).await {
        responses.accepted.extend(one.accepted);
        responses.failed.extend(one.failed);
    }
    left_out.all_accepted(responses)?;
    let body = json!({"set": wanted.set, "values": {}, "bySet": before});
    let back = Undo::new("PUT", "/settings".to_owned(), body);
    changes::done(Some(back), Vec::new())
}
