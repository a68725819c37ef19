//! `bundle`: one archive with all that a bug report needs, and with no message and no password.
//!
//! A part that cannot be had does not end the command. `README.txt` in the archive names it with the reason.

mod archive;
mod metrics;
mod parts;
mod secrets;

use std::path::PathBuf;

use anyhow::Context;
use raftmq_client::Admin;
use raftmq_remoting::clock::machine_ms;
use serde::Serialize;

use crate::words::counted;
use crate::{output, times};
use parts::Parts;

#[derive(clap::Args)]
pub struct Args {
    /// Writes the archive to this file [default: raftmq-DATE-TIME.tar.gz in the current directory]
    #[arg(short = 'f', long = "file", value_name = "FILE")]
    file: Option<PathBuf>,
    /// Only the sets of this cluster
    #[arg(short = 'c', long = "clusterName", value_name = "CLUSTER")]
    cluster: Option<String>,
}

#[derive(Serialize)]
struct Written {
    file: PathBuf,
    parts: usize,
    /// The files that could not be made, each with the reason.
    missing: Vec<String>,
}

/// # Errors
/// The archive cannot be written.
pub async fn run(admin: &Admin, args: &Args) -> anyhow::Result<()> {
    let name = times::in_digits(machine_ms());
    let name = format!("raftmq-{}-{}", &name[..8], &name[8..14]);
    let file = match &args.file {
        Some(file) => file.clone(),
        None => PathBuf::from(format!("{name}.tar.gz")),
    };
    let parts = Parts::gather(admin, args.cluster.as_deref()).await;
    let written = archive::write(&file, &name, &parts);
    written.with_context(|| file.display().to_string())?;
    let written = Written {
        file,
        parts: parts.files.len(),
        missing: parts.missing,
    };
    output::show(&written, |written| {
        let missing = written
            .missing
            .iter()
            .map(|what| format!("missing: {what}\n"));
        let missing: String = missing.collect();
        let parts = counted(written.parts, "file");
        format!("{missing}{} has {parts}\n", written.file.display())
    })
}
