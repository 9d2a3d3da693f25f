//! A bound on the bytes that the agent makes from a pod's spec. A small spec can name a large value many times.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use crate::{
    constants::{POD_FILES_BYTES_MAX, VARIABLES_BYTES_MAX},
    materials::MaterialError,
};

pub struct Budget {
    /// As the refusal names it.
    subject: &'static str,
    bytes_max: usize,
    spent: AtomicUsize,
}

impl Budget {
    pub fn of_variables() -> Self {
        Self { subject: "the container's variables", bytes_max: VARIABLES_BYTES_MAX, spent: 0.into() }
    }

    pub fn of_arguments() -> Self {
        Self { subject: "the container's command and arguments", ..Self::of_variables() }
    }

    /// For one volume of a pod whose other volumes have `spent` bytes.
    pub fn of_files(spent: usize) -> Self {
        let subject = "the files of the pod's configMap, secret, downwardAPI and projected volumes";
        Self { subject, bytes_max: POD_FILES_BYTES_MAX, spent: spent.into() }
    }

    pub fn spent(&self) -> usize {
        self.spent.load(Relaxed)
    }

    pub fn left(&self) -> usize {
        self.bytes_max.saturating_sub(self.spent())
    }

    /// # Errors
    /// If fewer bytes are left.
    pub fn spend(&self, bytes: usize) -> Result<(), MaterialError> {
        if bytes > self.left() {
            return Err(self.exceeded());
        }
        self.spent.fetch_add(bytes, Relaxed);
        Ok(())
    }

    pub fn exceeded(&self) -> MaterialError {
        MaterialError::Missing(format!("{} have more than {} bytes", self.subject, self.bytes_max))
    }
}
