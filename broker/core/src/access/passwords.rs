//! Encrypts stored passwords. A signature can be checked only with the password itself, so the password is stored, and
//! a copy of the disk, a snapshot or a backup would reveal it. With `authenticationKeyFile` it is encrypted
//! (ChaCha20-Poly1305, RFC 8439) with a key from that file. The leader encrypts it before it proposes the change, so
//! all replicas store the same text.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use raftmq_proto::raft::SecretLines;
use raftmq_remoting::settings_text::{MIN_SECRET, SecretFile, count_secrets};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use ring::{digest, hkdf};
use serde::{Deserialize, Serialize};

/// PasswordKeys in a file: the current one, and earlier and later ones while keys are exchanged.
const MAX_KEYS: usize = 8;

/// A stored password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum StoredPassword {
    /// Not encrypted, because there is no key.
    Password(String),
    /// Encrypted: the key's name, a colon, and nonce and ciphertext in base64.
    Sealed(String),
}

struct Key {
    name: String,
    key: LessSafeKey,
}

/// The first key encrypts. All can decrypt.
#[derive(Default)]
pub struct PasswordKeys(Vec<Key>);

/// The keys of a file. Its comments can decrypt, too, because older programs took them for keys.
#[derive(Default)]
pub struct KeyFile {
    pub keys: PasswordKeys,
    /// The same keys as an older program uses them, if that encrypts with a comment.
    pub comment_first: Option<PasswordKeys>,
    /// None: there is no file.
    pub lines: Option<SecretLines>,
}

impl KeyFile {
    /// Reads a file with one key a line.
    ///
    /// # Errors
    /// A sentence.
    pub fn read(path: &Path) -> Result<Self, String> {
        let failed = |why: &dyn std::fmt::Display| format!("{}: {why}", path.display());
        let file = SecretFile::read(path).map_err(|e| failed(&e))?;
        let secrets: Vec<&str> = file.secrets.iter().map(String::as_str).collect();
        let comments: Vec<&str> = file.comments.iter().map(String::as_str).collect();
        let mut keys = PasswordKeys::new(&secrets).map_err(|e| failed(&e))?;
        let real = keys.0.iter().filter(|_| !file.has_only_comments);
        let lines = SecretLines {
            secrets: real.map(|key| key.name.clone().into()).collect(),
            has_comments: file.has_only_comments || !comments.is_empty(),
        };
        keys.0.extend(PasswordKeys::derive(&comments)?.0);
        let comment_first = file
            .begins_with_comment
            .then(|| PasswordKeys::derive(&[comments, secrets].concat()));
        Ok(Self {
            keys,
            comment_first: comment_first.transpose()?,
            lines: Some(lines),
        })
    }
}

impl PasswordKeys {
    /// # Errors
    /// A sentence.
    pub fn new(secrets: &[&str]) -> Result<Self, String> {
        if !(1..=MAX_KEYS).contains(&count_secrets(secrets)) {
            return Err(format!("expected 1 to {MAX_KEYS} keys, one a line"));
        }
        Self::derive(secrets)
    }

    fn derive(secrets: &[&str]) -> Result<Self, String> {
        let keys = secrets.iter().map(|secret| {
            if secret.len() < MIN_SECRET {
                return Err(format!("a key has at least {MIN_SECRET} characters"));
            }
            let mut key = [0; 32];
            let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, b"raftmq passwords");
            let filled = salt
                .extract(secret.as_bytes())
                .expand(&[b"key"], hkdf::HKDF_SHA256)
                .and_then(|okm| okm.fill(&mut key));
            let unbound = filled.and_then(|()| UnboundKey::new(&CHACHA20_POLY1305, &key));
            let key_name = digest::digest(&digest::SHA256, &key);
            Ok(Key {
                name: key_name.as_ref()[..4]
                    .iter()
                    .map(|b| format!("{b:02x}"))
                    .collect(),
                key: LessSafeKey::new(unbound.map_err(|e| e.to_string())?),
            })
        });
        keys.collect::<Result<_, _>>().map(Self)
    }

    /// Encrypts a user's password with the first key.
    ///
    /// # Errors
    /// The system provides no random numbers.
    pub fn seal(&self, user: &str, password: &str) -> Result<StoredPassword, String> {
        let Some(Key { name, key }) = self.0.first() else {
            return Ok(StoredPassword::Password(password.to_owned()));
        };
        let failed = |e: ring::error::Unspecified| format!("a password cannot be sealed: {e}");
        let mut nonce = [0; NONCE_LEN];
        SystemRandom::new().fill(&mut nonce).map_err(failed)?;
        let mut text = password.as_bytes().to_vec();
        let aad = Aad::from(user.as_bytes());
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), aad, &mut text)
            .map_err(failed)?;
        let all = [&nonce[..], &text[..]].concat();
        Ok(StoredPassword::Sealed(format!(
            "{name}:{}",
            STANDARD.encode(all)
        )))
    }

    /// Decrypts a user's password. None: no key fits, or the text is damaged.
    pub fn open(&self, user: &str, stored: &StoredPassword) -> Option<String> {
        let sealed = match stored {
            StoredPassword::Password(password) => return Some(password.clone()),
            StoredPassword::Sealed(sealed) => sealed,
        };
        let (name, text) = sealed.split_once(':')?;
        let Key { key, .. } = self.0.iter().find(|key| key.name == name)?;
        let all = STANDARD.decode(text).ok()?;
        let (nonce, text) = all.split_first_chunk::<NONCE_LEN>()?;
        let (nonce, mut text) = (Nonce::assume_unique_for_key(*nonce), text.to_vec());
        let opened = key.open_in_place(nonce, Aad::from(user.as_bytes()), &mut text);
        String::from_utf8(opened.ok()?.to_vec()).ok()
    }

    /// Whether the password is encrypted with the first key, or not encrypted because there is none.
    pub fn is_current(&self, stored: &StoredPassword) -> bool {
        match (self.0.first(), stored) {
            (None, StoredPassword::Password(_)) => true,
            (Some(key), StoredPassword::Sealed(text)) => text.split(':').next() == Some(&key.name),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "the first key that there was";
    const NEW: &str = "another one, used from now on";

    #[test]
    fn a_password_is_opened_with_its_key_and_for_its_user() {
        let (old, both) = (
            PasswordKeys::new(&[OLD]).unwrap(),
            PasswordKeys::new(&[NEW, OLD]).unwrap(),
        );
        let sealed = old.seal("u", "secret").unwrap();
        assert!(!format!("{sealed:?}").contains("secret"));
        assert_ne!(old.seal("u", "secret").unwrap(), sealed);
        assert_eq!(old.open("u", &sealed).as_deref(), Some("secret"));
        assert_eq!(old.open("v", &sealed), None);
        assert_eq!(PasswordKeys::default().open("u", &sealed), None);
        assert_eq!(both.open("u", &sealed).as_deref(), Some("secret"));
        assert!(old.is_current(&sealed) && !both.is_current(&sealed));
        let again = both.seal("u", "secret").unwrap();
        assert_eq!(old.open("u", &again), None);
        assert!(both.is_current(&again));
        // StoredPassword before there was a key.
        let open = PasswordKeys::default().seal("u", "secret").unwrap();
        assert_eq!(both.open("u", &open).as_deref(), Some("secret"));
        assert!(!both.is_current(&open) && PasswordKeys::default().is_current(&open));
    }

    #[test]
    fn damage_is_noticed() {
        let keys = PasswordKeys::new(&[OLD]).unwrap();
        let StoredPassword::Sealed(good) = keys.seal("u", "secret").unwrap() else {
            panic!("sealed");
        };
        let name = &good[..9];
        for bad in [
            "",
            ":",
            "x",
            name,
            &format!("{name}AAAA"),
            &good.replace(':', ":A"),
        ] {
            assert_eq!(
                keys.open("u", &StoredPassword::Sealed(bad.to_owned())),
                None,
                "{bad}"
            );
        }
    }

    #[test]
    fn bad_keys_are_named() {
        assert!(PasswordKeys::new(&[]).is_err());
        assert!(PasswordKeys::new(&["short"]).is_err());
        assert!(PasswordKeys::new(&[OLD; 9]).is_err());
        assert!(
            KeyFile::read(Path::new("/nowhere/key")).is_err_and(|e| e.contains("/nowhere/key"))
        );
    }
}
