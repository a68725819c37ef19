//! Times in commands and output.

use chrono::{DateTime, Local, NaiveDateTime, SecondsFormat, TimeZone, Utc};
use raftmq_client::admin::times::checked_ms;

/// Milliseconds since the epoch, from a number, from RFC 3339, or from `yyyy-MM-dd HH:mm:ss` in this machine's time
/// zone.
pub fn parse(text: &str) -> Result<i64, String> {
    if let Ok(ms) = text.parse() {
        return checked_ms(ms);
    }
    if let Ok(time) = DateTime::parse_from_rfc3339(text) {
        return Ok(time.timestamp_millis());
    }
    let local = NaiveDateTime::parse_from_str(text, "%Y-%m-%d %H:%M:%S").ok();
    let local = local.and_then(|time| Local.from_local_datetime(&time).earliest());
    local
        .map(|time| time.timestamp_millis())
        .ok_or_else(|| "milliseconds, 2026-01-31T03:00:00Z, or '2026-01-31 03:00:00'".to_owned())
}

/// The time as RFC 3339, in UTC.
pub fn show(ms: i64) -> String {
    let time = Utc.timestamp_millis_opt(ms).single();
    time.map_or_else(
        || ms.to_string(),
        |time| time.to_rfc3339_opts(SecondsFormat::Millis, true),
    )
}

/// When the last message of a log was stored, to follow a comma. A log without messages has the time 0.
pub fn of_last_message(ms: i64) -> String {
    match ms {
        ..=0 => "without messages".to_owned(),
        ms => format!("stored {}", show(ms)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_come_back() {
        let ms = 1_769_828_400_123;
        assert_eq!(parse(&ms.to_string()), Ok(ms));
        assert_eq!(parse(&show(ms)), Ok(ms));
        assert!(parse("2026-01-31 03:00:00").is_ok());
        assert!(parse("yesterday").is_err());
        assert!(parse("1769828400").is_err(), "seconds");
        assert_eq!(show(i64::MAX), i64::MAX.to_string());
    }
}
