//! The ports that follow from `externalAddress` and `externalListenPort`.

use raftmq_remoting::settings_text::host_and_port;

use super::Config;
use crate::error::BrokerError;

/// External ports of a cluster. The range of `externalPortIndex` ends below it.
pub const MAX_PORTS: u16 = 100;
/// Distance between the external ports of two sets.
const PORTS_APART: u16 = 10;
/// By default the first external port leads to so much above `listenPort`, where no set has a port of its own.
const ABOVE_LISTEN_PORT: u16 = 4;

/// The port with this index in a row that begins at `first`. None: there is no such port.
pub fn nth_port(first: u16, index: u16) -> Option<u16> {
    (index < MAX_PORTS).then(|| first.checked_add(index * PORTS_APART))?
}

impl Config {
    /// `host:port` of the external port with this index. None: there is no `externalAddress`, or no such port.
    pub fn external_address_at(&self, index: u16) -> Option<String> {
        let (host, first) = host_and_port(&self.external_address)?;
        Some(format!("{host}:{}", nth_port(first, index)?))
    }

    /// The local port for the first external port. `listen_port` is that of the process.
    pub fn first_external_listen_port(&self, listen_port: u16) -> u16 {
        match (self.external_listen_port, listen_port) {
            (0, 1..) => listen_port.saturating_add(ABOVE_LISTEN_PORT),
            (given, _) => given,
        }
    }

    pub(super) fn check_external(&self) -> Result<(), BrokerError> {
        let bad = |key: &str, value: String, expected: &str| {
            Err(BrokerError::BadSetting {
                key: key.to_owned(),
                value,
                expected: expected.to_owned(),
            })
        };
        if self.external_address.is_empty() {
            return Ok(());
        }
        if !matches!(host_and_port(&self.external_address), Some((_, 1..))) {
            let expected = "one HOST:PORT that reaches any living broker";
            return bad("externalAddress", self.external_address.clone(), expected);
        }
        let first = self.external_listen_port;
        let own = [self.listen_port, self.listen_port.saturating_sub(2)];
        let mut ports = (0..MAX_PORTS).filter_map(|index| nth_port(first, index));
        if first != 0 && ports.any(|port| own.contains(&port)) {
            let expected = "a port that leaves out the ports of the sets in steps of 10, such as listenPort+4: \
                            those serve different sets on different machines";
            return bad("externalListenPort", first.to_string(), expected);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(address: &str, external_listen_port: u16) -> Config {
        Config {
            external_address: address.to_owned(),
            external_listen_port,
            ..Config::default()
        }
    }

    #[test]
    fn ports_are_ten_apart_and_end_somewhere() {
        let at = |address, index| config(address, 0).external_address_at(index);
        assert_eq!(at("mq:80", 2).as_deref(), Some("mq:100"));
        assert_eq!(at("[::1]:80", 0).as_deref(), Some("[::1]:80"));
        assert_eq!(
            [at("mq:65530", 1), at("mq:1", 100), at("", 0)],
            [None, None, None]
        );
    }

    #[test]
    fn bad_addresses_and_the_ports_of_sets_are_refused() {
        for (address, port, key) in [
            ("mq", 0, "externalAddress"),
            ("mq:0", 0, "externalAddress"),
            ("a:1;b:1", 0, "externalAddress"),
            ("mq:10911", 10911, "externalListenPort"),
            ("mq:10911", 10899, "externalListenPort"),
        ] {
            let error = config(address, port).check().unwrap_err().to_string();
            assert!(error.contains(key), "{error}");
        }
        config("mq:10911", 10915).check().unwrap();
    }
}
