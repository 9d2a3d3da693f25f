//! The text of `/metrics`, on the `prometheus` crate.
//!
//! A component keeps its own counters and [`Histogram`]s, and reads them, with what it knows anyway, into a [`Scrape`]
//! when it is asked. Measuring therefore takes no lock and looks no label up, except in [`Histograms`].
//!
//! Invariant: nothing here is global or reads a clock, so the components of one simulation stay apart and deterministic.

mod histogram;
mod labelled;
mod scrape;

pub use histogram::Histogram;
pub use labelled::Histograms;
pub use scrape::{Family, Scrape, Value};

/// The `Content-Type` of [`Scrape::finish`]'s text. Prometheus 3 fails a scrape whose response has none.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";
