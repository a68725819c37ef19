//! Reports on the second site, for `mqadmin check` and the metrics.

use std::sync::OnceLock;

use super::BrokerSet;

/// The client address in this process's `--standby`, on a machine of the first site.
pub static NAMED_STANDBY: OnceLock<String> = OnceLock::new();
/// The address of the name server in this process, if it is the standby. No setting removes it from the list, because a
/// promotion needs a name server that survives the first site.
pub static OWN_NAME_SERVER: OnceLock<String> = OnceLock::new();

impl BrokerSet {
    /// Returns the name and a client address of the standby that this set should have, if it has none.
    pub fn missing_standby(&self) -> Option<(String, String)> {
        let role = self.replica.role();
        if self.config().standby || role.has_slaves() || role.members.iter().any(|one| one.standby)
        {
            return None;
        }
        let named = || Some(("standby".to_owned(), NAMED_STANDBY.get()?.clone()));
        self.replica.former_standby().or_else(named)
    }

    /// Returns the runtime figures about the second site. There are none without one. May block.
    pub fn standby_figures(&self) -> Vec<(String, String)> {
        let mut figures = Vec::new();
        if let Some((name, addr)) = self.missing_standby() {
            figures.push(("missingStandbyName".to_owned(), name));
            figures.push(("missingStandbyAddr".to_owned(), addr));
        }
        if self.config().standby {
            let mut addrs = self.name_servers();
            addrs.retain(|addr| self.registrations.is_registered_at(addr));
            figures.push(("standbyNameServers".to_owned(), addrs.join(";")));
        }
        for (path, messages) in self.replica.lost_entries().unwrap_or_default() {
            let path = std::path::absolute(&path).unwrap_or(path);
            figures.push((
                format!("lostMessages_{}", path.display()),
                messages.to_string(),
            ));
        }
        figures
    }
}
