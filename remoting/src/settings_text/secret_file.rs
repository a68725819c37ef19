//! A file with one secret or key a line, and with comments.
//!
//! Older programs took a line that begins with `#` for a secret, so a running set may depend on its comment.

use std::path::Path;

use super::{BYTE_ORDER_MARK, count_secrets, decode, secrets, trim};

/// Shortest secret, bytes: 128 bits in any notation.
pub const MIN_SECRET: usize = 16;
/// Size of a file at most, bytes.
const MAX_FILE: u64 = 64 << 10;

/// The lines of such a file.
pub struct SecretFile {
    /// The secrets, the one in use first. In a file without any other line, the comments are the secrets.
    pub secrets: Vec<String>,
    /// The further lines that an older program took for secrets.
    pub comments: Vec<String>,
    /// An older program used the first of `comments` in place of the first secret.
    pub begins_with_comment: bool,
    pub has_only_comments: bool,
}

fn is_comment(line: &str) -> bool {
    trim(line).starts_with(['#', '＃'])
}

impl SecretFile {
    /// # Errors
    /// A sentence without the path: the file cannot be read, or a secret is too short.
    pub fn read(path: &Path) -> Result<Self, String> {
        if std::fs::metadata(path).map_err(|e| e.to_string())?.len() > MAX_FILE {
            return Err("too large for a file of secrets".to_owned());
        }
        Self::parse(&std::fs::read(path).map_err(|e| e.to_string())?)
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = decode(bytes).text;
        let is_short = |line: &str| (1..MIN_SECRET).contains(&trim(line).len());
        if let Some(at) = text
            .lines()
            .position(|line| is_short(line) && !is_comment(line))
        {
            return Err(format!(
                "line {}: a secret has at least {MIN_SECRET} characters, and a comment begins with #; `head -c 32 /dev/urandom | base64` \
                 makes a good secret",
                at + 1
            ));
        }
        let mut lines = secrets(bytes);
        // No program has started with a short comment as its secret.
        lines.retain(|line| !is_short(line));
        let is_first = lines.first().is_some_and(|line| is_comment(line));
        let (mut comments, mut secrets): (Vec<_>, Vec<_>) =
            lines.into_iter().partition(|line| is_comment(line));
        let has_only_comments = secrets.is_empty() && !comments.is_empty();
        if has_only_comments {
            std::mem::swap(&mut secrets, &mut comments);
        }
        // Another machine's file may begin with a byte order mark and this secret.
        let count = count_secrets(&Vec::from_iter(secrets.iter().map(String::as_str)));
        if let Some(first) = secrets.first().filter(|_| count == secrets.len()) {
            secrets.insert(1, format!("{BYTE_ORDER_MARK}{first}"));
        }
        Ok(Self {
            secrets,
            comments,
            begins_with_comment: is_first && !has_only_comments,
            has_only_comments,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "0123456789abcdef";
    const COMMENT: &str = "# keep this file safe";

    fn parse(text: &str) -> SecretFile {
        SecretFile::parse(text.as_bytes()).unwrap()
    }

    fn marked(line: &str) -> String {
        format!("{BYTE_ORDER_MARK}{line}")
    }

    #[test]
    fn comments_are_kept_apart_from_the_secrets() {
        let file = parse(&format!("\u{feff}{COMMENT}\r\n# short\r\n{SECRET}"));
        assert_eq!(file.secrets, [SECRET, &marked(SECRET)]);
        assert_eq!(file.comments, [&marked(COMMENT), COMMENT]);
        assert!(file.begins_with_comment && !file.has_only_comments);

        let file = parse(&format!("# fifteen bytes\n{SECRET}\n  {COMMENT}"));
        assert_eq!(file.secrets, [SECRET, &marked(SECRET)]);
        assert_eq!(file.comments, [COMMENT]);
        assert!(!file.begins_with_comment);
    }

    #[test]
    fn a_comment_alone_is_the_secret() {
        let file = parse(COMMENT);
        assert_eq!(file.secrets, [COMMENT, &marked(COMMENT)]);
        assert!(file.has_only_comments && file.comments.is_empty());
    }

    #[test]
    fn a_short_secret_is_refused_by_the_number_of_its_line() {
        let refused = SecretFile::parse(b"# a\n\nhidden").err().unwrap();
        assert!(refused.starts_with("line 3: ") && !refused.contains("hidden"));
    }
}
