//! A setting that is a time in hours.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// A time in hours, which may have a fraction. A negative number means for ever.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Hours(pub f64);

impl Hours {
    /// As the greatest `fileReservedTime`.
    const FOR_EVER: f64 = i32::MAX as f64;

    /// Returns the time.
    pub fn duration(self) -> Duration {
        let hours = match self.0 < 0.0 {
            true => Self::FOR_EVER,
            false => self.0.min(Self::FOR_EVER),
        };
        Duration::from_secs_f64(hours * 3600.0)
    }
}

impl FromStr for Hours {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let hours = text.parse().ok().filter(|hours: &f64| hours.is_finite());
        let expected = || "hours, such as 72 or 0.5, or -1 for ever".to_owned();
        hours.map(Self).ok_or_else(expected)
    }
}

impl fmt::Display for Hours {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

raftmq_server::text_settings!(Hours);
