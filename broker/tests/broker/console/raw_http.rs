//! HTTP as text, for tests of the console's headers, streams and limits.

use std::net::SocketAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::harness::TIMEOUT;

/// The header with which a user of the tests logs in.
pub fn basic(user: &str) -> String {
    let login = STANDARD.encode(format!("{user}:{user}pass"));
    format!("Authorization: Basic {login}\r\n")
}

/// One request, and what has come of its response.
pub struct Http {
    stream: TcpStream,
    pub text: String,
}

impl Http {
    /// Sends a request to the API. `request` is a method and a path, `headers` are whole lines.
    pub async fn send(addr: SocketAddr, request: &str, headers: &str, body: &str) -> Self {
        let stream = TcpStream::connect(addr).await.expect("the port");
        Self::send_over(stream, request, headers, body).await
    }

    /// As [`Self::send`]. Without a body, `headers` may announce one that never comes.
    pub async fn send_over(
        mut stream: TcpStream,
        request: &str,
        headers: &str,
        body: &str,
    ) -> Self {
        let (method, path) = request.split_once(' ').expect("a method and a path");
        let length = match body.len() {
            0 => String::new(),
            length => format!("Content-Length: {length}\r\n"),
        };
        let usual = "Host: localhost\r\nX-RaftMQ: 1\r\nConnection: close";
        let all =
            format!("{method} /api/v1{path} HTTP/1.1\r\n{usual}\r\n{length}{headers}\r\n{body}");
        stream.write_all(all.as_bytes()).await.expect("written");
        let text = String::new();
        Self { stream, text }
    }

    /// Reads until the response has this text, or is over.
    pub async fn read_until(&mut self, wanted: &str) -> String {
        let read = async {
            let mut part = vec![0; 64 << 10];
            while !self.text.contains(wanted)
                && let Ok(length @ 1..) = self.stream.read(&mut part).await
            {
                self.text
                    .push_str(&String::from_utf8_lossy(&part[..length]));
            }
        };
        tokio::time::timeout(TIMEOUT, read)
            .await
            .expect("the end of the response");
        self.text.clone()
    }

    /// Reads until the server closes the connection.
    pub async fn finish(mut self) -> Self {
        self.read_until("no response has this text").await;
        self
    }

    pub fn status(&self) -> u16 {
        let status = self.text.get(9..12).and_then(|status| status.parse().ok());
        status.unwrap_or_else(|| panic!("no response: {:?}", self.text))
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        let head = self.text.lines().take_while(|line| !line.is_empty());
        let mut headers = head.filter_map(|line| line.split_once(": "));
        headers.find_map(|(known, value)| known.eq_ignore_ascii_case(name).then_some(value))
    }
}
