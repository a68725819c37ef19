//! Judges a control by the sets' terms and the brokers' logs, which miss nothing between two polls. It has no I/O.

use std::time::Duration;

use super::Control;
use crate::checker::verdict::Valid;
use crate::progress::Report;

/// A leadership returns after 30 s, and after 120 s with the shortest probation.
pub const RETURN_LIMIT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct Observed {
    /// Machine N should lead set N.
    pub sets: Vec<String>,
    /// The brokers' output since their first start.
    pub log: String,
    /// The part of it that follows the preparation of the control.
    pub later_log: String,
    /// The terms that all sets together have begun since then.
    pub terms: u64,
    /// The longest time from the end of a rolling restart until all leaderships were back.
    pub returned_after: Option<Duration>,
    pub sent_per_second: f64,
}

pub fn check(control: Control, observed: &Observed) -> Report {
    let mut findings = Vec::new();
    // A machine reports its own hang whatever its peers do, so that is no verdict.
    let alarms = Vec::from_iter(observed.log.lines().filter(|line| {
        line.contains("a replica is sick")
            || control != Control::SharedFsyncHangs && line.contains("this machine hangs")
    }));
    findings.extend(alarms.first().map(|line| format!("false-alarm: {line}")));

    let is_return = |line: &str| {
        let mut sets = observed.sets.iter().enumerate();
        sets.any(|(machine, set)| {
            line.contains(set) && line.contains(&format!("to=\"n{machine}\""))
        })
    };
    let transfers = Vec::from_iter(
        observed
            .later_log
            .lines()
            .filter(|line| line.contains("leadership is handed over")),
    );
    if control != Control::RollingRestart {
        let away = transfers.iter().find(|line| !is_return(line));
        findings.extend(away.map(|line| format!("moved: {line}")));
    }
    let elections = observed.terms.saturating_sub(transfers.len() as u64);
    if elections > 0 && !control.delays_heartbeats() {
        findings.push(format!(
            "moved: {elections} terms have begun without a transfer"
        ));
    }

    let mut figures = format!(
        "sent_per_second={:.0} alarms={} transfers={} elections={elections}",
        observed.sent_per_second,
        alarms.len(),
        transfers.len()
    );
    if let Some(time) = observed.returned_after {
        figures += &format!(" returned_after_ms={}", time.as_millis());
        if time >= RETURN_LIMIT {
            findings.push(format!(
                "delayed: a leadership is not back after {} s",
                time.as_secs()
            ));
        }
    }
    let valid = match findings.is_empty() {
        true => Valid::True,
        false => Valid::False,
    };
    Report {
        valid,
        figures,
        findings,
    }
}

#[cfg(test)]
mod tests {
    use super::Control::*;
    use super::*;

    #[test]
    fn a_control_allows_only_the_changes_that_it_causes() {
        let back = r#"set{name="broker-a"}: leadership is handed over to="n0""#;
        let away = r#"set{name="broker-a"}: leadership is handed over to="n1""#;
        for (control, log, terms, seconds, rule) in [
            (FullLoad, "", 0, 0, None),
            (FullLoad, "", 1, 0, Some("moved")),
            (FullLoad, "this machine hangs", 0, 0, Some("false-alarm")),
            (SharedFsyncHangs, "this machine hangs", 0, 0, None),
            (
                SharedFsyncHangs,
                "a replica is sick",
                0,
                0,
                Some("false-alarm"),
            ),
            (SharedLoss, back, 3, 0, None),
            (SharedLoss, away, 1, 0, Some("moved")),
            (CatchUp, back, 1, 0, None),
            (RollingRestart, away, 1, 31, None),
            (RollingRestart, away, 2, 31, Some("moved")),
            (RollingRestart, away, 1, 60, Some("delayed")),
        ] {
            let observed = Observed {
                sets: vec!["broker-a".into(), "broker-b".into()],
                log: log.into(),
                later_log: log.into(),
                terms,
                returned_after: Some(Duration::from_secs(seconds)),
                ..Observed::default()
            };
            let findings = check(control, &observed).findings;
            let rules = findings.iter().filter_map(|line| line.split(':').next());
            assert!(rules.eq(rule), "{control}, {log}: {findings:?}");
        }
    }
}
