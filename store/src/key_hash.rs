//! The hash of a message's key in the key index: FNV-1a over `topic#key`, then a finalizer that spreads it over all 64
//! bits. The search in a file needs uniform hashes. This function is part of the stored format.

/// The unique ids of one producer differ in their last bytes only, which hold a time and a counter.
const VARYING_BYTES: usize = 8;

/// Hash of a key within a topic.
pub fn key_hash(topic: &str, key: &str) -> u64 {
    spread(fnv(topic_hash(topic), key.as_bytes()))
}

/// The hashes of a message: of its unique id and of each blank-separated key.
pub fn hashes<'a>(
    topic: &str,
    unique: Option<&'a [u8]>,
    keys: Option<&'a [u8]>,
) -> impl Iterator<Item = u64> + 'a {
    let topic = topic_hash(topic);
    let tokens = keys.into_iter().flat_map(|keys| keys.split(|b| *b == b' '));
    let all = unique.into_iter().chain(tokens);
    all.filter(|key| !key.is_empty())
        .map(move |key| spread(fnv(topic, key)))
}

/// Hashes the unique ids of consecutive messages of one topic. It hashes their common beginning only once.
pub(crate) struct UniqueIdHasher<'a> {
    after_topic: u64,
    prefix: &'a [u8],
    after_prefix: u64,
}

impl<'a> UniqueIdHasher<'a> {
    pub fn new(topic: &str) -> Self {
        let after_topic = topic_hash(topic);
        Self {
            after_topic,
            prefix: &[],
            after_prefix: after_topic,
        }
    }

    /// The same result as [`key_hash`].
    pub fn hash(&mut self, id: &'a [u8]) -> u64 {
        let (prefix, rest) = id.split_at(id.len().saturating_sub(VARYING_BYTES));
        if prefix != self.prefix {
            (self.prefix, self.after_prefix) = (prefix, fnv(self.after_topic, prefix));
        }
        spread(fnv(self.after_prefix, rest))
    }
}

fn topic_hash(topic: &str) -> u64 {
    fnv(fnv(0xCBF2_9CE4_8422_2325, topic.as_bytes()), b"#")
}

fn fnv(hash: u64, bytes: &[u8]) -> u64 {
    bytes.iter().fold(hash, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01B3)
    })
}

fn spread(mut hash: u64) -> u64 {
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xFF51_AFD7_ED55_8CCD);
    hash = (hash ^ (hash >> 33)).wrapping_mul(0xC4CE_B9FE_1A85_EC53);
    hash ^ (hash >> 33)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_never_changes() {
        assert_eq!(key_hash("topic", "key"), 0x98CF_EFC9_EF74_D7A3);
        assert_ne!(key_hash("a", "b#c"), key_hash("a#b", "d"));
    }

    #[test]
    fn an_id_has_the_same_hash_whichever_id_came_before_it() {
        let ids = [
            "7F000001000118B4AAC25D4A1F2C0001",
            "7F000001000118B4AAC25D4A1F2C0002",
            "7F000001000218B4AAC25D4A1F2C0002",
            "7F000001000118B4AAC25D4A1F2C00",
            "123456789",
            "12345678",
            "1",
        ];
        let mut hasher = UniqueIdHasher::new("T");
        for pair in ids.iter().flat_map(|a| ids.map(|b| [*a, b])) {
            for id in pair {
                assert_eq!(hasher.hash(id.as_bytes()), key_hash("T", id), "{pair:?}");
            }
        }
    }
}
