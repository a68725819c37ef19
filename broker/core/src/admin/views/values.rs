//! The values of administrators' requests and of the answers, and their description for `/api/v1/openapi.json`.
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
    /// A request may leave out a field of this type.
    const IS_OPTIONAL: bool = false;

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
    i32: {"type": "integer", "format": "int32"};
    i64: {"type": "integer", "format": "int64"};
    u32: {"type": "integer", "minimum": 0};
    f64: {"type": "number"};
    Big: {"type": "string", "format": "int64", "pattern": "^[-+]?[0-9]+$"};
    Value: {};
}

impl<T: Shape> Shape for Vec<T> {
    fn shape(all: &mut Schemas) -> Value {
        json!({"type": "array", "items": T::shape(all)})
    }
}

impl<T: Shape> Shape for Option<T> {
    const IS_OPTIONAL: bool = true;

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

/// An attribute of a struct or of a field, as the macros below pass it on.
pub enum Attribute {
    /// A line of its comment.
    Doc(&'static str),
    /// Its source text, like `serde(default)`.
    Other(&'static str),
}

/// Whether the attributes have this option of serde.
fn has_option(attributes: &[Attribute], option: &str) -> bool {
    let has = |one: &Attribute| matches!(one, Attribute::Other(text) if text.contains(option));
    attributes.iter().any(has)
}

/// The schema with the comment as its description.
fn described(mut schema: Value, attributes: &[Attribute]) -> Value {
    let lines = attributes.iter().filter_map(|one| match one {
        Attribute::Doc(line) => Some(line.trim()),
        Attribute::Other(_) => None,
    });
    let text = lines.collect::<Vec<_>>().join(" ");
    if !text.is_empty() {
        schema["description"] = text.into();
    }
    schema
}

/// A field of a struct that [`answers`] or [`requests`] declares.
pub struct Field {
    pub name: &'static str,
    pub attributes: &'static [Attribute],
    pub is_optional: bool,
    pub shape: fn(&mut Schemas) -> Value,
}

impl Field {
    fn json_name(&self) -> String {
        let renamed = self.attributes.iter().find_map(|one| match one {
            Attribute::Other(text) => text.split_once("rename")?.1.split('"').nth(1),
            Attribute::Doc(_) => None,
        });
        renamed.map_or_else(|| camel(self.name), str::to_owned)
    }
}

fn fields_schema(all: &mut Schemas, fields: &[Field], is_required: fn(&Field) -> bool) -> Value {
    let properties: Schemas = fields
        .iter()
        .map(|one| (one.json_name(), described((one.shape)(all), one.attributes)))
        .collect();
    let required = fields.iter().filter(|field| is_required(field));
    let required: Vec<String> = required.map(Field::json_name).collect();
    json!({"type": "object", "properties": properties, "required": required})
}

/// A field of an answer, and the function that describes it.
pub type FieldShape = (&'static str, fn(&mut Schemas) -> Value);

/// The schema of an answer that [`answers`] cannot declare, because it is generic.
pub fn object(
    all: &mut Schemas,
    name: &str,
    base: Option<fn(&mut Schemas) -> Value>,
    fields: &[FieldShape],
) -> Value {
    let fields = fields.iter().map(|&(name, shape)| Field {
        name,
        attributes: &[],
        is_optional: false,
        shape,
    });
    answer_schema(all, (name, &[]), base, &fields.collect::<Vec<_>>())
}

/// The schema of a struct that [`answers`] declares.
pub fn answer_schema(
    all: &mut Schemas,
    (name, attributes): (&str, &[Attribute]),
    base: Option<fn(&mut Schemas) -> Value>,
    fields: &[Field],
) -> Value {
    let reference = json!({"$ref": format!("#/components/schemas/{name}")});
    if all.contains_key(name) {
        return reference;
    }
    // The type may contain itself.
    all.insert(name.to_owned(), Value::Null);
    let is_written = |field: &Field| !has_option(field.attributes, "skip");
    let own = fields_schema(all, fields, is_written);
    let schema = match base {
        Some(base) => json!({"allOf": [base(all), own]}),
        None => own,
    };
    all.insert(name.to_owned(), described(schema, attributes));
    reference
}

/// The schema of a struct that [`requests`] declares. It has no name: generators name it after its operation.
pub fn request_schema(all: &mut Schemas, attributes: &[Attribute], fields: &[Field]) -> Value {
    let is_needed = |field: &Field| !field.is_optional && !has_option(field.attributes, "default");
    let mut schema = fields_schema(all, fields, is_needed);
    if has_option(attributes, "deny_unknown_fields") {
        schema["additionalProperties"] = false.into();
    }
    described(schema, attributes)
}

#[macro_export]
macro_rules! attribute {
    (doc = $line:literal) => {
        $crate::admin::views::values::Attribute::Doc($line)
    };
    ($($other:tt)*) => {
        $crate::admin::views::values::Attribute::Other(stringify!($($other)*))
    };
}
pub use attribute;

#[macro_export]
macro_rules! field {
    ($(#[$($attribute:tt)*])* $name:ident: $type:ty) => {
        $crate::admin::views::values::Field {
            name: stringify!($name),
            attributes: &[$($crate::admin::views::values::attribute!($($attribute)*)),*],
            is_optional: <$type as $crate::admin::views::values::Shape>::IS_OPTIONAL,
            shape: <$type as $crate::admin::views::values::Shape>::shape,
        }
    };
}
pub use field;

/// Declares answers: JSON objects with names in camel case, which describe themselves. `struct One: Other` also has all
/// fields of `Other`, in `base`. Their comments become the descriptions in OpenAPI.
#[macro_export]
macro_rules! answers {
    ($(
        $(#[$($meta:tt)*])*
        pub struct $name:ident $(: $base:ty)? {
            $($(#[$($field_meta:tt)*])* $field:ident: $type:ty),* $(,)?
        }
    )*) => {$(
        $(#[$($meta)*])*
        #[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "camelCase")]
        pub struct $name {
            $(#[serde(flatten)] pub base: $base,)?
            $($(#[$($field_meta)*])* pub $field: $type,)*
        }

        impl $crate::admin::views::values::Shape for $name {
            fn shape(all: &mut $crate::admin::views::values::Schemas) -> serde_json::Value {
                #[allow(unused_mut, unused_assignments)]
                let mut base: Option<fn(&mut $crate::admin::views::values::Schemas) -> serde_json::Value> = None;
                $(base = Some(<$base as $crate::admin::views::values::Shape>::shape);)?
                $crate::admin::views::values::answer_schema(
                    all,
                    (stringify!($name), &[$($crate::admin::views::values::attribute!($($meta)*)),*]),
                    base,
                    &[$($crate::admin::views::values::field!($(#[$($field_meta)*])* $field: $type)),*],
                )
            }
        }
    )*};
}
pub use answers;

/// Declares the bodies of requests, as [`answers`] does answers. A field may be left out if it is an `Option` or has a default.
#[macro_export]
macro_rules! requests {
    ($(
        $(#[$($meta:tt)*])*
        $visibility:vis struct $name:ident {
            $($(#[$($field_meta:tt)*])* $field_visibility:vis $field:ident: $type:ty),* $(,)?
        }
    )*) => {$(
        #[derive(serde::Deserialize)]
        #[serde(rename_all = "camelCase")]
        $(#[$($meta)*])*
        $visibility struct $name {
            $($(#[$($field_meta)*])* $field_visibility $field: $type,)*
        }

        impl $crate::admin::views::values::Shape for $name {
            fn shape(all: &mut $crate::admin::views::values::Schemas) -> serde_json::Value {
                $crate::admin::views::values::request_schema(
                    all,
                    &[$($crate::admin::views::values::attribute!($($meta)*)),*],
                    &[$($crate::admin::views::values::field!($(#[$($field_meta)*])* $field: $type)),*],
                )
            }
        }
    )*};
}
pub use requests;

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

    requests! {
        #[serde(deny_unknown_fields)]
        struct Change {
            /// Not its default.
            #[serde(rename = "type")]
            message_type: String,
            read_queues: Option<i32>,
            #[serde(default)]
            order: bool,
        }
    }

    #[test]
    fn a_request_describes_what_serde_reads() {
        let least: Change = serde_json::from_str(r#"{"type": "FIFO"}"#).unwrap();
        let fields = (least.message_type.as_str(), least.read_queues, least.order);
        assert_eq!(fields, ("FIFO", None, false));
        let schema = Change::shape(&mut Schemas::new());
        assert_eq!(schema["required"], json!(["type"]));
        assert_eq!(schema["additionalProperties"], false);
        let properties = &schema["properties"];
        assert_eq!(properties["type"]["description"], "Not its default.");
        assert!(properties["readQueues"].is_object());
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
