//! Makes the random numbers of a simulated process follow from the seed.
//!
//! Hash maps, the runtime's `select!`, election timeouts and ids all call the operating system's `getrandom`. std and
//! the crates allow a program to define that function, and this module does. On a thread that called [`seed`] it
//! returns numbers that follow from the seed, on others bytes of `/dev/urandom`.
//!
//! Some of these numbers are kept for the life of a process and shared by its threads. So a run can only be repeated
//! exactly in a process of its own.
#![allow(unsafe_code)]

use std::cell::Cell;
use std::io::Read;

use super::random::SimRandom;

thread_local! {
    static DICE: Cell<Option<SimRandom>> = const { Cell::new(None) };
}

/// Random numbers of this thread follow from `seed` from now on.
pub fn seed(seed: u64) {
    DICE.set(Some(SimRandom::new(seed, 0xe47)));
    // This fails after an earlier run or map of this process, whose runs cannot be repeated anyway.
    let _ = ahash::random_state::set_random_source(WithoutAddresses);
}

/// `ahash` mixes addresses into the keys of each map, and they differ between two processes. Its other keys come from `getrandom`.
struct WithoutAddresses;

impl ahash::random_state::RandomSource for WithoutAddresses {
    fn gen_hasher_seed(&self) -> usize {
        0
    }
}

fn fill(buffer: &mut [u8]) -> bool {
    let drawn = DICE.try_with(|cell| {
        let mut random = cell.take()?;
        for piece in buffer.chunks_mut(8) {
            piece.copy_from_slice(&random.next().to_le_bytes()[..piece.len()]);
        }
        cell.set(Some(random));
        Some(())
    });
    match drawn {
        Ok(Some(())) => true,
        _ => std::fs::File::open("/dev/urandom").is_ok_and(|mut f| f.read_exact(buffer).is_ok()),
    }
}

/// The C library's function of that name.
///
/// # Safety
/// As in C: `buffer` has room for `len` bytes, or `len` is 0.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getrandom(buffer: *mut u8, len: usize, _flags: u32) -> isize {
    if buffer.is_null() || len == 0 {
        return 0;
    }
    // SAFETY: the caller guarantees room for `len` bytes. They are set to zero first, because they may not be
    // initialised.
    let buffer = unsafe {
        std::ptr::write_bytes(buffer, 0, len);
        std::slice::from_raw_parts_mut(buffer, len)
    };
    match fill(buffer) {
        true => len as isize,
        false => -1,
    }
}
