//! How fast another broker sends its log: a short read, for the plan of an import.

use std::time::{Duration, Instant};

use tokio::time::timeout;

use super::connect::open;
use super::source::{About, LogRange, Source};

/// Longest read.
const LONGEST: Duration = Duration::from_secs(1);

/// Most and fewest bytes that are read. A smaller log is copied at once.
const MOST: u64 = 64 << 20;
const FEWEST: u64 = 1 << 20;

/// Reads the beginning of the log. Bytes a second; 0: there is too little to measure.
///
/// # Errors
/// A sentence: the port for slaves does not send the log.
pub async fn measure(source: &Source, about: &About, log: LogRange) -> Result<u64, String> {
    let size = log.end.saturating_sub(log.start).min(MOST);
    if size < FEWEST {
        return Ok(0);
    }
    let mut stream = open(source, about, log.start).await?;
    let (began, mut bytes) = (Instant::now(), 0);
    while bytes < size {
        let left = LONGEST.saturating_sub(began.elapsed());
        match timeout(left, stream.next()).await {
            Ok(part) => bytes += part?.len() as u64,
            Err(_) => break,
        }
    }
    let seconds = began.elapsed().as_secs_f64().max(0.001);
    Ok((bytes as f64 / seconds) as u64)
}
