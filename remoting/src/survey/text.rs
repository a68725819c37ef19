//! Puts a survey into words.

use super::{CopyState, LogCopy, Surplus, Survey};

impl Survey {
    /// One line for each copy.
    pub fn lines(&self) -> Vec<String> {
        let mut lines: Vec<String> = self.copies().map(|copy| self.line(copy)).collect();
        lines.extend(self.witness.as_ref().map(|witness| {
            let facts = match witness.responds {
                true => format!("lists {} as in sync", self.names_in_sync()),
                false => format!("does not answer ({})", witness.why),
            };
            format!("the witness at {}: {facts}", witness.place)
        }));
        lines
    }

    /// The copies, the best of them, and what is lost if [`Self::own`] goes on. The text ends with a line break.
    pub fn report(&self) -> String {
        let mut text = format!("The copies of the log of {}:\n", self.set);
        for line in self.lines() {
            text += &format!("  {line}\n");
        }
        let mut sentences = vec![format!("The best copy is {}", self.best().name)];
        sentences.extend(self.why_led());
        sentences.extend(self.measured_losses());
        sentences.extend(self.unmeasured_losses());
        for sentence in sentences {
            text += &format!("{sentence}.\n");
        }
        text
    }

    /// Returns the effects that a promotion and `recover-alone` have besides the loss. The text ends with a line break.
    pub fn consequences(&self) -> &'static str {
        "Stop or fence the other members first, and empty their directories before they start again. They accept messages, \
         which are lost later, until they meet a name server that has seen the new set.\n\
         Queue offsets jump, so that no consumer skips a new message. Push consumers return to the offsets in this copy, and \
         may get messages again.\n"
    }

    /// A replica that was started again with an empty directory may be listed under a node id that no copy has.
    fn names_in_sync(&self) -> String {
        let name = |id: &u64| match self.copies().find(|copy| copy.node_id == *id) {
            Some(copy) => copy.name.clone(),
            None => format!("node {id}"),
        };
        match self.sync_state_set() {
            [] => "no replica".to_owned(),
            ids => Vec::from_iter(ids.iter().map(name)).join(" and "),
        }
    }

    fn line(&self, copy: &LogCopy) -> String {
        let facts = match (copy.state, copy.end) {
            (CopyState::Silent, _) => format!("does not answer ({})", copy.why),
            (CopyState::Unreadable, _) => format!("cannot be read ({})", copy.why),
            (CopyState::Empty, _) if copy.is_backup => "has nothing to restore".to_owned(),
            (CopyState::Empty, _) => "runs on an empty directory".to_owned(),
            (CopyState::Successor, _) => "belongs to a newer set with this name".to_owned(),
            (CopyState::Answers, None) => "answers, and does not say where it ends".to_owned(),
            (CopyState::Answers, Some(end)) => {
                let mut facts = format!("ends with entry {}", end.index);
                if end.term > 0 {
                    facts += &format!(" of term {}", end.term);
                }
                if copy.last_stored_ms > 0 {
                    facts += &format!("; last message {}", time(copy.last_stored_ms));
                }
                if let Some(surplus) = &copy.surplus {
                    facts += &format!("; {} more than {}", messages(surplus), self.own.name);
                }
                if let missing @ 1.. = self.missing_bytes(copy) {
                    facts += &format!("; lacks its first {}", size(missing));
                }
                if copy.in_doubt {
                    facts += "; its end is in doubt";
                }
                facts
            }
        };
        format!("{} at {}: {facts}", copy.name, copy.place)
    }

    /// Sentences about the parts of the log that [`Self::own`] is known to lack.
    pub(super) fn measured_losses(&self) -> Vec<String> {
        let (own, best) = (&self.own, self.best());
        let mut losses = Vec::new();
        if best.end > own.end {
            losses.push(lost_end(own, best));
        }
        if own.standby && own.was_far_behind {
            losses.push(format!(
                "{} was still catching up when it last heard the leader, so it lacks acknowledged messages",
                own.name
            ));
        }
        if !own.bucket_problem.is_empty() {
            losses.push(format!(
                "The older messages are only in the bucket, but {} {}",
                own.name, own.bucket_problem
            ));
        }
        if self.misses_replicas_in_sync() {
            losses.push(format!(
                "{} is not in sync: it lacks the messages that {} has acknowledged alone",
                own.name,
                self.names_in_sync()
            ));
        }
        if let missing @ 1.. = self.missing_bytes(own) {
            let until = match own.start_stored_ms {
                ..=0 => String::new(),
                ms => format!(", stored until {}", time(ms)),
            };
            let mut holders: Vec<&LogCopy> = self.readable().collect();
            holders.retain(|copy| copy.needed_from.is_some() && self.missing_bytes(copy) == 0);
            let found = match holders[..] {
                [] => "no copy in reach has all of them".to_owned(),
                _ => format!("they are in {}", names(&holders, "and")),
            };
            losses.push(format!(
                "{} lacks the beginning of the log, {} with unexpired messages{until}; {found}",
                own.name,
                size(missing)
            ));
        }
        losses
    }

    /// Sentences about the copies that may have more.
    fn unmeasured_losses(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        if self.own.in_doubt {
            let doubt = "The end of this log is in doubt: messages that were acknowledged may be missing at its end";
            sentences.push(doubt.to_owned());
        }
        let unmeasured = self.others.iter().filter(|copy| copy.is_unmeasured());
        let unmeasured: Vec<&LogCopy> = unmeasured.collect();
        if unmeasured.is_empty() {
            return sentences;
        }
        let since = match self.readable().map(|copy| copy.last_stored_ms).max() {
            Some(ms @ 1..) => {
                let ago = span(self.taken_ms.saturating_sub(ms));
                format!(" after {} ({ago} ago)", time(ms))
            }
            _ => String::new(),
        };
        sentences.push(format!(
            "Further loss cannot be measured, because {} could not be queried. Anything that was stored only there{since} \
             is lost, acknowledged messages too",
            names(&unmeasured, "and")
        ));
        sentences
    }
}

fn lost_end(own: &LogCopy, best: &LogCopy) -> String {
    let (own_name, best_name) = (&own.name, &best.name);
    let (what, first_ms, last_ms) = match &best.surplus {
        Some(surplus) if surplus.messages == 0 && surplus.is_exact => {
            return format!(
                "{own_name} lacks the last entries of {best_name}. They hold no message, but may hold consumer offsets \
                 or other changes"
            );
        }
        Some(surplus) if surplus.messages > 0 => {
            let last_ms = surplus.last_ms.max(best.last_stored_ms);
            (messages(surplus), surplus.first_ms, last_ms)
        }
        _ => {
            let uncounted = "later entries".to_owned();
            (uncounted, own.last_stored_ms, best.last_stored_ms)
        }
    };
    let lacks = format!("{own_name} lacks {what} that {best_name} has");
    match first_ms > 0 && last_ms >= first_ms {
        true => format!(
            "{lacks}, stored between {} and {} ({})",
            time(first_ms),
            time(last_ms),
            span(last_ms - first_ms)
        ),
        false => lacks,
    }
}

fn messages(surplus: &Surplus) -> String {
    let bound = if surplus.is_exact { "" } else { "at least " };
    let plural = if surplus.messages == 1 { "" } else { "s" };
    format!("{bound}{} message{plural}", surplus.messages)
}

/// `a`, `a or b`, `a, b or c`.
pub(super) fn names(copies: &[&LogCopy], conjunction: &str) -> String {
    let names: Vec<&str> = copies.iter().map(|copy| copy.name.as_str()).collect();
    match names.split_last() {
        Some((last, rest @ [_, ..])) => format!("{} {conjunction} {last}", rest.join(", ")),
        _ => names.concat(),
    }
}

fn size(bytes: u64) -> String {
    match bytes {
        ..0x100_0000 => format!("{} KiB", bytes.div_ceil(1 << 10)),
        _ => format!("{} MiB", bytes >> 20),
    }
}

fn span(ms: i64) -> String {
    match ms.max(0) {
        ms @ ..2_000 => format!("{ms} ms"),
        ms @ ..120_000 => format!("{} s", ms / 1_000),
        ms @ ..7_200_000 => format!("{} min", ms / 60_000),
        ms => format!("{} h", ms / 3_600_000),
    }
}

/// RFC 3339 in UTC, which `mqstore restore --until` accepts. The date follows Hinnant's algorithm, in which years begin in March.
pub(super) fn time(unix_ms: i64) -> String {
    const DAY_MS: i64 = 86_400_000;
    let (days, ms) = (
        unix_ms.div_euclid(DAY_MS) + 719_468,
        unix_ms.rem_euclid(DAY_MS),
    );
    let (era, day_of_era) = (days.div_euclid(146_097), days.rem_euclid(146_097));
    let year_of_era =
        (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * from_march + 2) / 5 + 1;
    let month = (from_march + 2) % 12 + 1;
    let year = era * 400 + year_of_era + i64::from(month <= 2);
    let (hour, minute, second) = (ms / 3_600_000, ms / 60_000 % 60, ms / 1_000 % 60);
    format!(
        "{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{:03}Z",
        ms % 1_000
    )
}
