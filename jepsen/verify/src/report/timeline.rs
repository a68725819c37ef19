//! Faults and other events: as bands for a chart, as its legend, and as a table.

use std::collections::BTreeMap;
use std::fmt::Write;

use raftmq_testbed::chart::{Band, Mark, escaped, time_text};

use crate::ops::FaultEvent;

/// Colours of the style sheet for bands. The other two belong to acknowledged writes and to marks.
pub const BAND_COLORS: [usize; 4] = [1, 3, 4, 5];
/// Most kinds of events in a legend.
const MAX_KINDS: usize = 24;
/// Most rows in the table of events.
const MAX_ROWS: usize = 1_000;

/// One band for each fault of a history, from its start until it was healed. `end` is the end of the history.
pub fn fault_bands(faults: &[FaultEvent], end: u64) -> Vec<Band> {
    let seconds = |ns: u64| ns as f64 / 1e9;
    let mut colors: BTreeMap<&str, usize> = BTreeMap::new();
    let mut bands = Vec::new();
    for (index, begin) in faults.iter().enumerate() {
        let heal = format!("heal-{}", begin.f);
        let Some(healed) = faults[index..].iter().find(|fault| fault.f == heal) else {
            continue;
        };
        let next = BAND_COLORS[colors.len() % BAND_COLORS.len()];
        bands.push(Band {
            from: seconds(begin.time),
            to: seconds(healed.time.min(end)),
            label: fault_label(begin),
            color: *colors.entry(&begin.f).or_insert(next),
        });
    }
    bands
}

/// "kill:leader (replica 1)"
pub(super) fn fault_label(fault: &FaultEvent) -> String {
    let targets = Vec::from_iter(fault.targets.iter().map(usize::to_string));
    match targets.as_slice() {
        [] => fault.f.clone(),
        [one] => format!("{} (replica {one})", fault.f),
        all => format!("{} (replicas {})", fault.f, all.join(", ")),
    }
}

/// The colour and the number of each kind of event, as HTML. A crowded chart cannot label all of them.
pub fn event_legend(bands: &[Band], marks: &[Mark]) -> String {
    let bands = bands.iter().map(|band| (&band.label, band.color));
    let mut kinds: BTreeMap<(usize, &str), u64> = BTreeMap::new();
    for (label, color) in bands.chain(marks.iter().map(|mark| (&mark.label, mark.color))) {
        let kind = label
            .split_once(" (")
            .map_or(label.as_str(), |(kind, _)| kind);
        *kinds.entry((color, kind)).or_default() += 1;
    }
    let mut html = "<p class=\"legend\">".to_owned();
    // Writing to a String cannot fail.
    for ((color, kind), count) in kinds.iter().take(MAX_KINDS) {
        let _ = write!(
            html,
            "<span class=\"key c{color}\">{} × {count}</span> ",
            escaped(kind)
        );
    }
    if kinds.len() > MAX_KINDS {
        let _ = write!(html, "and {} more kinds", kinds.len() - MAX_KINDS);
    }
    html + "</p>\n"
}

/// The events in the order of time, as a collapsed table.
pub fn event_table(bands: &[Band], marks: &[Mark]) -> String {
    let bands = bands
        .iter()
        .map(|band| (band.from, Some(band.to), &band.label));
    let mut events =
        Vec::from_iter(bands.chain(marks.iter().map(|mark| (mark.at, None, &mark.label))));
    if events.is_empty() {
        return String::new();
    }
    events.sort_by(|a, b| a.0.total_cmp(&b.0));
    let shown = match events.len() {
        all @ ..=MAX_ROWS => all.to_string(),
        all => format!("the first {MAX_ROWS} of {all}"),
    };
    let mut html = format!(
        "<details><summary>Faults and events ({shown})</summary><div class=\"table\"><table>\n\
         <tr><td><b>from</b></td><td><b>until</b></td><td></td></tr>\n"
    );
    for (from, to, label) in events.into_iter().take(MAX_ROWS) {
        let (from, to) = (time_text(from), to.map(time_text).unwrap_or_default());
        let _ = writeln!(
            html,
            "<tr><td>{from}</td><td>{to}</td><td>{}</td></tr>",
            escaped(label)
        );
    }
    html + "</table></div></details>\n"
}
