//! Rewrites fastjson's syntax as standard JSON: comments, single quotes, keys without quotes, spare commas, and Java's escapes and
//! numbers. JSON5 is another dialect, which refuses some of these.
//!
//! Whatever is not understood stays as it is, so that the parser reports it. Line breaks outside strings stay, too.

use std::fmt::Write;

use crate::settings_text::is_blank;

pub fn standardize(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    // A comma is written only when another element follows it.
    let (mut has_comma, mut is_first) = (false, true);
    let mut rest = skip(text, &mut out);
    while let Some(first) = rest.chars().next() {
        if first == ',' {
            has_comma = !is_first;
            rest = skip(&rest[1..], &mut out);
            continue;
        }
        if std::mem::take(&mut has_comma) && !matches!(first, '}' | ']') {
            out.push(',');
        }
        is_first = matches!(first, '{' | '[');
        rest = match first {
            '"' | '\'' => string(&rest[1..], first, &mut out),
            _ if is_of_word(first) => word(rest, &mut out),
            _ => {
                out.push(first);
                &rest[first.len_utf8()..]
            }
        };
        rest = skip(rest, &mut out);
    }
    out
}

/// Replaces blanks and comments by spaces, and returns the text behind them.
fn skip<'a>(text: &'a str, out: &mut String) -> &'a str {
    let rest = behind_blanks(text);
    let skipped = text[..text.len() - rest.len()].chars();
    out.extend(skipped.map(|c| if c == '\n' { c } else { ' ' }));
    rest
}

fn behind_blanks(mut text: &str) -> &str {
    loop {
        text = text.trim_start_matches(is_blank);
        let block = text.strip_prefix("/*").and_then(|t| t.split_once("*/"));
        text = match block {
            Some((_, rest)) => rest,
            None if text.starts_with("//") => text.split_once('\n').map_or("", |(_, rest)| rest),
            None => return text,
        };
    }
}

/// Copies a string, whose opening quote is before `text`.
fn string<'a>(text: &'a str, quote: char, out: &mut String) -> &'a str {
    out.push('"');
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let plain = match c {
            _ if c == quote => {
                out.push('"');
                break;
            }
            '\\' => match chars.next() {
                Some('\'') => '\'',
                Some('v') => '\u{b}',
                Some('F') => '\u{c}',
                Some(digit @ '0'..='7') => char::from(digit as u8 - b'0'),
                Some('x') => {
                    out.push_str("\\u00");
                    continue;
                }
                other => {
                    out.push('\\');
                    out.extend(other);
                    continue;
                }
            },
            c => c,
        };
        match plain {
            '"' | ..' ' => {
                let _ = write!(out, "\\u{:04x}", plain as u32);
            }
            _ => out.push(plain),
        }
    }
    chars.as_str()
}

fn is_of_word(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '$' | '.' | '+' | '-')
}

/// Copies a key without quotes, a number or a literal.
fn word<'a>(text: &'a str, out: &mut String) -> &'a str {
    let (word, rest) = text.split_at(text.find(|c| !is_of_word(c)).unwrap_or(text.len()));
    let number = word.strip_suffix(['L', 'S', 'B', 'F', 'D']).unwrap_or(word);
    let _ = match (word, number.parse::<i64>()) {
        _ if behind_blanks(rest).starts_with(':') => write!(out, "\"{word}\""),
        ("NULL" | "undefined", _) => out.write_str("null"),
        (_, Ok(number)) => write!(out, "{number}"),
        _ => out.write_str(word),
    };
    rest
}
