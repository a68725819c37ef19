//! Arguments as users of RocketMQ's tool write them, in the way that this tool's parser reads them.
//!
//! RocketMQ takes the name of a sub-command in any case, and one dash before a long option (`-topic orders`, `-bn broker-a`). There,
//! `-i SECONDS` repeats many commands. Here that is `--watch`, so `-i` means it wherever a command has no other `-i`. It also takes the
//! beginning of a long option, `TRUE`, negative numbers as values, and ignores a word behind a switch (`topicList -c DefaultCluster`).
//! Of an option that is given twice, it uses the first value.

use std::ffi::{OsStr, OsString};

use clap::{Arg, ArgAction, Command};

/// The option behind a token, and whether its value is the next token.
struct Found<'a> {
    arg: &'a Arg,
    spelled: String,
    value_follows: bool,
}

/// The arguments of a process, its name first.
pub fn known(mut tool: Command, args: impl Iterator<Item = OsString>) -> Vec<OsString> {
    tool.build();
    let mut command: Option<&Command> = None;
    let (mut spelled, mut given) = (Vec::new(), Vec::new());
    let mut args = args.peekable();
    while let Some(token) = args.next() {
        let text = token.to_str().unwrap_or_default();
        if let Some(found) = option(command.unwrap_or(&tool), text) {
            let is_repeated =
                !matches!(found.arg.get_action(), ArgAction::Append | ArgAction::Count)
                    && given.contains(&found.arg.get_id());
            given.push(found.arg.get_id());
            if is_repeated && found.arg.get_action().takes_values() {
                // The value is not shown: it may be a password.
                let name = text.split('=').next().unwrap_or_default();
                eprintln!("mqadmin: {name} is given twice: the first value counts");
                args.next_if(|next| found.value_follows && is_value(next));
                continue;
            }
            if found.value_follows {
                spelled.extend(with_value(found, args.next()));
                continue;
            }
            let is_word = |next: &OsString| !next.as_encoded_bytes().starts_with(b"-");
            if command.is_some_and(|command| ignores_word_behind(command, found.arg))
                && let Some(word) = args.next_if(is_word)
            {
                eprintln!("mqadmin: {text} takes no value here: {word:?} is ignored");
            }
            spelled.extend((!is_repeated).then(|| found.spelled.into()));
        } else if command.is_none()
            && let Some(found) = sub_command(&tool, &token)
        {
            command = Some(found);
            // An option behind the sub-command overrides the same one before it, which RocketMQ does not have.
            given.clear();
            spelled.push(OsString::from(found.get_name()));
        } else {
            spelled.push(token);
        }
    }
    spelled
}

fn is_value(token: &OsStr) -> bool {
    let text = token.to_str().unwrap_or_default();
    !text.starts_with('-') || text.parse::<i64>().is_ok()
}

fn with_value(found: Found<'_>, value: Option<OsString>) -> Vec<OsString> {
    let text = value.as_deref().and_then(OsStr::to_str).unwrap_or_default();
    let names = found.arg.get_value_names().unwrap_or_default();
    if text.starts_with('-') && text.parse::<i64>().is_ok() {
        return vec![format!("{}={text}", found.spelled).into()];
    }
    let value = match names.iter().any(|name| name == "true|false") && !text.starts_with('-') {
        true => value.map(|value| value.to_ascii_lowercase()),
        false => value,
    };
    std::iter::once(found.spelled.into()).chain(value).collect()
}

/// Only behind switches that RocketMQ may have, which have a letter. `-y no` must stay an error.
fn ignores_word_behind(command: &Command, arg: &Arg) -> bool {
    let is_switch = !arg.get_action().takes_values();
    let has_letter = arg.get_short().is_some_and(|letter| letter != 'y');
    is_switch && has_letter && command.get_positionals().next().is_none()
}

fn sub_command<'a>(tool: &'a Command, token: &OsStr) -> Option<&'a Command> {
    let mut all = tool.get_subcommands();
    all.find(|one| token.eq_ignore_ascii_case(one.get_name()))
}

/// None: it is no option, or one that the parser reads by itself.
fn option<'a>(command: &'a Command, token: &str) -> Option<Found<'a>> {
    let bare = token.strip_prefix('-')?;
    let bare = bare.strip_prefix('-').unwrap_or(bare);
    let (name, value) = match bare.split_once('=') {
        Some((name, value)) => (name, format!("={value}")),
        None => (bare, String::new()),
    };
    let by_name = |name: &str| {
        let has = |arg: &&Arg| {
            let aliases = arg.get_all_aliases().unwrap_or_default();
            arg.get_long() == Some(name) || aliases.contains(&name)
        };
        command.get_arguments().find(has)
    };
    let mut letters = name.chars();
    let (arg, option) = match (letters.next(), letters.next()) {
        (Some(letter), None) if !token.starts_with("--") => {
            let mut args = command.get_arguments();
            match args.find(|arg| arg.get_short() == Some(letter)) {
                None if letter == 'i' => (by_name("watch")?, "--watch".to_owned()),
                arg => (arg?, format!("-{name}")),
            }
        }
        _ => match by_name(name) {
            Some(arg) => (arg, format!("--{name}")),
            None if token.starts_with("--") && !name.is_empty() => {
                let longs = command.get_arguments().filter_map(Arg::get_long);
                let mut fitting = longs.filter(|long| long.starts_with(name));
                let long = fitting.next().filter(|_| fitting.next().is_none())?;
                (by_name(long)?, format!("--{long}"))
            }
            None => return None,
        },
    };
    Some(Found {
        arg,
        value_follows: value.is_empty() && arg.get_action().takes_values(),
        spelled: option + &value,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> String {
        let watch = Arg::new("watch").long("watch").global(true).num_args(0..=1);
        let names = Arg::new("names")
            .short('n')
            .long("namesrvAddr")
            .global(true);
        let topic = Arg::new("topic").short('t').long("topic").alias("tt");
        let list = Arg::new("list").long("list").action(ArgAction::SetTrue);
        let switch = |name, letter| Arg::new(name).short(letter).action(ArgAction::SetTrue);
        let order = Arg::new("order").short('o').value_name("true|false");
        let others = [switch("cluster", 'c'), switch("yes", 'y'), order];
        let files = Arg::new("files").short('f').action(ArgAction::Append);
        let tool = Command::new("mqadmin")
            .args([watch, names])
            .subcommand(Command::new("topicRoute").args([topic, list]).args(others))
            .subcommand(Command::new("find").args([Arg::new("id").short('i'), files]));
        let args = line.split(' ').map(OsString::from);
        let spelled = known(tool, args).into_iter();
        let spelled: Vec<_> = spelled.map(|arg| arg.into_string().unwrap()).collect();
        spelled.join(" ")
    }

    #[test]
    fn rocketmqs_spelling_is_read() {
        for (written, read_as) in [
            ("x TOPICROUTE -topic a", "x topicRoute --topic a"),
            ("x topicRoute -tt=a -list", "x topicRoute --tt=a --list"),
            ("x topicRoute -i 5", "x topicRoute --watch 5"),
            ("x find -i 5", "x find -i 5"),
            ("x topicRoute --namesrv a", "x topicRoute --namesrvAddr a"),
            (
                "x topicRoute -o TRUE -t TRUE",
                "x topicRoute -o true -t TRUE",
            ),
            (
                "x topicRoute -c DefaultCluster -t a",
                "x topicRoute -c -t a",
            ),
            ("x find -i -1", "x find -i=-1"),
            (
                "x topicRoute -t a -n b --tt=c -n d -topic e",
                "x topicRoute -t a -n b",
            ),
            (
                "x topicRoute -c -list -c word --list",
                "x topicRoute -c --list",
            ),
            (
                "x find -i 1 -i -2 --watch 3 --watch -n a",
                "x find -i 1 --watch 3 -n a",
            ),
            ("x -n find topicroute", "x -n find topicRoute"),
        ] {
            assert_eq!(read(written), read_as);
        }
    }

    #[test]
    fn everything_else_stays() {
        for line in [
            "x topicRoute --topic -list",
            "x topicRoute -t -topic",
            "x topicRoute -ta --nosuch -x",
            "x topicRoute -y no --list no -t a b",
            "x nosuch -topic a",
            "x -n a find -n b -f c -f d",
            "x",
        ] {
            assert_eq!(read(line), line);
        }
    }
}
