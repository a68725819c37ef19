//! Times that an operator gives as numbers.

/// Checks that a number means milliseconds since 1970. 0 and 1 stand for the beginning, and -1 for the end.
///
/// # Errors
/// The number has another unit, or is a duration. As milliseconds it would lie before or after all messages.
pub fn checked_ms(number: i64) -> Result<i64, String> {
    /// 2001 and 2100, in seconds.
    const YEARS: std::ops::Range<i64> = 1_000_000_000..4_102_444_800;
    /// 1973.
    const EARLIEST_MS: i64 = 100_000_000_000;
    let (unit, ms) = match number {
        _ if YEARS.contains(&number) => ("seconds", number * 1_000),
        _ if YEARS.contains(&(number / 1_000_000)) => ("microseconds", number / 1_000),
        _ if YEARS.contains(&(number / 1_000_000_000)) => ("nanoseconds", number / 1_000_000),
        -1..=1 | EARLIEST_MS.. => return Ok(number),
        _ => {
            return Err(format!(
                "times are milliseconds since 1970, so {number} is before 1974; 0 stands for the beginning"
            ));
        }
    };
    Err(format!(
        "{number} looks like {unit}, but times are milliseconds since 1970: use {ms}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_units_and_durations_are_refused() {
        for ms in [-1, 0, 1, 1_800_000_000_000, 9_999_999_999_999_999, i64::MAX] {
            assert_eq!(checked_ms(ms), Ok(ms));
        }
        for scale in [1, 1_000_000, 1_000_000_000] {
            let why = checked_ms(1_800_000_000 * scale).unwrap_err();
            assert!(why.ends_with("use 1800000000000"), "{why}");
        }
        for duration in [3_600, -3_600, 9_999_999_999, i64::MIN] {
            assert!(checked_ms(duration).is_err(), "{duration}");
        }
    }
}
