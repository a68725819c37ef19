//! Enters the producers and consumers of a heartbeat into their groups.

use std::sync::Arc;

use ahash::{HashMap, HashMapExt};
use raftmq_remoting::body::ConsumerData;

use super::Clients;
use super::client::{Client, Presence, SeenClient};
use super::line::Line;
use super::memberships::Wanted;
use super::subscriptions::Subscriptions;
use super::tables::{ConsumerGroup, Full, GROUP_BYTES, MAX_GROUPS};

impl Clients {
    pub(super) fn producer_seen(&self, group: &str, seen: &SeenClient) -> Result<(), Full> {
        self.tables.write().producer_seen(group, seen)
    }

    /// Adds a consumer or renews it. Gives back the members that have to be notified because the group changed.
    pub(super) fn consumer_seen(
        &self,
        data: ConsumerData,
        keep_subscriptions: bool,
        seen: &SeenClient,
    ) -> Result<Vec<Arc<dyn Line>>, Full> {
        let mut tables = self.tables.write();
        let known = tables.consumers.get(&data.group_name);
        if known.is_none() && tables.consumers.len() >= MAX_GROUPS {
            return Err(Full);
        }
        let mut client = seen.client();
        let before = known.and_then(|group| group.clients.get(&seen.line()));
        if let Some(before) = before.filter(|b| b.client_id == seen.client_id) {
            client.since_ms = before.since_ms;
            client.had_subscriptions = before.had_subscriptions || !before.wants.is_empty();
        }
        client.unit_mode = data.unit_mode;
        let stated = data.subscription_data_set.as_slice();
        let kept = known.filter(|_| keep_subscriptions);
        let kept = kept.and_then(|group| group.stated_before(&client));
        if let Some(kept) = kept {
            (client.wants, client.subscribed) = (kept.wants.clone(), kept.subscribed.clone());
        } else if !keep_subscriptions {
            client.wants = match known {
                Some(group) => group.wanted(seen.line(), stated),
                None => stated.iter().map(Wanted::of).collect(),
            };
            if self.is_sharing() || client.line.is_shared() {
                client.subscribed = stated.into();
            }
        }
        let inherits_from = kept.map(|c| c.line.id()).filter(|id| *id != seen.line());
        let mut more = match known {
            None => GROUP_BYTES + data.group_name.len(),
            Some(_) => 0,
        };
        more += match before {
            None => client.bytes(),
            Some(_) if client.subscribed.is_empty() => 0,
            Some(before) => client.bytes().saturating_sub(before.bytes()),
        };
        if !keep_subscriptions {
            // The next scan subtracts replaced subscriptions. An unchanged one adds nothing.
            more += match known {
                Some(group) => group.subscriptions.growth(seen.line(), stated),
                None => Subscriptions::default().growth(seen.line(), stated),
            };
        }
        tables.take(more)?;
        let groups = tables.lines.entry(seen.line()).or_default();
        if !groups.consumes.contains(&data.group_name) {
            groups.consumes.insert(data.group_name.clone());
        }
        let group_name = data.group_name.clone();
        let group = tables
            .consumers
            .entry(data.group_name)
            .or_insert_with(|| ConsumerGroup {
                clients: HashMap::new(),
                subscriptions: Subscriptions::default(),
                consume_type: data.consume_type,
                model: data.message_model,
                from_where: data.consume_from_where,
            });
        group.consume_type = data.consume_type;
        group.model = data.message_model;
        group.from_where = data.consume_from_where;
        let previous = group.clients.insert(seen.line(), client.clone());
        let is_same = |p: &Client| p.client_id == client.client_id && p.presence == client.presence;
        let is_new = !previous.as_ref().is_some_and(is_same);
        let was_other = |p: &Client| p.client_id != client.client_id || !p.is_named();
        let joined = previous.as_ref().is_none_or(was_other) && group.is_changed_by(&client);
        if joined {
            self.events.add(&group_name, &client, self.joined());
        }
        let other_left = previous.is_some_and(|p| was_other(&p) && group.is_changed_by(&p));
        let (subscriptions, remote) = (&mut group.subscriptions, client.line.remote());
        if let Some(from) = inherits_from {
            subscriptions.inherit(from, seen.line(), remote);
        }
        let changed = !keep_subscriptions
            && subscriptions.state(seen.line(), remote, data.subscription_data_set);
        let mut members = match joined || other_left || changed {
            true => group.to_notify(),
            false => Vec::new(),
        };
        if is_new && client.presence != Presence::Lost && self.has_lost() {
            let lost = tables.lost_lines(&group_name, &client.client_id, client.user());
            let is_back = !lost.is_empty() || !client.is_named();
            if client.presence == Presence::Heard {
                tables.remove_twins(&group_name, lost);
            }
            // It may have missed a notice while it had no connection.
            if is_back && members.is_empty() && !client.line.is_shared() {
                members.push(client.line);
            }
        }
        Ok(members)
    }

    /// Whether the heartbeat's content differs from the last full one on this connection; remembers it when it is full.
    pub(super) fn fingerprint_changed(&self, line: u64, fingerprint: i32, full: bool) -> bool {
        let mut tables = self.tables.write();
        let same = tables.fingerprints.get(&line) == Some(&fingerprint);
        if full {
            tables.fingerprints.insert(line, fingerprint);
        }
        !same
    }
}
