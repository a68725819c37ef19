//! The lines of a profile that have no effect. A line may hold a password, so no text quotes more than a key.

use std::collections::BTreeMap;

use raftmq_remoting::settings_text::{self, Pair};
use serde::de::IgnoredAny;

use super::{Keys, trimmed, yaml};

const KEYS: [&str; 5] = [
    "accessKey",
    "secretKey",
    "namesrvAddr",
    "caFile",
    "peerSecretFile",
];

/// One phrase for each line that has no effect.
#[derive(Debug, Default)]
pub(super) struct UnusedLines {
    /// A default would take their place.
    pub dropped: Vec<String>,
    /// A later line takes their place.
    pub repeated: Vec<String>,
}

/// Reads a profile as YAML, or as properties if only that gives every line a meaning.
pub(super) fn read(bytes: &[u8]) -> (Keys, UnusedLines) {
    let text = settings_text::decode(bytes).text;
    let pairs = settings_text::pairs(bytes);
    let is_broken = pairs.is_err();
    let mut pairs = pairs.unwrap_or_default();
    pairs.retain(|pair| !matches!(pair.key.as_str(), "---" | "..."));
    let are_properties = !is_broken && pairs.iter().all(is_known);
    let mut unused = UnusedLines::default();
    let as_yaml = Keys::of_yaml(&text).ok().zip(yaml_keys(&text, &pairs));
    let (keys, written) = match as_yaml {
        Some((keys, written)) if !are_properties || written.iter().all(is_known) => (keys, written),
        _ => {
            if is_broken {
                let line = line_with(&text, "\\u");
                unused
                    .dropped
                    .push(format!("line {line} has a \\ that must be doubled"));
            }
            (Keys::of_properties(bytes), pairs.clone())
        }
    };
    for Pair {
        line,
        key,
        is_doubtful,
        ..
    } in written.iter().filter(|pair| !is_known(pair))
    {
        let is_word = !key.is_empty()
            && key
                .chars()
                .all(|c| c.is_ascii_alphabetic() || "_-.".contains(c));
        unused.dropped.push(match is_word && !is_doubtful {
            true => format!("line {line} has the unknown key {key}"),
            false => format!("line {line} has no known key"),
        });
    }
    if !unused.dropped.is_empty() {
        unused
            .dropped
            .push(format!("the keys are {}", KEYS.join(", ")));
    }
    // An empty user is the usual way to name nobody.
    for (key, value) in [
        ("namesrvAddr", &keys.namesrv_addr),
        ("caFile", &keys.ca_file),
        ("peerSecretFile", &keys.peer_secret_file),
    ] {
        let last = written.iter().rfind(|pair| pair.key == key);
        if let Some(pair) = last.filter(|_| trimmed(value).is_none()) {
            unused
                .dropped
                .push(format!("line {} has no value for {key}", pair.line));
        }
    }
    for key in KEYS {
        let all = Vec::from_iter(pairs.iter().filter(|pair| pair.key == key));
        if let Some((last, earlier)) = all.split_last() {
            let replaced = earlier.iter().filter(|pair| pair.value != last.value);
            let phrase = |pair: &&Pair| {
                format!(
                    "line {} sets {key} again, so line {} is ignored",
                    last.line, pair.line
                )
            };
            unused.repeated.extend(replaced.map(phrase));
        }
    }
    (keys, unused)
}

/// Whether a file has nothing but comments.
pub(super) fn is_empty(bytes: &[u8]) -> bool {
    settings_text::pairs(bytes).is_ok_and(|pairs| pairs.is_empty())
}

fn is_known(pair: &Pair) -> bool {
    KEYS.contains(&pair.key.as_str())
}

/// The keys of a YAML mapping in the order of their lines, without values.
fn yaml_keys(text: &str, pairs: &[Pair]) -> Option<Vec<Pair>> {
    let keys: BTreeMap<String, IgnoredAny> = yaml(text).ok()?;
    let mut keys = Vec::from_iter(keys.into_keys().map(|key| {
        let pair = pairs.iter().rfind(|pair| pair.key == key);
        Pair {
            line: pair.map_or_else(|| line_with(text, &key), |pair| pair.line),
            key,
            ..Pair::of("", "")
        }
    }));
    keys.sort_by_key(|pair| pair.line);
    Some(keys)
}

/// The number of the first line that has this text and is no comment.
fn line_with(text: &str, part: &str) -> usize {
    let has = |line: &str| !line.trim_start().starts_with('#') && line.contains(part);
    text.lines().position(has).map_or(1, |nth| nth + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_without_an_effect_is_named_and_no_password() {
        for (text, phrase) in [
            (
                "# nameServer\nnameServer: a:1",
                "line 2 has the unknown key nameServer",
            ),
            ("accessKey=a\ncafile=b", "line 2 has the unknown key cafile"),
            (
                "{accessKey: a,\n \"cafile\": b}",
                "line 2 has the unknown key cafile",
            ),
            (
                "tools:\n  namesrvAddr: a:1",
                "line 1 has the unknown key tools",
            ),
            ("accessKey=a\nsecretKey=\nhidden", "line 3 has no known key"),
            (
                "accessKey: a\ncaFile: # none",
                "line 2 has no value for caFile",
            ),
            ("namesrvAddr=", "line 1 has no value for namesrvAddr"),
            ("accessKey=a\ncaFile=C:\\users", "line 2 has a \\ that"),
            ("secretKey: hidden\nsecretKey: b", "so line 1 is ignored"),
        ] {
            let UnusedLines { dropped, repeated } = read(text.as_bytes()).1;
            let all = [dropped, repeated].concat().join("; ");
            assert!(
                all.contains(phrase) && !all.contains("hidden"),
                "{text}: {all}"
            );
        }
    }

    #[test]
    fn usual_spellings_have_no_such_line() {
        for text in [
            "# Licensed to the ASF\n\naccessKey: rocketmq2\nsecretKey: 12345678\nnamesrvAddr: a:1\n",
            "---\naccessKey: a\nsecretKey: @b\nnamesrvAddr: a:1\n...\n",
            "accessKey:\nsecretKey:\nnamesrvAddr:\n  a:1",
            "{\n\"namesrvAddr\": \"a:1\"\n}",
            "caFile: C:\\users\nnamesrvAddr: a:1",
            "accessKey=\nnamesrvAddr=a:1",
            "\u{200b}namesrvAddr\u{a0}: a:1",
        ] {
            let (keys, unused) = read(text.as_bytes());
            assert!(
                unused.dropped.is_empty() && unused.repeated.is_empty(),
                "{text}: {unused:?}"
            );
            assert_eq!(trimmed(&keys.namesrv_addr), Some("a:1"), "{text}");
        }
    }
}
