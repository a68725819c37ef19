//! Chooses the one broker that may create a set. In controller mode the brokers have equal settings, and a load balancer may lead
//! each of them to another controller.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftmq_remoting::RemotingCommand;
use raftmq_remoting::header::{GetBrokerMemberGroupRequestHeader, extra};

use super::{Answer, Refused};

/// A claim lasts so long. By then its broker has registered the set.
const CLAIM: Duration = Duration::from_secs(30);
const MAX_CLAIMS: usize = 1024;
/// The longest set name or broker address, in bytes.
const MAX_TEXT: usize = 512;

/// The address of the chosen broker and the time of its last request, by the name of the set.
#[derive(Default)]
pub struct Creators(Mutex<BTreeMap<String, (String, Instant)>>);

impl Creators {
    /// If a request for the members of a set has a claim, this adds the chosen broker to its response.
    pub(super) fn decide(&self, request: &RemotingCommand, response: RemotingCommand) -> Answer {
        let Some(broker) = request.ext.get(extra::CREATOR) else {
            return Ok(response);
        };
        let set = request
            .header::<GetBrokerMemberGroupRequestHeader>()?
            .broker_name;
        let mut claims = self.0.lock();
        claims.retain(|_, (_, at)| at.elapsed() < CLAIM);
        let is_full = claims.len() >= MAX_CLAIMS && !claims.contains_key(&set);
        if is_full || set.len().max(broker.len()) > MAX_TEXT {
            return Err(Refused::system_error(
                "too many sets are being created, or a name is too long",
            ));
        }
        let now = Instant::now();
        let (chosen, at) = claims.entry(set).or_insert((broker.to_owned(), now));
        if chosen == broker {
            *at = now;
        }
        Ok(response.with_ext(extra::CREATOR, chosen.clone()))
    }
}
