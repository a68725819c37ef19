//! What reading the settings has to report.

/// Messages about the settings.
#[derive(Debug, Default)]
pub struct Notes {
    /// Something may be wrong, for example an unknown key.
    pub warnings: Vec<String>,
    /// Nothing is wrong, and the operator may want to know it.
    pub infos: Vec<String>,
}

impl Notes {
    /// Adds the messages that are not there yet.
    pub fn add(&mut self, others: Self) {
        let lists = [
            (&mut self.warnings, others.warnings),
            (&mut self.infos, others.infos),
        ];
        for (all, others) in lists {
            for other in others {
                if !all.contains(&other) {
                    all.push(other);
                }
            }
        }
    }
}
