//! The table of losses, which skipped messages use too.

pub(crate) use crate::set::losses::{DAY_MS, Losses};
