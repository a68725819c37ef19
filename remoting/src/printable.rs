//! Escapes text from clients for terminals and logs. Whoever may send a message chooses its body, tag, keys and properties,
//! and must not be able to move an operator's cursor, forge a line or reverse the text around it.

use std::borrow::Cow;
use std::io::IsTerminal;

/// Control characters, Unicode's line separators, and its bidirectional controls.
fn is_unprintable(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
        )
}

fn escape(text: &str, keep: fn(char) -> bool, escaped: fn(char) -> String) -> Cow<'_, str> {
    let is_escaped = |character| is_unprintable(character) && !keep(character);
    if !text.contains(is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut result = String::with_capacity(text.len());
    for character in text.chars() {
        match is_escaped(character) {
            true => result.push_str(&escaped(character)),
            false => result.push(character),
        }
    }
    Cow::Owned(result)
}

fn as_in_rust(character: char) -> String {
    character.escape_default().to_string()
}

/// A value that has to stay on one line: a line break becomes `\n`, ESC `\u{1b}`. Borrowed if nothing is escaped.
pub fn line(text: &str) -> Cow<'_, str> {
    escape(text, |_| false, as_in_rust)
}

/// Text that is laid out already: as [`line`], but line breaks and tabs stay.
pub fn lines(text: &str) -> Cow<'_, str> {
    escape(text, |c| matches!(c, '\n' | '\t'), as_in_rust)
}

/// A value of several lines. All but the first are indented, so none passes for a line of the program.
pub fn indented(text: &str) -> String {
    lines(text.trim_end_matches('\n')).replace('\n', "\n    ")
}

/// JSON with the same value, and with `\uXXXX` also for the unprintable characters that JSON allows in strings.
pub fn json(text: &str) -> Cow<'_, str> {
    escape(text, |c| c < ' ', |c| format!("\\u{:04x}", u32::from(c)))
}

/// Prints a message on stderr: [`indented`] at a terminal, unchanged into a file or a pipe.
pub fn to_stderr(message: &str) {
    match std::io::stderr().is_terminal() {
        true => eprintln!("{}", indented(message)),
        false => eprintln!("{message}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "a\u{1b}[2J\u{9b}\u{202e}\r\n\t订单 שלום";

    #[test]
    fn control_characters_are_escaped_and_letters_are_not() {
        assert_eq!(line(TEXT), r"a\u{1b}[2J\u{9b}\u{202e}\r\n\t订单 שלום");
        assert_eq!(lines(TEXT), "a\\u{1b}[2J\\u{9b}\\u{202e}\\r\n\t订单 שלום");
        assert_eq!(indented("a\u{7}\nb\n"), "a\\u{7}\n    b");
    }

    #[test]
    fn json_keeps_its_value() {
        let written = format!("{}\n", serde_json::json!(TEXT));
        let escaped = json(&written);
        assert!(!escaped.trim_end().contains(is_unprintable), "{escaped:?}");
        assert_eq!(serde_json::from_str::<String>(&escaped).unwrap(), TEXT);
    }
}
