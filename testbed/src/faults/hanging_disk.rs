//! Makes chosen reads, writes or fsyncs of a process hang until it is killed. A preloaded library does that, because a frozen file system
//! stops every write and no read, and a tracer slows every system call. It needs a C compiler, and misses reads of mapped files.

use std::fs;
use std::path::{Path, PathBuf};

use crate::TestbedError;
use crate::process::ServerProcess;
use crate::system::run_program;

const SOURCE: &str = include_str!("hanging_disk.c");
const LIBRARY: &str = "hanging_disk.so";

#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum DiskCall {
    /// `pread`.
    Read,
    /// `fsync` and `fdatasync`.
    Sync,
    /// `write`, which RocksDB uses.
    Write,
}

/// The directory with the library and its rules.
pub struct HangingDisk(PathBuf);

impl HangingDisk {
    /// Compiles the library into `dir`, which is absolute.
    ///
    /// # Errors
    /// I/O, or the compiler fails.
    pub fn create(dir: &Path) -> Result<Self, TestbedError> {
        let library = dir.join(LIBRARY);
        let source = library.with_extension("c");
        fs::write(&source, SOURCE).map_err(TestbedError::io(&source))?;
        let (library, source) = (library.to_string_lossy(), source.to_string_lossy());
        run_program(
            "cc",
            [
                "-shared", "-fPIC", "-Wall", "-Werror", "-o", &library, &source,
            ],
        )?;
        Ok(Self(dir.to_owned()))
    }

    /// Returns the variables with which a process has to start.
    pub fn environment(&self) -> Vec<(String, String)> {
        let variables = [
            ("LD_PRELOAD", self.0.join(LIBRARY)),
            ("HANGING_DISK", self.0.clone()),
        ];
        variables
            .map(|(name, path)| (name.to_owned(), path.display().to_string()))
            .into()
    }

    /// From now on, these calls hang for files whose path contains `part`.
    ///
    /// # Errors
    /// I/O, or the process does not run.
    pub fn hang(
        &self,
        process: &ServerProcess,
        call: DiskCall,
        part: &str,
    ) -> Result<(), TestbedError> {
        let stopped = || TestbedError::Failed(format!("{} does not run", process.name()));
        let rule = self
            .0
            .join(format!("{call:?}.{}", process.pid().ok_or_else(stopped)?));
        std::os::unix::fs::symlink(part, &rule).map_err(TestbedError::io(rule))
    }

    /// Whether any call has hung.
    pub fn has_hung(&self) -> bool {
        self.0.join("hung").exists()
    }
}
