//! A request that has found its route: its viewer, the names in its path, its parameters and its body.

use std::collections::BTreeMap;
use std::sync::Arc;

use hyper::body::Bytes;
use hyper::header::HeaderMap;
use percent_encoding::percent_decode_str;
use raftmq_broker_core::admin::views::values::{Big, Schemas, Shape, answers, object};
use raftmq_remoting::clock::machine_ms;
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::Console;
use super::reply::{self, Problem};
use super::sessions::Viewer;

/// Rows in one answer.
const MAX_ROWS: usize = 500;
/// Rows without the parameter `limit`.
const USUAL_ROWS: usize = 50;
/// Parameters of a request.
const MAX_PARAMETERS: usize = 64;
/// The parameters that are true or false, in any route.
const FLAGS: &[&str] = &[
    "changed", "desc", "force", "newest", "offsets", "preview", "stack",
];

/// See the module's text.
pub struct Asked {
    pub console: Arc<Console>,
    pub viewer: Viewer,
    /// The values of `{…}` in the path.
    pub names: Vec<String>,
    pub query: Query,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Asked {
    /// The first name in the path.
    pub fn name(&self) -> &str {
        self.names.first().map_or("", String::as_str)
    }

    /// The body as JSON.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        let body = match self.body.is_empty() {
            true => b"{}",
            false => &self.body[..],
        };
        serde_json::from_slice(body).map_err(|e| Problem::bad(format!("the body: {e}")))
    }

    /// Refuses a change whose body holds a parameter, like `{"preview": true}`. A route that reads no body would ignore it.
    pub fn check_misplaced_parameters(
        &self,
        route_takes: impl Fn(&Query) -> bool,
    ) -> Result<(), Problem> {
        let fields: Option<BTreeMap<String, IgnoredAny>> = self.json()?;
        let is_misplaced = |name: &String| {
            let alone = Query(vec![(name.clone(), String::new())]);
            route_takes(&alone) && self.query.names().all(|known| known != name)
        };
        match fields.unwrap_or_default().into_keys().find(is_misplaced) {
            Some(name) => Err(Problem::bad(format!(
                "{name} belongs in the URL (?{name}=…), not in the body"
            ))),
            None => Ok(()),
        }
    }

    /// Nothing is to be changed yet.
    pub fn is_preview(&self) -> bool {
        self.query.flag("preview")
    }
}

/// The decoded text of a part of a path or of a parameter.
pub fn decoded(text: &str) -> Result<String, Problem> {
    let text = percent_decode_str(text).decode_utf8();
    let text = text.map_err(|_| Problem::bad("the URL is not valid UTF-8"))?;
    Ok(text.into_owned())
}

/// The parameters behind `?`.
#[derive(Debug, Default)]
pub struct Query(Vec<(String, String)>);

impl Query {
    pub fn parse(text: &str) -> Result<Self, Problem> {
        let pairs = text.split('&').filter(|pair| !pair.is_empty());
        if pairs.clone().count() > MAX_PARAMETERS {
            return Err(Problem::bad(format!(
                "more than {MAX_PARAMETERS} parameters"
            )));
        }
        let pairs = pairs.map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let (name, value) = (decoded(name)?, decoded(&value.replace('+', " "))?);
            let value = match value.as_str() {
                _ if !FLAGS.contains(&name.as_str()) => value,
                "true" | "1" | "" => "true".to_owned(),
                "false" | "0" => "false".to_owned(),
                _ => {
                    let message = format!("{name} is true, false, 1 or 0, not {value:?}");
                    return Err(Problem::bad(message));
                }
            };
            Ok((name, value))
        });
        pairs.collect::<Result<_, _>>().map(Self)
    }

    /// Refuses parameters from which a change would have to guess: one with two values, and an empty one. Without `set` or
    /// `resource` a request deletes everywhere, and an unset variable of a script must not mean that.
    pub fn check_unambiguous(&self) -> Result<(), Problem> {
        for (name, value) in &self.0 {
            if value.trim().is_empty() {
                let message = format!("{name} is empty: give it a value, or leave it out");
                return Err(Problem::bad(message));
            }
            if self.get(name) != Some(value.trim()) {
                return Err(Problem::bad(format!("{name} has two different values")));
            }
        }
        Ok(())
    }

    /// The names of all parameters.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(name, _)| &name[..])
    }

    /// A parameter that is there and not empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        let found = self.0.iter().find(|(known, _)| known == name);
        found
            .map(|(_, value)| value.trim())
            .filter(|value| !value.is_empty())
    }

    /// Replaces a parameter.
    pub fn set(&mut self, name: &str, value: &str) {
        self.0.retain(|(known, _)| known != name);
        self.0.push((name.to_owned(), value.to_owned()));
    }

    /// The text that the rows of a list must have in their names.
    pub fn part_of_name(&self) -> PartOfName {
        PartOfName(self.get("q").unwrap_or_default().to_lowercase())
    }

    /// `name=true`, `name=1`, or the name alone. [`Self::parse`] checks the values of the names in [`FLAGS`].
    pub fn flag(&self, name: &str) -> bool {
        let found = self.0.iter().find(|(known, _)| known == name);
        found.is_some_and(|(_, value)| matches!(value.as_str(), "true" | "1" | ""))
    }

    pub fn number<T: std::str::FromStr>(&self, name: &str) -> Result<Option<T>, Problem> {
        let read = self.get(name).map(|text| {
            let bad = |_| {
                Problem::bad(format!(
                    "{name}={text} is not a number in the allowed range"
                ))
            };
            text.parse().map_err(bad)
        });
        read.transpose()
    }

    /// Which rows of a list are wanted.
    pub fn part(&self) -> Result<(usize, usize), Problem> {
        let offset = self.number("offset")?.unwrap_or(0);
        let limit = self.number("limit")?.unwrap_or(USUAL_ROWS);
        Ok((offset, limit.min(MAX_ROWS)))
    }
}

/// The parameter `q`, in small letters.
pub struct PartOfName(String);

impl PartOfName {
    /// Whether the name has it, whatever its case.
    pub fn is_in(&self, name: &str) -> bool {
        self.0.is_empty() || name.to_lowercase().contains(&self.0)
    }
}

answers! {
    /// A set that has not told its part.
    pub struct MissingSet {
        set: String,
        why: String,
    }
}

/// A part of a list.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct List<T> {
    pub items: Vec<T>,
    /// Rows that match.
    pub total: usize,
    pub as_of: Big,
    pub missing: Vec<MissingSet>,
}

impl<T> List<T> {
    /// The same list with other rows. `row` gets the place of each row, too.
    pub fn map<U>(self, row: impl Fn(usize, T) -> U) -> List<U> {
        let items = self.items.into_iter().enumerate();
        List {
            items: items.map(|(nth, one)| row(nth, one)).collect(),
            total: self.total,
            as_of: self.as_of,
            missing: self.missing,
        }
    }

    /// All rows.
    pub fn all(items: Vec<T>, missing: Vec<MissingSet>) -> Self {
        Self {
            total: items.len(),
            items,
            as_of: Big(machine_ms()),
            missing,
        }
    }

    /// The wanted part of these rows.
    pub fn part(
        mut items: Vec<T>,
        query: &Query,
        missing: Vec<MissingSet>,
    ) -> Result<Self, Problem> {
        let (offset, limit) = query.part()?;
        let total = items.len();
        let items = items.drain(offset.min(total)..).take(limit).collect();
        Ok(Self {
            total,
            ..Self::all(items, missing)
        })
    }
}

impl<T: Shape> Shape for List<T> {
    fn shape(all: &mut Schemas) -> serde_json::Value {
        let of = T::shape(all);
        let of = of["$ref"].as_str().and_then(|path| path.rsplit('/').next());
        let name = format!("ListOf{}", of.unwrap_or("Any"));
        object(
            all,
            &name,
            None,
            &[
                ("items", Vec::<T>::shape),
                ("total", u32::shape),
                ("as_of", Big::shape),
                ("missing", Vec::<MissingSet>::shape),
            ],
        )
    }
}

/// The answer of a route.
pub enum Reply {
    Json(Bytes),
    /// With another status, or other headers than usual.
    Whole(hyper::Response<reply::Answer>),
}

impl Reply {
    pub fn json<T: Serialize>(value: &T) -> Result<Self, Problem> {
        reply::json(value).map(Self::Json)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_decoded() {
        let query = Query::parse("q=%25RETRY%25g+1&desc&limit=9999&x=&n=-1").unwrap();
        assert_eq!(query.get("q"), Some("%RETRY%g 1"));
        assert!(query.part_of_name().is_in("%retry%G 12"));
        assert!(query.flag("desc") && !query.flag("q") && !query.flag("none"));
        assert_eq!(query.get("x"), None);
        assert_eq!(query.part().unwrap(), (0, MAX_ROWS));
        assert!(query.number::<u32>("n").is_err());
        assert!(Query::parse("q=%ff").is_err());
    }

    #[test]
    fn a_list_tells_how_many_rows_there_are() {
        let query = Query::parse("offset=3&limit=2").unwrap();
        let list = List::part((0..10).collect(), &query, Vec::new()).unwrap();
        assert_eq!((&list.items[..], list.total), (&[3, 4][..], 10));
        let list = List::part(vec![1], &query, Vec::new()).unwrap();
        assert_eq!((list.items.len(), list.total), (0, 1));
    }
}
