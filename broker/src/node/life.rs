//! One set of a process: it starts, serves, and starts again when its replica has failed.
//!
//! A failure stays in its set. `replica/exit.rs` says which failures may be over at the next start. After one of these the set starts again, with
//! growing pauses. Any other one ends it.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftmq_broker_core::error::BrokerError;
use raftmq_broker_core::set::Place;
use rustix::fs::{FlockOperation, flock};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::{Instrument, Span};

use super::settings::SetSettings;
use super::{Say, SetState, Start, States, Wish};
use crate::replica::{LostLogEnd, Service, Shared, exit};

/// First pause after a failure. Each further one is twice as long.
const PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// A set that has served for so long begins with the first pause again.
const STEADY: Duration = Duration::from_secs(600);
/// Longest time for closing a set that has failed. Its disk may hang.
const CLOSE: Duration = Duration::from_secs(20);

/// The pauses between the starts of a set that fails again and again.
struct Pauses(Duration);

impl Pauses {
    /// The pause after a failure. `ran`: since the start before it.
    fn next(&mut self, ran: Duration) -> Duration {
        if ran > STEADY {
            self.0 = PAUSE;
        }
        let pause = self.0;
        self.0 = (2 * pause).min(LONGEST_PAUSE);
        pause
    }
}

/// Why a set has stopped without a failure.
enum RunEnd {
    Stopped,
    /// It starts again at once: as the master after a promotion, or as a standby without the entries that its set has lost.
    Restart,
}

/// See the module's text.
pub struct Life {
    pub settings: SetSettings,
    pub place: Place,
    pub shared: Shared,
    pub start: Start,
    pub states: States,
    pub wish: watch::Receiver<Wish>,
    pub say: Say,
}

impl Life {
    fn name(&self) -> &str {
        &self.settings.config.name
    }

    fn enter(&self, state: SetState) {
        self.states.set(self.name(), state);
    }

    /// Resolves when the set should stop, or stop more quickly.
    async fn wished(&self, wish: Wish) {
        // The sender is gone when the process ends.
        let _ = self.wish.clone().wait_for(|now| *now >= wish).await;
    }

    /// Runs the set until it is told to stop, or cannot run any more. In the log its lines have the name of the set, unless it is alone.
    pub async fn run(self) {
        let span = match self.states.several() {
            true => tracing::error_span!("set", name = self.name()),
            false => Span::none(),
        };
        self.go_on().instrument(span).await;
    }

    async fn go_on(mut self) {
        let mut pauses = Pauses(PAUSE);
        loop {
            let began = Instant::now();
            let error = match self.once().await {
                Ok(RunEnd::Stopped) => return self.enter(SetState::Stopped),
                Ok(RunEnd::Restart) => {
                    // A setting that is refused now must not end the other sets.
                    self.start.is_first &= !self.states.several();
                    self.start.switch_bootstrap = false;
                    self.start.lost_log_end = LostLogEnd::Wait;
                    continue;
                }
                Err(error) => error,
            };
            let is_over = exit::code(&error) != exit::FAILED || *self.wish.borrow() > Wish::Serve;
            if is_over || !self.states.several() {
                return;
            }
            tokio::select! {
                () = sleep(pauses.next(began.elapsed())) => {}
                () = self.wished(Wish::Drain) => return self.enter(SetState::Stopped),
            }
            self.start.is_first = false;
            // An operator has decided for one start.
            self.start.lost_log_end = LostLogEnd::Wait;
        }
    }

    /// Notes why the set does not run. A process in which no set runs ends now.
    fn failed(&self, error: BrokerError) -> Arc<BrokerError> {
        let (reason, error) = (error.to_string(), Arc::new(error));
        self.shared.http.overview.set_down(self.name(), &reason);
        let again = match exit::code(&error) {
            exit::FAILED => "It starts again soon.",
            _ => "It does not start again.",
        };
        if self.states.several() {
            (self.say)(&format!(
                "The set {} does not run: {reason}. {again}",
                self.name()
            ));
        }
        self.enter(match exit::code(&error) {
            exit::FAILED => SetState::Failed(error.clone()),
            exit::CONFIG if self.start.is_first => SetState::Refused(error.clone()),
            _ => SetState::Ended(error.clone()),
        });
        error
    }

    /// Runs the set once. An error says why it does not run any more.
    async fn once(&self) -> Result<RunEnd, Arc<BrokerError>> {
        self.enter(SetState::Starts);
        let service = tokio::select! {
            service = self.open() => service.map_err(|error| self.failed(error))?,
            () = self.wished(Wish::Drain) => return Ok(RunEnd::Stopped),
        };
        self.enter(SetState::Open);
        if self.start.switch_bootstrap
            && let Some(reason) = service.is_no_set_of_one().await
        {
            let switch = "--bootstrap";
            if !self.states.several() {
                close(service).await;
                return Err(self.failed(BrokerError::SwitchWithoutEffect { switch, reason }));
            }
            // The switch is for the new sets of the process.
            (self.say)(&format!(
                "{switch} has no effect on the set {}: {reason}",
                self.name()
            ));
        }
        let serves = tokio::select! {
            () = service.serves_or_joined(|line| (self.say)(line)) => true,
            () = self.wished(Wish::Drain) => false,
            reason = service.failed() => return self.ended(service, reason.into()).await,
        };
        if serves {
            (self.say)(&service.boot_line());
            let set = service.set();
            self.enter(SetState::Serves(
                set.config().name.clone(),
                set.client_addr.clone(),
            ));
            tokio::select! {
                () = self.wished(Wish::Drain) => {}
                () = service.promoted() => {
                    service.stop().await.map_err(|error| self.failed(error))?;
                    return Ok(RunEnd::Restart);
                }
                reason = service.failed() => return self.ended(service, reason.into()).await,
            }
        }
        tokio::select! {
            () = service.drain() => {}
            () = self.wished(Wish::Stop) => {}
            reason = service.failed() => return self.ended(service, reason.into()).await,
        }
        self.enter(SetState::Stops);
        let is_removed = *self.wish.borrow() == Wish::Remove;
        let stopped = match is_removed {
            true => service.stop_removed().await,
            false => service.stop().await,
        };
        stopped.map_err(|error| self.failed(error))?;
        Ok(RunEnd::Stopped)
    }

    async fn open(&self) -> Result<Service, BrokerError> {
        let config = &self.settings.config;
        if !self.start.is_first && is_locked(Path::new(&config.store_dir)) {
            return Err(BrokerError::Io {
                what: config.store_dir.clone(),
                source: std::io::Error::other("the replica that has failed still uses its files"),
            });
        }
        let start = |lost_log_end| {
            let (shared, place) = (self.shared.clone(), self.place.clone());
            Service::start_in(
                shared,
                config.clone(),
                self.start.founding,
                lost_log_end,
                place,
            )
        };
        match start(self.start.lost_log_end).await {
            // The switch is for those sets of the process that have something to accept.
            Err(BrokerError::SwitchWithoutEffect { switch, reason }) if self.states.several() => {
                (self.say)(&format!(
                    "{switch} has no effect on the set {}: {reason}",
                    self.name()
                ));
                start(LostLogEnd::Wait).await
            }
            started => started,
        }
    }

    /// A process with one set ends now, without waiting for its disk.
    async fn ended(
        &self,
        service: Service,
        error: BrokerError,
    ) -> Result<RunEnd, Arc<BrokerError>> {
        if service.set().replica.needs_reopening() {
            service.stop().await.map_err(|error| self.failed(error))?;
            return Ok(RunEnd::Restart);
        }
        let error = self.failed(error);
        if self.states.several() {
            close(service).await;
        }
        Err(error)
    }
}

/// Closes a set that cannot go on, as far as its disk allows.
async fn close(service: Service) {
    match timeout(CLOSE, service.stop()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!(%error, "the store was not closed cleanly"),
        Err(_) => tracing::warn!("the store does not close: its disk hangs"),
    }
}

/// Whether a replica has the directory open.
fn is_locked(dir: &Path) -> bool {
    let lock = File::open(dir.join("lock"));
    lock.is_ok_and(|lock| flock(&lock, FlockOperation::NonBlockingLockExclusive).is_err())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_until_the_set_has_served_for_a_while() {
        let mut pauses = Pauses(PAUSE);
        let mut after = |ran| pauses.next(Duration::from_secs(ran)).as_secs();
        let soon = [0; 8].map(&mut after);
        assert_eq!(soon, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!([600, 601, 5].map(after), [60, 1, 2]);
    }
}
