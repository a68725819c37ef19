//! With `controllerType=jRaft`, a controller listens at its entry of `jRaftControllerRPCAddr`.

use std::collections::HashMap;

use raftmq_remoting::settings_text::{Pair, host_and_port};

use super::NamesrvConfig;

const TYPE: &str = "controllerType";
const OWN_ID: &str = "jRaftServerId";
const IDS: &str = "jRaftInitConf";
const ADDRESSES: &str = "jRaftControllerRPCAddr";

/// The values of these four keys.
pub struct Settings(HashMap<String, String>);

impl Settings {
    /// Takes its keys out of the settings. `None`: the controller has another type.
    pub fn take(pairs: &mut Vec<Pair>) -> Option<Self> {
        let kind = pairs.iter().rfind(|pair| pair.key == TYPE)?;
        kind.value.trim().eq_ignore_ascii_case("jRaft").then(|| {
            let own = pairs.extract_if(.., |pair| {
                [TYPE, OWN_ID, IDS, ADDRESSES].contains(&pair.key.as_str())
            });
            Self(own.map(|pair| (pair.key, pair.value)).collect())
        })
    }

    /// Writes the witness's address into `controllerDLegerPeers`.
    ///
    /// # Errors
    /// The warning says why the witness stays at the port that version 1.0.0 gave it.
    pub fn apply(&self, config: &mut NamesrvConfig) -> Result<(), String> {
        let Some((host, port)) = self.own_addr() else {
            return Err(format!(
                "{TYPE}=jRaft is ignored: {ADDRESSES} needs a HOST:PORT at the position that {OWN_ID} has in {IDS}"
            ));
        };
        if let Ok(old) = config.witness_addr() {
            let (old_dir, new_dir) = (config.witness_dir(old.port()), config.witness_dir(port));
            if old_dir.exists() && !new_dir.exists() {
                return Err(format!(
                    "the witness stays at port {}, because brokers may name that one. For port {port} of {ADDRESSES}, create the \
                     directory {}, restart this process, and correct the brokers' controllerAddr",
                    old.port(),
                    new_dir.display()
                ));
            }
        }
        "n0".clone_into(&mut config.controller_self_id);
        config.controller_peers = format!("n0-{host}:{port}");
        Ok(())
    }

    fn own_addr(&self) -> Option<(&str, u16)> {
        let entries = |key: &str| Some(self.0.get(key)?.split(',').map(str::trim));
        let own = self.0.get(OWN_ID)?.trim();
        let position = entries(IDS)?.position(|id| id == own)?;
        host_and_port(entries(ADDRESSES)?.nth(position)?)
    }
}
