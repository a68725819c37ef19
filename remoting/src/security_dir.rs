//! The files of a host's security directory. `mqadmin initSecurity` writes them, and `mqbroker --security-dir` reads them.

/// The broker's settings, except the paths of the other files.
pub const SETTINGS: &str = "security.conf";
pub const PEER_SECRET: &str = "peer.secret";
pub const PASSWORD_KEY: &str = "passwords.key";
pub const CA: &str = "ca.pem";
pub const CERTIFICATE: &str = "cert.pem";
pub const KEY: &str = "key.pem";
/// The tools' profile with the brokers' own user, which a name server accepts even while no broker runs.
pub const PROFILE: &str = "tools.yml";
