use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::time::{Instant, sleep_until};

/// When something of a transfer has passed last. Clones are the same.
#[derive(Clone)]
pub struct Passing(Arc<Mutex<Instant>>);

impl Passing {
    pub fn new() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }

    pub fn note(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
    }

    /// Waits until nothing has passed for so long.
    pub async fn ended(&self, idle_max: Duration) {
        loop {
            let until = *self.0.lock().unwrap_or_else(PoisonError::into_inner) + idle_max;
            if until <= Instant::now() {
                return;
            }
            sleep_until(until).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn what_passes_puts_the_end_off() {
        let (passing, begun) = (Passing::new(), Instant::now());
        let second = Duration::from_secs(1);
        let notes = async {
            for _ in 0..3 {
                tokio::time::sleep(second).await;
                passing.note();
            }
        };
        tokio::join!(notes, passing.ended(2 * second));
        assert_eq!(begun.elapsed(), 5 * second);
    }
}
