//! The steps of `cutover`, as the operator reads them before they are done.

use std::fmt;

/// The steps of a cut.
pub struct Plan<'a> {
    pub set: &'a str,
    /// Address of the old broker.
    pub source: &'a str,
    /// The id under which consumers find the set at first.
    pub id: i64,
    /// Other brokers to which producers can send.
    pub others: &'a [String],
    pub is_hard: bool,
}

impl fmt::Display for Plan<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (set, source) = (self.set, self.source);
        writeln!(
            f,
            "1. {set} registers as slave {}. Consumers discover it.",
            self.id
        )?;
        match self.others {
            _ if self.is_hard => writeln!(f, "2. Producers stay at {source}.")?,
            [] => writeln!(
                f,
                "2. Producers stay at {source}: no other broker of the cluster could take their messages. They pause for up to \
                 30 s after step 4. With --hard and `mqadmin forward` they need not."
            )?,
            others => writeln!(
                f,
                "2. {source} becomes read-only. Producers go to {}.",
                others.join(", ")
            )?,
        }
        writeln!(
            f,
            "3. Consumers read from the new set. They need 35 s to switch."
        )?;
        let no_way_back = "From here on there is no way back to it under its old name.";
        match self.is_hard {
            true => writeln!(
                f,
                "4. {source} refuses messages, and {set} is the master. {no_way_back}\n\
                 5. {source} is stopped. `mqadmin forward` on its machine forwards its clients. Without it they pause \
                 until they refresh their routes, for up to 30 s."
            ),
            false => writeln!(
                f,
                "4. {source} is stopped. {no_way_back}\n5. {set} is the master."
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn producers_stay_in_a_hard_cut_and_without_another_broker() {
        let second = |others: &[&str], is_hard| {
            let others: Vec<_> = others.iter().map(|name| (*name).to_owned()).collect();
            let plan = Plan {
                set: "broker-a",
                source: "old:10911",
                id: 1,
                others: &others,
                is_hard,
            };
            let text = plan.to_string();
            assert_eq!(text.lines().count(), 5, "{text}");
            text.lines().nth(1).unwrap_or_default().to_owned()
        };
        let read_only = "2. old:10911 becomes read-only. Producers go to broker-b.";
        assert_eq!(second(&["broker-b"], false), read_only);
        assert_eq!(
            second(&["broker-b"], true),
            "2. Producers stay at old:10911."
        );
        assert!(second(&[], false).contains("pause for up to 30 s"));
    }
}
