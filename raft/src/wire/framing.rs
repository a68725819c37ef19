//! Protobuf messages on a connection for entries ([`super::entries`]): each is `length u32 (big-endian) | protobuf`.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use raftmq_proto::raft as pb;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, WriteHalf};
use tonic::Status;

use crate::environment::peer_stream::PeerStream;

/// Bytes of the length before each message.
const LENGTH: usize = 4;
/// Longest [`pb::Opening`], and longest message of a follower, bytes.
pub const SHORT_MESSAGE: usize = 16 << 10;
/// The buffer for short messages and for the start of long ones, bytes.
const BUFFER: usize = SHORT_MESSAGE;
/// Entries from this length on are written without a copy.
const LONG: usize = 4 << 10;
/// Field number of `AppendRequest.entries`.
const ENTRIES: u32 = 4;

/// Reads messages. The log keeps entries in memory for a while, and each entry keeps the buffer that it is part of. So
/// a long message is read into a buffer of its own size, and a short one is copied.
pub struct Reader<R> {
    from: R,
    bytes: BytesMut,
    /// Longest message, bytes.
    pub most: usize,
}

impl<R: AsyncRead + Unpin> Reader<R> {
    /// Messages of more than `most` bytes are refused.
    pub fn new(from: R, most: usize) -> Self {
        Self {
            from,
            bytes: BytesMut::new(),
            most,
        }
    }

    /// The next message; `None` at the end of the connection. The call may be cancelled and repeated.
    pub async fn next<M: Message + Default>(&mut self) -> Result<Option<M>, Status> {
        let broken = |why: &dyn std::fmt::Display| Status::unavailable(why.to_string());
        loop {
            let length = self.bytes.first_chunk::<LENGTH>();
            let length = length.map_or(0, |bytes| u32::from_be_bytes(*bytes) as usize);
            if length > self.most {
                return Err(Status::out_of_range(format!("a message of {length} bytes")));
            }
            let whole = LENGTH + length;
            if self.bytes.len() >= whole {
                let message = match whole > BUFFER && self.bytes.len() == whole {
                    true => std::mem::take(&mut self.bytes).freeze(),
                    false => {
                        let message = Bytes::copy_from_slice(&self.bytes[..whole]);
                        self.bytes.advance(whole);
                        message
                    }
                };
                let message = message.slice(LENGTH..);
                return M::decode(message).map(Some).map_err(|e| broken(&e));
            }
            let room = whole.max(BUFFER);
            if !self.bytes.try_reclaim(room - self.bytes.len()) {
                // A new buffer: to enlarge the old one would double its size.
                let mut fresh = BytesMut::with_capacity(room);
                fresh.extend_from_slice(&self.bytes);
                self.bytes = fresh;
            }
            let read = self.from.read_buf(&mut self.bytes).await;
            if read.map_err(|e| broken(&e))? == 0 {
                return match self.bytes.is_empty() {
                    true => Ok(None),
                    false => Err(broken(&"the connection ended within a message")),
                };
            }
        }
    }
}

/// A message with its length.
pub fn framed(message: &impl Message) -> Bytes {
    let size = message.encoded_len();
    let mut bytes = BytesMut::with_capacity(LENGTH + size);
    bytes.put_u32(size as u32);
    bytes.put(message.encode_to_vec().as_slice());
    bytes.freeze()
}

/// A message in several pieces. No piece is empty.
#[derive(Default)]
pub struct Pieces(VecDeque<Bytes>);

impl Pieces {
    /// A request with its length. Long entries are not copied.
    pub fn of(mut request: pb::AppendRequest) -> Self {
        let entries = std::mem::take(&mut request.entries);
        let field =
            |entry: &Bytes| key_len(ENTRIES) + encoded_len_varint(entry.len() as u64) + entry.len();
        let size = request.encoded_len() + entries.iter().map(field).sum::<usize>();
        let mut pieces = Self::default();
        let mut short = BytesMut::with_capacity(LENGTH + size.min(LONG));
        short.put_u32(size as u32);
        short.put(request.encode_to_vec().as_slice());
        for entry in entries {
            encode_key(ENTRIES, WireType::LengthDelimited, &mut short);
            encode_varint(entry.len() as u64, &mut short);
            match entry.len() < LONG {
                true => short.put(entry),
                false => pieces.0.extend([short.split().freeze(), entry]),
            }
        }
        pieces.0.push_back(short.freeze());
        pieces.0.retain(|piece| !piece.is_empty());
        pieces
    }
}

impl Buf for Pieces {
    fn remaining(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }

    fn chunk(&self) -> &[u8] {
        self.0.front().map_or(&[], |piece| piece)
    }

    fn chunks_vectored<'a>(&'a self, into: &mut [IoSlice<'a>]) -> usize {
        let filled = into.iter_mut().zip(&self.0);
        filled
            .map(|(slice, piece)| *slice = IoSlice::new(piece))
            .count()
    }

    fn advance(&mut self, mut count: usize) {
        while let Some(piece) = self.0.front_mut().filter(|_| count > 0) {
            let now = count.min(piece.len());
            piece.advance(now);
            count -= now;
            if piece.is_empty() {
                self.0.pop_front();
            }
        }
    }
}

/// Sends a message.
///
/// # Errors
/// The connection has ended.
pub async fn send(to: &mut WriteHalf<PeerStream>, mut message: impl Buf) -> std::io::Result<()> {
    to.write_all_buf(&mut message).await?;
    // TLS buffers what the socket does not take at once.
    to.flush().await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::dial::MAX_MESSAGE;

    fn request(entries: &[usize]) -> pb::AppendRequest {
        pb::AppendRequest {
            vote: Some(pb::Vote {
                term: 7,
                node_id: 2,
                committed: true,
            }),
            previous: Some(pb::LogId { term: 7, index: 9 }),
            entries: entries.iter().map(|n| vec![*n as u8; *n].into()).collect(),
            ..Default::default()
        }
    }

    fn bytes(mut pieces: Pieces) -> Vec<u8> {
        let mut bytes = Vec::new();
        while pieces.has_remaining() {
            let mut slices = [IoSlice::new(&[]); 3];
            let filled = pieces.chunks_vectored(&mut slices);
            let all: Vec<u8> = slices[..filled].iter().flat_map(|s| s.to_vec()).collect();
            // As a socket does: it takes a part, which ends within a piece.
            let some = all.len().min(5_001);
            bytes.extend_from_slice(&all[..some]);
            pieces.advance(some);
        }
        bytes
    }

    #[tokio::test]
    async fn what_is_written_in_pieces_is_read_as_it_was() {
        let requests = [
            request(&[]),
            request(&[1]),
            request(&[100, LONG - 1, LONG, 3 * LONG, 2]),
            request(&[2 * LONG]),
        ];
        let mut wire = Vec::new();
        for request in &requests {
            let pieces = bytes(Pieces::of(request.clone()));
            assert_eq!(pieces, framed(request));
            wire.extend(pieces);
        }
        let mut reader = Reader::new(wire.as_slice(), MAX_MESSAGE);
        for request in requests {
            let read = reader.next::<pb::AppendRequest>().await;
            assert_eq!(read.unwrap(), Some(request));
        }
        assert_eq!(reader.next::<pb::AppendRequest>().await.unwrap(), None);
        let cut = &wire[..wire.len() - 1];
        let mut reader = Reader::new(cut, MAX_MESSAGE);
        for _ in 0..3 {
            reader.next::<pb::AppendRequest>().await.unwrap();
        }
        assert!(reader.next::<pb::AppendRequest>().await.is_err());
    }

    /// Gives a few bytes at a time, as TLS does.
    struct Slow<'a>(&'a [u8]);

    impl AsyncRead for Slow<'_> {
        fn poll_read(
            mut self: std::pin::Pin<&mut Self>,
            _: &mut std::task::Context<'_>,
            into: &mut tokio::io::ReadBuf<'_>,
        ) -> std::task::Poll<std::io::Result<()>> {
            let some = self.0.len().min(into.remaining()).min(16 << 10);
            let (now, later) = self.0.split_at(some);
            into.put_slice(now);
            self.0 = later;
            std::task::Poll::Ready(Ok(()))
        }
    }

    #[tokio::test]
    async fn an_entry_keeps_no_more_than_its_own_message_in_memory() {
        let lengths = [100, 1 << 20, 30_000, 600_000, 3_000, BUFFER, 10_000, 10_000];
        let wire = lengths.map(|length| framed(&request(&[length]))).concat();
        let mut reader = Reader::new(Slow(&wire), MAX_MESSAGE);
        for length in lengths {
            let read = reader.next::<pb::AppendRequest>().await.unwrap();
            let entry = read.unwrap().entries.remove(0);
            let own = entry.try_into_mut().expect("the reader shares nothing");
            assert_eq!(own.len(), length);
            assert!(own.capacity() < length + 100, "{}", own.capacity());
        }
    }

    #[tokio::test]
    async fn a_length_beyond_all_messages_is_refused_before_there_is_room_for_it() {
        let mut reader = Reader::new([0xff; 64].as_slice(), MAX_MESSAGE);
        assert!(reader.next::<pb::AppendRequest>().await.is_err());
        assert!(reader.bytes.capacity() < 1 << 20);
    }
}
