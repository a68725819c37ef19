//! Signed requests, as RocketMQ's `AclClientRPCHook` makes them: HMAC-SHA1 (RFC 2104) with the user's password over the values of all
//! fields, sorted by their names, and then the body.
//!
//! A signature has neither date nor number, so an eavesdropper can send the request again. TLS prevents that.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha1::Sha1;

use crate::command::RemotingCommand;
use crate::header::extra::{ACCESS_KEY, SECURITY_TOKEN, SIGNATURE, UNIQUE_KEY_QUERY};
use crate::version::V4_9_3;

/// Bytes of a signature.
const LENGTH: usize = 20;

/// A password that signs requests and checks signatures. Its debug output does not show it.
#[derive(Clone)]
pub struct Key(Hmac<Sha1>);

impl Key {
    pub fn new(password: &str) -> Self {
        let key = Hmac::new_from_slice(password.as_bytes());
        Self(key.unwrap_or_else(|_| unreachable!("a key of HMAC has any length")))
    }

    fn over<'a>(&self, parts: impl Iterator<Item = &'a [u8]>) -> Hmac<Sha1> {
        let mut mac = self.0.clone();
        parts.for_each(|part| mac.update(part));
        mac
    }

    /// The signature of a text.
    pub fn sign(&self, text: &[u8]) -> [u8; LENGTH] {
        self.over(std::iter::once(text))
            .finalize()
            .into_bytes()
            .into()
    }

    /// Whether this is the signature of a text. A wrong signature takes as long as a right one.
    pub fn is_of(&self, signature: &[u8], text: &[u8]) -> bool {
        let mac = self.over(std::iter::once(text));
        mac.verify_slice(signature).is_ok()
    }

    /// Whether a request was signed with this password.
    pub fn has_signed(&self, cmd: &RemotingCommand) -> bool {
        let mut signature = [0; 2 * LENGTH];
        let told = cmd.ext.get(SIGNATURE).unwrap_or_default();
        let Ok(length) = STANDARD.decode_slice(told, &mut signature) else {
            return false;
        };
        self.of_request(cmd)
            .verify_slice(&signature[..length])
            .is_ok()
    }

    fn of_request(&self, cmd: &RemotingCommand) -> Hmac<Sha1> {
        // Clients up to this version add the field after they have signed.
        let added = (cmd.version <= V4_9_3).then_some(UNIQUE_KEY_QUERY);
        let signed = |name: &str| name != SIGNATURE && Some(name) != added;
        let mut fields: Vec<(&str, &str)> =
            cmd.ext.iter().filter(|(name, _)| signed(name)).collect();
        fields.sort_unstable_by_key(|(name, _)| *name);
        let fields = fields.iter().map(|(_, value)| value.as_bytes());
        self.over(fields.chain(cmd.body.parts().iter().map(|part| &part[..])))
    }
}

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Key")
    }
}

/// A user and the password that signs its requests.
#[derive(Clone, Debug)]
pub struct Credentials {
    access_key: String,
    key: Key,
    security_token: Option<String>,
}

impl Credentials {
    pub fn new(access_key: impl Into<String>, secret_key: &str) -> Self {
        Self {
            access_key: access_key.into(),
            key: Key::new(secret_key),
            security_token: None,
        }
    }

    /// The same user with a temporary token.
    pub fn with_security_token(mut self, token: impl Into<String>) -> Self {
        self.security_token = Some(token.into());
        self
    }

    /// Signs a request, which must not change afterwards.
    pub fn sign(&self, cmd: &mut RemotingCommand) {
        cmd.ext.set(ACCESS_KEY, &self.access_key);
        if let Some(token) = &self.security_token {
            cmd.ext.set(SECURITY_TOKEN, token);
        }
        let signature = self.key.of_request(cmd).finalize().into_bytes();
        cmd.ext.set(SIGNATURE, STANDARD.encode(signature));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(version: i32) -> RemotingCommand {
        let mut cmd = RemotingCommand::request(10)
            .with_ext("topic", "T")
            .with_ext("b", "2")
            .with_ext("a", "1")
            .with_body("body");
        cmd.version = version;
        cmd
    }

    /// AccessKey, a, b, topic: sorted by name as Java compares them, capitals first.
    #[test]
    fn a_request_is_signed_as_rocketmq_signs_it() {
        let mut cmd = request(500);
        Credentials::new("alice", "secret").sign(&mut cmd);
        let expected = Key::new("secret").sign(b"alice12Tbody");
        assert_eq!(cmd.ext.get(SIGNATURE), Some(&*STANDARD.encode(expected)));
        assert!(Key::new("secret").has_signed(&cmd));
        assert!(!Key::new("Secret").has_signed(&cmd));
        cmd.ext.set("a", "3");
        assert!(!Key::new("secret").has_signed(&cmd));
    }

    #[test]
    fn what_old_clients_add_later_is_not_signed() {
        for (version, good) in [(V4_9_3, true), (V4_9_3 + 1, false)] {
            let mut cmd = request(version);
            Credentials::new("alice", "secret").sign(&mut cmd);
            cmd.ext.set(UNIQUE_KEY_QUERY, "true");
            assert_eq!(Key::new("secret").has_signed(&cmd), good, "{version}");
        }
    }

    #[test]
    fn nonsense_is_no_signature() {
        let key = Key::new("");
        for text in ["", "=", "AAAA", &"A".repeat(28), &"A".repeat(400), "\u{e9}"] {
            let cmd = request(500).with_ext(SIGNATURE, text);
            assert!(!key.has_signed(&cmd), "{text}");
        }
        assert!(!key.has_signed(&request(500)));
    }

    /// RFC 2202, test case 2.
    #[test]
    fn the_hash_is_hmac_sha1() {
        let mac = Key::new("Jefe").sign(b"what do ya want for nothing?");
        assert_eq!(mac[..4], [0xef, 0xfc, 0xdf, 0x6a]);
        assert!(Key::new("Jefe").is_of(&mac, b"what do ya want for nothing?"));
        assert!(!Key::new("Jefe").is_of(&mac[..19], b"what do ya want for nothing?"));
    }
}
