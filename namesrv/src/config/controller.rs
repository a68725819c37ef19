//! `enableControllerInNamesrv`: the process also runs a witness, at the port of RocketMQ's controller.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use raftmq_raft::PeerSecret;
use raftmq_raft::witness::WitnessOptions;
use raftmq_remoting::settings_text::host_and_port;

use super::NamesrvConfig;

/// The port in RocketMQ's examples.
const DEFAULT_PORT: u16 = 9878;

impl NamesrvConfig {
    /// The witness that runs beside this name server, if there is one.
    ///
    /// # Errors
    /// A sentence about the setting that cannot work.
    pub fn witness(&self) -> Result<Option<WitnessOptions>, String> {
        if !self.enable_controller {
            return Ok(None);
        }
        let secret = Some(Path::new(&self.peer_secret_file));
        let secret = secret.filter(|path| !path.as_os_str().is_empty());
        let peer_secret = secret.map(|path| PeerSecret::from_file(path, true));
        let peer_secret = peer_secret.transpose();
        let bind = self.witness_addr()?;
        Ok(Some(WitnessOptions {
            dir: self.witness_dir(bind.port()),
            bind,
            peer_secret: peer_secret.map_err(|why| format!("peerSecretFile: {why}"))?,
        }))
    }

    /// Controllers of one machine often share the default directory, so the name has the port.
    pub(super) fn witness_dir(&self, port: u16) -> PathBuf {
        self.controller_store_path.join(format!("witness-{port}"))
    }

    pub(super) fn witness_addr(&self) -> Result<SocketAddr, String> {
        if self.controller_peers.is_empty() {
            return Ok(SocketAddr::new(self.bind_address, DEFAULT_PORT));
        }
        let peers = self.controller_peers.split(';');
        let mut peers = peers.filter_map(|peer| peer.trim().split_once('-'));
        let own = peers.find(|(id, _)| *id == self.controller_self_id);
        let Some((host, port)) = own.and_then(|(_, addr)| host_and_port(addr)) else {
            return Err(format!(
                "controllerDLegerPeers={}: expected an entry {}-HOST:PORT for controllerDLegerSelfId",
                self.controller_peers, self.controller_self_id
            ));
        };
        let ip = match host {
            "localhost" => Some(IpAddr::from(Ipv4Addr::LOCALHOST)),
            host => host.trim_matches(['[', ']']).parse().ok(),
        };
        let loopback = ip.filter(IpAddr::is_loopback);
        Ok(SocketAddr::new(loopback.unwrap_or(self.bind_address), port))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addr(peers: &str, own: &str) -> Result<String, String> {
        let config = NamesrvConfig {
            enable_controller: true,
            controller_peers: peers.to_owned(),
            controller_self_id: own.to_owned(),
            ..NamesrvConfig::default()
        };
        Ok(config.witness()?.unwrap().bind.to_string())
    }

    #[test]
    fn the_witness_listens_at_the_port_of_its_own_entry() {
        assert!(NamesrvConfig::default().witness().unwrap().is_none());
        assert_eq!(addr("", "n0").unwrap(), "0.0.0.0:9878");
        assert_eq!(addr("n0-127.0.0.1:9868", "n0").unwrap(), "127.0.0.1:9868");
        assert_eq!(addr("n0-a:1;n1-b-c:2", "n1").unwrap(), "0.0.0.0:2");
        assert!(addr("n0-a:1", "n1").unwrap_err().contains("n1-HOST:PORT"));
    }
}
