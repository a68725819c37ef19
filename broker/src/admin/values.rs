//! The values of answers to administrators, and their description for `/api/v1/openapi.json`.
//!
//! An answer travels between replicas and to browsers as JSON. Browsers read numbers as floats, so a 64-bit number is a
//! string ([`Big`]). A missing value is [`Known::Unknown`] with the reason, and never 0.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

/// A 64-bit number, in JSON a string.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Big(pub i64);

impl Serialize for Big {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Big {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = Cow::<str>::deserialize(from)?;
        text.parse().map(Self).map_err(serde::de::Error::custom)
    }
}

impl From<u64> for Big {
    fn from(number: u64) -> Self {
        Self(i64::try_from(number).unwrap_or(i64::MAX))
    }
}

impl std::iter::Sum for Big {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        Self(all.fold(0, |sum, one| sum.saturating_add(one.0)))
    }
}

/// A value that may not have been learned.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Known<T> {
    /// `{"unknown": "why"}`
    Unknown {
        unknown: String,
    },
    Value(T),
}

/// A value, none, or not known.
pub type Maybe<T> = Known<Option<T>>;

impl<T> Known<T> {
    pub fn unknown(why: impl Into<String>) -> Self {
        Self::Unknown {
            unknown: why.into(),
        }
    }

    pub fn value(&self) -> Option<&T> {
        match self {
            Self::Unknown { .. } => None,
            Self::Value(value) => Some(value),
        }
    }

    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Known<U> {
        match self {
            Self::Unknown { unknown } => Known::Unknown { unknown },
            Self::Value(value) => Known::Value(change(value)),
        }
    }

    /// The value, or that it is not known because of `why`.
    pub fn or(value: Option<T>, why: &str) -> Self {
        value.map_or_else(|| Self::unknown(why), Self::Value)
    }
}

impl<T> From<T> for Known<T> {
    fn from(value: T) -> Self {
        Self::Value(value)
    }
}

/// A sentence with its code and values, so that a page can say it in another language.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Text {
    pub code: String,
    pub args: BTreeMap<String, String>,
    /// English.
    pub text: String,
}

impl Text {
    /// Each `{name}` of the sentence stands for the value of that name. Of `{name|message|messages}`, the first form stands there
    /// for the value 1, and the second for all others.
    pub fn new(code: &str, args: &[(&str, &dyn std::fmt::Display)], sentence: &str) -> Self {
        let args: BTreeMap<String, String> = args
            .iter()
            .map(|(name, value)| ((*name).to_owned(), value.to_string()))
            .collect();
        let mut text = String::with_capacity(sentence.len() + 32);
        let mut rest = sentence;
        while let Some((before, after)) = rest.split_once('{') {
            text.push_str(before);
            let (what, after) = after.split_once('}').unwrap_or((after, ""));
            let (name, forms) = what.split_once('|').unwrap_or((what, ""));
            let value = args.get(name).map_or("?", String::as_str);
            text.push_str(match forms.split_once('|') {
                None => value,
                Some((one, _)) if value == "1" => one,
                Some((_, many)) => many,
            });
            rest = after;
        }
        text.push_str(rest);
        Self {
            code: code.to_owned(),
            args,
            text,
        }
    }
}

/// The schemas of OpenAPI, by name.
pub type Schemas = serde_json::Map<String, Value>;

/// A type that can describe its JSON.
pub trait Shape {
    /// The schema. Adds those of the types in it to `all`.
    fn shape(all: &mut Schemas) -> Value;
}

macro_rules! simple_shapes {
    ($($type:ty: $schema:tt;)*) => {
        $(impl Shape for $type {
            fn shape(_: &mut Schemas) -> Value {
                json!($schema)
            }
        })*
    };
}

simple_shapes! {
    String: {"type": "string"};
    bool: {"type": "boolean"};
    i32: {"type": "integer"};
    u32: {"type": "integer"};
    f64: {"type": "number"};
    Big: {"type": "string", "format": "int64"};
    Value: {};
}

impl<T: Shape> Shape for Vec<T> {
    fn shape(all: &mut Schemas) -> Value {
        json!({"type": "array", "items": T::shape(all)})
    }
}

impl<T: Shape> Shape for Option<T> {
    fn shape(all: &mut Schemas) -> Value {
        json!({"anyOf": [T::shape(all), {"type": "null"}]})
    }
}

impl<T: Shape> Shape for BTreeMap<String, T> {
    fn shape(all: &mut Schemas) -> Value {
        json!({"type": "object", "additionalProperties": T::shape(all)})
    }
}

impl<T: Shape> Shape for Known<T> {
    fn shape(all: &mut Schemas) -> Value {
        let unknown = json!({
            "type": "object",
            "description": "The value could not be learned, and why.",
            "properties": {"unknown": {"type": "string"}},
            "required": ["unknown"]
        });
        all.entry("Unknown").or_insert(unknown);
        json!({"anyOf": [T::shape(all), {"$ref": "#/components/schemas/Unknown"}]})
    }
}

impl Shape for Text {
    fn shape(all: &mut Schemas) -> Value {
        let text = json!({
            "type": "object",
            "description": "A sentence, and what is needed to say it in another language.",
            "properties": {
                "code": {"type": "string"},
                "args": {"type": "object", "additionalProperties": {"type": "string"}},
                "text": {"type": "string"}
            },
            "required": ["code", "args", "text"]
        });
        all.entry("Text").or_insert(text);
        json!({"$ref": "#/components/schemas/Text"})
    }
}

/// A field's name in JSON.
fn camel(name: &str) -> String {
    let mut parts = name.split('_');
    let mut all = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (first, rest) = part.split_at(part.len().min(1));
        all.push_str(&first.to_uppercase());
        all.push_str(rest);
    }
    all
}

/// A field of an answer, and the function that describes it.
pub type FieldShape = (&'static str, fn(&mut Schemas) -> Value);

/// The schema of a struct that [`answers`] declares.
pub fn object(
    all: &mut Schemas,
    name: &str,
    base: Option<fn(&mut Schemas) -> Value>,
    fields: &[FieldShape],
) -> Value {
    let reference = json!({"$ref": format!("#/components/schemas/{name}")});
    if all.contains_key(name) {
        return reference;
    }
    // The type may contain itself.
    all.insert(name.to_owned(), Value::Null);
    let properties: Schemas = fields
        .iter()
        .map(|(field, shape)| (camel(field), shape(all)))
        .collect();
    let required: Vec<String> = fields.iter().map(|(field, _)| camel(field)).collect();
    let own = json!({"type": "object", "properties": properties, "required": required});
    let schema = match base {
        Some(base) => json!({"allOf": [base(all), own]}),
        None => own,
    };
    all.insert(name.to_owned(), schema);
    reference
}

/// Declares answers: JSON objects with names in camel case, which describe themselves. `struct One: Other` also has all
/// fields of `Other`, in `base`.
macro_rules! answers {
    ($(
        $(#[$meta:meta])*
        pub struct $name:ident $(: $base:ty)? {
            $($(#[$field_meta:meta])* $field:ident: $type:ty),* $(,)?
        }
    )*) => {$(
        $(#[$meta])*
        #[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "camelCase")]
        pub struct $name {
            $(#[serde(flatten)] pub base: $base,)?
            $($(#[$field_meta])* pub $field: $type,)*
        }

        impl $crate::admin::values::Shape for $name {
            fn shape(all: &mut $crate::admin::values::Schemas) -> serde_json::Value {
                #[allow(unused_mut, unused_assignments)]
                let mut base: Option<fn(&mut $crate::admin::values::Schemas) -> serde_json::Value> = None;
                $(base = Some(<$base as $crate::admin::values::Shape>::shape);)?
                let fields: &[$crate::admin::values::FieldShape] =
                    &[$((stringify!($field), <$type as $crate::admin::values::Shape>::shape)),*];
                $crate::admin::values::object(all, stringify!($name), base, fields)
            }
        }
    )*};
}
pub(crate) use answers;

#[cfg(test)]
mod tests {
    use super::*;

    answers! {
        pub struct Row {
            in_flight: Known<Big>,
        }

        pub struct Whole: Row {
            emptied_at: Maybe<Big>,
        }
    }

    #[test]
    fn three_states_are_told_apart() {
        let whole = |in_flight, emptied_at| Whole {
            base: Row { in_flight },
            emptied_at,
        };
        for (value, text) in [
            (
                whole(Big(i64::MAX).into(), Some(Big(0)).into()),
                r#"{"inFlight":"9223372036854775807","emptiedAt":"0"}"#,
            ),
            (
                whole(Known::unknown("gone"), None.into()),
                r#"{"inFlight":{"unknown":"gone"},"emptiedAt":null}"#,
            ),
        ] {
            assert_eq!(serde_json::to_string(&value).unwrap(), text);
            let again: Whole = serde_json::from_str(text).unwrap();
            assert_eq!(again.emptied_at, value.emptied_at);
            assert_eq!(again.base.in_flight, value.base.in_flight);
        }
    }

    #[test]
    fn an_answer_describes_itself() {
        let mut all = Schemas::new();
        let whole = Whole::shape(&mut all);
        assert_eq!(whole["$ref"], "#/components/schemas/Whole");
        assert_eq!(all["Row"]["required"][0], "inFlight");
        assert!(all["Whole"]["allOf"][1]["properties"]["emptiedAt"].is_object());
        assert!(all.contains_key("Unknown"));
    }

    #[test]
    fn a_sentence_holds_its_values() {
        let text = Text::new(
            "gone",
            &[("set", &"a{b}"), ("ms", &5)],
            "{set}: {ms} ms, {x}.",
        );
        assert_eq!(text.text, "a{b}: 5 ms, ?.");
        assert_eq!(text.args["ms"], "5");
        let lost = |n: i32| {
            Text::new(
                "lost",
                &[("n", &n)],
                "{n} {n|message is|messages are} lost.",
            )
            .text
        };
        assert_eq!(
            [lost(1), lost(2)],
            ["1 message is lost.", "2 messages are lost."]
        );
    }
}
