//! The PROXY protocol, versions 1 and 2: a load balancer states the address of its client.
//!
//! Anybody could state any address, so it counts only from the addresses in `proxyProtocolTrusted`. A broker that passes a
//! connection on sends such a header, too, and names the set in an extension. `mqproxy` sends one for a client with a public
//! address. From an untrusted address these two headers can only get a client refused, by `protectedMode`.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use ppp::{HeaderResult, PartialResult, v1, v2};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

/// Bytes of a header with its extensions.
const MAX_HEADER: usize = 4_096;
/// The most bytes of a header of version 1.
const MAX_LINE: usize = 107;
/// How often to look for the rest of a header, and how many times. A closed connection looks the same as a slow one.
const LOOK: Duration = Duration::from_millis(2);
const LOOKS: u32 = 500;

/// The extension that names the set, from the protocol's range for applications.
const SET_EXTENSION: u8 = 0xE7;
/// The extension that marks the header of `mqproxy`. It is empty.
const PROXY_EXTENSION: u8 = 0xE8;
/// The first byte of a header of version 2. No protocol of clients begins with it.
pub const VERSION_2: u8 = b'\r';

/// The contents of a header.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ProxyHeader {
    /// None: the load balancer itself has connected.
    pub client: Option<SocketAddr>,
    /// Another broker passes the connection on, for the set with this external port and name.
    pub set: Option<(u16, String)>,
    /// `mqproxy` passes the connection on.
    pub is_from_mqproxy: bool,
    /// The connection begins with other bytes than a header. It is false for a connection that ends without any byte.
    pub is_missing: bool,
}

/// The header with which a broker passes on a client's connection.
///
/// # Errors
/// The name is too long.
pub fn for_set(client: SocketAddr, index: u16, set: &str) -> io::Result<Vec<u8>> {
    with_extension(client, SET_EXTENSION, &format!("{index} {set}"))
}

/// The header with which `mqproxy` passes on a client's connection.
///
/// # Errors
/// It cannot be encoded.
pub fn for_mqproxy(client: SocketAddr) -> io::Result<Vec<u8>> {
    with_extension(client, PROXY_EXTENSION, "")
}

fn with_extension(client: SocketAddr, kind: u8, value: &str) -> io::Result<Vec<u8>> {
    // The destination is not read, and must be of the same family.
    let (version, stream) = (v2::Version::Two | v2::Command::Proxy, v2::Protocol::Stream);
    let header = v2::Builder::with_addresses(version, stream, (client, client));
    header.write_tlv(kind, value.as_bytes())?.build()
}

fn extension<'a>(header: &'a v2::Header<'_>, kind: u8) -> Option<v2::TypeLengthValue<'a>> {
    let mut extensions = header.tlvs().map_while(Result::ok);
    extensions.find(|extension| extension.kind == kind)
}

fn set_in(header: &v2::Header<'_>) -> Option<(u16, String)> {
    let extension = extension(header, SET_EXTENSION)?;
    let (index, set) = std::str::from_utf8(&extension.value)
        .ok()?
        .split_once(' ')?;
    Some((index.parse().ok()?, set.to_owned()))
}

/// The beginning of a connection.
#[derive(Debug, PartialEq, Eq)]
enum Start {
    /// A header of this length, and the client's address. None: the load balancer itself has connected.
    Header(usize, Option<SocketAddr>),
    None,
    /// The rest of the header has not arrived.
    Part,
    Bad,
}

fn look(bytes: &[u8]) -> Start {
    let begins = |mark: &[u8]| bytes.iter().zip(mark).all(|(a, b)| a == b);
    if !begins(v1::PROTOCOL_PREFIX.as_bytes()) && !begins(v2::PROTOCOL_PREFIX) {
        return Start::None;
    }
    let result = HeaderResult::parse(bytes);
    let is_whole = match bytes.first() == v1::PROTOCOL_PREFIX.as_bytes().first() {
        true => bytes.contains(&b'\n') || bytes.len() >= MAX_LINE,
        false => !result.is_incomplete(),
    };
    if !is_whole {
        return Start::Part;
    }
    match &result {
        HeaderResult::V1(Ok(header)) => Start::Header(
            header.header.len(),
            match header.addresses {
                v1::Addresses::Tcp4(ip) => Some((ip.source_address, ip.source_port).into()),
                v1::Addresses::Tcp6(ip) => Some((ip.source_address, ip.source_port).into()),
                v1::Addresses::Unknown => None,
            },
        ),
        HeaderResult::V2(Ok(header)) => Start::Header(
            header.len(),
            match (header.command, header.addresses) {
                (v2::Command::Proxy, v2::Addresses::IPv4(ip)) => {
                    Some((ip.source_address, ip.source_port).into())
                }
                (v2::Command::Proxy, v2::Addresses::IPv6(ip)) => {
                    Some((ip.source_address, ip.source_port).into())
                }
                _ => None,
            },
        ),
        _ => Start::Bad,
    }
}

/// Reads the header at the start of a connection. It is empty if there is none.
///
/// # Errors
/// The header is invalid, or the connection is lost.
pub async fn read(tcp: &mut TcpStream) -> io::Result<ProxyHeader> {
    let mut bytes = vec![0; MAX_HEADER];
    let mut looks = 0;
    loop {
        let here = tcp.peek(&mut bytes).await?;
        looks += 1;
        match look(&bytes[..here]) {
            Start::None => {
                return Ok(ProxyHeader {
                    is_missing: true,
                    ..ProxyHeader::default()
                });
            }
            // Load balancers connect and disconnect to check that the port is open.
            _ if here == 0 => return Ok(ProxyHeader::default()),
            Start::Header(length, client) => {
                tcp.read_exact(&mut bytes[..length]).await?;
                let header = v2::Header::try_from(&bytes[..length]).ok();
                let set = header.as_ref().and_then(set_in);
                return Ok(ProxyHeader {
                    client,
                    set,
                    is_from_mqproxy: header
                        .is_some_and(|header| extension(&header, PROXY_EXTENSION).is_some()),
                    is_missing: false,
                });
            }
            Start::Part if looks < LOOKS && here < MAX_HEADER => tokio::time::sleep(LOOK).await,
            Start::Part | Start::Bad => {
                let why = "the PROXY header at its beginning is invalid";
                return Err(io::Error::new(io::ErrorKind::InvalidData, why));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_say_who_is_there() {
        let text = b"PROXY TCP4 10.1.2.3 10.0.0.1 4711 10911\r\n";
        let address: SocketAddr = "10.1.2.3:4711".parse().unwrap();
        let client = Some(address);
        let mut more = text.to_vec();
        more.extend([0, 0, 0, 9, 0xff]);
        assert_eq!(look(&more), Start::Header(text.len(), client));
        for part in 1..text.len() {
            assert_eq!(look(&text[..part]), Start::Part, "{part}");
        }
        assert_eq!(look(b"PROXY UNKNOWN\r\n"), Start::Header(15, None));
        assert_eq!(look(b"PROXY TCP4 nobody\r\n"), Start::Bad);

        let between = (address, "10.0.0.1:1".parse::<SocketAddr>().unwrap());
        let of = |command| {
            let (version, stream) = (v2::Version::Two | command, v2::Protocol::Stream);
            let built = v2::Builder::with_addresses(version, stream, between);
            built.build().unwrap()
        };
        let binary = of(v2::Command::Proxy);
        assert_eq!(look(&binary), Start::Header(binary.len(), client));
        assert_eq!(look(&binary[..20]), Start::Part);
        assert_eq!(
            look(&of(v2::Command::Local)),
            Start::Header(binary.len(), None)
        );
    }

    #[tokio::test]
    async fn who_goes_is_no_error_unless_he_goes_half_way() {
        use tokio::io::AsyncWriteExt;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        for (sent, good) in [(&b""[..], true), (b"PROXY TCP4 10.1", false)] {
            let mut client = TcpStream::connect(addr).await.unwrap();
            client.write_all(sent).await.unwrap();
            drop(client);
            let (mut tcp, _) = listener.accept().await.unwrap();
            let read = tokio::time::timeout(Duration::from_secs(10), read(&mut tcp)).await;
            assert_eq!(read.expect("it ends").is_ok(), good);
        }
    }

    #[tokio::test]
    async fn a_health_check_does_not_lack_its_header() {
        use tokio::io::AsyncWriteExt;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        for (sent, is_missing) in [
            (&b""[..], false),
            (&b"PROXY UNKNOWN\r\n"[..], false),
            (&b"PRI * HTTP/2.0\r\n"[..], true),
        ] {
            let mut client = TcpStream::connect(addr).await.unwrap();
            client.write_all(sent).await.unwrap();
            drop(client);
            let (mut tcp, _) = listener.accept().await.unwrap();
            assert_eq!(read(&mut tcp).await.unwrap().is_missing, is_missing);
        }
    }

    #[test]
    fn the_protocols_of_clients_are_no_headers() {
        for start in [&b"PRI * HTTP/2.0\r\n"[..], &[0, 0, 1, 0], &[0x16, 3, 1]] {
            assert_eq!(look(start), Start::None);
        }
    }
}
