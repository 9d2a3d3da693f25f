//! Panics that end only the work in which they happen.
//!
//! In the simulation a panic of the product still ends the run, as a panic is always a defect; only the panics that
//! the simulation itself plants ([`crate::fault::panic`]) are survived there.

use std::{
    any::Any,
    future::Future,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
};

use futures::FutureExt;
use thiserror::Error;

use crate::fault::{self, PlantedPanic};

/// The message of a panic.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("it panicked: {0}")]
pub struct Panicked(String);

/// Runs `work`, whose panic ends nothing else. What `work` changes outside of itself must bear to be left half done.
///
/// # Errors
/// If it panicked.
pub fn contain<T>(work: impl FnOnce() -> T) -> Result<T, Panicked> {
    catch_unwind(AssertUnwindSafe(work)).map_err(survive)
}

/// [`contain`] for a future, which is dropped after its panic.
///
/// # Errors
/// If it panicked.
pub async fn contained<F: Future>(work: F) -> Result<F::Output, Panicked> {
    AssertUnwindSafe(work).catch_unwind().await.map_err(survive)
}

fn survive(panic: Box<dyn Any + Send>) -> Panicked {
    if panic.is::<PlantedPanic>() {
        return Panicked("planted by the simulation".to_owned());
    }
    if fault::is_simulated() {
        resume_unwind(panic);
    }
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    Panicked(text.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap_or_else(|| "no text".to_owned()))
}

#[cfg(test)]
mod tests {
    use std::{rc::Rc, time::Duration};

    use super::*;
    use crate::fault::{FaultPoints, Point, Sight};

    struct Always;

    impl FaultPoints for Always {
        fn pause(&self, _: Point) -> Duration {
            Duration::ZERO
        }

        fn rare(&self, _: Point) -> bool {
            true
        }

        fn sight(&self, _: Sight) {}
    }

    #[tokio::test]
    async fn what_panics_ends_alone_and_says_why() {
        assert_eq!(contain(|| 1), Ok(1));
        assert_eq!(contained(async { 2 }).await, Ok(2));
        let numbers: Vec<u32> = Vec::new();
        let error = contained(async { numbers[1] }).await.unwrap_err().to_string();
        assert_eq!(error, "it panicked: index out of bounds: the len is 0 but the index is 1");
        assert_eq!(contain(|| panic!("plain")).unwrap_err(), Panicked("plain".into()));
        assert_eq!(contain(|| fault::panic(Point::Reconcile)), Ok(()), "none is planted outside of the simulation");
    }

    #[test]
    fn the_simulation_ends_with_a_panic_that_it_has_not_planted() {
        let _installed = fault::install(Rc::new(Always));
        assert!(contain(|| fault::panic(Point::Reconcile)).is_err());
        let run = catch_unwind(|| contain(|| panic!("a defect")));
        assert_eq!(run.unwrap_err().downcast_ref::<&str>(), Some(&"a defect"));
    }
}
