//! Consumer offsets are linearizable registers, one for each group and queue. Two programs check this: the search in
//! [`super::wgl`], and porcupine, which others wrote in Go.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::verdict::{Valid, Verdict};
use super::wgl::{self, Op, SearchResult};
use crate::ops::{OpOutcome, Ops, RegisterOp};

/// The value before the first write.
const EMPTY: i64 = -1;

/// An operation in porcupine's input.
#[derive(Serialize)]
struct Line {
    key: u32,
    client: u32,
    write: bool,
    value: i64,
    call: i64,
    #[serde(rename = "return")]
    back: i64,
}

#[derive(Deserialize)]
struct Judged {
    keys: usize,
    illegal: BTreeSet<u32>,
    unknown: BTreeSet<u32>,
}

fn counts(op: &RegisterOp) -> bool {
    match op.outcome {
        OpOutcome::Ok => true,
        OpOutcome::Fail => false,
        OpOutcome::Info => op.write,
    }
}

fn keys(ops: &Ops) -> BTreeMap<u32, Vec<&RegisterOp>> {
    let mut keys: BTreeMap<u32, Vec<&RegisterOp>> = BTreeMap::new();
    for op in ops.registers.iter().filter(|op| counts(op)) {
        keys.entry(op.key).or_default().push(op);
    }
    keys
}

/// Checks with [`super::wgl`].
pub fn check(ops: &Ops) -> Verdict {
    let (mut illegal, mut unknown) = (BTreeMap::new(), BTreeSet::new());
    let keys = keys(ops);
    for (key, ops) in &keys {
        let of = |op: &&RegisterOp| Op {
            write: op.write,
            value: op.value,
            invoked: op.span.invoked,
            returned: op.span.completed,
        };
        let list: Vec<Op> = ops.iter().map(of).collect();
        match wgl::check(&list, EMPTY) {
            SearchResult::Linearizable => {}
            SearchResult::Not { explained } => {
                illegal.insert(*key, explained);
            }
            SearchResult::GivenUp => {
                unknown.insert(*key);
            }
        }
    }
    let valid = match (illegal.is_empty(), unknown.is_empty()) {
        (false, _) => Valid::False,
        (true, false) => Valid::Unknown,
        (true, true) => Valid::True,
    };
    Verdict::new(valid)
        .with("key-count", keys.len())
        .with("op-count", keys.values().map(Vec::len).sum::<usize>())
        .with("failures", illegal.keys().collect::<Vec<_>>())
        .with("explained-before-failure", &illegal)
        .with("unknown-keys", unknown)
}

/// Checks with porcupine. `program` is its path, or why it could not be built.
pub fn porcupine(ops: &Ops, program: Result<&Path, &str>, required: bool) -> Verdict {
    let (judged, needed) = match program {
        // If porcupine was built and does not answer, the result is unknown.
        Ok(program) => (judge(ops, program), true),
        Err(why) => (Err(why.to_owned()), required),
    };
    let judged = match judged {
        Ok(judged) => judged,
        Err(why) => {
            let valid = if needed { Valid::Unknown } else { Valid::True };
            return Verdict::new(valid).with("ran", false).with("why", why);
        }
    };
    let valid = match (judged.illegal.is_empty(), judged.unknown.is_empty()) {
        (false, _) => Valid::False,
        (true, false) => Valid::Unknown,
        (true, true) => Valid::True,
    };
    Verdict::new(valid)
        .with("ran", true)
        .with("key-count", judged.keys)
        .with("failures", judged.illegal)
        .with("unknown-keys", judged.unknown)
}

fn judge(ops: &Ops, program: &Path) -> Result<Judged, String> {
    let line = |op: &RegisterOp| Line {
        key: op.key,
        client: op.process,
        write: op.write,
        value: op.value,
        call: time(op.span.invoked),
        back: time(op.span.completed),
    };
    let lines = Vec::from_iter(keys(ops).into_values().flatten().map(line));
    run_porcupine(program, &[], &lines)
}

/// Porcupine's times are signed. [`crate::ops::NEVER`] stays the greatest.
pub(super) fn time(nanoseconds: u64) -> i64 {
    i64::try_from(nanoseconds).unwrap_or(i64::MAX)
}

/// Gives porcupine a line of JSON for each operation, and returns its verdict.
pub(super) fn run_porcupine<T: DeserializeOwned>(
    program: &Path,
    args: &[&str],
    lines: &[impl Serialize],
) -> Result<T, String> {
    let mut text = Vec::new();
    for line in lines {
        serde_json::to_writer(&mut text, line).map_err(|e| e.to_string())?;
        text.push(b'\n');
    }
    let mut child = Command::new(program)
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|e| format!("{}: {e}", program.display()))?;
    // Porcupine answers after it has read everything, so this cannot block for ever.
    let fed = child
        .stdin
        .take()
        .map_or(Ok(()), |mut to| to.write_all(&text));
    let out = child.wait_with_output().map_err(|e| e.to_string())?;
    fed.map_err(|e| e.to_string())?;
    if !out.status.success() {
        return Err(format!("porcupine ended with {}", out.status));
    }
    serde_json::from_slice(&out.stdout).map_err(|e| e.to_string())
}

/// Builds porcupine from the module in `source`.
///
/// # Errors
/// Go is missing or fails.
pub fn build_porcupine(source: &Path, program: &Path) -> Result<(), String> {
    let out = Command::new("go")
        .args(["build", "-o"])
        .arg(program)
        .arg(".")
        .current_dir(source)
        .output()
        .map_err(|e| format!("go build in {}: {e}", source.display()))?;
    if out.status.success() {
        return Ok(());
    }
    Err(format!(
        "go build: {}",
        String::from_utf8_lossy(&out.stderr).trim()
    ))
}
