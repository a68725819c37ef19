//! Permissions for a stored message that a request names by its position or id. The message decides, not the topic in the
//! request.

use raftmq_remoting::message::{StoredRecord, properties as prop};

use super::policy::{Action, Resource, ResourceKind};
use super::{Rights, refuse};
use crate::failure::Refusal;
use crate::filter::retried_by;
use crate::names::{HALF_TOPIC, RETRY_PREFIX, SCHEDULE_TOPIC, TIMER_TOPIC};
use crate::set::BrokerSet;
use crate::set::read::lookup::Lookup;

/// One of these actions lets a user read the messages of a topic.
pub const READ: &[Action] = &[Action::Sub, Action::Get];

/// The topic whose policies protect a message. Delayed and half messages wait in topics of the broker, and belong to the
/// topic to which they were sent.
pub fn owning_topic<'a>(record: &StoredRecord<'a>) -> &'a str {
    match record.topic() {
        own @ (HALF_TOPIC | SCHEDULE_TOPIC | TIMER_TOPIC) => {
            record.property(prop::REAL_TOPIC).unwrap_or(own)
        }
        own => own,
    }
}

/// Whether the consume queue that a record names points to it.
fn is_queued(set: &BrokerSet, record: &StoredRecord<'_>) -> bool {
    let (topic, queue, offset) = (record.topic(), record.queue_id(), record.queue_offset());
    let entry = set.local_entry(topic, queue, offset);
    entry.is_some_and(|entry| entry.physical_offset == record.physical_offset())
}

impl Rights {
    /// As [`Self::permit`], for the `resource` that was derived from the topic of a record. The name of a POP retry topic can
    /// stand for another topic than the one from which the message came, or for another group. Then that topic counts, too.
    fn permit_with_origin(
        &self,
        record: &StoredRecord<'_>,
        resource: Resource<'_>,
        actions: &[Action],
    ) -> Result<(), Refusal> {
        self.permit(resource, actions)?;
        let (Some((access, _)), Some(group)) = (&self.0, retried_by(record)) else {
            return Ok(());
        };
        let (state, name) = (access.set.state(), &record.topic()[RETRY_PREFIX.len()..]);
        let may_be_other = resource.kind == ResourceKind::Topic || state.group(name).is_some();
        let origin = name.strip_prefix(group).and_then(|r| r.strip_prefix('_'));
        match origin.filter(|origin| may_be_other && state.topic(origin).is_some()) {
            Some(origin) => self.permit(Resource::topic(origin), actions),
            None => Ok(()),
        }
    }

    /// Checks that the user may read a message, which `lookup` may have got from the bucket. May read the disk.
    ///
    /// # Errors
    /// As [`Self::permit`].
    pub fn permit_reading_found(
        &self,
        lookup: &Lookup,
        record: &StoredRecord<'_>,
    ) -> Result<(), Refusal> {
        self.permit_found(lookup, record, Resource::topic(owning_topic(record)), READ)
    }

    /// As [`Self::permit_record`], for a message that `lookup` may have got from the bucket.
    ///
    /// # Errors
    /// As [`Self::permit`].
    pub fn permit_found(
        &self,
        lookup: &Lookup,
        record: &StoredRecord<'_>,
        resource: Resource<'_>,
        actions: &[Action],
    ) -> Result<(), Refusal> {
        match lookup.is_from_bucket(record) {
            true => self.permit_with_origin(record, resource, actions),
            false => self.permit_record(record, resource, actions),
        }
    }

    /// Checks a permission for the `resource` that a record names, and that the record can be believed. May read the disk.
    ///
    /// # Errors
    /// As [`Self::permit`].
    pub fn permit_record(
        &self,
        record: &StoredRecord<'_>,
        resource: Resource<'_>,
        actions: &[Action],
    ) -> Result<(), Refusal> {
        let Some((access, requester)) = &self.0 else {
            return Ok(());
        };
        self.permit_with_origin(record, resource, actions)?;
        // A position can lie inside a message's body. A producer can write bytes there that look like a record of its own
        // topic, with a length that covers the messages behind it.
        if access.is_super(requester) || is_queued(&access.set, record) {
            return Ok(());
        }
        let position = record.physical_offset();
        Err(refuse(format!(
            "no queue of {resource} has a message at the position {position}."
        )))
    }
}
