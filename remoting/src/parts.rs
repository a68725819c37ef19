//! Splits a report about all groups or topics into several requests, so that each is quick and its response fits a frame.
//!
//! The hash of a name chooses its part. So the broker keeps nothing between the requests, another replica can continue, and names
//! that come or go meanwhile do not move the others. Unlike a cursor, a part reveals no name that the user may not see.
//!
//! The broker chooses the number of parts at the first request. One that does not know these fields responds with everything.

use crate::command::RemotingCommand;
use crate::message::body_crc;

/// Header field of a request: the index of the part, from 0.
const INDEX: &str = "part";
/// Header field of a response, and of the requests after the first: the number of parts.
pub const COUNT: &str = "parts";
/// The most parts of one report.
pub const MAX_PARTS: u32 = 1_024;

/// One part of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Part {
    index: u32,
    count: u32,
}

impl Part {
    /// Everything. A client begins with it.
    pub const WHOLE: Self = Self { index: 0, count: 1 };

    fn new(index: u32, count: u32) -> Option<Self> {
        (index < count && count <= MAX_PARTS).then_some(Self { index, count })
    }

    /// The part that a request wants. `choose` gives the number of parts for a new report. None: the fields are invalid.
    pub fn of(request: &RemotingCommand, choose: impl FnOnce() -> u32) -> Option<Self> {
        match (request.ext.get(INDEX), request.ext.get(COUNT)) {
            (None, _) => Some(Self::WHOLE),
            (Some(index), None) => Self::new(index.parse().ok()?, choose()),
            (Some(index), Some(count)) => Self::new(index.parse().ok()?, count.parse().ok()?),
        }
    }

    pub fn index(self) -> u32 {
        self.index
    }

    pub fn count(self) -> u32 {
        self.count
    }

    /// Whether the row with this name belongs to this part. All versions must agree on that.
    pub fn has(self, name: &str) -> bool {
        self.count == 1 || body_crc(name.as_bytes()) % self.count == self.index
    }

    /// Restricts a request to this part.
    pub fn add_to(self, mut request: RemotingCommand) -> RemotingCommand {
        request.ext.set_integer(INDEX, self.index);
        if self.index > 0 {
            request.ext.set_integer(COUNT, self.count);
        }
        request
    }

    /// The part to request after this response. None: the report is complete.
    pub fn next(self, response: &RemotingCommand) -> Option<Self> {
        Self::new(self.index + 1, response.ext.get(COUNT)?.parse().ok()?)
    }

    /// Whether a response has everything, and so replaces the earlier parts.
    pub fn is_whole(response: &RemotingCommand) -> bool {
        !response.ext.contains(COUNT)
    }
}
