//! Command lines in the form of RocketMQ's start scripts.

use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

/// Variables with options for Java. RocketMQ's start scripts read them.
const JAVA_OPTIONS: &[&str] = &["JAVA_OPT", "JAVA_OPT_EXT"];

/// Java properties whose setting has another name.
const RENAMED: &[(&str, &str)] = &[
    ("rocketmq.namesrv.addr", "namesrvAddr"),
    (
        "rocketmq.broker.diskSpaceWarningLevelRatio",
        "diskSpaceWarningLevelRatio",
    ),
    (
        "rocketmq.broker.diskSpaceCleanForciblyRatio",
        "diskSpaceCleanForciblyRatio",
    ),
];

/// Writes long options with two dashes. RocketMQ also accepts `-namesrvAddr`, which would mean `-n` with a value here. `long` has the names of
/// the long options. They may be shortened.
pub fn with_two_dashes(
    arguments: impl IntoIterator<Item = OsString>,
    long: &[&str],
) -> Vec<OsString> {
    let full = |argument: &OsStr| {
        let option = argument.to_str()?.strip_prefix('-')?;
        let name = option.split('=').next().filter(|name| name.len() > 1)?;
        let known = long.iter().any(|known| known.starts_with(name));
        known.then(|| OsString::from(format!("--{option}")))
    };
    let arguments = arguments.into_iter();
    arguments.map(|one| full(&one).unwrap_or(one)).collect()
}

/// The settings among the arguments that are no options, and a sentence about each other argument.
pub fn settings(arguments: &[String]) -> (Vec<(String, String)>, Vec<String>) {
    let (mut settings, mut ignored) = (Vec::new(), Vec::new());
    for argument in arguments {
        match argument.split_once(['=', '＝']) {
            Some((key, value)) if !key.trim().is_empty() => {
                settings.push((key.trim().to_owned(), value.trim().to_owned()));
            }
            _ => ignored.push(format!(
                "the argument {argument:?} is ignored: settings are KEY=VALUE"
            )),
        }
    }
    (settings, ignored)
}

/// Settings from Java properties in the environment, such as `-Drocketmq.namesrv.domain=…`.
pub fn java_properties() -> Vec<(String, String)> {
    let texts = JAVA_OPTIONS
        .iter()
        .filter_map(|name| std::env::var(name).ok());
    texts.flat_map(|text| properties(&text)).collect()
}

/// Every `-Dkey=value` that a JVM of RocketMQ would get from the environment. Of equal keys the last one counts.
pub fn java_options() -> Vec<(String, String)> {
    // The JVM reads these variables by itself, before and after its command line.
    let names = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS"].iter();
    let names = names.chain(JAVA_OPTIONS).chain(&["_JAVA_OPTIONS"]);
    let texts: Vec<String> = names.filter_map(|name| std::env::var(name).ok()).collect();
    let words = texts.iter().flat_map(|text| text.split_whitespace());
    let unquoted = |text: &str| text.trim_matches(['"', '\'']).to_owned();
    let pair = |word: &str| {
        let word = unquoted(word);
        let (key, value) = word.strip_prefix("-D")?.split_once('=')?;
        Some((key.to_owned(), unquoted(value)))
    };
    words.filter_map(pair).collect()
}

/// `-Duser.home=…` in the environment. RocketMQ has its logs and its default store there.
pub fn java_home_directory() -> Option<PathBuf> {
    let texts = JAVA_OPTIONS
        .iter()
        .filter_map(|name| std::env::var(name).ok());
    let text = texts.collect::<Vec<_>>().join(" ");
    let mut words = text.split_whitespace().rev();
    let home = words.find_map(|word| word.strip_prefix("-Duser.home="))?;
    let home = home.trim_matches(['"', '\'']);
    (!home.is_empty()).then(|| home.into())
}

fn properties(options: &str) -> Vec<(String, String)> {
    let words = options.split_whitespace();
    let pairs = words.filter_map(|word| word.strip_prefix("-D")?.split_once('='));
    // RocketMQ does not read other properties, even if a setting has that name.
    let ours = |(key, _): &(&str, &str)| key.starts_with("rocketmq.") || key.starts_with("tls.");
    let pairs = pairs.filter(ours);
    let named = |(key, value): (&str, &str)| {
        let renamed = RENAMED.iter().find(|(java, _)| *java == key);
        let key = renamed.map_or(key, |(_, setting)| setting);
        let value = value.trim_matches(['"', '\'']);
        // A share of the disk is 0.9 as a property and 90 as a setting.
        let share: Option<f64> = value
            .parse()
            .ok()
            .filter(|share| (0.0..=1.0).contains(share));
        let value = match share.filter(|_| key.ends_with("Ratio")) {
            Some(share) => format!("{:.0}", share * 100.0),
            None => value.to_owned(),
        };
        (key.to_owned(), value)
    };
    pairs.map(named).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_options_may_have_one_dash() {
        let long = ["namesrvAddr", "configFile", "printConfigItem"];
        let given = [
            "-namesrvAddr",
            "a:1",
            "-nb:1",
            "-n",
            "c:1",
            "-conf=x",
            "-p",
            "--configFile",
            "-",
            "k=v",
        ];
        let read = with_two_dashes(given.map(OsString::from), &long);
        let expected = [
            "--namesrvAddr",
            "a:1",
            "-nb:1",
            "-n",
            "c:1",
            "--conf=x",
            "-p",
            "--configFile",
            "-",
            "k=v",
        ];
        assert_eq!(read, expected.map(OsString::from));
    }

    #[test]
    fn settings_stand_among_the_arguments() {
        let given = ["autoCreateTopicEnable=true", "&", "a＝b=c"].map(str::to_owned);
        let (settings, ignored) = settings(&given);
        let of = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        assert_eq!(
            settings,
            [of("autoCreateTopicEnable", "true"), of("a", "b=c")]
        );
        assert_eq!(
            ignored,
            [r#"the argument "&" is ignored: settings are KEY=VALUE"#]
        );
        let java = "-server -Xms1g -Drocketmq.namesrv.addr=a:1 -Dtls.enable=\"true\" -Dx -DlistenPort=1 \
            -Drocketmq.broker.diskSpaceWarningLevelRatio=0.98";
        let expected = [
            of("namesrvAddr", "a:1"),
            of("tls.enable", "true"),
            of("diskSpaceWarningLevelRatio", "98"),
        ];
        assert_eq!(properties(java), expected);
    }
}
