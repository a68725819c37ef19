//! Puts the console's pages, everything under `web/`, into the program: compressed, with a tag that changes with the
//! content.

use std::collections::hash_map::DefaultHasher;
use std::fmt::Write as _;
use std::hash::{Hash, Hasher};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use flate2::Compression;
use flate2::write::GzEncoder;

/// The files for a browser. Others, such as tests and the settings of tools, stay out.
const SERVED: &[&str] = &[
    "html", "js", "css", "json", "svg", "png", "ico", "woff2", "txt",
];

fn files(dir: &Path, all: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let end = path.extension().and_then(|end| end.to_str());
        if path.is_dir() {
            files(&path, all)?;
        } else if end.is_some_and(|end| SERVED.contains(&end)) {
            all.push(path);
        }
    }
    Ok(())
}

fn main() -> io::Result<()> {
    let root = Path::new("web");
    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    println!("cargo::rerun-if-changed=build.rs");
    let mut all = Vec::new();
    // Cargo would run this each time for a folder that is not there.
    if root.is_dir() {
        println!("cargo::rerun-if-changed=web");
        files(root, &mut all)?;
    }
    all.sort();
    let mut table = "static FILES: &[Embedded] = &[\n".to_owned();
    for (number, file) in all.iter().enumerate() {
        let content = fs::read(file)?;
        let mut hasher = DefaultHasher::new();
        content.hash(&mut hasher);
        let tag = format!("\"{:016x}\"", hasher.finish());
        let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
        encoder.write_all(&content)?;
        let packed = out.join(format!("console-{number}.gz"));
        fs::write(&packed, encoder.finish()?)?;
        let path = file.strip_prefix(root).unwrap_or(file);
        let _ = writeln!(
            table,
            "    Embedded {{ path: {:?}, tag: {tag:?}, gzip: include_bytes!({packed:?}) }},",
            path.to_string_lossy()
        );
    }
    table.push_str("];\n");
    fs::write(out.join("console.rs"), table)
}
