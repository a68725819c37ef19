//! A replica's disk whose power can fail, that can hang, and that can be full: an ext4 image, mounted at the replica's
//! directory.
//!
//! The power failure uses ext4's shutdown request. From then on every write and fsync fails and nothing more reaches
//! the image, the journal included. The next mount recovers what the journal holds. The journal's timer is set so long
//! that it saves nothing by itself.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::TestbedError;
use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::system::run_program;

/// EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH. Perl is essential on Debian; in Rust the call would need
/// `unsafe`.
const SHUTDOWN: &str = r#"my $how = pack("L", 2);
for my $dir (@ARGV) { open(my $file, "<", $dir) or die "$dir: $!"; ioctl($file, 0x8004587D, $how) or die "$dir: $!"; }"#;
/// A process that was killed a moment ago may still use the disk.
const UNMOUNT_TRIES: u32 = 200;
/// The file that fills the disk.
const FILLER: &str = "filler";

#[derive(Debug, Default)]
struct DiskState {
    /// The device of the mounted image.
    device: Option<u64>,
    /// The power failed and the disk was not mounted again.
    shut: bool,
    frozen: bool,
}

/// An image file and its mount point. Dropping it unmounts the disk.
#[derive(Debug)]
pub struct ReplicaDisk {
    image: PathBuf,
    dir: PathBuf,
    state: Mutex<DiskState>,
}

impl ReplicaDisk {
    /// Makes an image of `mib` MiB and mounts it at `dir`.
    ///
    /// # Errors
    /// The process is not root, mkfs.ext4 is missing, or there is no room.
    pub fn make(image: PathBuf, dir: PathBuf, mib: u64) -> Result<Self, TestbedError> {
        fs::create_dir_all(&dir).map_err(TestbedError::io(&dir))?;
        let file = File::create(&image).map_err(TestbedError::io(&image))?;
        file.set_len(mib << 20).map_err(TestbedError::io(&image))?;
        run_program(
            "mkfs.ext4",
            ["-q", "-F", "-m", "0", &image.to_string_lossy()],
        )?;
        let disk = Self {
            image,
            dir,
            state: Mutex::default(),
        };
        disk.mount()?;
        Ok(disk)
    }

    fn mount(&self) -> Result<(), TestbedError> {
        let (image, dir) = (self.image.to_string_lossy(), self.dir.to_string_lossy());
        run_program("mount", ["-o", "loop,commit=300", &image, &dir])?;
        let root = fs::metadata(&self.dir).map_err(TestbedError::io(&self.dir))?;
        *self.state.lock() = DiskState {
            device: Some(root.dev()),
            ..DiskState::default()
        };
        Ok(())
    }

    /// Without the image the directory belongs to the host's file system, which a fault would shut down, freeze or fill.
    fn require_mounted(&self) -> Result<(), TestbedError> {
        let device = self.state.lock().device;
        match fs::metadata(&self.dir) {
            Ok(root) if device == Some(root.dev()) => Ok(()),
            _ => Err(TestbedError::Failed(format!(
                "{} is not mounted at {}",
                self.image.display(),
                self.dir.display()
            ))),
        }
    }

    fn unmount(&self) -> Result<(), TestbedError> {
        let dir = self.dir.to_string_lossy();
        let mut tries = 0;
        while let Err(error) = run_program("umount", [&*dir]) {
            tries += 1;
            if tries >= UNMOUNT_TRIES {
                return Err(error);
            }
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
        self.state.lock().device = None;
        Ok(())
    }

    /// Cuts the power of these disks at nearly the same moment. Processes that use them get errors.
    ///
    /// # Errors
    /// A disk is not mounted, or Perl or the kernel cannot do it. Some of the disks may be without power.
    pub fn cut_power(disks: &[&Self]) -> Result<(), TestbedError> {
        for disk in disks {
            disk.require_mounted()?;
            disk.thaw()?;
        }
        let dirs = disks.iter().map(|disk| disk.dir.as_os_str());
        run_program(
            "perl",
            ["-e".as_ref(), SHUTDOWN.as_ref()].into_iter().chain(dirs),
        )?;
        for disk in disks {
            disk.state.lock().shut = true;
        }
        Ok(())
    }

    /// Whether the power failed and the disk was not mounted again.
    pub fn is_without_power(&self) -> bool {
        self.state.lock().shut
    }

    /// Mounts a disk without power again, from its journal. No process may use it.
    ///
    /// # Errors
    /// A process uses the disk, or the disk cannot be recovered.
    pub fn restore_power(&self) -> Result<(), TestbedError> {
        if self.is_without_power() {
            self.unmount()?;
            self.mount()?;
            // While another mount namespace holds the old mount, the new one is the same dead file system. A broker must not be blamed.
            if let Err(error) = File::open(&self.dir).and_then(|dir| dir.sync_all()) {
                return Err(TestbedError::Failed(format!(
                    "{} is still without power ({error}); another mount namespace may hold it, so run the test under `unshare -m`",
                    self.dir.display()
                )));
            }
        }
        Ok(())
    }

    /// Blocks every write until [`Self::thaw`].
    ///
    /// # Errors
    /// The disk is not mounted, or `fsfreeze` fails.
    pub fn freeze(&self) -> Result<(), TestbedError> {
        self.require_mounted()?;
        let mut state = self.state.lock();
        if !state.frozen {
            run_program("fsfreeze", ["-f".as_ref(), self.dir.as_os_str()])?;
            state.frozen = true;
        }
        Ok(())
    }

    /// Ends [`Self::freeze`].
    ///
    /// # Errors
    /// `fsfreeze` fails.
    pub fn thaw(&self) -> Result<(), TestbedError> {
        let mut state = self.state.lock();
        if state.frozen {
            run_program("fsfreeze", ["-u".as_ref(), self.dir.as_os_str()])?;
            state.frozen = false;
        }
        Ok(())
    }

    /// Fills the disk. Returns how many bytes it took.
    ///
    /// # Errors
    /// The disk is not mounted, or I/O.
    pub fn fill(&self) -> Result<u64, TestbedError> {
        self.require_mounted()?;
        let path = self.dir.join(FILLER);
        let failed = |e: rustix::io::Errno| TestbedError::io(&path)(e.into());
        let file = File::options().create(true).append(true).open(&path);
        let file = file.map_err(TestbedError::io(&path))?;
        let before = self.room()?;
        // This also takes what is freed meanwhile. The file's own metadata needs a little room.
        for piece in [64 << 20, 1 << 20, 4096_u64] {
            loop {
                let length = file.metadata().map_err(TestbedError::io(&path))?.len();
                match fallocate(&file, FallocateFlags::empty(), length, piece) {
                    Ok(()) => {}
                    Err(rustix::io::Errno::NOSPC) => break,
                    Err(error) => return Err(failed(error)),
                }
            }
        }
        Ok(before.saturating_sub(self.room()?))
    }

    /// Takes room until `percent` of the disk are used. Does nothing when they are.
    ///
    /// # Errors
    /// The disk is not mounted, or I/O.
    pub fn fill_to(&self, percent: u64) -> Result<(), TestbedError> {
        self.require_mounted()?;
        let path = self.dir.join(FILLER);
        let failed = |e: rustix::io::Errno| TestbedError::io(&path)(e.into());
        let disk = statvfs(&self.dir).map_err(failed)?;
        let leave = disk.f_blocks * disk.f_frsize / 100 * 100_u64.saturating_sub(percent);
        let file = File::options().create(true).append(true).open(&path);
        let file = file.map_err(TestbedError::io(&path))?;
        let length = file.metadata().map_err(TestbedError::io(&path))?.len();
        match self.room()?.saturating_sub(leave) {
            0 => Ok(()),
            more => fallocate(&file, FallocateFlags::empty(), length, more).map_err(failed),
        }
    }

    /// Whether [`Self::free`] has something to do.
    pub fn is_filled(&self) -> bool {
        self.dir.join(FILLER).exists()
    }

    /// Frees what [`Self::fill`] and [`Self::fill_to`] took.
    ///
    /// # Errors
    /// I/O.
    pub fn free(&self) -> Result<(), TestbedError> {
        let path = self.dir.join(FILLER);
        match fs::remove_file(&path) {
            Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
                return Err(TestbedError::io(path)(e));
            }
            _ => {}
        }
        // ext4 reuses freed blocks only after the transaction that freed them is on the disk.
        let dir = File::open(&self.dir).map_err(TestbedError::io(&self.dir))?;
        rustix::fs::syncfs(&dir).map_err(|e| TestbedError::io(&self.dir)(e.into()))
    }

    /// Free bytes.
    ///
    /// # Errors
    /// I/O.
    pub fn room(&self) -> Result<u64, TestbedError> {
        let told = statvfs(&self.dir).map_err(|e| TestbedError::io(&self.dir)(e.into()))?;
        Ok(told.f_bavail * told.f_frsize)
    }
}

impl Drop for ReplicaDisk {
    fn drop(&mut self) {
        let _ = self.thaw();
        if self.require_mounted().is_ok() {
            let _ = self.unmount();
        }
    }
}

/// A directory whose mounts are the same in all mount namespaces. Otherwise a disk that is unmounted here would stay
/// mounted in the namespace of a process started meanwhile, and the next mount would show its old content.
#[derive(Debug)]
pub struct SharedMounts(PathBuf);

impl SharedMounts {
    /// # Errors
    /// The process is not root.
    pub fn make(dir: &Path) -> Result<Self, TestbedError> {
        let text = dir.to_string_lossy();
        run_program("mount", ["--bind", &text, &text])?;
        let shared = Self(dir.to_owned());
        run_program("mount", ["--make-shared", &text])?;
        Ok(shared)
    }
}

impl Drop for SharedMounts {
    fn drop(&mut self) {
        // This also unmounts what a failed run left below the directory.
        let _ = run_program("umount", ["-R".as_ref(), "-l".as_ref(), self.0.as_os_str()]);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::time::{Duration, Instant};

    use super::*;
    use crate::system::tests::is_privileged;

    fn disk(dir: &Path) -> Option<(SharedMounts, ReplicaDisk)> {
        if !is_privileged() {
            return None;
        }
        let shared = SharedMounts::make(dir).unwrap();
        let disk = ReplicaDisk::make(dir.join("image"), dir.join("disk"), 128).unwrap();
        Some((shared, disk))
    }

    #[test]
    fn a_power_failure_takes_what_was_not_synced_and_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        let Some((_shared, disk)) = disk(dir.path()) else {
            return;
        };
        let path = dir.path().join("disk/file");
        let mut file = File::create(&path).unwrap();
        file.write_all(b"synced").unwrap();
        file.sync_all().unwrap();
        File::open(dir.path().join("disk"))
            .unwrap()
            .sync_all()
            .unwrap();
        file.write_all(b" and not").unwrap();
        File::create(dir.path().join("disk/unsynced")).unwrap();
        ReplicaDisk::cut_power(&[&disk]).unwrap();
        assert!(disk.is_without_power());
        assert!(file.sync_all().is_err(), "an fsync after the failure");
        drop(file);
        disk.restore_power().unwrap();
        assert!(!disk.is_without_power());
        assert_eq!(fs::read(&path).unwrap(), b"synced");
        assert!(!dir.path().join("disk/unsynced").exists());
    }

    /// The outer disk stands for the host's file system.
    #[test]
    fn no_fault_strikes_the_file_system_below_a_disk_that_is_not_mounted() {
        let dir = tempfile::tempdir().unwrap();
        let Some((_shared, outer)) = disk(dir.path()) else {
            return;
        };
        let make = |name: &str| {
            let image = dir.path().join(name);
            ReplicaDisk::make(image, outer.dir.join(name), 16).unwrap()
        };
        let (damaged, unmounted) = (make("damaged"), make("unmounted"));
        ReplicaDisk::cut_power(&[&damaged]).unwrap();
        fs::remove_file(&damaged.image).unwrap();
        damaged.restore_power().unwrap_err();
        run_program("umount", [&unmounted.dir]).unwrap();
        for disk in [damaged, unmounted] {
            let outcomes = [
                disk.fill_to(90),
                disk.fill().map(drop),
                disk.freeze(),
                ReplicaDisk::cut_power(&[&disk]),
            ];
            for outcome in outcomes {
                let error = outcome.unwrap_err().to_string();
                assert!(error.contains("is not mounted"), "{error}");
            }
        }
        fs::write(outer.dir.join("file"), [1; 100_000]).unwrap();
    }

    #[test]
    fn a_frozen_disk_holds_writes_until_it_is_thawed() {
        let dir = tempfile::tempdir().unwrap();
        let Some((_shared, disk)) = disk(dir.path()) else {
            return;
        };
        disk.freeze().unwrap();
        let path = dir.path().join("disk/file");
        let began = Instant::now();
        let writer = std::thread::spawn(move || {
            fs::write(path, "late").unwrap();
            Instant::now()
        });
        std::thread::sleep(Duration::from_millis(300));
        disk.thaw().unwrap();
        let written = writer.join().unwrap() - began;
        assert!(written >= Duration::from_millis(300), "{written:?}");
    }

    #[test]
    fn a_full_disk_takes_nothing_until_it_is_freed() {
        let dir = tempfile::tempdir().unwrap();
        let Some((_shared, disk)) = disk(dir.path()) else {
            return;
        };
        let path = dir.path().join("disk/file");
        assert!(disk.fill().unwrap() > 64 << 20);
        let error = fs::write(&path, [1; 100_000]).unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::StorageFull);
        assert!(disk.room().unwrap() < 1 << 20);
        disk.free().unwrap();
        // The file system may hand out freed blocks a moment after it reports them as free.
        let deadline = Instant::now() + Duration::from_secs(60);
        while let Err(error) = fs::write(&path, [1; 100_000]) {
            assert!(Instant::now() < deadline, "{error}");
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}
