use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use keelstone_etcd_api::ApiError;

use crate::constants::{IN_FLIGHT_BYTES_MAX, IN_FLIGHT_REQUESTS_MAX};

/// Admission control (load shedding): bounds the requests in flight, by number and by bytes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Admission {
    working: Arc<Working>,
}

#[derive(Debug, Default)]
struct Working {
    requests: AtomicUsize,
    bytes: AtomicUsize,
}

/// A permit for one request and its response; released when dropped.
#[derive(Debug)]
pub(crate) struct Admitted {
    working: Arc<Working>,
    is_answered: bool,
    bytes: usize,
}

/// A response with its permit, to be kept until the response has been sent.
#[derive(Debug)]
pub(crate) struct Held<T> {
    pub message: T,
    pub permit: Admitted,
}

impl Admission {
    /// Takes a permit for a request of `bytes` bytes.
    ///
    /// # Errors
    /// `too many requests` if a bound is reached.
    pub fn admit(&self, bytes: usize) -> Result<Admitted, ApiError> {
        let requests = self.working.requests.fetch_add(1, Ordering::Relaxed);
        let mut admitted = Admitted { working: Arc::clone(&self.working), is_answered: false, bytes: 0 };
        if requests >= IN_FLIGHT_REQUESTS_MAX {
            return Err(ApiError::TooManyRequests);
        }
        admitted.grow(bytes)?;
        Ok(admitted)
    }
}

impl Admitted {
    /// Reserves `bytes` more, before they are allocated.
    ///
    /// # Errors
    /// `too many requests` if the bound is reached.
    pub fn grow(&mut self, bytes: usize) -> Result<(), ApiError> {
        let before = self.working.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.bytes = self.bytes.saturating_add(bytes);
        if before.saturating_add(bytes) > IN_FLIGHT_BYTES_MAX {
            return Err(ApiError::TooManyRequests);
        }
        Ok(())
    }

    /// Replaces the reservation with one of `bytes`.
    ///
    /// # Errors
    /// As [`Admitted::grow`]; the bytes count all the same.
    pub fn hold(&mut self, bytes: usize) -> Result<(), ApiError> {
        self.working.bytes.fetch_sub(std::mem::take(&mut self.bytes), Ordering::Relaxed);
        self.grow(bytes)
    }

    /// Stops counting the request as in flight: while the response waits for its client, only its bytes count.
    pub fn answered(mut self) -> Self {
        self.is_answered = true;
        self.working.requests.fetch_sub(1, Ordering::Relaxed);
        self
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        if !self.is_answered {
            self.working.requests.fetch_sub(1, Ordering::Relaxed);
        }
        self.working.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_and_requests_are_bounded_and_given_back() {
        let admission = Admission::default();
        let full = admission.admit(IN_FLIGHT_BYTES_MAX).unwrap();
        assert_eq!(admission.admit(1).unwrap_err(), ApiError::TooManyRequests);
        drop(full);
        let mut growing = admission.admit(1).unwrap();
        growing.grow(IN_FLIGHT_BYTES_MAX - 1).unwrap();
        assert_eq!(growing.grow(1).unwrap_err(), ApiError::TooManyRequests);
        growing.hold(1).unwrap();
        assert!(admission.admit(IN_FLIGHT_BYTES_MAX - 1).is_ok());
        drop(growing);
        let all: Vec<_> = (0..IN_FLIGHT_REQUESTS_MAX).map(|_| admission.admit(1).unwrap()).collect();
        assert_eq!(admission.admit(1).unwrap_err(), ApiError::TooManyRequests);
        let unread: Vec<_> = all.into_iter().map(Admitted::answered).collect();
        let next = admission.admit(IN_FLIGHT_BYTES_MAX - IN_FLIGHT_REQUESTS_MAX).unwrap();
        assert_eq!(admission.admit(1).unwrap_err(), ApiError::TooManyRequests, "the bytes are still there");
        drop((unread, next));
        assert!(admission.admit(IN_FLIGHT_BYTES_MAX).is_ok());
    }
}
