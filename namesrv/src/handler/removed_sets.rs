//! Sets that have left: an operator learns which of them still matter, and removed ones leave the routes of ordered topics.

use std::collections::BTreeMap;

use super::NamesrvHandler;
use crate::kv_config::{KvChange, ORDER_TOPIC_CONFIG};

impl NamesrvHandler {
    /// The replicated sets, and the absent ones whose queues stay in routes, each with its cluster.
    pub(super) fn remembered_sets(&self) -> Option<BTreeMap<String, String>> {
        let mut all = self.routes.absent_ordered_sets();
        all.extend(self.known_sets.replicated().unwrap_or_default());
        Some(all).filter(|all| !all.is_empty())
    }

    /// Forgets the queues of the sets that a leader names as removed. This name server may have been down during the removal.
    pub(super) fn forget_removed(&self, cluster: &str, names: &str) {
        let absent = self.routes.absent_ordered_sets();
        let is_removed = |set: &str| {
            names.split(',').any(|name| name == set)
                && !self.routes.has_set(set)
                && absent.get(set).is_none_or(|of| of == cluster)
        };
        for set in absent.keys().filter(|set| is_removed(set)) {
            self.routes.forget_ordered(set);
        }
        for (key, conf) in self.kv.namespace(ORDER_TOPIC_CONFIG).unwrap_or_default() {
            let stays = |part: &&str| part.split_once(':').is_none_or(|(set, _)| !is_removed(set));
            let value = Vec::from_iter(conf.split(';').filter(stays)).join(";");
            if value != conf {
                let namespace = ORDER_TOPIC_CONFIG.to_owned();
                let change = match value.is_empty() {
                    true => KvChange::Delete { namespace, key },
                    false => KvChange::Put {
                        namespace,
                        key,
                        value,
                    },
                };
                // The next registration repeats a change that fails.
                self.kv.change(change, drop);
            }
        }
    }
}
