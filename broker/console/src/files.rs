//! The pages. `build.rs` puts everything under `broker/console/web/` into the program, compressed. With `consoleDir` they are
//! read from a folder at each request, while somebody works on them.

use std::io::Read;
use std::path::{Component, Path, PathBuf};

use flate2::read::GzDecoder;
use hyper::body::Bytes;
use hyper::header::{
    CACHE_CONTROL, CONTENT_ENCODING, ETAG, HeaderMap, HeaderValue, IF_NONE_MATCH, VARY,
};
use hyper::{Method, StatusCode};
use raftmq_broker_core::set::blocking;

use super::Console;
use super::asked::{Reply, decoded};
use super::reply::{self, Problem};

/// The largest file in `consoleDir`, bytes.
const MAX_FILE: u64 = 8 << 20;

/// A file of the program.
struct Embedded {
    path: &'static str,
    /// Changes with the content.
    tag: &'static str,
    gzip: &'static [u8],
}

include!(concat!(env!("OUT_DIR"), "/console.rs"));

/// A browser keeps a file, and asks each time whether it has changed.
const REVALIDATE: HeaderValue = HeaderValue::from_static("no-cache");

/// The type of a file that no page has.
const OTHER: &str = "application/octet-stream";

fn kind(path: &str) -> &'static str {
    match path.rsplit_once('.').map_or("", |(_, end)| end) {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "json" => "application/json",
        "svg" => "image/svg+xml",
        "png" => "image/png",
        "ico" => "image/x-icon",
        "woff2" => "font/woff2",
        "txt" => "text/plain; charset=utf-8",
        _ => OTHER,
    }
}

/// The file for a path. A page keeps its state in the path, so every path that does not end like a file is the first page.
fn file_name(path: &str) -> &str {
    let path = path.trim_start_matches('/');
    match kind(path) {
        OTHER => "index.html",
        _ => path,
    }
}

/// Serves a page or a part of it.
pub async fn serve(
    console: &Console,
    method: &Method,
    path: &str,
    headers: &HeaderMap,
) -> Result<Reply, Problem> {
    if !matches!(*method, Method::GET | Method::HEAD) {
        return Err(Problem::bad_method());
    }
    let path = decoded(path)?;
    let name = file_name(&path).to_owned();
    if let Some(dir) = &console.dir {
        let bytes = from_folder(dir.clone(), name.clone()).await?;
        return Ok(answer(&name, None, bytes));
    }
    let found = FILES.iter().find(|file| file.path == name);
    let Some(file) = found else {
        return Err(match name == "index.html" {
            true => Problem::not_found(
                "this binary was built without the web pages; the JSON API is at /api/v1",
            ),
            false => Problem::not_found(format!("there is no {path}")),
        });
    };
    let known = headers.get(IF_NONE_MATCH).and_then(|tag| tag.to_str().ok());
    if known.is_some_and(|known| known.contains(file.tag)) {
        let mut unchanged = reply::whole(StatusCode::NOT_MODIFIED, kind(&name), Bytes::new());
        tell(unchanged.headers_mut(), Some(file.tag));
        return Ok(Reply::Whole(unchanged));
    }
    if reply::accepts_gzip(headers) {
        let Reply::Whole(mut whole) = answer(&name, Some(file.tag), Bytes::from_static(file.gzip))
        else {
            return Err(Problem::not_found(path));
        };
        let gzip = HeaderValue::from_static("gzip");
        whole.headers_mut().insert(CONTENT_ENCODING, gzip);
        return Ok(Reply::Whole(whole));
    }
    let mut plain = Vec::new();
    let read = GzDecoder::new(file.gzip).read_to_end(&mut plain);
    read.map_err(|e| Problem::not_found(format!("{path}: {e}")))?;
    Ok(answer(&name, Some(file.tag), plain.into()))
}

fn tell(headers: &mut HeaderMap, tag: Option<&'static str>) {
    headers.insert(CACHE_CONTROL, REVALIDATE);
    headers.insert(VARY, HeaderValue::from_static("accept-encoding"));
    if let Some(tag) = tag {
        headers.insert(ETAG, HeaderValue::from_static(tag));
    }
}

fn answer(name: &str, tag: Option<&'static str>, bytes: Bytes) -> Reply {
    let mut whole = reply::whole(StatusCode::OK, kind(name), bytes);
    tell(whole.headers_mut(), tag);
    Reply::Whole(whole)
}

/// The path of a file below a folder. None: the name leads out of it.
fn below(dir: &Path, name: &str) -> Option<PathBuf> {
    let parts = Path::new(name).components();
    let is_plain = |part: Component<'_>| matches!(part, Component::Normal(_));
    parts.clone().all(is_plain).then(|| dir.join(name))
}

async fn from_folder(dir: PathBuf, name: String) -> Result<Bytes, Problem> {
    let missing = || Problem::not_found(format!("there is no {name} in consoleDir"));
    let path = below(&dir, &name).ok_or_else(missing)?;
    let read = blocking(move || {
        let about = std::fs::metadata(&path)?;
        match about.is_file() && about.len() <= MAX_FILE {
            true => std::fs::read(&path),
            false => Err(std::io::ErrorKind::InvalidInput.into()),
        }
    });
    match read.await {
        Some(Ok(bytes)) => Ok(bytes.into()),
        _ => Err(missing()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_page_has_its_file() {
        for (path, file) in [
            ("/", "index.html"),
            ("/groups/billing", "index.html"),
            ("/clients/10.0.0.1@DEFAULT", "index.html"),
            ("/core/view.js", "core/view.js"),
            ("//style/main.css", "style/main.css"),
        ] {
            assert_eq!(file_name(path), file);
        }
    }

    #[test]
    fn no_name_leads_out_of_the_folder() {
        let dir = Path::new("/pages");
        assert_eq!(below(dir, "a/b.js"), Some("/pages/a/b.js".into()));
        for name in ["../secret.txt", "a/../../b.js", "/etc/x.conf"] {
            assert_eq!(below(dir, name), None, "{name}");
        }
    }

    #[test]
    fn embedded_files_can_be_read() {
        for file in FILES {
            let mut plain = Vec::new();
            let read = GzDecoder::new(file.gzip).read_to_end(&mut plain);
            assert!(read.is_ok() && !plain.is_empty(), "{}", file.path);
            assert!(kind(file.path) != OTHER, "{}", file.path);
        }
    }
}
