//! Times as operators write and read them, in the time zone of this machine.

use chrono::{DateTime, Local, NaiveDateTime};
use raftmq_client::admin::times::checked_ms;
use raftmq_remoting::clock::machine_ms;

fn format(ms: i64, format: &str) -> String {
    let time = DateTime::from_timestamp_millis(ms);
    time.map_or_else(
        || ms.to_string(),
        |t| t.with_timezone(&Local).format(format).to_string(),
    )
}

/// `2026-01-31 13:05:09`
pub fn to_the_second(ms: i64) -> String {
    format(ms, "%Y-%m-%d %H:%M:%S")
}

/// `2026-01-31 13:05:09,123`
pub fn to_the_millisecond(ms: i64) -> String {
    format(ms, "%Y-%m-%d %H:%M:%S,%3f")
}

/// `20260131130509123`, as RocketMQ writes times inside of lines.
pub fn in_digits(ms: i64) -> String {
    format(ms, "%Y%m%d%H%M%S%3f")
}

/// [`to_the_second`], or `N/A` for 0: with 0 brokers report that there is no such time.
pub fn or_none(ms: i64) -> String {
    match ms {
        0 => "N/A".to_owned(),
        ms => to_the_second(ms),
    }
}

/// Reads `now`, milliseconds since 1970, or `yyyy-MM-dd#HH:mm:ss:SSS`.
///
/// # Errors
/// It is none of them, or a number in another unit.
pub fn parse(text: &str) -> Result<i64, String> {
    if text == "now" {
        return Ok(machine_ms());
    }
    if let Ok(ms) = text.parse() {
        return checked_ms(ms);
    }
    // An hour that exists twice means the first one.
    NaiveDateTime::parse_from_str(text, "%Y-%m-%d#%H:%M:%S:%3f")
        .ok()
        .and_then(|time| time.and_local_timezone(Local).earliest())
        .map(|time| time.timestamp_millis())
        .ok_or_else(|| {
            "expected now, milliseconds since 1970 or yyyy-MM-dd#HH:mm:ss:SSS".to_owned()
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        let ms = parse("2026-01-31#13:05:09:123").unwrap();
        assert_eq!(to_the_millisecond(ms), "2026-01-31 13:05:09,123");
        assert_eq!(or_none(ms), "2026-01-31 13:05:09");
        assert_eq!(or_none(0), "N/A");
        assert_eq!(
            (parse("-1"), parse("1700000000000")),
            (Ok(-1), Ok(1_700_000_000_000))
        );
        assert!((parse("now").unwrap() - machine_ms()).abs() < 10_000);
        for wrong in ["", "yesterday", "2026-01-31", "2026-01-31#13:05:09"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
