//! `Slices`: parts of larger buffers and of mapped files. A buffer stays in memory as long as one of its parts, a mapped file does not.

use std::ops::Deref;

use bytes::Bytes;

/// See the module's text.
#[derive(Clone, Debug, Default)]
pub struct Slices {
    bytes: Vec<Bytes>,
    /// Which of them lie in mapped files. It may be shorter than `bytes`: the rest does not.
    mapped: Vec<bool>,
}

impl Slices {
    pub fn with_capacity(count: usize) -> Self {
        Self {
            bytes: Vec::with_capacity(count),
            mapped: Vec::new(),
        }
    }

    /// All of these lie in mapped files.
    pub fn of_files(bytes: Vec<Bytes>) -> Self {
        Self {
            mapped: vec![true; bytes.len()],
            bytes,
        }
    }

    /// `mapped`: it lies in a mapped file.
    pub fn push(&mut self, bytes: Bytes, mapped: bool) {
        if mapped {
            self.mapped
                .reserve(self.bytes.capacity() - self.mapped.len());
            self.mapped.resize(self.bytes.len(), false);
            self.mapped.push(true);
        }
        self.bytes.push(bytes);
    }

    /// Replaces a part with one that lies in memory.
    pub fn replace(&mut self, nth: usize, bytes: Bytes) {
        self.bytes[nth] = bytes;
        if let Some(mapped) = self.mapped.get_mut(nth) {
            *mapped = false;
        }
    }

    /// Appends others.
    pub fn extend(&mut self, others: &Self) {
        for (nth, bytes) in others.iter().enumerate() {
            self.push(bytes.clone(), others.is_mapped(nth));
        }
    }

    /// Whether one of them lies in a mapped file. To read such a part may take a disk access.
    pub fn is_mapped(&self, nth: usize) -> bool {
        self.mapped.get(nth).copied().unwrap_or_default()
    }
}

impl Deref for Slices {
    type Target = [Bytes];

    fn deref(&self) -> &[Bytes] {
        &self.bytes
    }
}

impl From<Vec<Bytes>> for Slices {
    fn from(bytes: Vec<Bytes>) -> Self {
        Self {
            bytes,
            mapped: Vec::new(),
        }
    }
}
