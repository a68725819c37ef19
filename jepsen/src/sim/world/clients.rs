//! The clients of the simulated sets, and the answers that they get.

use raftmq_raft::{AckLevel, Command, OffsetCommit, Proposal, ProposeError};
use raftmq_remoting::body::TopicConfig;
use raftmq_remoting::message::NewMessage;
use raftmq_store::pops::PopAck;

use super::super::host::HostAction;
use super::super::topic::{GROUP, QUEUES, TOPIC, message};
use super::super::{pending, pops};
use super::{ANSWERED_WITHIN, Check, PendingRequest, RequestKind, World};

/// Longest delay of a message, ms.
const LONGEST_DELAY: u64 = 1_500;

impl World {
    pub(super) fn clients(&mut self) {
        for set in 0..self.sets.len() {
            if self.now >= self.silent_until && self.random.below(self.pace) == 0 {
                match self.random.below(20) {
                    0..3 if self.operator.is_some() => self.send_held_back(set),
                    0..16 => self.send(set),
                    16 | 17 => self.commit_offset(set),
                    18 => self.pop(set),
                    _ => self.acknowledge(set),
                }
            }
        }
    }

    /// The replica that a client of a set takes for the leader.
    fn asked_host(&mut self, set: usize) -> Option<usize> {
        let up: Vec<usize> = (0..self.hosts.len())
            .filter(|h| self.hosts[*h].is_up() && !self.paused[*h] && !self.sets[set].off[*h])
            .collect();
        let serving: Vec<usize> = up
            .iter()
            .copied()
            .filter(|h| {
                self.sets[set].looks[*h]
                    .as_ref()
                    .is_some_and(|l| l.leads_in.is_some())
            })
            .collect();
        let target = match self.random.permille(850) {
            true => self.random.pick(&serving).copied(),
            false => None,
        };
        target.or_else(|| self.random.pick(&up).copied())
    }

    /// A client sends one to three messages to a queue.
    pub(super) fn send(&mut self, set: usize) {
        if let Some(host) = self.asked_host(set) {
            self.send_to(set, host);
        }
    }

    pub(super) fn send_to(&mut self, set: usize, host: usize) {
        let queue = self.random.below(QUEUES as u64) as usize;
        let count = self.random.within(1, 4);
        let values: Vec<u64> = (0..count).map(|_| self.number(set)).collect();
        let padding = self.random.below(self.padding) as usize;
        let messages = values
            .iter()
            .map(|value| message(queue, *value, padding))
            .collect();
        let number = values[0];
        let what = RequestKind::Messages(values);
        self.ask((set, host), number, queue, what, messages, None);
    }

    /// A client sends a delayed message or a half message.
    fn send_held_back(&mut self, set: usize) {
        let Some(host) = self.asked_host(set) else {
            return;
        };
        let due_ms = self.common.epoch_ms + (self.now + self.random.below(LONGEST_DELAY)) as i64;
        let number = self.number(set);
        let held = pending::held_back(number, self.random.permille(600).then_some(due_ms));
        self.ask(
            (set, host),
            number,
            0,
            RequestKind::HeldBack,
            vec![held],
            None,
        );
    }

    /// A client commits a consumer offset. Offsets of a queue increase.
    fn commit_offset(&mut self, set: usize) {
        let queue = self.random.below(QUEUES as u64) as usize;
        let busy = |asked: &PendingRequest| {
            matches!(asked.what, RequestKind::Offset) && asked.queue == queue
        };
        if self.sets[set].asked.values().any(busy) {
            return;
        }
        let Some(host) = self.asked_host(set) else {
            return;
        };
        let commit = OffsetCommit {
            group: GROUP.to_owned(),
            topic: TOPIC.to_owned(),
            queue_id: queue as i32,
            offset: self.sets[set].next_value as i64,
        };
        let commit = Command::CommitOffsets {
            offsets: vec![commit],
        };
        let (number, what) = (self.number(set), RequestKind::Offset);
        self.ask((set, host), number, queue, what, Vec::new(), Some(commit));
    }

    fn number(&mut self, set: usize) -> u64 {
        let next = &mut self.sets[set].next_value;
        *next += 1;
        *next - 1
    }

    /// A consumer pops up to three messages, from the group's offset on the replica that it asks.
    fn pop(&mut self, set: usize) {
        let queue = self.random.below(QUEUES as u64) as usize;
        let Some(host) = self.asked_host(set) else {
            return;
        };
        let look = self.sets[set].looks[host].as_ref();
        let Some((to, next)) = look.and_then(|l| Some((l.popped_to?[queue], l.next_offset[queue])))
        else {
            return;
        };
        let count = (next - to.max(0)).min(3);
        if count > 0 {
            let number = self.number(set);
            let pop = pops::take(queue, to, count, number);
            let what = RequestKind::Pop(pop.id.clone());
            let command = Command::Pop { pops: vec![pop] };
            self.ask((set, host), number, queue, what, Vec::new(), Some(command));
        }
    }

    /// The consumer acknowledges a pop.
    fn acknowledge(&mut self, set: usize) {
        let Some(host) = self.asked_host(set) else {
            return;
        };
        if let Some(id) = self.sets[set].held.pop() {
            let ack = PopAck {
                id: id.clone(),
                bits: u64::MAX,
            };
            let command = Command::PopAcked { acks: vec![ack] };
            let (number, queue) = (self.number(set), id.queue_id as usize);
            let what = RequestKind::Ack(id);
            self.ask((set, host), number, queue, what, Vec::new(), Some(command));
        }
    }

    fn ask(
        &mut self,
        (set, host): (usize, usize),
        number: u64,
        queue: usize,
        what: RequestKind,
        messages: Vec<NewMessage>,
        command: Option<Command>,
    ) {
        // Pops and offsets need an existing topic. Clients do not know whether its creation was committed, so they
        // repeat it.
        let topic = command.as_ref().map(|_| Command::PutTopic {
            config: TopicConfig {
                topic_name: TOPIC.to_owned(),
                ..Default::default()
            },
            now_ms: 0,
        });
        // `ASYNC_MASTER` is for sends only.
        let is_async = self.common.policy.ack == AckLevel::Leader;
        let ack = (is_async && command.is_some()).then_some(AckLevel::Majority);
        let commands = topic.into_iter().chain(command).collect();
        let proposal = Proposal {
            messages,
            commands,
            ack,
            only_term: None,
            deadline: std::time::Instant::now(),
        };
        self.sends += 1;
        self.digest.add(&[self.now, number, host as u64]);
        let asked = PendingRequest {
            what,
            queue,
            host,
            at: self.now,
        };
        let set = &mut self.sets[set];
        set.asked.insert(number, asked);
        set.acts[host].push(HostAction::Propose(number, proposal));
    }

    pub(super) fn settle(&mut self, host: usize) -> Check {
        (0..self.sets.len()).try_for_each(|set| self.settle_in(set, host))
    }

    fn settle_in(&mut self, number_of_set: usize, host: usize) -> Check {
        for (number, result) in self.hosts[host].settled(number_of_set) {
            let set = &mut self.sets[number_of_set];
            let Some(asked) = set.asked.remove(&number) else {
                return Err(format!("the send {number} was answered twice"));
            };
            self.digest
                .add(&[self.now, number, u64::from(result.is_ok())]);
            let (oracle, queue) = (&mut set.oracle, asked.queue);
            let is_async = self.common.policy.ack == AckLevel::Leader;
            // Unless it is SEND_OK from a `SYNC_MASTER`, only the master of a pair may have the message.
            let is_short = result.as_ref().is_ok_and(|stored| stored.short.is_some());
            let may_be_lost = match self.common.is_pair {
                true => is_async || is_short,
                false => is_async && oracle.is_newest(host),
            };
            match (result, asked.what) {
                (Ok(_), RequestKind::HeldBack) if may_be_lost => {}
                (Ok(_), RequestKind::HeldBack) => oracle.acknowledge_held_back(number),
                (Ok(_), RequestKind::Messages(values)) if may_be_lost => {
                    oracle.acknowledge_unsafely(&values);
                }
                (Ok(stored), RequestKind::Messages(values)) => {
                    oracle.acknowledge(&values, queue, &stored)?;
                }
                (Ok(_), RequestKind::Offset) => oracle.acknowledge_offset(queue, number as i64),
                // The pop may have taken nothing. Its acknowledgement then has no effect.
                (Ok(_), RequestKind::Pop(id)) => set.held.push(id),
                (Ok(_), RequestKind::Ack(id)) => oracle.log.pops.is_over(&id),
                (Err(ProposeError::Unknown), _) => self.unknown += 1,
                (Err(why), what) => {
                    self.refused += 1;
                    match what {
                        RequestKind::Messages(values) => oracle.refuse(&values, &why)?,
                        RequestKind::Offset | RequestKind::HeldBack => {
                            oracle.refuse(&[number], &why)?
                        }
                        RequestKind::Pop(id) => oracle.log.pops.is_over(&id),
                        RequestKind::Ack(id) => set.held.push(id),
                    }
                }
            }
        }
        Ok(())
    }

    /// A running process answers every send, even if the outcome is unknown.
    pub(super) fn answered(&self, host: usize) -> Check {
        let late =
            |asked: &&PendingRequest| asked.host == host && asked.at + ANSWERED_WITHIN < self.now;
        let mut asked = self.sets.iter().flat_map(|set| set.asked.values());
        match asked.find(late) {
            Some(asked) => Err(format!(
                "n{host} has not answered a send of {} ms",
                asked.at
            )),
            None => Ok(()),
        }
    }
}
