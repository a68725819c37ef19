//! The messages of a run. Each has a unique number, made of its sender and the sender's count. It is small, because
//! histories have millions.

/// Most senders of a run.
pub const MOST_SENDERS: u64 = 1024;

/// The number of a message that no client has sent.
pub const INVENTED: u64 = u64::MAX >> 11;

/// The `number`th message of `sender`.
pub fn of(sender: u32, number: u64) -> u64 {
    number * MOST_SENDERS + u64::from(sender) % MOST_SENDERS
}

/// The message's sender.
pub fn sender(value: u64) -> u32 {
    u32::try_from(value % MOST_SENDERS).unwrap_or(0)
}

/// How many messages its sender sent before.
pub fn number(value: u64) -> u64 {
    value / MOST_SENDERS
}

/// A body of at least `size` bytes.
pub fn body(value: u64, size: usize) -> Vec<u8> {
    let mut body = value.to_string().into_bytes();
    body.push(b' ');
    body.resize(body.len().max(size), b'.');
    body
}

/// The body of a timer: it also has the due time, ms since 1970.
pub fn timer_body(value: u64, due_ms: i64, size: usize) -> Vec<u8> {
    let mut body = format!("{value} {due_ms} ").into_bytes();
    body.resize(body.len().max(size), b'.');
    body
}

/// The due time in a timer's body; None for other messages.
pub fn due_of_timer(body: &[u8]) -> Option<i64> {
    let text = body.split(|b| *b == b' ').nth(1)?;
    std::str::from_utf8(text).ok()?.parse().ok()
}

/// The inverse of [`body`]; None for a message of another program.
pub fn of_body(body: &[u8]) -> Option<u64> {
    let text = body.split(|b| *b == b' ').next()?;
    std::str::from_utf8(text).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_says_who_and_which() {
        let value = of(7, 12);
        assert_eq!((sender(value), number(value)), (7, 12));
        assert_eq!(of_body(&body(value, 64)), Some(value));
        assert_eq!(body(value, 64).len(), 64);
        assert_eq!(of_body(b"something else"), None);
        assert_eq!(due_of_timer(&body(value, 64)), None);
        let timer = timer_body(value, 1_790_000_000_000, 64);
        assert_eq!(of_body(&timer), Some(value));
        assert_eq!(due_of_timer(&timer), Some(1_790_000_000_000));
    }
}
