//! `/metrics` of a broker, over HTTP.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The whole request.
const PATIENCE: Duration = Duration::from_secs(10);
/// The largest answer, bytes. A broker with all the series that it may have stays below.
const MOST: u64 = 64 << 20;

/// The metrics of the process that has this client port and these settings.
///
/// # Errors
/// They are switched off, or the port cannot be reached.
pub async fn fetch(addr: &str, settings: &BTreeMap<String, String>) -> anyhow::Result<String> {
    let setting = |key: &str| settings.get(key).map_or("", |value| value.trim());
    ensure!(
        setting("metricsExporterType") == "PROM",
        "metricsExporterType is not PROM"
    );
    let (host, _) = addr.rsplit_once(':').context("an address without a port")?;
    let host = match setting("metricsPromExporterHost") {
        "" | "0.0.0.0" | "::" => host,
        own => own,
    };
    let place = format!("{host}:{}", setting("metricsPromExporterPort"));
    let answer = timeout(PATIENCE, get(&place)).await;
    answer.context("timed out").flatten().with_context(|| place)
}

/// HTTP 1.0: the answer ends with the connection.
async fn get(place: &str) -> anyhow::Result<String> {
    let mut stream = TcpStream::connect(place).await?;
    let request = format!("GET /metrics HTTP/1.0\r\nHost: {place}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = Vec::new();
    stream.take(MOST).read_to_end(&mut answer).await?;
    let answer = String::from_utf8(answer)?;
    let (head, body) = answer
        .split_once("\r\n\r\n")
        .context("not an HTTP response")?;
    let status = head.lines().next().unwrap_or_default();
    match status.split(' ').nth(1) {
        Some("200") => Ok(body.to_owned()),
        _ => bail!("{status}"),
    }
}
