//! Escapes and cuts every value of a log line. Clients choose many of these values, such as the name at a login. So no
//! caller of `tracing` has to take care that a name forges no line and does not fill the disk.

use std::borrow::Cow;
use std::fmt;

use raftmq_remoting::printable;
use serde_json::Value;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::field::{RecordFields, VisitOutput};
use tracing_subscriber::fmt::format::{DefaultVisitor, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// Longest value of a field, bytes.
const MAX_FIELD: usize = 1 << 10;
/// Longest message, bytes. Some list settings or sets.
const MAX_MESSAGE: usize = 8 << 10;

/// The field in which `tracing` keeps the text of an event.
const MESSAGE: &str = "message";

/// The beginning of a long value, with its whole length.
fn cut<'a>(field: &str, value: &'a str) -> Cow<'a, str> {
    let limit = match field {
        MESSAGE => MAX_MESSAGE,
        _ => MAX_FIELD,
    };
    if value.len() <= limit {
        return Cow::Borrowed(value);
    }
    let start = (0..=limit).rev().find_map(|end| value.get(..end));
    let start = start.unwrap_or_default();
    Cow::Owned(format!("{start}… ({} bytes)", value.len()))
}

/// Formats the fields of `logFormat=text`.
pub struct TextFields;

impl<'w> FormatFields<'w> for TextFields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut visitor = TextVisitor(DefaultVisitor::new(writer, true));
        fields.record(&mut visitor);
        visitor.0.finish()
    }
}

struct TextVisitor<'w>(DefaultVisitor<'w>);

impl Visit for TextVisitor<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            MESSAGE => self.record_debug(field, &format_args!("{value}")),
            // Other strings are quoted, which escapes them.
            name => self.0.record_str(field, &cut(name, value)),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let value = format!("{value:?}");
        let value = cut(field.name(), &value);
        let value = printable::line(&value);
        self.0.record_debug(field, &format_args!("{value}"));
    }
}

/// Wraps the formatter of `logFormat=json`, which takes no formatter for the fields of an event.
pub struct JsonLines<F>(pub F);

impl<S, N, F> FormatEvent<S, N> for JsonLines<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let mut line = String::new();
        self.0
            .format_event(context, Writer::new(&mut line), event)?;
        if line.len() > MAX_FIELD
            && let Ok(mut object) = serde_json::from_str(&line)
        {
            cut_strings("", &mut object);
            line = format!("{object}\n");
        }
        writer.write_str(&printable::json(&line))
    }
}

fn cut_strings(field: &str, value: &mut Value) {
    match value {
        Value::String(text) => *text = cut(field, text).into_owned(),
        Value::Array(values) => values.iter_mut().for_each(|one| cut_strings(field, one)),
        Value::Object(fields) => fields
            .iter_mut()
            .for_each(|(name, one)| cut_strings(name, one)),
        _ => {}
    }
}
