//! Parts of the HTML pages that compare clusters or modes. A page needs no other file, and has no script.

pub mod curves;
mod number;

use raftmq_testbed::chart::{STYLE, escaped};

pub use number::number;

/// The page up to and including its heading.
pub fn begin(title: &str) -> String {
    let title = escaped(title);
    format!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n<meta name=\"viewport\" content=\"width=device-width\">\n\
         <title>{title}</title><style>\n{STYLE}{}</style></head><body>\n<h1>{title}</h1>\n",
        include_str!("page.css"),
    )
}

pub fn html_table(class: &str, titles: &[&str], rows: impl Iterator<Item = String>) -> String {
    let rows: String = rows.map(|row| format!("<tr>{row}</tr>\n")).collect();
    let titles = each("th", titles);
    format!(
        "<div class=\"table\"><table class=\"{class}\"><thead><tr>{titles}</tr></thead><tbody>\n{rows}</tbody></table></div>\n"
    )
}

/// An element around each text.
pub fn each(tag: &str, texts: &[impl AsRef<str>]) -> String {
    let element = |text: &str| format!("<{tag}>{}</{tag}>", escaped(text));
    texts.iter().map(|text| element(text.as_ref())).collect()
}
