//! Reads what a recovery says that it loses. The operator believes nothing else.

use std::collections::BTreeMap;

use chrono::DateTime;

/// `2026-12-18T02:41:09.530Z`
const TIME_BYTES: usize = 24;

/// The times that directly follow `marker`, in ms since 1970.
fn times_after<'a>(text: &'a str, marker: &'a str) -> impl Iterator<Item = i64> + 'a {
    text.split(marker).skip(1).filter_map(time_at_start)
}

fn time_at_start(text: &str) -> Option<i64> {
    let time = DateTime::parse_from_rfc3339(text.get(..TIME_BYTES)?).ok()?;
    Some(time.timestamp_millis())
}

/// The time of the last message of the copy that goes on; the earliest one if there are several sets.
pub fn kept_until(text: &str) -> Option<i64> {
    let markers = ["; last message ", "last message was stored ", ", stored "];
    markers
        .iter()
        .flat_map(|marker| times_after(text, marker))
        .min()
}

/// The copy lacks the beginning of the log, up to this time.
pub fn lost_until(text: &str) -> Option<i64> {
    times_after(text, "with unexpired messages, stored until ").max()
}

/// The times between which `--skip-damaged` has left out entries.
pub fn skipped(text: &str) -> Vec<(i64, i64)> {
    let ranges = text.split("had committed them between ").skip(1);
    let range = |text: &str| Some((time_at_start(text)?, times_after(text, " and ").next()?));
    ranges.filter_map(range).collect()
}

/// From the output of `mqstore restore --list`: for each set, the cluster id whose backup ends last.
pub fn newest_backups(list: &str) -> BTreeMap<String, String> {
    let backups = list.lines().filter_map(|line| {
        let (set, rest) = line.split_once(", cluster id ")?;
        let (id, ranges) = rest.split_once(':')?;
        Some((times_after(ranges, " to ").max()?, set, id))
    });
    let mut backups = Vec::from_iter(backups);
    backups.sort_unstable();
    let newest_last = backups.into_iter();
    newest_last
        .map(|(_, set, id)| (set.to_owned(), id.to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_without_a_time_announces_no_loss() {
        let template = "Everything that the master stored after that is lost, stored later.";
        assert_eq!((kept_until(template), lost_until(template)), (None, None));
        assert_eq!(skipped("had committed them between two uploads"), []);
    }

    #[test]
    fn each_kind_of_loss_is_read() {
        let text = "n1 at /a: ends with entry 8; last message 1970-01-01T00:00:03.000Z\n\
            1 MiB restored, up to entry 177, stored 1970-01-01T00:00:02.000Z.\n\
            n1 lacks the beginning of the log, 1 KiB with unexpired messages, stored until 1970-01-01T00:00:01.000Z; they\n\
            The set had committed them between 1970-01-01T00:00:04.000Z and 1970-01-01T00:00:05.000Z. Their";
        assert_eq!(
            (kept_until(text), lost_until(text)),
            (Some(2000), Some(1000))
        );
        assert_eq!(skipped(text), [(4000, 5000)]);
    }

    #[test]
    fn the_backup_that_ends_last_is_chosen() {
        let line = |id, end| {
            format!(
                "a, cluster id {id}: it can be restored from 1970-01-01T00:00:00.000Z to 1970-01-01T00:00:0{end}.000Z\n"
            )
        };
        let list = [line("x", 1), line("y", 3), line("z", 2)].concat();
        assert_eq!(
            newest_backups(&list),
            [("a".to_owned(), "y".to_owned())].into()
        );
    }
}
