//! JSON that people write, read as RocketMQ's parser (fastjson) reads it.
//!
//! Bodies of requests come from programs, and [`crate::json`] reads them more strictly and faster.

mod syntax;
mod values;

use std::fmt;

use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer, MapAccess, Visitor};
use serde_json::Value;

use crate::json::{self, JsonError};
use crate::settings_text::decode;
use values::Lenient;
pub use values::{is_key, truth};

/// Reads the bytes of a file, in whatever encoding it was saved.
///
/// # Errors
/// RocketMQ could not read it either.
pub fn from_slice<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, JsonError> {
    from_value(parse(bytes)?)
}

/// Converts a value. A number or a boolean may stand in quotes, and keys match as [`is_key`] says.
///
/// # Errors
/// It has another shape.
pub fn from_value<T: DeserializeOwned>(value: Value) -> Result<T, JsonError> {
    Ok(T::deserialize(Lenient(value))?)
}

/// The members of the object in a file, in their order. A key that is written twice occurs twice.
///
/// # Errors
/// As [`from_slice`].
pub fn members(bytes: &[u8]) -> Result<Vec<(String, Value)>, JsonError> {
    parse(bytes).map(|Members(all)| all)
}

fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, JsonError> {
    json::from_slice(syntax::standardize(&decode(bytes).text).as_bytes())
}

struct Members(Vec<(String, Value)>);

impl<'de> Deserialize<'de> for Members {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::json;

    use super::*;
    use crate::body::TopicConfig;

    /// The expected values are those that fastjson 1.2.83 reads.
    #[test]
    fn the_syntax_of_fastjson_is_read() {
        for (text, expected) in [
            ("{\n // 8081 is taken\n \"a\": 1,\n}//", json!({"a": 1})),
            ("{/* \"b\": 2, */ a: 1}", json!({"a": 1})),
            (r#"{'a':'b\'"c'}"#, json!({"a": "b'\"c"})),
            (r#"{,,"a":[,1,,2,],,}"#, json!({"a": [1, 2]})),
            ("[+1, 08081, 2L, -0.5, 1e3]", json!([1, 8081, 2, -0.5, 1e3])),
            ("[NULL, undefined, true]", json!([null, null, true])),
            (
                "['\\x41\\/\n\t\\v\\1\\u00e9']",
                json!(["A/\n\t\u{b}\u{1}é"]),
            ),
            (r#"["//a,]", "/*b*/\\"]"#, json!(["//a,]", "/*b*/\\"])),
            (r#"{0:1,{"q":1}:2}"#, json!({"0": 1, r#"{"q":1}"#: 2})),
            ("\u{feff}{\r\n\"a\":\u{a0}1}", json!({"a": 1})),
        ] {
            let read: Value = from_slice(text.as_bytes()).expect(text);
            assert_eq!(read, expected, "{text}");
        }
    }

    #[test]
    fn what_fastjson_refuses_is_refused_with_its_line() {
        for bad in [
            "a: b}",
            "a: 1 b: 2}",
            "a: 1} x",
            "a: 'b}",
            "a: '\\q'}",
            "a: 1",
            "a:,}",
            "a: 1 /* }",
        ] {
            let text = format!("{{ /* one\ntwo */\n{bad}");
            let error = from_slice::<Value>(text.as_bytes()).expect_err(bad);
            assert!(error.to_string().contains("line 3"), "{bad}: {error}");
        }
    }

    #[test]
    fn keys_and_values_are_converted_to_the_wanted_shape() {
        let text = r#"{TopicName: 12, read_queue_nums: "4", writeQueueNums: 2.0, "write-queue-nums": 9, isOrder: "True",
            perm: null, attributes: {"+duplicate.window": 60}}"#;
        let topic: TopicConfig = from_slice(text.as_bytes()).unwrap();
        assert_eq!(topic.topic_name, "12");
        assert_eq!((topic.read_queue_nums, topic.write_queue_nums), (4, 2));
        assert!(topic.order);
        assert_eq!(topic.attributes["+duplicate.window"], "60");
        let offsets: BTreeMap<i32, i64> = from_slice(b"{0:9007199254740993}").unwrap();
        assert_eq!(offsets[&0], 9_007_199_254_740_993);
        for bad in ["{perm: 'six'}", "{perm: 1.5}", "{order: 'yes'}"] {
            assert!(from_slice::<TopicConfig>(bad.as_bytes()).is_err(), "{bad}");
        }
    }
}
