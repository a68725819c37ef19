//! RocketMQ's controller mode, and the setting that names a witness. The first controller is the witness.

use raftmq_remoting::settings_text::{addresses, host_and_port};

use super::{BrokerRole, Config, Notes};
use crate::error::BrokerError;

/// Replaces the settings that RocketMQ's controller would decide. `allAckInSyncStateSet` is what `SYNC_MASTER` does with a witness.
pub fn apply(config: &mut Config, notes: &mut Notes) {
    if !config.controller_mode {
        return;
    }
    (config.broker_id, config.role) = (0, BrokerRole::SyncMaster);
    config.all_ack = false;
    if let [first, _, ..] = &addresses(&config.controller_addr)[..] {
        notes.warnings.push(format!(
            "controllerAddr: only the first controller, {first}, is used, as the witness. While it is down, the set goes on and \
             cannot fail over"
        ));
    }
}

impl Config {
    /// The address of the witness that the set should have while it has two replicas.
    pub fn witness_addr(&self) -> Option<String> {
        let list = match self.witness.is_empty() && self.controller_mode {
            true => &self.controller_addr,
            false => &self.witness,
        };
        addresses(list).into_iter().next()
    }

    pub(super) fn check_witness(&self) -> Result<(), BrokerError> {
        let is_addr = |addr: &str| host_and_port(addr).is_some();
        let (key, value, expected) = if !self.witness.is_empty() {
            if matches!(&addresses(&self.witness)[..], [addr] if is_addr(addr)) {
                return Ok(());
            }
            ("raftWitness", &self.witness, "one host:port")
        } else if self.controller_mode && !self.witness_addr().is_some_and(|addr| is_addr(&addr)) {
            let expected = "host:port entries separated by ;, because enableControllerMode=true";
            ("controllerAddr", &self.controller_addr, expected)
        } else {
            return Ok(());
        };
        Err(BrokerError::BadSetting {
            key: key.to_owned(),
            value: value.clone(),
            expected: expected.to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{AckQuorum, Said};

    fn read(settings: &str) -> Result<(Config, Notes), BrokerError> {
        let pairs = settings.split(' ').filter_map(|pair| pair.split_once('='));
        let pairs = Vec::from_iter(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let (config, notes) = Said::read(&[], None, &pairs)?.config()?;
        config.check().map(|()| (config, notes))
    }

    #[test]
    fn a_broker_in_controller_mode_is_a_sync_master_with_the_first_controller_as_its_witness() {
        let (config, notes) = read(
            "brokerId=-1 brokerRole=SLAVE enableControllerMode=true controllerAddr=c1:9878;c2:9878 allAckInSyncStateSet=true",
        )
        .unwrap();
        assert_eq!(
            (config.slave_id(), config.ack()),
            (None, AckQuorum::Majority)
        );
        assert_eq!(config.witness_addr().unwrap(), "c1:9878");
        assert!(
            notes
                .warnings
                .concat()
                .contains("only the first controller")
        );
    }

    #[test]
    fn a_witness_has_one_address() {
        let (without_mode, _) = read("controllerAddr=c1").unwrap();
        assert_eq!(without_mode.witness_addr(), None);
        for bad in ["raftWitness=c", "raftWitness=c:1;d:1"] {
            let refused = read(bad).unwrap_err().to_string();
            assert!(refused.contains("one host:port"), "{refused}");
        }
    }
}
