//! The IP addresses of other replicas' host names, for the whole process.
//!
//! A connection starts a look-up on a thread of its own, unless one is running for that name. If the look-up is slow or
//! fails, the connection goes to the addresses found last. So elections depend on DNS only until a name is found once.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a look-up may delay a connection to a name that has addresses already. A healthy DNS server responds within
/// it, so a replica that has moved is found at the first try.
const REFRESH_WAIT: Duration = Duration::from_millis(50);
/// The same for a name that has none yet.
const FIRST_WAIT: Duration = Duration::from_secs(30);
/// A look-up that takes longer is logged.
const SLOW: Duration = Duration::from_millis(250);
/// Shortest time between two warnings about one name.
const WARN_EVERY: Duration = Duration::from_secs(60);
/// Names that are kept. It also bounds the threads.
const MAX_NAMES: usize = 256;

/// By `host:port`.
static NAMES: Mutex<BTreeMap<String, Arc<Name>>> = Mutex::new(BTreeMap::new());

/// Finds the addresses of `host:port`. May block.
type LookUp = Box<dyn Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync>;

struct Name {
    addr: String,
    look_up: LookUp,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    /// The result of the last look-up that found any.
    addresses: Vec<SocketAddr>,
    /// Why the last look-up found none.
    error: Option<String>,
    /// When the running look-up began.
    running: Option<Instant>,
    /// Look-ups that have ended.
    ended: u64,
    warned: Option<Instant>,
}

/// The addresses of `host:port`, one at least.
///
/// # Errors
/// No look-up of this name has found any.
pub async fn resolve(addr: &str) -> io::Result<Vec<SocketAddr>> {
    match addr.parse() {
        Ok(literal) => Ok(vec![literal]),
        Err(_) => name(addr)?.addresses().await,
    }
}

fn name(addr: &str) -> io::Result<Arc<Name>> {
    let mut names = NAMES.lock();
    if let Some(name) = names.get(addr) {
        return Ok(name.clone());
    }
    if names.len() >= MAX_NAMES {
        names.retain(|_, name| Arc::strong_count(name) > 1);
    }
    if names.len() >= MAX_NAMES {
        return Err(io::Error::other("too many DNS look-ups at once"));
    }
    let name = Name::new(addr, Box::new(|addr| Ok(addr.to_socket_addrs()?.collect())));
    names.insert(addr.to_owned(), name.clone());
    Ok(name)
}

/// Has `look_up` resolve one `host:port`, in place of the system.
#[cfg(test)]
pub fn inject(
    addr: &str,
    look_up: impl Fn(&str) -> io::Result<Vec<SocketAddr>> + Send + Sync + 'static,
) {
    let name = Name::new(addr, Box::new(look_up));
    NAMES.lock().insert(addr.to_owned(), name);
}

impl Name {
    fn new(addr: &str, look_up: LookUp) -> Arc<Self> {
        Arc::new(Self {
            addr: addr.to_owned(),
            look_up,
            state: watch::Sender::default(),
        })
    }

    async fn addresses(self: Arc<Self>) -> io::Result<Vec<SocketAddr>> {
        let (mut starts, mut ended, mut wait) = (false, 0, FIRST_WAIT);
        self.state.send_if_modified(|state| {
            (starts, ended) = (state.running.is_none(), state.ended);
            let began = state.running.get_or_insert_with(Instant::now);
            if !state.addresses.is_empty() {
                wait = REFRESH_WAIT.saturating_sub(began.elapsed());
            }
            false
        });
        if starts {
            // Not a blocking task: the name outlives the runtime of the replica that asked first.
            let (name, thread) = (self.clone(), std::thread::Builder::new().name("dns".into()));
            if let Err(error) = thread.spawn(move || name.finish((name.look_up)(&name.addr))) {
                self.finish(Err(error));
            }
        }
        let mut changes = self.state.subscribe();
        let _ = timeout(wait, changes.wait_for(|state| state.ended > ended)).await;
        let state = self.state.borrow();
        if state.addresses.is_empty() {
            let why = state.error.as_deref().unwrap_or("no response in time");
            return Err(io::Error::other(format!("DNS look-up failed: {why}")));
        }
        Ok(state.addresses.clone())
    }

    fn finish(&self, found: io::Result<Vec<SocketAddr>>) {
        let mut warning = None;
        self.state.send_modify(|state| {
            let took = state
                .running
                .take()
                .map_or(Duration::ZERO, |at| at.elapsed());
            state.ended += 1;
            state.error = match found {
                Ok(addresses) if addresses.is_empty() => Some("the name has no address".to_owned()),
                Ok(addresses) => {
                    state.addresses = addresses;
                    None
                }
                Err(error) => Some(error.to_string()),
            };
            let is_due = state.warned.is_none_or(|at| at.elapsed() >= WARN_EVERY);
            if is_due && (took > SLOW || state.error.is_some()) {
                state.warned = Some(Instant::now());
                warning = Some((took, state.error.clone(), state.addresses.clone()));
            }
        });
        if let Some((took, error, uses)) = warning {
            let (name, ms) = (&self.addr, took.as_millis() as u64);
            tracing::warn!(
                name,
                ms,
                error,
                ?uses,
                "the DNS look-up of a replica is slow or fails"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn the_last_address_is_used_while_look_ups_hang_or_fail() {
        const NAME: &str = "moves.invalid:1";
        let at = |last: u8| vec![SocketAddr::from(([127, 0, 0, last], 1))];
        let (respond, responses) = mpsc::channel();
        let responses = Mutex::new(responses);
        inject(NAME, move |_| {
            responses.lock().recv().map_err(io::Error::other)?
        });
        let fails = || Err(io::Error::other("no such name"));

        respond.send(fails()).unwrap();
        let error = resolve(NAME).await.unwrap_err().to_string();
        assert!(error.contains("no such name"), "{error}");
        respond.send(Ok(at(1))).unwrap();
        assert_eq!(resolve(NAME).await.unwrap(), at(1));
        assert_eq!(resolve(NAME).await.unwrap(), at(1), "the look-up hangs");

        respond.send(fails()).unwrap();
        respond.send(Ok(Vec::new())).unwrap();
        respond.send(Ok(at(2))).unwrap();
        let moved = async {
            loop {
                match resolve(NAME).await.unwrap() {
                    found if found == at(2) => break,
                    found => assert_eq!(found, at(1)),
                }
            }
        };
        timeout(Duration::from_secs(60), moved).await.unwrap();
    }
}
