//! Names in the commands that tools advise. Clients choose them, and `|` is legal in them.

/// The text as one word of a shell. It has quotes only if it needs them.
pub fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "%+,-./:=@_".contains(c);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_shell_reads_one_word() {
        let words = ["%DLQ%a-b_c", "a|id", "it's", ""].map(super::quoted);
        assert_eq!(words, ["%DLQ%a-b_c", "'a|id'", r"'it'\''s'", "''"]);
    }
}
