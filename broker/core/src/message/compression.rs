//! Bodies that producers have compressed.

use std::io::Read;

use bytes::Bytes;
use flate2::read::{GzDecoder, ZlibDecoder};
use lz4_flex::frame::FrameDecoder as Lz4Decoder;
use raftmq_remoting::message::{StoredRecord, sysflag};
use ruzstd::decoding::StreamingDecoder as ZstdDecoder;

/// The first bytes of a GZIP stream.
pub const GZIP: [u8; 2] = [0x1f, 0x8b];

/// The largest body that is decompressed for a reader. `maxMessageSize` limits the stored body, and Java's producers compress
/// up to 4 MiB by default.
pub const MAX_DECOMPRESSED: usize = 64 << 20;

/// The body of a stored message as its producer has written it. None: it is damaged, or longer than `max` bytes.
pub fn plain(bytes: &Bytes, record: &StoredRecord<'_>, max: usize) -> Option<Bytes> {
    let (body, flag) = (bytes.slice_ref(record.body()), record.sys_flag());
    if flag & sysflag::COMPRESSED == 0 {
        return (body.len() <= max).then_some(body);
    }
    match body.starts_with(&GZIP) {
        true => gunzip(&body, max),
        false => decompress(flag & sysflag::COMPRESSION_MASK, &body, max),
    }
}

/// Decompresses a body of this kind (bits of its `sysFlag`). None: it is damaged, or longer than `max` bytes.
pub fn decompress(kind: i32, body: &[u8], max: usize) -> Option<Bytes> {
    let unpacked = unpack(reader(kind, body)?, max);
    // A truncated stream can decompress to nothing. No message has an empty body.
    unpacked.filter(|unpacked| !unpacked.is_empty())
}

fn reader(kind: i32, body: &[u8]) -> Option<Box<dyn Read + '_>> {
    Some(match kind {
        // Clients before 5.0 do not name the format. It is ZLIB.
        0 | sysflag::COMPRESSION_ZLIB => Box::new(ZlibDecoder::new(body)),
        sysflag::COMPRESSION_LZ4 => Box::new(Lz4Decoder::new(body)),
        sysflag::COMPRESSION_ZSTD => Box::new(ZstdDecoder::new(body).ok()?),
        _ => return None,
    })
}

/// The first bytes of a stored message's body as its producer has written it, and whether there are more. A damaged body ends where
/// the damage begins.
pub fn beginning(bytes: &Bytes, record: &StoredRecord<'_>, max: usize) -> (Bytes, bool) {
    let (body, flag) = (bytes.slice_ref(record.body()), record.sys_flag());
    if flag & sysflag::COMPRESSED == 0 {
        return (body.slice(..max.min(body.len())), body.len() > max);
    }
    let from = match body.starts_with(&GZIP) {
        true => Some(Box::new(GzDecoder::new(&body[..])) as Box<dyn Read>),
        false => reader(flag & sysflag::COMPRESSION_MASK, &body),
    };
    let mut unpacked = Vec::new();
    let read = from.map(|from| from.take(max as u64 + 1).read_to_end(&mut unpacked));
    if matches!(read, None | Some(Err(_))) && unpacked.is_empty() {
        return (body.slice(..max.min(body.len())), body.len() > max);
    }
    let is_longer = unpacked.len() > max;
    unpacked.truncate(max);
    (unpacked.into(), is_longer)
}

/// Decompresses a GZIP stream. None: it is damaged, or longer than `max` bytes.
pub fn gunzip(body: &[u8], max: usize) -> Option<Bytes> {
    unpack(GzDecoder::new(body), max)
}

fn unpack(from: impl Read, max: usize) -> Option<Bytes> {
    let mut unpacked = Vec::new();
    let mut from = from.take(max as u64 + 1);
    let read = from.read_to_end(&mut unpacked).ok()?;
    (read <= max).then(|| unpacked.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The same text in each format.
    const ZLIB: &str =
        "789c4b2c56f04a2c4b542f5648cec94ccd2b5148cecf2d284a2d2e4e2d56c82cd15148c42b0f00b60a166d";
    const LZ4: &str = "04224d186440a72b000000ff116173204a617661277320636c69656e7420636f6d707265737365732069742c20200006506573206974000000004f5a6e61";
    const ZSTD: &str = "28b52ffd243e45010004026173204a617661277320636c69656e7420636f6d707265737365732069742c20010018a27a0254e1e9ec";

    #[test]
    fn what_remoting_clients_compress_is_unpacked() {
        let plain = b"as Java's client compresses it, as Java's client compresses it";
        let hex = |text: &str| -> Vec<u8> {
            let digit = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
            (0..text.len()).step_by(2).map(digit).collect()
        };
        let all = [
            (sysflag::COMPRESSION_ZLIB, hex(ZLIB)),
            (sysflag::COMPRESSION_LZ4, hex(LZ4)),
            (sysflag::COMPRESSION_ZSTD, hex(ZSTD)),
        ];
        for (kind, packed) in &all {
            let unpacked = decompress(*kind, packed, plain.len());
            assert_eq!(unpacked.as_deref(), Some(&plain[..]), "{kind}");
            assert_eq!(decompress(*kind, packed, plain.len() - 1), None, "{kind}");
            assert_eq!(decompress(*kind, &packed[..9], 1 << 20), None, "{kind}");
        }
        assert_eq!(decompress(0x400, &all[0].1, 1 << 20), None);
    }
}
