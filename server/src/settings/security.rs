//! RocketMQ's settings for TLS and access control, known by their names.

use raftmq_remoting::json_file::truth;

/// Parts of keys that ask for protection, as [`plain`] writes them. They are short, so that a mistyped key has one, too.
const PARTS: &[&str] = &[
    "authconfig",
    "authenable",
    "authent",
    "authoris",
    "authoriz",
    "enableauth",
    "innerclient",
    "migrateauth",
];

/// Whether a setting asks for encryption or access control. A server that does not know such a setting refuses to start: it would run
/// unprotected. A value that switches the protection off asks for nothing.
pub fn asks_for_security(key: &str, value: &str) -> bool {
    let off = ["", "false", "disabled"];
    if off.iter().any(|v| value.trim().eq_ignore_ascii_case(v)) {
        return false;
    }
    let plain = plain(key);
    // At the start of the key or of a word in it: `classLoader` is no key of SSL's.
    let word = |lower: &str, capital: &str, upper: &str| {
        let mut parts = key.split(['.', '_', '-']);
        parts.any(|part| {
            part.get(..lower.len())
                .is_some_and(|p| p.eq_ignore_ascii_case(lower))
        }) || key.contains(capital)
            || key.contains(upper)
    };
    word("tls", "Tls", "TLS")
        || word("ssl", "Ssl", "SSL")
        || word("acl", "Acl", "ACL")
        || ["acl", "tls", "ssl"].iter().any(|end| plain.ends_with(end))
        || PARTS.iter().any(|part| plain.contains(part))
}

/// Whether a setting switches a protection on. Other keys of TLS and access control only tune it, or name its parts.
pub fn switches_security_on(key: &str, value: &str) -> bool {
    let plain = plain(key);
    // This switch is inverted: the test mode uses a certificate that nobody has signed.
    if plain.ends_with("tlstestmodeenable") {
        return !value.trim().is_empty() && truth(value) == Some(false);
    }
    let is_on = match plain.contains("enable") {
        true => truth(value) != Some(false),
        false => ["true", "enforcing", "require"].contains(&&*value.trim().to_ascii_lowercase()),
    };
    is_on && asks_for_security(key, value)
}

/// Refuses a word of a command line that is no `KEY=VALUE` and names a protection. Other such words are only ignored.
///
/// # Errors
/// A sentence.
pub fn refuse_stray_words(arguments: &[String]) -> Result<(), String> {
    let stray = arguments.iter().filter(|word| !word.contains(['=', '＝']));
    let mut keys = stray.filter_map(|word| word.split([':', '：', ' ']).next());
    match keys.find(|key| asks_for_security(key, "true")) {
        Some(key) => Err(format!(
            "the argument {key} names a protection and would be ignored: settings are KEY=VALUE, and a file follows -c"
        )),
        None => Ok(()),
    }
}

/// A key without its case and separators, which differ between files and people.
fn plain(key: &str) -> String {
    key.replace(['.', '_', '-'], "").to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_tls_and_access_control_are_known() {
        for key in [
            "useTLS",
            "tlsEnable",
            "tls.server.mode",
            "tlsConfigFile",
            "tlsTestModeEnable",
            "sslContext",
            "aclEnable",
            "authenticationEnabled",
            "authorizationProvider",
            "initAuthenticationUser",
            "innerClientAuthenticationCredentials",
            "authConfigPath",
            "migrateAuthFromV1Enabled",
            "enableacl",
            "usetls",
            "authenticatonEnabled",
            "authorisation_enabled",
            "auth.enabled",
        ] {
            assert!(asks_for_security(key, "true"), "{key}");
            assert!(!asks_for_security(key, " False"), "{key}");
        }
        assert!(asks_for_security("tls.server.mode", "permissive"));
        assert!(!asks_for_security("tls.server.mode", "disabled"));
        for key in [
            "classLoader",
            "brokerName",
            "enableCalcFilterBitMap",
            "author",
            "é",
        ] {
            assert!(!asks_for_security(key, "true"), "{key}");
        }
    }
}
