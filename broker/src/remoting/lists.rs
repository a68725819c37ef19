//! Lists that may not fit a frame: pages of the tables of topics and groups (21, 201), and parts of reports.

use std::sync::Arc;

use raftmq_broker_core::admin::views::reports::part_count;
use raftmq_broker_core::set::write::evidence::LocalState;
use raftmq_remoting::pages::{PageRequest, Table};
use raftmq_remoting::parts::{self, MAX_PARTS, Part};
use serde::Serialize;

use super::Door;
use super::call::{Call, found};
use super::response::{self, Response};

/// GET_ALL_TOPIC_CONFIG.
pub fn topics(door: &Arc<Door>, call: Call, local: LocalState) {
    page(call, local, |request| {
        door.tables.topics(&door.set, request)
    });
}

/// GET_ALL_SUBSCRIPTIONGROUP_CONFIG.
pub fn groups(door: &Arc<Door>, call: Call, local: LocalState) {
    page(call, local, |request| {
        door.tables.groups(&door.set, request)
    });
}

fn page<T: Table + Serialize>(
    call: Call,
    local: LocalState,
    read: impl FnOnce(&PageRequest) -> (T, usize),
) {
    let request = match PageRequest::of::<T>(&call.cmd) {
        Ok(request) => request,
        Err(remark) => return call.error(response::INVALID_PARAMETER, remark),
    };
    let (page, total) = read(&request);
    call.reply(match request.rows {
        Some(_) => found(local, &page).with_ext(T::TOTAL, &total.to_string()),
        None => found(local, &page),
    });
}

/// The part of a report that a call wants. None: the call is invalid, and has been refused.
pub fn part(door: &Door, call: Call) -> Option<(Call, Part)> {
    let Some(part) = Part::of(&call.cmd, || part_count(&door.set)) else {
        let remark = format!("part must be from 0 to parts - 1, and parts at most {MAX_PARTS}");
        call.error(response::INVALID_PARAMETER, remark);
        return None;
    };
    Some((call, part))
}

/// Marks a response as one part of its report.
pub fn with_part(response: Response, part: Part) -> Response {
    match part.count() {
        1 => response,
        count => response.with_ext(parts::COUNT, &count.to_string()),
    }
}
