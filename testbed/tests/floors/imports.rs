//! Which file of a crate imports which other, read from the sources: `use` and written-out paths, followed through re-exports.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// A module's path inside its crate: `["log", "propose"]`.
type Module = Vec<String>;

/// The files of one crate, named as below `src` without `.rs` (`log/propose`, `log` for `log/mod.rs`), and what each imports.
pub struct Imports {
    pub files: BTreeMap<String, BTreeSet<String>>,
    sources: BTreeMap<Module, Source>,
}

struct Source {
    text: String,
    /// What `pub use` gives another place: its name here, and its path.
    reexports: BTreeMap<String, Module>,
}

impl Imports {
    pub fn of(src: &Path) -> Self {
        let mut paths = Vec::new();
        sources(src, &mut paths);
        let mut modules = BTreeMap::new();
        for path in paths {
            let text = std::fs::read_to_string(&path).expect("a source file");
            let module = module(path.strip_prefix(src).expect("below src"));
            let reexports = BTreeMap::new();
            modules.insert(
                module,
                Source {
                    text: product(&text),
                    reexports,
                },
            );
        }
        let names: Vec<_> = modules.keys().cloned().collect();
        for name in names {
            let found = reexports(&modules[&name].text, &name);
            modules.get_mut(&name).expect("listed").reexports = found;
        }
        let files = modules
            .iter()
            .map(|(module, source)| {
                let named = paths_in(&source.text, module);
                let imported = named.iter().filter_map(|path| resolve(path, &modules, 8));
                let imported: BTreeSet<_> = imported.filter(|other| other != module).collect();
                (
                    module.join("/"),
                    imported.iter().map(|m| m.join("/")).collect(),
                )
            })
            .collect();
        Self {
            files,
            sources: modules,
        }
    }

    /// The files that contain this code, if white space and closing parentheses are left out.
    pub fn naming(&self, code: &str) -> Vec<String> {
        let is_kept = |c: char| !c.is_whitespace() && c != ')';
        let has = |text: &str| String::from_iter(text.matches(is_kept)).contains(code);
        let found = self.sources.iter().filter(|(_, source)| has(&source.text));
        found.map(|(module, _)| module.join("/")).collect()
    }

    /// Files that import each other in a circle. An import between a module and its own parent does not make one.
    pub fn circles(&self) -> Vec<BTreeSet<String>> {
        let reached: BTreeMap<_, _> = self.files.keys().map(|f| (f, self.reached(f))).collect();
        let mut circles = BTreeSet::new();
        for (file, from_here) in &reached {
            let circle: BTreeSet<_> = from_here
                .iter()
                .filter(|other| reached[other].contains(*file))
                .cloned()
                .collect();
            if circle.len() > 1 {
                circles.insert(circle);
            }
        }
        circles.into_iter().collect()
    }

    fn reached(&self, file: &str) -> BTreeSet<String> {
        let mut reached = BTreeSet::new();
        let mut open = vec![file.to_owned()];
        while let Some(file) = open.pop() {
            for other in &self.files[&file] {
                if !related(&file, other) && reached.insert(other.clone()) {
                    open.push(other.clone());
                }
            }
        }
        reached
    }
}

/// One is the parent module of the other.
pub fn related(a: &str, b: &str) -> bool {
    let parent = |a: &str, b: &str| {
        a.is_empty() || b.strip_prefix(a).is_some_and(|rest| rest.starts_with('/'))
    };
    parent(a, b) || parent(b, a)
}

/// Without the programs and tests of the crate.
fn sources(dir: &Path, all: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).expect("the sources") {
        let path = entry.expect("an entry").path();
        let name = path
            .file_stem()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        if ["bin", "main", "pages", "tests"].contains(&&*name) {
            continue;
        }
        if path.is_dir() {
            sources(&path, all);
        } else if path.extension().is_some_and(|e| e == "rs") {
            all.push(path);
        }
    }
}

fn module(path: &Path) -> Module {
    let path = path.with_extension("");
    let mut names: Module = path
        .iter()
        .map(|n| n.to_string_lossy().into_owned())
        .collect();
    if names.last().is_some_and(|n| n == "mod" || n == "lib") {
        names.pop();
    }
    names
}

/// The text without comments and without what is compiled for tests alone.
fn product(text: &str) -> String {
    let mut kept = String::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if line.trim_start().starts_with("#[cfg(test)]") {
            let item = lines.next().unwrap_or_default();
            let indent = item.len() - item.trim_start().len();
            if item.trim_end().ends_with('{') {
                lines
                    .by_ref()
                    .find(|l| l.starts_with('}') || l.get(indent..) == Some("}"));
            }
            continue;
        }
        kept.push_str(line.split("//").next().unwrap_or_default());
        kept.push('\n');
    }
    kept
}

/// All paths of this crate that the text names, from the crate's root.
fn paths_in(text: &str, module: &Module) -> Vec<Module> {
    let mut paths = Vec::new();
    for start in ["crate::", "super::", "self::"] {
        for (at, _) in text.match_indices(start) {
            let before = text[..at].chars().next_back();
            if before.is_some_and(|c| c.is_alphanumeric() || c == '_' || c == ':' || c == '$') {
                continue;
            }
            expand(&text[at..], module, &mut paths);
        }
    }
    // `use child::Thing` in a module that has the child.
    for (at, _) in text.match_indices("use ") {
        let tree = &text[at + 4..];
        if !["crate", "super", "self", "std"]
            .iter()
            .any(|s| tree.starts_with(s))
        {
            let mut found = Vec::new();
            tree_paths(
                &mut tree.char_indices().peekable(),
                tree,
                &Vec::new(),
                &mut found,
            );
            paths.extend(
                found
                    .into_iter()
                    .map(|path| [module.clone(), path].concat()),
            );
        }
    }
    paths
}

fn expand(tree: &str, module: &Module, paths: &mut Vec<Module>) {
    let mut found = Vec::new();
    tree_paths(
        &mut tree.char_indices().peekable(),
        tree,
        &Vec::new(),
        &mut found,
    );
    for path in found {
        let mut base = module.clone();
        let mut rest = path.as_slice();
        while let Some((first, others)) = rest.split_first() {
            match first.as_str() {
                "crate" => base.clear(),
                "super" => {
                    base.pop();
                }
                "self" => {}
                _ => break,
            }
            rest = others;
        }
        paths.push([base, rest.to_vec()].concat());
    }
}

/// Reads `a::{b, c::d}` as `a::b` and `a::c::d`.
fn tree_paths(
    chars: &mut std::iter::Peekable<std::str::CharIndices>,
    text: &str,
    prefix: &Module,
    paths: &mut Vec<Module>,
) {
    let mut path = prefix.clone();
    loop {
        while chars.next_if(|(_, c)| c.is_whitespace()).is_some() {}
        let Some(&(start, first)) = chars.peek() else {
            break;
        };
        if first == '{' {
            chars.next();
            loop {
                tree_paths(chars, text, &path, paths);
                while chars
                    .next_if(|(_, c)| c.is_whitespace() || *c == ',')
                    .is_some()
                {}
                if chars.peek().is_none_or(|(_, c)| *c == '}') {
                    chars.next();
                    return;
                }
            }
        }
        let mut end = start;
        while let Some((at, c)) = chars.next_if(|(_, c)| c.is_alphanumeric() || *c == '_') {
            end = at + c.len_utf8();
        }
        if end == start {
            // `*`, `<` or the like
            chars.next_if(|(_, c)| *c != '}' && *c != ',');
            break;
        }
        path.push(text[start..end].to_owned());
        if !text[end..].starts_with("::") {
            break;
        }
        chars.next();
        chars.next();
    }
    // `Thing as Other`
    while chars
        .next_if(|(_, c)| !matches!(c, ',' | '}' | ';' | '(' | ')' | '\n'))
        .is_some()
    {}
    paths.push(path);
}

fn reexports(text: &str, module: &Module) -> BTreeMap<String, Module> {
    let mut found = BTreeMap::new();
    for visible in ["pub use ", "pub(crate) use ", "pub(super) use "] {
        for (at, _) in text.match_indices(visible) {
            let tree = &text[at + visible.len()..];
            let tree = &tree[..tree.find(';').unwrap_or(tree.len())];
            let mut paths = Vec::new();
            expand(tree, module, &mut paths);
            for path in paths {
                if let Some(name) = path.last() {
                    found.insert(name.clone(), path.clone());
                }
            }
        }
    }
    found
}

/// The module in which the thing at `path` stands.
fn resolve(path: &Module, modules: &BTreeMap<Module, Source>, steps: u8) -> Option<Module> {
    let depth = (0..=path.len())
        .rev()
        .find(|n| modules.contains_key(&path[..*n]))?;
    let (module, rest) = path.split_at(depth);
    let source = &modules[module];
    match rest.first().and_then(|name| source.reexports.get(name)) {
        Some(target) if steps > 0 && target != path => resolve(
            &[target.clone(), rest[1..].to_vec()].concat(),
            modules,
            steps - 1,
        ),
        _ => Some(module.to_vec()),
    }
}
