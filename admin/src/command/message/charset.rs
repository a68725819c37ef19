//! The character set of bodies, for messages whose text is not UTF-8.

use encoding_rs::Encoding;

pub type Charset = &'static Encoding;

/// Reads `UTF-8`, `GBK` and the like.
///
/// # Errors
/// There is no such character set.
pub fn parse(name: &str) -> Result<Charset, String> {
    let found = Encoding::for_label(name.as_bytes());
    found.ok_or_else(|| "expected a character set, such as UTF-8 or GBK".to_owned())
}
