//! The settings' page.

use std::collections::BTreeMap;

use raftmq_broker_core::admin::views::settings_view::AskSettings;
use raftmq_broker_core::admin::views::values::{Big, answers, requests};
use raftmq_broker_core::config::Config;
use raftmq_client::admin::changes::update_settings;
use raftmq_remoting::codes::request;
use serde_json::{Value, json};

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
    }
}

/// PUT /settings
pub async fn put(asked: Asked) -> Result<Reply, Problem> {
    let wanted: Wanted = asked.json()?;
    let only = (wanted.set != "*").then_some(std::slice::from_ref(&wanted.set));
    let lines = changes::chosen(&asked, only).await?;
    let (lines, left_out) = changes::responding(&asked, lines, &AskSettings {}).await?;
    let (mut all, mut before) = (Vec::new(), BTreeMap::new());
    for line in &lines {
        let known = line
            .ask(&asked.viewer, At::Leader, &AskSettings {}, ANSWER)
            .await?;
        for (key, value) in &wanted.values {
            let one = known
                .iter()
                .find(|one| one.key == *key || one.aliases.contains(key));
            let one =
                one.ok_or_else(|| Problem::not_found(format!("there is no setting {key}")))?;
            let file = one.file.as_ref().unwrap_or(&one.value);
            let to = value.as_ref().unwrap_or(file).clone();
            all.extend(difference(
                &line.name,
                key,
                Some(one.value.clone()),
                Some(to),
            ));
            let old = match &one.file {
                Some(_) => Value::from(one.value.clone()),
                None => Value::Null,
            };
            before.insert(key.clone(), old);
        }
    }
    if asked.is_preview() {
        return changes::preview(all, left_out.warnings());
    }
    let sets = Vec::from_iter(lines.iter().map(|line| line.target()));
    let values = wanted.values.iter();
    let values =
        Vec::from_iter(values.map(|(key, value)| (&key[..], value.as_deref().unwrap_or_default())));
    let update = update_settings(&asked, &sets, &values)?;
    left_out.all_accepted(update.await)?;
    let body = json!({"set": wanted.set, "values": before});
    let back = Undo::new("PUT", "/settings".to_owned(), body);
    changes::done(Some(back), Vec::new())
}
