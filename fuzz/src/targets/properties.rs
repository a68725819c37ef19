//! The properties of a message, as clients send them and as they are stored.

use std::sync::LazyLock;

use raftmq_broker::Config;
use raftmq_broker_core::message::properties::{SendOptions, Stamps, build, rebuild};
use raftmq_remoting::message::properties::{self, KEYS, TAGS, UNIQ_KEY};

static STAMPS: LazyLock<Stamps> = LazyLock::new(|| Stamps::new(&Config::default()));

pub fn decode(bytes: &[u8]) -> bool {
    let names = [KEYS, TAGS, UNIQ_KEY];
    assert_eq!(
        properties::get_all(bytes, names).map(|value| std::str::from_utf8(value?).ok()),
        names.map(|name| properties::get(bytes, name))
    );
    let set = properties::set(bytes, KEYS, "k");
    assert_eq!(properties::get(&set, KEYS), Some("k"));
    assert_eq!(properties::get(&properties::remove(&set, KEYS), KEYS), None);
    properties::keys(bytes).for_each(drop);

    let wishes = SendOptions::read(bytes);
    wishes
        .timer
        .and_then(|timer| timer.deliver_at_ms(i64::MAX / 2));
    let stored = build(&STAMPS, bytes, &[], &[(UNIQ_KEY, "u")]);
    assert_eq!(properties::get(&stored, UNIQ_KEY), Some("u"));
    assert_eq!(rebuild(&stored, &[], &[]), stored);
    properties::iter(bytes).next().is_some()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let values = ["1", "-1", "false", "TRUE", "9223372036854775807"];
    let all = values.map(|value| properties::RESERVED.iter().map(move |name| (*name, value)));
    let all = all.map(|pairs| properties::encode(pairs).to_vec());
    all.into_iter()
        .chain([b"a\x01b\x02c\x01d".to_vec()])
        .collect()
}
