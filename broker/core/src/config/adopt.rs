//! The type of the setting `tieredStoreAdopt`.

use std::fmt;
use std::str::FromStr;

use raftmq_tiered::backup::adoptions::Adoptions;

/// The value of `tieredStoreAdopt`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Adopt(pub Adoptions);

impl FromStr for Adopt {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.parse().map(Self)
    }
}

impl fmt::Display for Adopt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

raftmq_server::text_settings!(Adopt);
