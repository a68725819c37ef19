//! `deleteWhen`: the hours of the day, in local time, at which expired messages are deleted.

use std::fmt;
use std::str::FromStr;

use chrono::{Local, TimeZone, Timelike};

/// Hours from 0 to 23, as the settings file has them: `04` or `04;16`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteWhen {
    text: String,
    /// Bit h is set for hour h.
    hours: u32,
}

/// Reads a list of hours with `;` between them. The error names the expected form.
impl FromStr for DeleteWhen {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut hours = 0;
        for part in text.split(';').map(str::trim).filter(|p| !p.is_empty()) {
            match part.parse::<u32>() {
                Ok(hour) if hour < 24 => hours |= 1 << hour,
                _ => return Err("hours from 00 to 23 separated by ;".to_owned()),
            }
        }
        if hours == 0 {
            return Err("hours from 00 to 23 separated by ;".to_owned());
        }
        Ok(Self {
            text: text.to_owned(),
            hours,
        })
    }
}

/// The text that the hours were read from.
impl fmt::Display for DeleteWhen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl DeleteWhen {
    /// Whether messages are deleted in this hour of the day.
    pub fn has(&self, hour: u32) -> bool {
        hour < 24 && self.hours & (1 << hour) != 0
    }

    /// Whether messages are deleted at this time, in ms since 1970.
    pub fn is_at(&self, ms: i64) -> bool {
        let time = Local.timestamp_millis_opt(ms).single();
        time.is_some_and(|time| self.has(time.hour()))
    }
}

impl Default for DeleteWhen {
    /// Four in the morning.
    fn default() -> Self {
        Self {
            text: "04".to_owned(),
            hours: 1 << 4,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hours_are_read() {
        assert_eq!("04".parse(), Ok(DeleteWhen::default()));
        let when = "0; 16;23;".parse::<DeleteWhen>().unwrap();
        let hours: Vec<u32> = (0..30).filter(|h| when.has(*h)).collect();
        assert_eq!(hours, [0, 16, 23]);
        assert_eq!(when.to_string(), "0; 16;23;");
        for bad in ["", ";", "24", "-1", "4,5", "four"] {
            assert!(bad.parse::<DeleteWhen>().is_err(), "{bad}");
        }
    }

    #[test]
    fn each_time_is_of_one_hour() {
        for ms in [0, 1_700_000_000_000] {
            let when = |hour: &u32| hour.to_string().parse::<DeleteWhen>().unwrap();
            let of_it = |hour: &u32| when(hour).is_at(ms);
            assert_eq!((0..24).filter(of_it).count(), 1);
        }
    }
}
