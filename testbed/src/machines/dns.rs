//! A DNS server for the names of a test's machines. It can be made slow.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use crate::TestbedError;

const PORT: u16 = 53;
const HEADER_BYTES: usize = 12;
const MAX_QUERY_BYTES: usize = 512;
/// Responses that wait for their delay. Further queries are dropped.
const MAX_DELAYED: usize = 4096;
const TYPE_A: [u8; 2] = [0, 1];
const NO_SUCH_NAME: u8 = 3;

#[derive(Default)]
struct Zone {
    addresses: BTreeMap<String, Ipv4Addr>,
    delay: Duration,
}

/// Serves until it is dropped.
pub struct DnsServer {
    zone: Arc<Mutex<Zone>>,
    _task: JoinSet<()>,
}

impl DnsServer {
    /// # Errors
    /// The port cannot be bound.
    pub async fn start(host: Ipv4Addr) -> Result<Self, TestbedError> {
        let socket = UdpSocket::bind((host, PORT)).await;
        let socket = socket.map_err(TestbedError::io("the DNS port"))?;
        let (zone, mut task) = (Arc::<Mutex<Zone>>::default(), JoinSet::new());
        task.spawn(serve(Arc::new(socket), host, zone.clone()));
        Ok(Self { zone, _task: task })
    }

    pub fn set_address(&self, name: String, address: Ipv4Addr) {
        self.zone.lock().addresses.insert(name, address);
    }

    /// Delays the responses to all hosts but the server's own, where the test's clients run.
    pub fn set_delay(&self, delay: Duration) {
        self.zone.lock().delay = delay;
    }
}

async fn serve(socket: Arc<UdpSocket>, host: Ipv4Addr, zone: Arc<Mutex<Zone>>) {
    let (mut query, mut delayed) = ([0; MAX_QUERY_BYTES], JoinSet::new());
    while let Ok((length, from)) = socket.recv_from(&mut query).await {
        while delayed.try_join_next().is_some() {}
        let zone = zone.lock();
        let response = response(&query[..length], &zone.addresses);
        let Some(response) = response.filter(|_| delayed.len() < MAX_DELAYED) else {
            continue;
        };
        let delay = match from.ip() == host {
            true => Duration::ZERO,
            false => zone.delay,
        };
        let socket = socket.clone();
        delayed.spawn(async move {
            tokio::time::sleep(delay).await;
            // A resolver without a response asks again.
            let _ = socket.send_to(&response, from).await;
        });
    }
}

/// The response to a query with one question (RFC 1035, 4.1). None: the query is cut short.
fn response(query: &[u8], addresses: &BTreeMap<String, Ipv4Addr>) -> Option<Vec<u8>> {
    let (mut labels, mut at) = (Vec::new(), HEADER_BYTES);
    while let length @ 1.. = usize::from(*query.get(at)?) {
        labels.push(String::from_utf8_lossy(query.get(at + 1..=at + length)?));
        at += 1 + length;
    }
    // The name ends with a zero, and is followed by the type and the class.
    let question = query.get(HEADER_BYTES..at + 5)?;
    let known = addresses.get(&labels.join("."));
    let answer = known.filter(|_| query[at + 1..at + 3] == TYPE_A);
    let code = if known.is_some() { 0 } else { NO_SUCH_NAME };
    let mut response = query[..2].to_vec();
    // An authoritative response with one question.
    response.extend([0x85, 0x80 | code, 0, 1]);
    response.extend([0, u8::from(answer.is_some()), 0, 0, 0, 0]);
    response.extend(question);
    if let Some(address) = answer {
        // A pointer to the question's name, type A, class IN, no time to live, four bytes.
        response.extend([0xC0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4]);
        response.extend(address.octets());
    }
    Some(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_names_have_an_ipv4_address_and_no_other() {
        let addresses = BTreeMap::from([("a.test".to_owned(), Ipv4Addr::new(10, 1, 2, 3))]);
        let query = |name: &[u8], record_type: u8| {
            let header = [7, 9, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
            [&header, name, &[0, 0, record_type, 0, 1]].concat()
        };
        let found = response(&query(b"\x01a\x04test", 1), &addresses).unwrap();
        assert_eq!(found[..8], [7, 9, 0x85, 0x80, 0, 1, 0, 1]);
        assert!(found.ends_with(&[10, 1, 2, 3]));
        let ipv6 = response(&query(b"\x01a\x04test", 28), &addresses).unwrap();
        assert_eq!((ipv6[3], ipv6[7]), (0x80, 0));
        let unknown = query(b"\x01b\x04test", 1);
        assert_eq!(response(&unknown, &addresses).unwrap()[3], 0x83);
        for length in 0..unknown.len() {
            assert_eq!(response(&unknown[..length], &addresses), None);
        }
    }
}
