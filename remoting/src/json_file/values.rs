//! Converts JSON values to the wanted type as fastjson does.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{Deserializer, IntoDeserializer, Visitor};
use serde_json::{Error, Map, Value};

/// Whether a written key means this field. Case, `_`, `-` and the `is` of a Java getter make no difference.
pub fn is_key(written: &str, field: &str) -> bool {
    let plain = |key: &str| key.replace(['_', '-'], "").to_ascii_lowercase();
    let (written, field) = (plain(written), plain(field));
    written == field || written.strip_prefix("is") == Some(&field)
}

/// The boolean that a text stands for.
pub fn truth(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "1" | "y" | "t" => Some(true),
        "false" | "0" | "n" | "f" | "" | "null" => Some(false),
        _ => None,
    }
}

pub struct Lenient(pub Value);

impl Lenient {
    /// The text of a string, a number or a boolean.
    fn text(&self) -> Option<String> {
        match &self.0 {
            Value::String(text) => Some(text.clone()),
            Value::Number(_) | Value::Bool(_) => Some(self.0.to_string()),
            _ => None,
        }
    }

    fn integer(&self) -> Option<i64> {
        let text = self.text()?;
        let text = text.trim();
        text.strip_suffix(".0").unwrap_or(text).parse().ok()
    }
}

/// Gives the members the names of the fields that they mean. An exact name wins over another spelling.
fn rename(members: Map<String, Value>, fields: &[&str]) -> Map<String, Value> {
    let mut renamed = Map::new();
    for (key, value) in members {
        if fields.contains(&key.as_str()) {
            renamed.insert(key, value);
        } else {
            let field = fields.iter().find(|field| is_key(&key, field));
            let key = field.map_or(key, |field| (*field).to_owned());
            renamed.entry(key).or_insert(value);
        }
    }
    renamed
}

impl IntoDeserializer<'_, Error> for Lenient {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! integers {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            match self.integer() {
                Some(number) => visitor.visit_i64(number),
                None => self.deserialize_any(visitor),
            }
        }
    )*};
}

impl<'de> Deserializer<'de> for Lenient {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Array(all) => {
                SeqDeserializer::new(all.into_iter().map(Self)).deserialize_any(visitor)
            }
            Value::Object(all) => {
                let all = all.into_iter();
                let all = all.map(|(key, value)| (Self(key.into()), Self(value)));
                MapDeserializer::new(all).deserialize_any(visitor)
            }
            other => other.deserialize_any(visitor),
        }
    }

    integers!(deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64);
    integers!(deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64);

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.text().as_deref().and_then(truth) {
            Some(truth) => visitor.visit_bool(truth),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.text() {
            Some(text) => visitor.visit_string(text),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let value = match self.0 {
            Value::Object(members) => rename(members, fields).into(),
            other => other,
        };
        Self(value).deserialize_any(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.0.deserialize_enum(name, variants, visitor)
    }

    serde::forward_to_deserialize_any! {
        i128 u128 f32 f64 char str bytes byte_buf unit unit_struct seq tuple tuple_struct map identifier ignored_any
    }
}
