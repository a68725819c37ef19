//! Delays, drops, doubles and resets packets. The hub of the network namespaces sends the packets of chosen links to a
//! TUN device. A thread here reads them and writes them back late, changed or not at all. The kernel's netem would do
//! the same, but not every kernel has it.
//!
//! A link can also have a permanent delay, which stands for its distance. Faults add to it, and it outlasts them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::io::ErrorKind;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::TestbedError;
use crate::netns::{Link, LinkFault, NetworkEnd, NetworkNamespaces};
use crate::system::run_program;
use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tappers::{Interface, Tun};

use super::packet::{PacketFaults, PacketSimulator, reset_of};

/// Most packets that wait. Further ones are dropped.
const WAITING: usize = 32_768;
/// Longest sleep, and so the longest time until the thread notices its end.
const SLEEP: Duration = Duration::from_millis(100);
/// Packets read at a time before due ones are sent.
const BURST: usize = 64;

#[derive(Debug, Default)]
struct Links {
    faults: PacketFaults,
    /// Larger packets are dropped.
    max_bytes: Option<usize>,
    /// The links that have these faults.
    disturbed: Vec<Link>,
    delays: BTreeMap<Link, Duration>,
}

#[derive(Debug)]
struct Shared {
    links: Mutex<Links>,
    /// Packets that were dropped, delayed, doubled or changed.
    touched: AtomicU64,
    end: AtomicBool,
}

/// The device and its thread. Dropping it ends both.
pub struct PacketRelay {
    namespaces: Arc<NetworkNamespaces>,
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

/// Packets by the time they are due, then by the order they came in.
type PacketQueue = BinaryHeap<Reverse<(Instant, u64, Vec<u8>)>>;

impl PacketRelay {
    /// Makes the device. No packets pass through it yet.
    ///
    /// # Errors
    /// The process is not root, or the kernel has no TUN devices.
    pub fn make(namespaces: Arc<NetworkNamespaces>, seed: u64) -> Result<Self, TestbedError> {
        let name = namespaces.relay_name();
        let failed = || TestbedError::io("/dev/net/tun");
        let interface = Interface::new(&name).map_err(failed())?;
        let mut tun = Tun::new_named(interface).map_err(failed())?;
        tun.set_nonblocking(true).map_err(failed())?;
        namespaces.adopt(&name)?;
        let shared = Arc::new(Shared {
            links: Mutex::default(),
            touched: AtomicU64::new(0),
            end: AtomicBool::new(false),
        });
        let of_thread = shared.clone();
        let thread = std::thread::spawn(move || {
            if let Err(error) = relay(&tun, &of_thread, seed) {
                eprintln!("the relay of packets has ended: {error}");
            }
        });
        Ok(Self {
            namespaces,
            shared,
            thread: Some(thread),
        })
    }

    /// Disturbs the packets of these links, and of no others.
    ///
    /// # Errors
    /// The routing rules cannot be made, or the thread has ended.
    pub fn begin(&self, faults: PacketFaults, pairs: Vec<Link>) -> Result<(), TestbedError> {
        if self.thread.as_ref().is_none_or(JoinHandle::is_finished) {
            return Err(TestbedError::Failed(
                "the relay of packets has ended".into(),
            ));
        }
        self.end()?;
        {
            let mut links = self.shared.links.lock();
            (links.faults, links.disturbed) = (faults, pairs.clone());
            links.max_bytes = None;
        }
        self.namespaces.set_fault(LinkFault::Relay, &pairs, true)
    }

    /// As [`Self::begin`], for links with a wrong MTU. The sender gets no error.
    ///
    /// # Errors
    /// As [`Self::begin`].
    pub fn drop_larger_than(&self, bytes: usize, links: Vec<Link>) -> Result<(), TestbedError> {
        self.begin(PacketFaults::default(), links)?;
        self.shared.links.lock().max_bytes = Some(bytes);
        Ok(())
    }

    /// Sets the permanent delay of these links. A link has one direction, so this is half of a round trip.
    ///
    /// # Errors
    /// The routing rules cannot be created.
    pub fn set_delay(&self, links: &[Link], delay: Duration) -> Result<(), TestbedError> {
        let mut added = links.to_vec();
        added.retain(|link| {
            self.shared
                .links
                .lock()
                .delays
                .insert(*link, delay)
                .is_none()
        });
        self.namespaces.relay_permanently(&added)
    }

    /// Ends the disturbance.
    ///
    /// # Errors
    /// The routing rules cannot be removed.
    pub fn end(&self) -> Result<(), TestbedError> {
        let pairs = std::mem::take(&mut self.shared.links.lock().disturbed);
        self.namespaces.set_fault(LinkFault::Relay, &pairs, false)
    }

    /// Packets that were dropped, delayed, doubled or changed by faults so far.
    pub fn touched(&self) -> u64 {
        self.shared.touched.load(Ordering::Relaxed)
    }
}

impl Drop for PacketRelay {
    fn drop(&mut self) {
        let _ = self.end();
        self.shared.end.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// The link of an IPv4 packet.
fn link_of(packet: &[u8]) -> Option<Link> {
    let end = |at: usize| Some(NetworkEnd::of_address(*packet.get(at..)?.first_chunk()?));
    end(12).zip(end(16))
}

/// An ordinary thread has a timer slack of 50 µs, and on a busy machine it waits milliseconds for a CPU.
fn give_this_thread_real_time_priority() {
    if let Ok(own) = std::fs::read_link("/proc/thread-self")
        && let Some(id) = own.file_name()
        && let Err(error) = run_program("chrt", ["--fifo", "--pid", "1", &id.to_string_lossy()])
    {
        eprintln!("delays of packets will be less exact: {error}");
    }
}

fn relay(tun: &Tun, shared: &Shared, seed: u64) -> std::io::Result<()> {
    give_this_thread_real_time_priority();
    let mut simulator = PacketSimulator::new(seed);
    let mut waiting = PacketQueue::new();
    let mut number = 0;
    let mut buffer = vec![0; 65_536];
    while !shared.end.load(Ordering::Relaxed) {
        let now = Instant::now();
        while waiting.peek().is_some_and(|Reverse((due, ..))| *due <= now) {
            if let Some(Reverse((.., packet))) = waiting.pop() {
                // If the device refuses the packet, it is lost, as on a real network.
                let _ = tun.send(&packet);
            }
        }
        let sleep = waiting.peek().map_or(SLEEP, |Reverse((due, ..))| {
            due.saturating_duration_since(Instant::now()).min(SLEEP)
        });
        let sleep = Timespec {
            tv_sec: 0,
            tv_nsec: sleep.as_nanos().min(999_999_999) as _,
        };
        let fd = tun.as_fd();
        match poll(&mut [PollFd::new(&fd, PollFlags::IN)], Some(&sleep)) {
            Ok(0) | Err(rustix::io::Errno::INTR) => continue,
            other => other?,
        };
        let links = shared.links.lock();
        for _ in 0..BURST {
            let length = match tun.recv(&mut buffer) {
                Ok(length) => length,
                Err(e) if e.kind() == ErrorKind::WouldBlock => break,
                Err(e) => return Err(e),
            };
            let packet = &buffer[..length];
            let Some(link) = link_of(packet) else {
                continue;
            };
            let delay = links.delays.get(&link).copied().unwrap_or_default();
            let faults = match links.disturbed.contains(&link) {
                true if links.max_bytes.is_some_and(|max| length > max) => PacketFaults {
                    loss: 1.0,
                    ..links.faults
                },
                true => links.faults,
                false => PacketFaults::default(),
            };
            let outcome = simulator.outcome(&faults, Instant::now(), length);
            let reset = if outcome.reset {
                reset_of(packet)
            } else {
                None
            };
            if outcome.touched && (!outcome.reset || reset.is_some()) || waiting.len() >= WAITING {
                shared.touched.fetch_add(1, Ordering::Relaxed);
            }
            for due in outcome.due {
                if waiting.len() < WAITING {
                    number += 1;
                    let packet = reset.as_deref().unwrap_or(packet).to_vec();
                    waiting.push(Reverse((due + delay, number, packet)));
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::system::tests::is_privileged;

    /// Time of a refused connection to a broker's namespace.
    fn round_trip(address: &str) -> Duration {
        let began = Instant::now();
        // No process listens; the refusal is the answer.
        let _ = TcpStream::connect_timeout(&address.parse().unwrap(), Duration::from_secs(5));
        began.elapsed()
    }

    #[test]
    fn weather_slows_loses_and_resets_and_ends() {
        if !is_privileged() {
            return;
        }
        let namespaces = Arc::new(NetworkNamespaces::make(2).unwrap());
        let relay = PacketRelay::make(namespaces.clone(), 1).unwrap();
        let pairs = vec![(NetworkEnd::Outside, NetworkEnd::Node(0))];
        let address = format!("{}:9", namespaces.host(0));
        // A busy machine may be slow once, but not ten times.
        let usual = || (0..10).map(|_| round_trip(&address)).min().unwrap();
        let limit = Duration::from_millis(250);
        assert!(usual() < limit);
        let delay = PacketFaults {
            delay: Duration::from_millis(300),
            jitter: Duration::from_millis(50),
            ..PacketFaults::default()
        };
        relay.begin(delay, pairs.clone()).unwrap();
        let late = usual();
        assert!(late >= limit, "{late:?}");
        assert!(relay.touched() > 0);
        let all = PacketFaults {
            loss: 1.0,
            ..PacketFaults::default()
        };
        relay.begin(all, pairs.clone()).unwrap();
        assert!(round_trip(&address) >= Duration::from_secs(4));
        relay.end().unwrap();
        let after = usual();
        assert!(after < limit, "{after:?}");

        // The relay resets a connection: the namespace connects to a listener here.
        let listener = TcpListener::bind((namespaces.own_host(), 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        let script = format!(
            "exec 3<>/dev/tcp/{}/{port}; read -u 3; echo late >&3; sleep 5",
            namespaces.own_host()
        );
        let mut peer = std::process::Command::new("/sbin/ip")
            .args(["netns", "exec", &namespaces.name(0), "bash", "-c", &script])
            .spawn()
            .unwrap();
        let (mut stream, _) = listener.accept().unwrap();
        let reset = PacketFaults {
            reset: 1.0,
            ..PacketFaults::default()
        };
        relay
            .begin(reset, vec![(NetworkEnd::Node(0), NetworkEnd::Outside)])
            .unwrap();
        std::io::Write::write_all(&mut stream, b"go\n").unwrap();
        let got = stream.read(&mut [0; 16]);
        assert_eq!(got.unwrap_err().kind(), ErrorKind::ConnectionReset);
        peer.kill().unwrap();
        peer.wait().unwrap();
    }
}
